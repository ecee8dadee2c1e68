#include "store/auth/permitted_keys.h"

#include "store/keys/key_range.h"

namespace kv::store {

const KeySet::End* PermittedKeys::end_after(std::string_view key) const {
  const KeySet::End* furthest = nullptr;
  for (const auto& set : sets_) {
    const KeySet::End* const end = set->end_after(key);
    if (end == nullptr) continue;
    if (!*end) return end;
    if (furthest == nullptr || **furthest < **end) furthest = end;
  }
  return furthest;
}

bool PermittedKeys::covers(std::string_view key, std::string_view range_end) const {
  const KeyRange range = KeyRange::of(key, range_end);
  for (const KeySet::End* end = end_after(key); end != nullptr; end = end_after(**end)) {
    if (!*end) return true;
    if (!range.unbounded && (range.single || range.empty() || range.end <= **end)) return true;
  }
  return false;
}

}  // namespace kv::store
