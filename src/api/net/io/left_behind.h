// Requests whose calls were reset, or whose clients are gone. Such a call may still wait in a queue, and no connection
// counts it any more. Closing connections does not free it, so it has a limit beside the budget: the hosts that have
// left much behind can send no large request until it is dropped, and those with very much can send none at all.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <utility>

#include "accept/origin.h"
#include "base/memory_budget.h"

namespace kv::api {

// Any thread. Must be owned by a shared_ptr.
class LeftBehind : public std::enable_shared_from_this<LeftBehind> {
 public:
  // What a call takes besides its request.
  static constexpr size_t kCallBytes = 4 << 10;

  // Requests up to `small_bytes` are the last to be refused.
  LeftBehind(size_t budget_bytes, size_t small_bytes) : budget_bytes_(budget_bytes), small_bytes_(small_bytes) {}

  // For the call to keep: `request_bytes` count until the result is destroyed.
  std::shared_ptr<void> add(const Origin& origin, size_t request_bytes) {
    const size_t bytes = kCallBytes + request_bytes;
    change(origin, bytes);
    return {nullptr, [self = shared_from_this(), origin, bytes](void*) { self->change(origin, -bytes); }};
  }

  bool is_piling_up() const { return all_bytes_ > budget_bytes_ / 8; }

  // Hosts are judged from an eighth of the budget on, whole networks from half of it, and beyond it all strangers.
  // A small request is refused only for what its own host has left: very much, or anything when the budget is passed.
  // The latter spares health checks of HTTP/1 and priority clients, since others may have caused it.
  bool refuses(const Origin& origin, const ClientRecord& client, size_t request_bytes) const {
    const bool small = request_bytes <= small_bytes_;
    const size_t all = all_bytes_;
    if (all <= budget_bytes_ / (small ? 2 : 8)) return false;
    if (all > budget_bytes_ && !small && !client.has_user()) return true;
    const size_t much = small ? budget_bytes_ / 8 : MemoryBudget::kLeastShare;
    const Host host(origin.network, origin.host);
    const std::lock_guard lock(mutex_);
    const bool is_spared = small && (client.has_priority || client.probes.load(std::memory_order_relaxed));
    if (all > budget_bytes_ && !is_spared && by_host_.contains(host)) return true;
    const auto has_much = [much](const auto& tally, auto who) { return tally.contains(who) && tally.at(who) > much; };
    return has_much(by_host_, host) || (!small && all > budget_bytes_ / 2 && has_much(by_network_, origin.network));
  }

 private:
  using Host = std::pair<uint64_t, uint64_t>;  // Origin::host tells hosts apart only within their network

  // Modulo 2^64, so also downwards.
  void change(const Origin& origin, size_t bytes) {
    const Host host(origin.network, origin.host);
    const std::lock_guard lock(mutex_);
    all_bytes_ += bytes;
    if ((by_host_[host] += bytes) == 0) by_host_.erase(host);
    if ((by_network_[origin.network] += bytes) == 0) by_network_.erase(origin.network);
  }

  const size_t budget_bytes_;
  const size_t small_bytes_;
  std::atomic<size_t> all_bytes_{0};
  mutable std::mutex mutex_;  // guards the two below
  std::map<Host, size_t> by_host_;
  std::map<uint64_t, size_t> by_network_;
};

}  // namespace kv::api
