#include "accept/shedder.h"

#include <algorithm>
#include <utility>

namespace kv {

void Shedder::begin_round(Time now) {
  round_began_ = now;
  if (now < flood_until_) {
    hosts_.emplace(kCountedHosts);
  } else if (std::exchange(hosts_, std::nullopt)) {
    flooders_.clear();
  }
}

bool Shedder::is_surplus(const Origin& origin) {
  const uint64_t count = hosts_ ? hosts_->add(origin) : 0;
  if (count > kFloodOfHost) {
    flood_until_ = round_began_ + kStanding;
    flooders_.add(origin);
  }
  return count > kHostShare && flooders_.contains(origin);
}

bool Shedder::goes_on(ListenQueue queue, Time now) {
  const bool has_work = is_flood(queue, now);
  if (!hosts_ || round_began_ < next_long_round_) return false;
  if (has_work && now - round_began_ < kLongestRound) return true;
  next_long_round_ = now + std::min<Time::duration>(now - round_began_, kLongestRound) / 2;
  return false;
}

bool Shedder::is_flood(ListenQueue queue, Time now) {
  if (queue.length <= queue.room / 2) {
    half_full_since_.reset();
  } else if (!half_full_since_) {
    half_full_since_ = now;
  }
  const bool begins = half_full_since_ && now - *half_full_since_ >= kStanding && queue.length > queue.room / 8 * 7;
  const bool lasts = now < flood_until_ && queue.length > queue.room / 8;
  if (begins || lasts) flood_until_ = now + kStanding;
  return begins || lasts;
}

}  // namespace kv
