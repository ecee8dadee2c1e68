#include "proxy/stream_lag.h"

#include <algorithm>
#include <utility>

namespace kv::proxy {
namespace {

// A response costs 1, and so do this many bytes.
constexpr size_t kBytesPerCost = 16 << 10;
// Of a period. A stream carries ten times as much on a small machine.
constexpr size_t kHarmlessCost = 200;
// A host reaches this with about 16 late responses a second.
constexpr size_t kHarmlessHostCost = 64;

}  // namespace

bool StreamLag::count(const WatchShares::Payer& payer, int64_t revision, size_t bytes) {
  const size_t cost = 1 + bytes / kBytesPerCost;
  cost_ += cost;
  if (revision > due_) return false;
  late_cost_ += cost;
  bool is_to_blame = late_cost_ > kHarmlessCost;
  Share* whole = &late_;
  for (const uint64_t number : payer) {
    Share& part = whole->parts[number];
    part.cost += cost;
    whole->highest_cost = std::max(whole->highest_cost, part.cost);
    is_to_blame = is_to_blame && 2 * part.cost > whole->highest_cost;
    whole = &part;
  }
  const auto& [network, host, stream] = payer;
  return is_to_blame && late_.parts.at(network).parts.at(host).cost > kHarmlessHostCost;
}

// Half is left after five periods.
void StreamLag::Share::decay() {
  cost = cost * 7 / 8;
  highest_cost = highest_cost * 7 / 8;
  for (auto& [number, part] : parts) part.decay();
  std::erase_if(parts, [](const auto& numbered) { return numbered.second.cost == 0; });
}

bool StreamLag::next_period() {
  const bool is_busy = std::exchange(cost_, 0) > kHarmlessCost;
  if (!is_busy) heard_ = 0;
  due_ = heard_;
  late_cost_ = 0;
  late_.decay();
  return is_busy;
}

}  // namespace kv::proxy
