#include "change_checker.h"

#include <algorithm>
#include <string>

#include "raft/core/configuration.h"

namespace kv::sim {

void ChangeChecker::answered(const Call& call, const Status& status) {
  // Unavailable means that the outcome is unknown.
  if (status.ok() || status.code() == Code::kUnavailable) return;
  refused_.insert(call);
  if (made_.contains(call)) refused_and_made(call);
}

void ChangeChecker::not_found(raft::NodeId id) {
  if (raft::is_member(latest_, id)) checker_->fail("listed member not found", "n" + to_string(id));
}

void ChangeChecker::committed(const Call& call, raft::Index index, const raft::Configuration& after) {
  latest_ = after;
  if (!made_.insert(call).second) {
    checker_->fail("change of members made twice", "call " + std::to_string(call.second) + " of n" +
                                                       std::to_string(call.first) + ", at " + to_string(index) +
                                                       " again");
    return;
  }
  if (refused_.contains(call)) return refused_and_made(call);
  for (const auto* members : {&after.voters, &after.learners})
    for (const raft::NodeId id : *members) added_.emplace(id.value(), index);
  const auto started = std::count_if(after.voters.begin(), after.voters.end(), has_started_);
  // A single member may add a voter directly, and then waits for it.
  if (after.voters.size() > 2 && static_cast<size_t>(started) < after.voters.size() / 2 + 1) {
    checker_->fail("change of members costs the quorum", "of " + std::to_string(after.voters.size()) + " voters only " +
                                                             std::to_string(started) + " have ever run, at " +
                                                             to_string(index));
  }
}

std::set<uint64_t> ChangeChecker::removed(raft::Index applied, const raft::Configuration& now) const {
  std::set<uint64_t> removed;
  for (const auto& [id, index] : added_)
    if (index <= applied && !raft::is_member(now, raft::NodeId(id))) removed.insert(id);
  return removed;
}

void ChangeChecker::refused_and_made(const Call& call) {
  checker_->fail("refused change of members made",
                 "call " + std::to_string(call.second) + " of n" + std::to_string(call.first));
}

}  // namespace kv::sim
