// The first members of a cluster: what the options say about them, and how a member and a state begin with them.
// Separate from bootstrap.h, because a restore makes a new cluster without starting a member.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "kvdpb/command.pb.h"
#include "raft/log/log_store.h"
#include "raft/types.h"
#include "server/cluster/options.h"
#include "store/store.h"

namespace kv::server {

// The log's meta record that holds the member's identity.
inline constexpr std::string_view kBootstrapName = "bootstrap";
// The meta record that holds the last index of a restored log, until its member may take part.
inline constexpr std::string_view kRestoredName = "restored";

// The first members from the options, including this one; InvalidArgument when the options contradict each other.
Result<kvdpb::Bootstrap> first_members(const MemberOptions& options);
bool is_first_member(const kvdpb::Bootstrap& bootstrap, uint64_t id);

// Writes this member's identity into its log. Synced.
Status write_identity(raft::LogStore& log, const kvdpb::Bootstrap& bootstrap);

// The mark says that a restore has made this log. Both calls sync it.
Status mark_restored(raft::LogStore& log);
Status clear_restored(raft::LogStore& log);
// Whether the log has that mark, and is still as the restore has left it.
Result<bool> is_just_restored(const raft::LogStore& log);

// The records that a state begins with when it has no member list.
struct FirstRecords {
  raft::Configuration configuration;  // all of the members are voters
  std::vector<std::pair<std::string, std::string>> records;
};
FirstRecords first_records(const kvdpb::Bootstrap& bootstrap);

// DataLoss when `state`, which has a configuration, knows none of the first members in `bootstrap`.
Status check_same_cluster(const store::Store& state, const kvdpb::Bootstrap& bootstrap);
// DataLoss when `log` and `state` disagree on the term of the last applied entry.
Status check_same_history(const store::Store& state, const raft::LogStore& log);

}  // namespace kv::server
