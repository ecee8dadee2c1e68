#include "server/members/quorum_report.h"

#include <absl/strings/str_join.h>

#include "base/log.h"

namespace kv::server {

void QuorumReport::heard(uint64_t member, uint64_t index) {
  const std::lock_guard lock(mutex_);
  indexes_[member] = index;
}

void QuorumReport::clear() {
  const std::lock_guard lock(mutex_);
  indexes_.clear();
  logged_.clear();
  next_ms_ = 0;
}

std::string QuorumReport::text(const std::vector<etcdserverpb::Member>& members,
                               const std::set<uint64_t>& reached) const {
  const std::lock_guard lock(mutex_);
  std::multiset<std::string> missing;
  std::map<uint64_t, std::multiset<std::string>> by_index;
  size_t voters = 0;
  bool all_heard = true;
  for (const etcdserverpb::Member& member : members) {
    if (member.islearner()) continue;
    ++voters;
    const std::string name = member.name().empty() ? hex_id(member.id()) : member.name();
    if (!reached.contains(member.id())) {
      missing.insert(name);
    } else if (const auto found = indexes_.find(member.id()); found != indexes_.end()) {
      by_index[found->second].insert(name);
    } else {
      all_heard = false;
    }
  }
  if (voters == 0) return "this member is joining, and no leader has reached it yet";
  const size_t up = voters - missing.size(), needed = voters / 2 + 1;
  std::string out = std::to_string(up) + " of " + std::to_string(voters) + " members can be reached";
  out =
      up < needed ? "only " + out + ", and a majority is " + std::to_string(needed) : out + ", but none is elected yet";
  if (!missing.empty()) out += "; missing: " + absl::StrJoin(missing, ", ");
  if (up < needed && all_heard && !by_index.empty() && by_index.rbegin()->first > 0) {
    const auto& [index, names] = *by_index.rbegin();
    out += "; ahead among the rest: " + absl::StrJoin(names, ", ") + " (raft index " + std::to_string(index) + ")";
  }
  return out;
}

bool QuorumReport::due(const std::string& text, int64_t now_ms, int64_t patience_ms) {
  constexpr int64_t kRepeatMs = 30'000;
  const std::lock_guard lock(mutex_);
  if (next_ms_ == 0) next_ms_ = now_ms + patience_ms;
  if (now_ms < next_ms_ && (logged_.empty() || text == logged_)) return false;
  logged_ = text;
  next_ms_ = now_ms + kRepeatMs;
  return true;
}

}  // namespace kv::server
