// The joined watches that wait to be opened on one stream to a member. Only a few at a time are on their way, or the
// member's answers to them would hold up all events. Hosts take turns, and so do the streams of each.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <utility>

#include "accept/by_origin.h"
#include "client/connection/loop.h"
#include "client/watch.h"
#include "proxy/watch_shares.h"

namespace kv::proxy {

// On the thread of its loop, which must stop first. `bytes` is what a member counts for a watch.
class OpeningLine {
 public:
  using Place = ByOrigin<uint64_t>::Place;
  // It is the turn of that group, which has left the line. This must call opens().
  using Open = std::function<void(uint64_t group)>;

  OpeningLine(client::Loop& loop, Open open) : loop_(loop), open_(std::move(open)) {}

  // The group gets its turn from open_next().
  Place add(const WatchShares::Payer& payer, uint64_t group, size_t bytes);
  void remove(const Place& place, size_t bytes);

  // This watch is on its way. It counts until the member has answered, also if its group ends.
  void opens(std::shared_ptr<client::Watcher> watcher, size_t bytes);

  // Gives as many turns as there is room for, and goes on by itself when answers have made more.
  void open_next();

 private:
  struct Line {
    ByOrigin<uint64_t> waiting;
    size_t opening_bytes = 0;
  };
  struct Opening {
    std::shared_ptr<client::Watcher> watcher;
    size_t bytes;
  };

  Line& line_for(size_t bytes);

  client::Loop& loop_;
  const Open open_;
  std::array<Line, 2> lines_;    // the second is for long keys, which take long turns
  std::deque<Opening> opening_;  // the oldest first
  bool opens_soon_ = false;
};

// Whether a member has ever had this watch.
bool was_accepted(client::Watcher& watcher);

}  // namespace kv::proxy
