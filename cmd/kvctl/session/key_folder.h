// One level of the key space: the folders and keys directly below a prefix, however many keys the folders have.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "client/client.h"
#include "kvctl/session/key_pages.h"

namespace kv::kvctl {

struct FolderEntry {
  std::string name{};      // the whole key, or the prefix of a folder, which ends in '/'
  bool is_folder = false;  // there may be a key with the same name, too

  bool operator==(const FolderEntry&) const = default;
};

struct FolderPage {
  std::vector<FolderEntry> entries{};
  bool complete = true;  // false: there are more than were asked for
  int64_t revision = 0;
};

struct FolderQuery {
  std::string begun{};
  size_t limit = 0;                                       // of entries
  std::vector<KeyRange> within{};                         // only these keys are read; empty: all
  std::function<bool(const std::string& name)> wanted{};  // null: every entry
};

// The ranges to ask the server for. If nothing of the folder is within the given ones, that is the whole folder.
std::vector<KeyRange> folder_parts(const std::string& begun, const std::vector<KeyRange>& within);

// What begins with `begun`, up to the next '/' behind it, in the order of the keys. The asked member's own state is
// read, which works without a leader. The timeout of `call` is for all requests together.
Result<FolderPage> read_folder(Client& client, const FolderQuery& query, const client::CallOptions& call);

}  // namespace kv::kvctl
