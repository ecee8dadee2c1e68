// Who the members of a stopped etcd's cluster are.
//
// The database alone does not say: a restore keeps the old cluster's `confState` in it, and that of etcd 3.4 keeps the
// old members too. Raft's own records decide, that is the newest snapshot and the changes in the log after it. The
// database adds names and URLs.
#pragma once

#include <cstdint>
#include <set>
#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "server/data/etcd_log.h"

namespace kv::server {

// Those of `listed` that are members once `applied` is applied, by ascending id. `listed` and `in_conf_state` are from
// the database. DataLoss: a member is missing there.
Result<std::vector<etcdserverpb::Member>> current_etcd_members(std::vector<etcdserverpb::Member> listed,
                                                               const std::set<uint64_t>& in_conf_state,
                                                               const EtcdLog& log, raft::Index applied);

}  // namespace kv::server
