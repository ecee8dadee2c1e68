// Lets thousands of health checks wait for a quorum with a few places in the queue of reads. So they can't crowd out
// the clients' reads, and the queue's reserve is always enough for them.
#pragma once

#include <functional>
#include <mutex>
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

  // `read` calls its argument exactly once, while this object lives.
  explicit SharedReads(std::function<void(Done)> read) : read_(std::move(read)) {}

  // `done` gets Ok only from a read that begins after this call. An error may be that of an earlier one, or "too many
  // requests".
  void add(Done done) {
    std::unique_lock lock(mutex_);
    const bool begins = under_way_ < kMaxUnderWay;
    if (!begins && waiting_.size() < kMaxWaiting) return waiting_.push_back(std::move(done));
    under_way_ += begins;
    lock.unlock();
    begins ? begin({std::move(done)}) : done(errors::too_many_requests());
  }

 private:
  void begin(std::vector<Done> sharing) {
    read_([this, sharing = std::move(sharing)](const Status& status) {
      for (const Done& done : sharing) done(status);
      std::unique_lock lock(mutex_);
      std::vector<Done> next = std::exchange(waiting_, {});
      const bool goes_on = status.ok() && !next.empty();
      under_way_ -= !goes_on;
      lock.unlock();
      if (goes_on) return begin(std::move(next));
      for (const Done& done : next) done(status);  // or they would wait for two timeouts
    });
  }

  const std::function<void(Done)> read_;
  std::mutex mutex_;  // guards both below
  size_t under_way_ = 0;
  std::vector<Done> waiting_;  // for the next read
};

}  // namespace kv::server
