// Counts the bytes that many streams send once, however many of them wait for their clients. A large event for a
// thousand watchers would otherwise use up the budget with memory that was never taken.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <memory>
#include <mutex>
#include <string_view>
#include <utility>

#include "base/memory_budget.h"

namespace kv::api {

// Any thread.
class SharedPieces {
 public:
  // How much of a piece is counted here. Each stream counts the rest itself, which pays for the piece's place in its
  // queue. Short pieces are not worth the search.
  static size_t counted_bytes(std::string_view piece) {
    constexpr size_t kLeastBytes = 4 << 10, kPlaceBytes = 512;
    return piece.size() < kLeastBytes ? 0 : piece.size() - kPlaceBytes;
  }

  explicit SharedPieces(MemoryBudget& budget) : memory_(budget) {}

  // Returns a new owner for `piece`, which must not outlive this object. The piece counts for as long as it has such an
  // owner, and their use_count() tells how many share it. Pieces with the same end count as the longest of them:
  // watchers that begin at different revisions get such tails of one chunk.
  std::shared_ptr<const void> count(std::shared_ptr<const void> owner, std::string_view piece) {
    const std::lock_guard lock(mutex_);
    const char* const end = piece.data() + piece.size();
    Known& known = known_[end];
    if (const size_t bytes = counted_bytes(piece); bytes > known.bytes)
      memory_.add(static_cast<ptrdiff_t>(bytes - std::exchange(known.bytes, bytes)));
    if (auto same = known.owner.lock()) return same;
    const std::shared_ptr<const void> counted(end,
                                              [this, end, owner = std::move(owner)](const void*) { release(end); });
    known.owner = counted;
    return counted;
  }

 private:
  struct Known {
    std::weak_ptr<const void> owner;
    size_t bytes = 0;  // that are counted
  };

  void release(const char* end) {
    const std::lock_guard lock(mutex_);
    // Another thread may have given it a new owner, and may even have released that.
    const auto found = known_.find(end);
    if (found == known_.end() || !found->second.owner.expired()) return;
    memory_.add(-static_cast<ptrdiff_t>(found->second.bytes));
    known_.erase(found);
  }

  std::mutex mutex_;  // guards all below
  absl::flat_hash_map<const void*, Known> known_;  // by the end of the piece
  MemoryAccount memory_;
};

}  // namespace kv::api
