// Checks that membership changes match what their operators were told: each is made once, no refused change is made,
// none costs the group its quorum, and no listed member is reported as missing.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <utility>

#include "base/status.h"
#include "checker.h"
#include "raft/types.h"

namespace kv::sim {

class ChangeChecker {
 public:
  // `has_started`: whether a member's process has ever run.
  ChangeChecker(Checker* checker, std::function<bool(raft::NodeId)> has_started)
      : checker_(checker), has_started_(std::move(has_started)) {}

  // The member that was asked, and the number of the call there.
  using Call = std::pair<uint64_t, uint64_t>;
  void answered(const Call& call, const Status& status);
  // A call was told that this member does not exist, although it was in the list before that call began.
  void not_found(raft::NodeId id);
  // Once for each entry that changes the configuration and was requested by a call.
  void committed(const Call& call, raft::Index index, const raft::Configuration& after);

  // The members that changes up to `applied` have added and that are not in `now`.
  std::set<uint64_t> removed(raft::Index applied, const raft::Configuration& now) const;

  uint64_t made() const { return made_.size(); }

 private:
  void refused_and_made(const Call& call);

  Checker* checker_;
  std::function<bool(raft::NodeId)> has_started_;
  std::set<Call> made_;
  std::set<Call> refused_;
  std::map<uint64_t, raft::Index> added_;  // members, and the index of the first change after which they are there
  raft::Configuration latest_;             // after the last committed change
};

}  // namespace kv::sim
