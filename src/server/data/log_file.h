// A file of the archived log: consecutive entries that were committed (docs/formats.md, "The archived log").
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "archive/name.h"
#include "base/status.h"
#include "raft/types.h"

namespace kv::server {

// The entries of a file take this much at most, unless it has only one.
inline constexpr size_t kLogFileBytes = 8 << 20;

struct LogFile {
  uint32_t follows = 0;  // the fingerprint of the entry before the first; 0: not known
  std::vector<raft::Entry> entries;

  std::string encode(const archive::Name& name) const;
  // Trusts nothing. DataLoss says what is wrong, also if the file was written under another name.
  static Result<LogFile> decode(const archive::Name& name, std::string_view bytes);
};

// The entry as it is archived: without login tokens, which would let a reader of the archive into the cluster.
raft::Entry without_tokens(raft::Entry entry);

// Tells an archived entry from the one that another cluster has at that index. Never 0.
uint32_t fingerprint(const raft::Entry& entry);

}  // namespace kv::server
