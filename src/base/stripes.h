// State that many threads write, split so that each of them writes a cache line of its own. A line that two cores write
// in turn has to travel each time, and all cores together then get less done than one (bench/shared_state_bench.cc).
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <memory>
#include <mutex>
#include <utility>

namespace kv {

inline constexpr size_t kStripes = 16;
inline constexpr size_t kCacheLineBytes = 64;

// Below kStripes, and constant for a thread. Threads share stripes when there are more of them.
inline size_t this_threads_stripe() {
  static std::atomic<size_t> threads{0};
  thread_local const size_t stripe = threads.fetch_add(1, std::memory_order_relaxed) % kStripes;
  return stripe;
}

// A shared_ptr that is read for every call and seldom replaced. Each stripe has its own lock and reference count.
// Any thread.
template <typename T>
class ReadMostly {
 public:
  explicit ReadMostly(const std::shared_ptr<T>& first = nullptr) { exchange(first); }

  std::shared_ptr<T> get() const {
    const Stripe& stripe = stripes_[this_threads_stripe()];
    const std::lock_guard lock(stripe.mutex);
    return stripe.value;
  }

  // Returns the previous value. Atomic: once any reader has seen `next`, no reader gets the previous one.
  std::shared_ptr<T> exchange(const std::shared_ptr<T>& next) {
    std::array<std::shared_ptr<T>, kStripes> values;
    for (auto& value : values) value = std::shared_ptr<T>(std::make_shared<Owner>(Owner{next}), next.get());
    std::array<std::unique_lock<std::mutex>, kStripes> locks;
    for (size_t i = 0; i < kStripes; ++i) {
      locks[i] = std::unique_lock(stripes_[i].mutex);
      stripes_[i].value.swap(values[i]);
    }
    return values[0];
  }

 private:
  struct alignas(kCacheLineBytes) Owner {
    std::shared_ptr<T> value;
  };
  struct alignas(kCacheLineBytes) Stripe {
    mutable std::mutex mutex;
    std::shared_ptr<T> value;
  };
  std::array<Stripe, kStripes> stripes_;
};

}  // namespace kv
