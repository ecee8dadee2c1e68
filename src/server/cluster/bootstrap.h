// Determines a member's identity: from its data directory, or, when that is new, from its options.
#pragma once

#include "base/status.h"
#include "kvdpb/command.pb.h"
#include "raft/log/log_store.h"
#include "raft/transport/incarnations.h"
#include "raft/types.h"
#include "server/cluster/options.h"
#include "store/store.h"

namespace kv::server {

// The advice for a member that has lost data.
inline constexpr const char* kReplaceMember =
    "Remove the member from the cluster, delete its data directory and any --wal-dir, and add it again. "
    "If no other member has the data, keep the directory: see \"Damaged member\" in docs/runbook.md";

// The member's identity from its log. Writes it there first when the log is new.
Result<kvdpb::Bootstrap> identify(raft::LogStore& log, const MemberOptions& options);

// Whether a member that has not taken part yet has met a cluster, in a start with that cluster id
// (raft/core/first_start.h).
Result<bool> has_seen_cluster(const raft::LogStore& log, uint64_t own_cluster_id);
Status record_seen_cluster(raft::LogStore& log, uint64_t own_cluster_id);

// Until when a member that has begun a cluster stops if an older one calls it, in milliseconds since 1970; 0: it has no
// such doubt (server/member_history.cc).
Result<int64_t> end_of_doubt_ms(const raft::LogStore& log);
Status record_end_of_doubt(raft::LogStore& log, int64_t wall_ms);

// Gives a new state its member list and configuration, and leaves any other state as it is. Checks that the state is
// not ahead of the log. Returns the configuration that raft starts with.
Result<raft::Configuration> prepare_state(store::Store& store, const raft::LogStore& log,
                                          const kvdpb::Bootstrap& bootstrap);

// Of a log that an older version has made. It is no random number, because an upgrade may be undone and repeated.
inline constexpr uint64_t kOldIncarnation = 1;
// Reads the incarnations that this member knows. If it has none of its own yet, `own` is stored as that.
Result<raft::Incarnations> load_incarnations(raft::LogStore& log, raft::NodeId self, uint64_t own);
Status store_incarnations(raft::LogStore& log, const raft::Incarnations& incarnations);

}  // namespace kv::server
