#include "base/system/waker.h"

#include <algorithm>
#include <mutex>
#include <shared_mutex>
#include <vector>

namespace kv {

struct Waker::Target {
  void run() {
    const std::shared_lock lock(mutex);
    if (wake) wake();
  }

  std::shared_mutex mutex;  // guards `wake`
  std::function<void()> wake;
};

struct Waker::Held {
  int bursts = 0;
  std::vector<std::shared_ptr<Target>> targets;
};

Waker::Held& Waker::held() {
  thread_local Held held;
  return held;
}

Waker::Waker(std::function<void()> wake) : target_(std::make_shared<Target>()) { target_->wake = std::move(wake); }

Waker::~Waker() {
  const std::lock_guard lock(target_->mutex);
  target_->wake = nullptr;
}

void Waker::wake() const {
  auto& [bursts, targets] = held();
  if (bursts == 0) return target_->run();
  if (std::find(targets.begin(), targets.end(), target_) == targets.end()) targets.push_back(target_);
}

Waker::Burst::Burst() { ++held().bursts; }

Waker::Burst::~Burst() {
  auto& [bursts, targets] = held();
  if (--bursts > 0) return;
  for (const auto& target : targets) target->run();
  targets.clear();
}

}  // namespace kv
