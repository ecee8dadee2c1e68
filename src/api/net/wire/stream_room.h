// What all streams of one connection together have queued for its client. Each writer bounds its own queue,
// but a thousand short queues are still much data. So beyond the connection's share of memory all writers wait
// for the client.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>

#include "base/memory_budget.h"

namespace kv::api {

// Changed on the connection's I/O thread, read from any thread.
class StreamRoom {
 public:
  StreamRoom(std::shared_ptr<const MemoryBudget> budget, size_t max_bytes,
             std::shared_ptr<const ClientRecord> client = nullptr)
      : budget_(std::move(budget)), max_bytes_(max_bytes), client_(std::move(client)) {}

  // The length of a stream's queue as its writer must see it: `own_bytes`, or more than any writer waits for while the
  // connection has no room. A stream whose client reads it (its queue is short) continues up to twice the limit. So a
  // client that does not read some of its streams still gets the events of others.
  size_t seen(size_t own_bytes) const {
    if (has_room(own_bytes)) return own_bytes;
    // Sequentially consistent with add(): one of the two sees the other.
    refused_.store(true);
    if (has_room(own_bytes)) return own_bytes;
    if (own_bytes < kShortBytes) refused_reader_.store(true);
    return own_bytes + kNoRoom;
  }

  // True when a writer that had to wait may continue.
  bool add(ptrdiff_t bytes) {
    bytes_.fetch_add(static_cast<size_t>(bytes));
    return bytes < 0 && may_go_on();
  }
  // The same, for when other connections may have released memory.
  bool may_go_on() {
    if (!refused_.load() || !has_room(0)) return false;
    refused_.store(false);
    refused_reader_.store(false);
    ++openings_;
    return true;
  }

  // Streams with short queues need not wait for this much. It is for one long message, which counts until its last
  // byte is sent.
  void spare(size_t bytes) { spared_bytes_.store(bytes); }

  // A stream whose client reads it was refused, and may not go on yet.
  bool starves_reader() const { return refused_reader_.load() && !has_room(0); }
  // How often writers were told to go on. Only on the connection's thread.
  uint64_t openings() const { return openings_; }
  // How much must be dropped until there is room for all writers.
  size_t excess_bytes() const {
    const size_t all = bytes_.load();
    return all - std::min(all, budget_->share(max_bytes_, client_.get()));
  }

 private:
  static constexpr size_t kShortBytes = 64 << 10;
  static constexpr size_t kNoRoom = SIZE_MAX / 2;

  bool has_room(size_t own_bytes) const {
    const size_t all = bytes_.load(), share = budget_->share(max_bytes_, client_.get());
    return all < share || (all < 2 * share + spared_bytes_.load() && own_bytes < kShortBytes);
  }

  const std::shared_ptr<const MemoryBudget> budget_;
  const size_t max_bytes_;
  const std::shared_ptr<const ClientRecord> client_;
  std::atomic<size_t> bytes_{0};
  std::atomic<size_t> spared_bytes_{0};
  mutable std::atomic<bool> refused_{false};         // since a writer was last told to continue
  mutable std::atomic<bool> refused_reader_{false};  // the same, for one with a short queue
  uint64_t openings_ = 0;
};

}  // namespace kv::api
