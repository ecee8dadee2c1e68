// Writers that wait for a queue of answers to get shorter: the part of backpressure that ServerStream
// and HttpExchange share.
#pragma once

#include <absl/functional/any_invocable.h>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "api/net/wire/stream_room.h"

namespace kv::api {

// All methods: any thread.
class DrainWaiters {
 public:
  using Ready = absl::AnyInvocable<void()>;

  // The bytes that are queued, and whether the stream is over, which ends all waits. Both must outlive this object.
  // Their owner changes them, and then checks is_due() or calls run(). `room` is the connection's, if it has several
  // streams: when it has room again, run() must be called.
  DrainWaiters(const std::atomic<size_t>& queued_bytes, const std::atomic<bool>& over,
               std::shared_ptr<const StreamRoom> room)
      : queued_bytes_(queued_bytes), over_(over), room_(std::move(room)) {}

  // As if there were no `room`. Only before other threads use this object.
  void ignore_room() { room_.reset(); }

  // The length of the queue as its writers see it.
  size_t queued() const {
    const size_t own = queued_bytes_.load();
    return room_ ? room_->seen(own) : own;
  }

  // Calls `ready` once when less than `below_bytes` are queued: before it returns, if that is already the case.
  void add(size_t below_bytes, Ready ready) {
    {
      const std::lock_guard lock(mutex_);
      waiters_.push_back({below_bytes, std::move(ready)});
      waited_for_.store(std::max(waited_for_.load(), below_bytes));
    }
    // The bytes may have been sent between the handler's check and this call.
    run();
  }

  // Whether the queue is now short enough for a writer that waits. Sequentially consistent with add(): one of the two
  // sees the other.
  bool is_due() const { return queued() < waited_for_.load(); }

  // For a thread that has no time to call run(). True: it must post that call, since it is needed and not yet posted.
  bool put_off() { return is_due() && !is_put_off_.exchange(true); }

  // Calls all that are due.
  void run() {
    is_put_off_ = false;
    std::vector<Waiter> due;
    {
      const std::lock_guard lock(mutex_);
      const bool all = over_.load(std::memory_order_acquire);
      const size_t queued = this->queued();
      const auto rest = std::stable_partition(
          waiters_.begin(), waiters_.end(), [&](const Waiter& waiter) { return !all && queued >= waiter.below_bytes; });
      due.assign(std::make_move_iterator(rest), std::make_move_iterator(waiters_.end()));
      waiters_.erase(rest, waiters_.end());
      size_t waited_for = 0;
      for (const Waiter& waiter : waiters_) waited_for = std::max(waited_for, waiter.below_bytes);
      waited_for_.store(waited_for);
    }
    for (Waiter& waiter : due) waiter.ready();
  }

 private:
  struct Waiter {
    size_t below_bytes;
    Ready ready;
  };

  const std::atomic<size_t>& queued_bytes_;
  const std::atomic<bool>& over_;
  std::shared_ptr<const StreamRoom> room_;  // null: the stream has its connection for itself
  std::atomic<size_t> waited_for_{0};       // the largest below_bytes of waiters_; 0: none waits
  std::atomic<bool> is_put_off_{false};
  std::mutex mutex_;  // guards waiters_
  std::vector<Waiter> waiters_;
};

}  // namespace kv::api
