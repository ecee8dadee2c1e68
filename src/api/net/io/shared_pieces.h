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
  // owner, and their use_count() tells how many share it.
  std::shared_ptr<const void> count(std::shared_ptr<const void> owner, std::string_view piece) {
    const std::lock_guard lock(mutex_);
    std::weak_ptr<const void>& known = owners_[{piece.data(), piece.size()}];
    if (auto same = known.lock()) return same;
    memory_.add(static_cast<ptrdiff_t>(counted_bytes(piece)));
    const std::shared_ptr<const void> counted(piece.data(),
                                              [this, piece, owner = std::move(owner)](const void*) { release(piece); });
    known = counted;
    return counted;
  }

 private:
  void release(std::string_view piece) {
    const std::lock_guard lock(mutex_);
    memory_.add(-static_cast<ptrdiff_t>(counted_bytes(piece)));
    // Another thread may have counted it anew.
    const auto found = owners_.find({piece.data(), piece.size()});
    if (found != owners_.end() && found->second.expired()) owners_.erase(found);
  }

  std::mutex mutex_;  // guards all below
  absl::flat_hash_map<std::pair<const void*, size_t>, std::weak_ptr<const void>> owners_;
  MemoryAccount memory_;
};

}  // namespace kv::api
