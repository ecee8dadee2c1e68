#include "accept/waiting_line.h"

#include <bit>
#include <iterator>
#include <utility>

namespace kv {

bool WaitingLine::add(Accepted accepted, Time now) {
  if (now - crowd_seen_ > kCrowdGone) {
    of_all_ = 0;
    of_sites_.clear();
    of_networks_.clear();
    of_hosts_.clear();
  }
  if (in_turns_.hosts() < std::min(kCrowdHosts, max_in_turns_)) return add_in_turn(std::move(accepted));
  crowd_seen_ = now;
  const Arrivals arrivals = count(accepted.origin());
  rarest_.emplace_hint(rarest_.lower_bound(arrivals), arrivals, std::move(accepted));
  if (rarest_.size() <= max_rarest_) return true;
  return add_in_turn(std::move(rarest_.extract(std::prev(rarest_.end())).mapped()));
}

WaitingLine::Arrivals WaitingLine::count(const Origin& origin) {
  constexpr uint64_t kLargePart = 64, kFew = 64;
  ++of_all_;
  const uint64_t site = site_of(origin.network);
  const bool site_floods = site != 0 && of_sites_.add({.network = site}) > kFew + of_all_ / kLargePart;
  return {site_floods, std::bit_width(of_networks_.add({.network = origin.network})), of_hosts_.add(origin)};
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
