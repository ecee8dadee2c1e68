// The connections that wait to be admitted. Their networks take turns (by_origin.h).
//
// That is not enough against a crowd of many hosts, where the next turn is too far away. A crowd must come again and
// again, and a client needs to get in only once. So while a crowd waits, every second turn is for the network that has
// come least often. Among networks that have come about equally often, it is for the rarest host.
// An IPv6 site (origin.h) need never repeat a network. So one that has sent a large part of the crowd goes last.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <tuple>

#include "accept/accepted.h"
#include "accept/by_origin.h"
#include "accept/recent_origins.h"

namespace kv {

// One thread.
class WaitingLine {
 public:
  using Time = std::chrono::steady_clock::time_point;
  static constexpr size_t kCrowdHosts = 16;
  // How often the origins have come is forgotten after this time without a crowd.
  static constexpr std::chrono::seconds kCrowdGone{60};

  // `max_waiting`: at least 1.
  explicit WaitingLine(size_t max_waiting)
      : max_rarest_(std::min(kRarest, max_waiting / 4)), max_in_turns_(max_waiting - max_rarest_) {}

  // False: the line was full, and a connection was closed. That is the newest one of the busiest host.
  bool add(Accepted accepted, Time now);
  // Call only when there is one.
  Accepted take_next();
  size_t size() const { return in_turns_.size() + rarest_.size(); }
  bool empty() const { return size() == 0; }

 private:
  static constexpr size_t kRarest = 8;
  static constexpr size_t kCountedOrigins = 28'000;
  // Whether its site floods; the arrivals of its network, as a power of two; those of its host.
  using Arrivals = std::tuple<bool, int, uint64_t>;

  Arrivals count(const Origin& origin);
  bool add_in_turn(Accepted accepted);

  size_t max_rarest_;
  size_t max_in_turns_;
  ByOrigin<Accepted> in_turns_;
  std::multimap<Arrivals, Accepted> rarest_;  // among equals the newest first
  uint64_t of_all_ = 0;
  RecentOrigins of_sites_{kCountedOrigins / 8};
  RecentOrigins of_networks_{kCountedOrigins};
  RecentOrigins of_hosts_{kCountedOrigins / 8};
  Time crowd_seen_;
  bool rarest_is_next_ = false;
};

}  // namespace kv
