#include "proxy/stalls.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace kv::proxy {
namespace {

using std::chrono::steady_clock;

constexpr std::chrono::seconds kLongStall{2};
constexpr std::chrono::milliseconds kCheckEvery{500};

// The streams of one lane.
struct Sharers {
  uint64_t first_caller = 0;
  bool has_other_callers = false;
  std::vector<std::shared_ptr<Exchange>> long_stalled{};
};

}  // namespace

void Stalls::note(const std::shared_ptr<Exchange>& stream) {
  const auto found = lanes_.find(stream);
  if (found == lanes_.end()) return;
  stream->stall();
  found->second->avoid();
  check_soon();
}

void Stalls::check_soon() {
  if (std::exchange(is_checking_, true)) return;
  timer_.expires_after(kCheckEvery);
  timer_.async_wait([this](const boost::system::error_code& error) {
    if (error) return;
    is_checking_ = false;
    check();
  });
}

void Stalls::check() {
  const auto long_ago = steady_clock::now() - kLongStall;
  std::unordered_map<Lane*, Sharers> by_lane;
  for (const auto& [stream, lane] : lanes_) {
    const uint64_t caller = stream->head().caller;
    Sharers& sharers = by_lane.try_emplace(lane, Sharers{.first_caller = caller}).first->second;
    sharers.has_other_callers |= caller != sharers.first_caller;
    if (!stream->stalled_since()) continue;
    lane->avoid();
    check_soon();
    if (*stream->stalled_since() <= long_ago) sharers.long_stalled.push_back(stream);
  }
  for (auto& [lane, sharers] : by_lane) {
    if (!sharers.has_other_callers || sharers.long_stalled.empty()) continue;
    std::ranges::sort(sharers.long_stalled, {}, &Exchange::stalled_since);
    sharers.long_stalled.pop_back();  // its client has read last
    for (const auto& stream : sharers.long_stalled)
      stream->abort({Code::kUnavailable, "grpc-proxy: the client reads this stream too slowly"});
  }
}

}  // namespace kv::proxy
