// --force-new-cluster: a quorum is lost for good, and one member's data becomes a cluster of its own.
//
// The log is kept to its end, including entries that this member does not know to be committed: some may have been
// acknowledged, and no other member is left to ask. (etcd cuts them off.) Then come changes that remove all other
// members, one by one, and all of it counts as committed. So the log records what happened, like any other change.
//
// DANGER: what the others had and this member had not is lost. If they still run, they must never reach this member
// again: it refuses them as removed members.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "raft/log/log_store.h"
#include "raft/types.h"

namespace kv::server {

// `configuration` and `applied` are the state's, `self` is this member as its list shows it. Adds no entry when the
// member is already alone. InvalidArgument for a member that has no state to continue with.
Status force_new_cluster(raft::LogStore& log, raft::Configuration configuration, raft::Index applied,
                         const etcdserverpb::Member& self);

// What the state's `configuration` becomes by all entries of the log after `applied`.
Result<raft::Configuration> last_configuration(const raft::LogStore& log, raft::Configuration configuration,
                                               raft::Index applied);

// The members that the log adds or moves after `applied`. After a crash, the state may not show them yet.
Result<std::vector<etcdserverpb::Member>> members_named_after(const raft::LogStore& log, raft::Index applied);

// Whether force_new_cluster() has ever run on this log. True also if that can't be read.
bool may_have_been_forced(const raft::LogStore& log);

struct ForcedCluster {
  raft::Index last;          // when this is applied, the member is alone
  std::set<uint64_t> leave;  // the members that the log removes up to there
};

// What the state does not show yet of a forced cluster; nothing if it shows all. A crash can set the state back, so ask
// at every start. Those who leave must not be heard for a moment, or their leader could replace this member's state.
Result<ForcedCluster> unapplied_force(const raft::LogStore& log, raft::Configuration configuration, raft::Index applied,
                                      uint64_t self);

// The members that the log removes after `applied`, if `self` is the only one at its end. nullopt otherwise.
Result<std::optional<std::set<uint64_t>>> removed_until_alone(const raft::LogStore& log,
                                                              raft::Configuration configuration, raft::Index applied,
                                                              uint64_t self);

}  // namespace kv::server
