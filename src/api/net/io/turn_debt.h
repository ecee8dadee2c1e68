// Tells the connections whose turns are short from those with much to do. The former wait apart, so a client need not
// wait for all the busy connections of its own host, or of its proxy. The idea is that of the sparse flows in FQ-CoDel
// (RFC 8290). But a new connection must have had a turn first, because a flood has nothing but new ones.
#pragma once

#include <algorithm>
#include <chrono>

namespace kv::api {

// One thread.
class TurnDebt {
 public:
  using Duration = std::chrono::nanoseconds;
  // A small call takes about a tenth of this. Light connections so take no more on average.
  static constexpr Duration kFreeInTurn = std::chrono::microseconds(200);
  static constexpr Duration kLightBelow = 2 * kFreeInTurn;
  // One large request is forgotten after some twenty small ones.
  static constexpr Duration kMost = std::chrono::milliseconds(4);

  // `cpu_time` is that of one turn.
  void charge(Duration cpu_time) { debt_ = std::clamp(debt_ + cpu_time - kFreeInTurn, Duration(0), kMost); }
  bool is_light() const { return debt_ < kLightBelow; }

 private:
  Duration debt_ = kLightBelow;
};

}  // namespace kv::api
