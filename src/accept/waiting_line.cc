#include "accept/waiting_line.h"

#include <iterator>
#include <utility>

namespace kv {

bool WaitingLine::add(Accepted accepted, Time now) {
  if (now - crowd_seen_ > kCrowdGone) arrivals_.clear();
  if (in_turns_.networks() < std::min(kCrowdNetworks, max_in_turns_)) return add_in_turn(std::move(accepted));
  crowd_seen_ = now;
  const uint64_t arrivals = arrivals_.add({.network = accepted.origin().network});
  rarest_.emplace_hint(rarest_.lower_bound(arrivals), arrivals, std::move(accepted));
  if (rarest_.size() <= max_rarest_) return true;
  return add_in_turn(std::move(rarest_.extract(std::prev(rarest_.end())).mapped()));
}

bool WaitingLine::add_in_turn(Accepted accepted) {
  const Origin origin = accepted.origin();
  const bool has_room = in_turns_.size() < max_in_turns_;
  if (has_room || in_turns_.take_from_busier_than(origin)) in_turns_.add(origin, std::move(accepted));
  return has_room;
}

Accepted WaitingLine::take_next() {
  rarest_is_next_ = !rarest_is_next_;
  if (!rarest_.empty() && (rarest_is_next_ || in_turns_.empty()))
    return std::move(rarest_.extract(rarest_.begin()).mapped());
  return in_turns_.take_next();
}

}  // namespace kv
