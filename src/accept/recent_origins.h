// Counts how often origins were seen, in bounded memory. It keeps two generations, and forgets the older one when the
// newer one is full.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <utility>

#include "accept/origin.h"
#include "base/keyed_hash.h"

namespace kv {

// One thread.
class RecentOrigins {
 public:
  // An origin is remembered until at least `generation` others have been added after it.
  explicit RecentOrigins(size_t generation) : generation_(generation) {}

  // Returns how often `origin` has been added, this time included.
  uint64_t add(const Origin& origin) {
    const Key key{origin.network, origin.host};
    if (const auto found = newer_.find(key); found != newer_.end()) return ++found->second;
    const auto found = older_.find(key);
    const uint64_t count = 1 + (found == older_.end() ? 0 : found->second);
    if (newer_.size() >= generation_) older_ = std::exchange(newer_, {});
    return newer_[key] = count;
  }
  uint64_t count(const Origin& origin) const {
    for (const auto* const generation : {&newer_, &older_})
      if (const auto found = generation->find({origin.network, origin.host}); found != generation->end())
        return found->second;
    return 0;
  }
  bool contains(const Origin& origin) const { return count(origin) > 0; }
  // It may visit an origin twice.
  template <typename Visit>
  void for_each(Visit visit) const {
    for (const auto* const generation : {&older_, &newer_})
      for (const auto& [key, count] : *generation) visit(Origin{.network = key.first, .host = key.second});
  }
  void clear() { *this = RecentOrigins(generation_); }

 private:
  using Key = std::pair<uint64_t, uint64_t>;

  size_t generation_;
  absl::flat_hash_map<Key, uint64_t, KeyedHash> newer_;
  absl::flat_hash_map<Key, uint64_t, KeyedHash> older_;
};

}  // namespace kv
