#include "server/data/etcd_members.h"

#include <algorithm>
#include <map>

#include "base/log.h"

namespace kv::server {

Result<std::vector<etcdserverpb::Member>> current_etcd_members(std::vector<etcdserverpb::Member> listed,
                                                               const std::set<uint64_t>& in_conf_state,
                                                               const EtcdLog& log, raft::Index applied) {
  // A configuration lists ids in ascending order. etcd's keys are ids as text, without leading zeros.
  std::ranges::sort(listed, {}, [](const etcdserverpb::Member& member) { return member.id(); });
  if (!log.snapshot_members) return listed;

  struct Known {
    bool voter = false;
    bool may_vote = false;
    bool certain = false;  // etcd may have refused a change when it applied it
  };
  std::map<uint64_t, Known> known;
  for (const raft::NodeId id : log.snapshot_members->voters) known[id.value()] = {.voter = true, .certain = true};
  for (const raft::NodeId id : log.snapshot_members->learners) known[id.value()] = {.certain = true};
  // The member list of etcd 3.4 may be ahead of `applied`, so later changes may show in it or not.
  for (const EtcdMemberEvent& event : log.member_events) {
    if (event.kind == EtcdMemberEvent::kAdded || event.kind == EtcdMemberEvent::kAddedLearner) {
      const Known added{.certain = event.index <= applied && in_conf_state.contains(event.id)};
      known.try_emplace(event.id, added).first->second.may_vote |= event.kind == EtcdMemberEvent::kAdded;
    } else if (const auto found = known.find(event.id); found == known.end()) {
      continue;
    } else if (event.kind == EtcdMemberEvent::kPromoted) {
      found->second.voter |= event.index <= applied;
      found->second.may_vote = true;
    } else if (event.index <= applied) {
      known.erase(found);
    } else {
      found->second.certain = false;
    }
  }

  std::vector<etcdserverpb::Member> members;
  for (etcdserverpb::Member& member : listed) {
    const auto found = known.extract(member.id());
    if (found.empty()) continue;
    // In etcd 3.4, new URLs make the list call a learner a voter.
    member.set_islearner(!found.mapped().voter && (member.islearner() || !found.mapped().may_vote));
    members.push_back(std::move(member));
  }
  for (const auto& [id, missing] : known) {
    if (missing.certain)
      return Status(Code::kDataLoss, "etcd's log has the member " + hex_id(id) +
                                         ", but its database does not. Move the data with a backup instead");
  }
  return members;
}

}  // namespace kv::server
