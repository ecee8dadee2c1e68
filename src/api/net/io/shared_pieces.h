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
  // Shorter pieces are not worth the search. Each stream counts them itself.
  static constexpr size_t kLeastBytes = 4 << 10;

  explicit SharedPieces(MemoryBudget& budget) : memory_(budget) {}

  // Returns a new owner for `piece`, which must not outlive this object. The piece counts while any such owner exists.
  std::shared_ptr<const void> count(std::shared_ptr<const void> owner, std::string_view piece) {
    const Key key(piece.data(), piece.size());
    const std::lock_guard lock(mutex_);
    if (++owners_[key] == 1) memory_.add(static_cast<ptrdiff_t>(piece.size()));
    return {piece.data(), [this, key, owner = std::move(owner)](const void*) { release(key); }};
  }

 private:
  using Key = std::pair<const void*, size_t>;

  void release(const Key& key) {
    const std::lock_guard lock(mutex_);
    const auto found = owners_.find(key);
    if (--found->second > 0) return;
    owners_.erase(found);
    memory_.add(-static_cast<ptrdiff_t>(key.second));
  }

  std::mutex mutex_;  // guards all below
  absl::flat_hash_map<Key, size_t> owners_;
  MemoryAccount memory_;
};

}  // namespace kv::api
