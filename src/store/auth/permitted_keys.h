// The keys that a user may read, or may write: the union of what its roles permit.
//
// It shares the sets of those roles, or memory would grow with users times permissions.
#pragma once

#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "store/keys/key_set.h"

namespace kv::store {

class PermittedKeys {
 public:
  void add(std::shared_ptr<const KeySet> keys) {
    if (!keys->empty()) sets_.push_back(std::move(keys));
  }

  // As KeySet::covers(), for the union. Each time that the range passes from one set into another, it looks into all.
  bool covers(std::string_view key, std::string_view range_end) const;
  // All keys from `key` to the result are permitted, and perhaps further ones. Null: `key` is not.
  const KeySet::End* end_after(std::string_view key) const;

 private:
  std::vector<std::shared_ptr<const KeySet>> sets_;
};

}  // namespace kv::store
