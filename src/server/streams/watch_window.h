// How much a watch stream may have queued. Events that are not queued cost no memory: they are read again from history.
//
// While the budget has room, every stream gets a long queue, so that watchers seldom fall behind. But a thousand long
// queues on one busy link would fill the budget, and be cancelled before they are sent. So the queues get shorter as
// the budget fills. A stream that empties its queue quickly earns a longer one, as in TCP's slow start (RFC 5681).
// Slow readers therefore can't slow down the quick ones.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/memory_budget.h"

namespace kv::server {

// One thread at a time.
class WatchWindow {
 public:
  static constexpr int64_t kQuickMs = 100;

  // Without a budget there is no limit. The budget must outlive this object.
  explicit WatchWindow(const MemoryBudget* budget) : budget_(budget) {}

  size_t bytes() const { return budget_ ? std::max(budget_->backlog_share(), earned_bytes_) : SIZE_MAX; }

  // The window has held events back, and half of it has been sent within `wait_ms`.
  void drained(int64_t wait_ms) {
    // The socket's buffer takes the first bytes at once on any link, so doubling would be too generous.
    const size_t earned = wait_ms <= kQuickMs ? earned_bytes_ + earned_bytes_ / 4 : earned_bytes_ / 2;
    earned_bytes_ = std::clamp(earned, MemoryBudget::kLeastBacklog, kMostEarnedBytes);
  }

 private:
  static constexpr size_t kMostEarnedBytes = 4 << 20;

  const MemoryBudget* const budget_;
  size_t earned_bytes_ = MemoryBudget::kLeastBacklog;
};

}  // namespace kv::server
