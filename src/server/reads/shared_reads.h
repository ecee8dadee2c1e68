// Lets thousands of health checks wait for a quorum with a few places in the queue of reads. So they can't crowd out
// the clients' reads, and the queue's reserve is always enough for them.
#pragma once

#include <algorithm>
#include <functional>
#include <iterator>
#include <mutex>
#include <stop_token>
#include <utility>
#include <vector>

#include "base/status.h"
#include "server/call/errors.h"

namespace kv::server {

// Any thread.
class SharedReads {
 public:
  using Done = std::function<void(Status)>;
  static constexpr size_t kMaxUnderWay = 64;
  static constexpr size_t kMaxWaiting = 1 << 15;
  static constexpr size_t kSweepEvery = 64;  // calls of add()

  // `read` calls its argument exactly once, while this object lives.
  explicit SharedReads(std::function<void(Done)> read) : read_(std::move(read)) {}

  // `done` gets Ok only from a read that begins after this call. An error may be that of an earlier one, or "too many
  // requests". After `stop` is requested, a later call may end it with Canceled.
  void add(Done done, std::stop_token stop = {}) {
    for (const Waiter& gone : take_cancelled()) gone.done(errors::canceled());
    Waiter waiter{std::move(done), std::move(stop)};
    std::unique_lock lock(mutex_);
    const bool begins = under_way_ < kMaxUnderWay;
    if (!begins && waiting_.size() < kMaxWaiting) return waiting_.push_back(std::move(waiter));
    under_way_ += begins;
    lock.unlock();
    begins ? begin({std::move(waiter)}) : waiter.done(errors::too_many_requests());
  }

 private:
  struct Waiter {
    Done done;
    std::stop_token stop;
  };

  // Each keeps its request, which no connection counts any more.
  std::vector<Waiter> take_cancelled() {
    const std::lock_guard lock(mutex_);
    if (++added_ % kSweepEvery != 0) return {};
    const auto gone =
        std::partition(waiting_.begin(), waiting_.end(), [](const Waiter& one) { return !one.stop.stop_requested(); });
    std::vector<Waiter> taken(std::make_move_iterator(gone), std::make_move_iterator(waiting_.end()));
    waiting_.erase(gone, waiting_.end());
    return taken;
  }

  void begin(std::vector<Waiter> sharing) {
    read_([this, sharing = std::move(sharing)](const Status& status) {
      for (const Waiter& one : sharing) one.done(status);
      std::unique_lock lock(mutex_);
      std::vector<Waiter> next = std::exchange(waiting_, {});
      const bool goes_on = status.ok() && !next.empty();
      under_way_ -= !goes_on;
      lock.unlock();
      if (goes_on) return begin(std::move(next));
      for (const Waiter& one : next) one.done(status);  // or they would wait for two timeouts
    });
  }

  const std::function<void(Done)> read_;
  std::mutex mutex_;  // guards all below
  size_t added_ = 0;
  size_t under_way_ = 0;
  std::vector<Waiter> waiting_;  // for the next read
};

}  // namespace kv::server
