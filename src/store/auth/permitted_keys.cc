#include "store/auth/permitted_keys.h"

#include "store/keys/key_range.h"

namespace kv::store {

void PermittedKeys::add(std::string_view key, std::string_view range_end) {
  own_.add(key, range_end);
  const KeySet::End* const end = own_.end_after(key);
  if (!shared_ || end == nullptr || !*end) return;
  // The range takes in the shared one that continues it.
  if (const KeySet::End* const further = shared_->end_after(**end))
    own_.add(key, *further ? std::string_view(**further) : std::string_view("\0", 1));
}

const KeySet::End* PermittedKeys::end_after(std::string_view key) const {
  const KeySet::End* const own = own_.end_after(key);
  return own != nullptr || !shared_ ? own : shared_->end_after(key);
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
