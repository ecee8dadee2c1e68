// The keys that a user may read, or may write: the union of what its roles permit.
//
// Users with the same large roles share one set for those, or memory would grow with users times permissions. What
// small roles add is the user's own. A check takes a few lookups, however the ranges of both lie.
#pragma once

#include <memory>
#include <string_view>
#include <utility>

#include "store/keys/key_set.h"

namespace kv::store {

class PermittedKeys {
 public:
  PermittedKeys() = default;
  explicit PermittedKeys(std::shared_ptr<const KeySet> shared) : shared_(std::move(shared)) {}

  // As KeySet::add().
  void add(std::string_view key, std::string_view range_end);

  // As KeySet::covers(), for the union.
  bool covers(std::string_view key, std::string_view range_end) const;
  // All keys from `key` to the result are permitted, and perhaps further ones. Null: `key` is not.
  const KeySet::End* end_after(std::string_view key) const;

 private:
  std::shared_ptr<const KeySet> shared_;  // may be null
  KeySet own_;                            // no range ends at a key of `shared_`
};

}  // namespace kv::store
