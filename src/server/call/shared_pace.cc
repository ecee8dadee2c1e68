#include "server/call/shared_pace.h"

#include <algorithm>

namespace kv::server {

void SharedPace::add(CallTurns::TurnPtr turn, size_t weight) {
  std::unique_lock lock(mutex_);
  unconfirmed_ += weight;
  if (unconfirmed_ > most_weight_) {
    kept_.emplace_back(std::move(turn), weight);
    kept_weight_ += weight;
  }
  ask_if_due(std::move(lock));
}

void SharedPace::ask_again() {
  std::unique_lock lock(mutex_);
  has_failed_ = false;
  ask_if_due(std::move(lock));
}

void SharedPace::ask_if_due(std::unique_lock<std::mutex> lock) {
  const bool is_due = unconfirmed_ >= most_weight_ / 2 && !is_asking_ && !has_failed_;
  const size_t weight = unconfirmed_;
  is_asking_ = is_asking_ || is_due;
  lock.unlock();
  if (is_due) ask_([this, weight](bool keep_up) { answered(weight, keep_up); });
}

void SharedPace::answered(size_t weight, bool keep_up) {
  std::vector<CallTurns::TurnPtr> ended;  // destroyed without the lock
  std::unique_lock lock(mutex_);
  is_asking_ = false;
  has_failed_ = !keep_up;
  if (keep_up) unconfirmed_ -= weight;
  for (; !kept_.empty() && unconfirmed_ + kept_.front().second <= most_weight_ + kept_weight_; kept_.pop_front()) {
    kept_weight_ -= kept_.front().second;
    ended.push_back(std::move(kept_.front().first));
  }
  ask_if_due(std::move(lock));
}

CatchUpPoll::CatchUpPoll(const std::vector<uint64_t>& asked, size_t needed, uint64_t leader)
    : unanswered_(asked.size()), needed_(needed), awaited_leader_(std::ranges::count(asked, leader) > 0 ? leader : 0) {}

std::optional<bool> CatchUpPoll::count(uint64_t member, bool keeps_up) {
  const std::lock_guard lock(mutex_);
  if (is_over_) return std::nullopt;
  --unanswered_;
  if (keeps_up && needed_ > 0) --needed_;
  if (keeps_up && member == awaited_leader_) awaited_leader_ = 0;
  const bool has_failed = needed_ > unanswered_ || (!keeps_up && member == awaited_leader_);
  is_over_ = has_failed || (needed_ == 0 && awaited_leader_ == 0);
  return is_over_ ? std::optional(!has_failed) : std::nullopt;
}

}  // namespace kv::server
