#include "raft/core/first_start.h"

#include <algorithm>

namespace kv::raft {

FirstStart::FirstStart(std::vector<NodeId> others, int64_t now_ms, int64_t patience_ms)
    : patient_until_ms_(now_ms + patience_ms) {
  for (const NodeId id : others) others_[id];
}

void FirstStart::answered(NodeId member, const Testimony& testimony) {
  const auto found = others_.find(member);
  if (found == others_.end()) return;
  Other& other = found->second;
  if (!testimony.listed || testimony.took_part || testimony.last_index) saw_cluster();
  other.has_seen_cluster = testimony.has_seen_cluster;
  if (!testimony.listed) {
    other.answer = Other::Answer::kWasRemoved;
  } else if (testimony.took_part) {
    other.answer = Other::Answer::kTookPart;
  } else if (!testimony.last_index) {
    other.answer = Other::Answer::kNoData;
  } else {
    // A log may also become shorter. What is removed then was never committed.
    other.must_apply = other.must_apply ? std::min(other.must_apply, testimony.last_index) : testimony.last_index;
    other.answer = testimony.applied_index >= other.must_apply ? Other::Answer::kNotSeen : Other::Answer::kNone;
  }
}

void FirstStart::set_sees_cluster(bool sees) {
  sees_cluster_ = sees;
  if (sees) saw_cluster();
}

NodeId FirstStart::witness() const {
  for (const auto& [id, other] : others_)
    if (other.has_seen_cluster) return id;
  return {};
}

FirstStart::Verdict FirstStart::verdict(int64_t now_ms) const {
  bool all_without_data = true;
  for (const auto& [id, other] : others_) {
    if (other.answer == Other::Answer::kTookPart) return Verdict::kTookPart;
    if (other.answer == Other::Answer::kWasRemoved) return Verdict::kWasRemoved;
    const bool has_data = other.answer == Other::Answer::kNotSeen || other.must_apply;
    all_without_data = all_without_data && !has_data;
  }
  // The patience gives the members of that cluster time to connect.
  const bool may_begin_anew = (!has_seen_cluster_ && !witness()) ||
                              (!sees_cluster_ && answers() == others_.size() && now_ms >= patient_until_ms_);
  if (all_without_data && !may_begin_anew) return Verdict::kWait;
  if (answers() >= needed()) return Verdict::kBegin;
  const size_t quorum = (others_.size() + 1) / 2 + 1;
  const bool new_as_far_as_known = all_without_data && answers() + 1 >= quorum;
  return new_as_far_as_known && now_ms >= patient_until_ms_ ? Verdict::kBegin : Verdict::kWait;
}

size_t FirstStart::answers() const {
  return static_cast<size_t>(std::count_if(
      others_.begin(), others_.end(), [](const auto& entry) { return entry.second.answer != Other::Answer::kNone; }));
}

std::vector<NodeId> FirstStart::silent() const {
  std::vector<NodeId> silent;
  for (const auto& [id, other] : others_)
    if (other.answer == Other::Answer::kNone) silent.push_back(id);
  return silent;
}

size_t FirstStart::needed() const {
  // Any quorum that committed something with this member in it has at least floor(N / 2) others. With one more answer
  // than there are members outside that quorum, one answer is from inside it.
  return std::min(others_.size(), (others_.size() + 1) / 2 + 1);
}

}  // namespace kv::raft
