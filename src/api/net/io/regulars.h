// The hosts that connected while the server was calm: its usual clients, load balancers and probes. They pass a crowd
// that comes later, whatever their protocol. They get no rights by that, and no preference for their TLS handshakes
// (see known_hosts.h).
//
// The first hosts of a flood find a calm server too. So a host counts only if the calm has lasted for a while after it
// came. An attacker can still introduce its hosts slowly. The regulars then wait as they would without this list, and
// only the server's own machine passes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <mutex>
#include <utility>

#include "accept/origin.h"
#include "accept/recent_origins.h"

namespace kv::api {

// All methods: any thread.
class Regulars {
 public:
  // A host counts after one to two periods.
  static constexpr int64_t kPeriodMs = 2000;
  // After trouble, hosts are ignored for this long. A flood has calm moments.
  static constexpr int64_t kWaryMs = 10'000;
  static constexpr size_t kNewInPeriod = 32;
  // At least this many are remembered, the latest ones.
  static constexpr size_t kRemembered = 3500;

  void saw(const Origin& origin, int64_t now_ms) {
    const std::lock_guard lock(mutex_);
    if (now_ms >= wary_until_ms_) this_period_.add(origin);
  }

  // Each I/O thread calls it several times a second.
  void look(bool is_calm, int64_t now_ms) {
    const std::lock_guard lock(mutex_);
    if (!is_calm) {
      wary_until_ms_ = now_ms + kWaryMs;
      this_period_.clear();
      last_period_.clear();
    }
    if (now_ms < period_ends_ms_) return;
    period_ends_ms_ = now_ms + kPeriodMs;
    size_t newcomers = 0;
    last_period_.for_each([&](const Origin& origin) {
      if (hosts_.contains(origin) || ++newcomers <= kNewInPeriod) hosts_.add(origin);
    });
    std::swap(last_period_, this_period_);
    this_period_.clear();
  }

  bool contains(const Origin& origin) const {
    const std::lock_guard lock(mutex_);
    return hosts_.contains(origin);
  }

 private:
  mutable std::mutex mutex_;  // guards all below
  RecentOrigins hosts_{kRemembered};
  RecentOrigins this_period_{kRemembered};
  RecentOrigins last_period_{kRemembered};
  int64_t period_ends_ms_ = 0;
  int64_t wary_until_ms_ = 0;
};

}  // namespace kv::api
