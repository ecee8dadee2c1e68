// Limits the fragments that the client library collects for the joined watches, to what the clients' budget leaves.
//
// They are not drawn from that budget. Idle clients would then be closed for a revision that may turn out never to fit.
#pragma once

#include <cstddef>
#include <memory>
#include <mutex>

#include "base/memory_budget.h"
#include "base/system/memory_brake.h"

namespace kv::proxy {

// Any thread. It must be owned by a std::shared_ptr.
class RevisionRoom : public std::enable_shared_from_this<RevisionRoom> {
 public:
  // The budget must live until the next call. Without one there is no limit.
  void set_budget(const MemoryBudget* budget) {
    const std::lock_guard lock(mutex_);
    budget_ = budget;
  }

  // As client::WatchOptions::hold_fragment.
  std::shared_ptr<void> hold(size_t bytes) {
    if (MemoryBrake::global().is_past_last_mark()) return nullptr;  // no account has what gRPC's library holds
    const std::lock_guard lock(mutex_);
    if (budget_ != nullptr && budget_->used() + held_bytes_ + bytes > budget_->max()) return nullptr;
    held_bytes_ += bytes;
    return {this, [self = shared_from_this(), bytes](void*) {
              const std::lock_guard again(self->mutex_);
              self->held_bytes_ -= bytes;
            }};
  }

 private:
  std::mutex mutex_;  // guards all below
  const MemoryBudget* budget_ = nullptr;
  size_t held_bytes_ = 0;
};

}  // namespace kv::proxy
