#include "server/call/leaderless.h"

#include <utility>

namespace kv::server {

Leaderless::Registration Leaderless::when_lost(std::function<void()> lost, Needs needs) {
  uint64_t number = 0;
  {
    const std::lock_guard lock(waiters_->mutex);
    number = waiters_->next++;
    waiters_->lost[needs].emplace(number, std::move(lost));
  }
  // The notifier itself may be gone by then.
  return {nullptr, [waiters = waiters_, number, needs](void*) {
            std::map<uint64_t, std::function<void()>>::node_type dropped;  // destroyed after the lock is released
            const std::lock_guard lock(waiters->mutex);
            dropped = waiters->lost[needs].extract(number);
          }};
}

void Leaderless::leader_known(bool known, int64_t now_ms) {
  const std::lock_guard lock(waiters_->mutex);
  if (known) {
    waiters_->since_ms = kNever;
  } else if (waiters_->since_ms == kNever) {
    waiters_->since_ms = now_ms;
  }
}

void Leaderless::expire(int64_t now_ms) {
  {
    const std::lock_guard lock(waiters_->mutex);
    if (waiters_->since_ms == kNever || now_ms - waiters_->since_ms < patience_ms_) return;
  }
  tell_all();
}

void Leaderless::tell_all() {
  tell(Needs::kLeader);
  tell(Needs::kLeaderAndLog);
}

void Leaderless::tell_log_stands_still() { tell(Needs::kLeaderAndLog); }

void Leaderless::tell(Needs needs) {
  std::map<uint64_t, std::function<void()>> lost;
  {
    const std::lock_guard lock(waiters_->mutex);
    lost.swap(waiters_->lost[needs]);
  }
  for (const auto& [number, call] : lost) call();
}

}  // namespace kv::server
