// How long a call may wait for other clients, and how to end the wait from another thread.
#pragma once

#include <chrono>
#include <stop_token>
#include <utility>

namespace kv::client {

// A wait ends at `deadline` with DeadlineExceeded, and with Canceled once `stop` gets a stop request. Both also end the
// request that is under way then. Each request has its own timeout too (ClientOptions::call_timeout); after that it is
// sent again.
struct Wait {
  std::chrono::steady_clock::time_point deadline = std::chrono::steady_clock::time_point::max();
  std::stop_token stop{};
};

// A time of more than a century, such as seconds::max(), counts as one: the clock would overflow.
template <typename Rep, typename Period>
Wait at_most(std::chrono::duration<Rep, Period> time, std::stop_token stop = {}) {
  constexpr std::chrono::hours kCentury{100 * 365 * 24};
  const auto now = std::chrono::steady_clock::now();
  return {.deadline = std::chrono::duration<double>(time) > kCentury ? now + kCentury : now + time,
          .stop = std::move(stop)};
}

}  // namespace kv::client
