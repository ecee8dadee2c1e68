// Spreads expensive work over time, and lets a burst through: the leaky bucket as a meter (ITU-T I.371, "generic cell
// rate algorithm").
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

namespace kv {

// One thread.
class Pace {
 public:
  using Time = std::chrono::steady_clock::time_point;

  // One unit per `interval` in the long run, and `burst` units at once after a quiet time.
  Pace(std::chrono::nanoseconds interval, int burst) : interval_(interval), ahead_(interval * burst) {}

  // These units are done now. Returns how long the next one has to wait; 0: not at all.
  std::chrono::nanoseconds done(Time now = std::chrono::steady_clock::now(), int64_t units = 1) {
    paid_until_ = std::max(paid_until_, now) + interval_ * units;
    return std::max(paid_until_ - now - ahead_, std::chrono::nanoseconds(0));
  }

 private:
  const std::chrono::nanoseconds interval_, ahead_;
  Time paid_until_{};
};

}  // namespace kv
