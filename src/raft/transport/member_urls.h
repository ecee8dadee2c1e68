// The peer URLs of a member list, as members tell them to each other. A member that was down during `member update`
// would otherwise answer at the old URL, and so never get the entry that has the new one.
//
// Member lists are committed state, so the index of the log orders them. A member that dials by a peer's newer list
// only does early what it will do when it has applied that index. No I/O here.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/types.h"

namespace kv::raft {

struct MemberUrls {
  Index index;  // the list has all changes up to this entry
  std::map<NodeId, std::vector<std::string>> urls{};

  bool operator==(const MemberUrls&) const = default;
};

// Format: docs/formats.md, "Between peers". It leaves out a member with over 1 KiB of URLs, and those beyond 16 KiB in
// all.
std::string encode_member_urls(const MemberUrls& list);
// nullopt for invalid bytes. The URLs themselves are not checked.
std::optional<MemberUrls> decode_member_urls(std::string_view bytes);

}  // namespace kv::raft
