// Finds the clients whose events make the stream of all joined watches late.
//
// A response can't tell that it is late, since it may have waited in a queue with its header. So a busy stream is
// compared with the cluster's revision, which is read on another connection. An event is late if the cluster had it a
// period ago. When many are, those clients are to blame that get most of them. A stream that keeps up blames no one.
//
// The events of the victims are still late when the culprit has left. So its weight is forgotten only slowly.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>

#include "proxy/watch_shares.h"

namespace kv::proxy {

// One thread.
class StreamLag {
 public:
  static constexpr std::chrono::milliseconds kPeriod{500};

  // Counts a response of `bytes`, whose first event has `revision`. True: its payer is to blame. That needs more than
  // half as much as the heaviest network has, and likewise among the hosts of its network and the streams of its host.
  // A host with only a few late events never is.
  [[nodiscard]] bool count(const WatchShares::Payer& payer, int64_t revision, size_t bytes);

  // Call it after each period. True: the stream is busy, so read the cluster's revision and pass it to heard().
  [[nodiscard]] bool next_period();
  void heard(int64_t revision) { heard_ = revision; }
  // Further periods change nothing until the next count().
  bool is_idle() const { return late_.parts.empty(); }

 private:
  struct Share {
    size_t cost = 0;
    size_t highest_cost = 0;  // of its parts
    std::map<uint64_t, Share> parts;

    void decay();
  };

  size_t cost_ = 0;       // of all responses of this period
  size_t late_cost_ = 0;  // of the late ones among them
  Share late_;            // the same by payer, with what is left of earlier periods
  int64_t heard_ = 0;
  int64_t due_ = 0;  // events up to this revision are late
};

}  // namespace kv::proxy
