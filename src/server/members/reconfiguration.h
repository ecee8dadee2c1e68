// Whether a membership change is allowed: etcd's checks, with etcd's errors and in etcd's order, from what the leader
// knows. Pure: the same view gives the same verdict.
//
// There are two kinds of checks, as in etcd. The strict ones (--strict-reconfig-check) keep a change from costing the
// quorum: of the members after the change, enough must have started, and enough must be reachable now. The others keep
// the list valid: ids, URLs, the number of learners. etcd makes the latter when the change is applied. Here the leader
// handles one change at a time, after everything before it is applied, so it can check before it proposes.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::server {

struct ReconfigurationRules {
  bool strict = true;       // --strict-reconfig-check
  size_t max_learners = 1;  // --max-learners
};

// What a leader knows when it decides.
struct ClusterView {
  std::vector<etcdserverpb::Member> members;  // with the right islearner
  std::set<uint64_t> removed;                 // ids that must not be reused
  uint64_t self = 0;                          // the leader's own
  // Members that answered lately and have a working stream; the leader need not be among them. etcd requires a
  // connection that is five seconds old, which says less about a member that hangs and makes a healthy cluster wait.
  std::set<uint64_t> reachable;
  uint64_t last_index = 0;             // of the leader's log
  std::map<uint64_t, uint64_t> match;  // how far each other member's log is known to agree

  const etcdserverpb::Member* find(uint64_t id) const;
};

// InvalidArgument "given member URLs are invalid" unless there are 1 to 64, and each is http(s)://HOST:PORT with
// nothing after it, in at most 512 bytes. The limits keep the list of members cheap to compare and to copy.
Status check_peer_urls(const std::vector<std::string>& urls);

// Ok, or the error for the client. URLs are checked before (check_peer_urls).
//
// A voter may be added to a lone member, although the cluster then waits for the new one: a learner is the only other
// way to grow. Every other accepted change leaves a quorum of reachable members.
Status check_add(const ClusterView& view, const ReconfigurationRules& rules,
                 const etcdserverpb::MemberAddRequest& request);
Status check_remove(const ClusterView& view, const ReconfigurationRules& rules, uint64_t id);
// etcd promotes an unreachable learner if it was in sync. Here, in strict mode, the learner must be reachable where it
// would be needed for a quorum.
Status check_promote(const ClusterView& view, const ReconfigurationRules& rules, uint64_t id);
Status check_update(const ClusterView& view, uint64_t id, const std::vector<std::string>& peer_urls);

// The id of the member that a call adds: the same for each attempt of that call, so that none is made twice. etcd,
// which makes one attempt only, takes the time instead of the call, which `origin` has numbered.
uint64_t new_member_id(const std::vector<std::string>& peer_urls, uint64_t origin, uint64_t call);

}  // namespace kv::server
