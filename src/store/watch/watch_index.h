// Finds the groups of watchers that a change of a key concerns: a hash lookup for single keys, an
// interval tree for ranges.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/keyed_hash.h"
#include "store/keys/interval_tree.h"
#include "store/keys/key_range.h"

namespace kv::store {

template <typename Group>
class WatchIndex {
 public:
  // A group is added once; `range` is the group's, and need not outlive the call.
  void add(const KeyRange& range, Group* group) {
    (range.single ? keys_[std::string(range.begin)] : ranges_.at(range)).push_back(group);
  }
  void remove(const KeyRange& range, Group* group) {
    if (range.single) {
      const auto it = keys_.find(range.begin);
      std::erase(it->second, group);
      if (it->second.empty()) keys_.erase(it);
    } else {
      Groups* const groups = ranges_.get(range);
      std::erase(*groups, group);
      if (groups->empty()) ranges_.erase(range);
    }
  }

  void match(std::string_view key, absl::FunctionRef<void(Group&)> visit) const {
    if (const auto it = keys_.find(key); it != keys_.end()) {
      for (Group* const group : it->second) visit(*group);
    }
    if (ranges_.empty()) return;
    ranges_.visit(key, [&](Groups& groups) {
      for (Group* const group : groups) visit(*group);
    });
  }

  bool empty() const { return keys_.empty() && ranges_.empty(); }

 private:
  using Groups = std::vector<Group*>;
  // It keeps the hashes. An open table would read the longest keys again whenever short ones have come and gone.
  std::unordered_map<std::string, Groups, KeyedHash, std::equal_to<>> keys_;
  IntervalTree<Groups> ranges_;
};

// The same for groups with a WatchSpec `spec`. A change takes no time for the groups that filter it out.
template <typename Group>
class FilteredWatchIndex {
 public:
  void add(Group* group) { part_of(*group).add(group->spec.range(), group); }
  void remove(Group* group) { part_of(*group).remove(group->spec.range(), group); }

  // `visit` must not change the index.
  void match(std::string_view key, bool deleted, absl::FunctionRef<void(Group&)> visit) const {
    if (const auto& unfiltered = parts_[0]) unfiltered->match(key, visit);
    if (const auto& filtered = parts_[deleted ? kNoPut : kNoDelete]) filtered->match(key, visit);
  }

 private:
  static constexpr size_t kNoPut = 1, kNoDelete = 2;

  WatchIndex<Group>& part_of(const Group& group) {
    auto& part = parts_[(group.spec.no_put ? kNoPut : 0) | (group.spec.no_delete ? kNoDelete : 0)];
    return part ? *part : part.emplace();
  }

  std::array<std::optional<WatchIndex<Group>>, 4> parts_;  // by filters
};

}  // namespace kv::store
