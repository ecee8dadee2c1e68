// Keeps room in the system's queue of connections. A full queue drops the connections of all hosts alike, and their
// next attempt is a second later. So a flood must leave the queue as fast as it arrives.
//
// The acceptor then empties the queue in rounds. A host that floods gets a few connections in each, and its others are
// closed unread. As in CoDel (RFC 8289), only a standing queue starts that: a burst is served whole.
//
// A socket filter could keep the flood out instead, but newer kernels allow that only with CAP_NET_ADMIN.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "accept/origin.h"
#include "accept/recent_origins.h"

namespace kv {

struct ListenQueue {
  uint32_t length = 0;
  uint32_t room = 0;
};

// For one listening socket. One thread.
class Shedder {
 public:
  using Time = std::chrono::steady_clock::time_point;
  // A flood has kept the queue half full for this long, and fills it. It is over after as long with a short queue,
  // and without a host that has more than kFloodOfHost connections in a round.
  static constexpr std::chrono::seconds kStanding{1};
  static constexpr uint64_t kFloodOfHost = 64;
  // Open connections get at least half of a long round's time before the next one.
  static constexpr std::chrono::milliseconds kLongestRound{40};
  static constexpr uint64_t kHostShare = 8;

  // Call it when the acceptor turns to the queue.
  void begin_round(Time now);
  // Counts a connection. True: close it.
  bool is_surplus(const Origin& origin);
  // Call it after each batch that has left connections in the queue. True: take another batch.
  bool goes_on(ListenQueue queue, Time now);
  // Call it after any other batch.
  void interrupt() { half_full_since_.reset(); }

 private:
  static constexpr size_t kCountedHosts = 4096;

  bool is_flood(ListenQueue queue, Time now);

  std::optional<Time> half_full_since_;
  Time flood_until_;
  Time round_began_;
  Time next_long_round_;
  std::optional<RecentOrigins> hosts_;  // of this round, during a flood
  RecentOrigins flooders_{kCountedHosts};  // have passed kFloodOfHost in some round of this flood
};

}  // namespace kv
