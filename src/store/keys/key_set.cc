#include "store/keys/key_set.h"

#include <iterator>
#include <utility>

#include "store/keys/key_range.h"

namespace kv::store {

void KeySet::add(std::string_view key, std::string_view range_end) {
  const KeyRange range = KeyRange::of(key, range_end);
  if (range.empty()) return;
  std::string begin(key);
  End end;
  if (range.single) {
    // The smallest key above it.
    end = begin + '\0';
  } else if (!range.unbounded) {
    end = std::string(range.end);
  }
  // Merges all ranges that overlap or touch it: first one that begins before it, then those that begin within it.
  auto it = ranges_.upper_bound(begin);
  if (it != ranges_.begin()) {
    const auto before = std::prev(it);
    if (!before->second || *before->second >= begin) it = before;
  }
  while (it != ranges_.end() && (!end || it->first <= *end)) {
    // Bounds may be long, so they are moved.
    auto merged = ranges_.extract(it++);
    if (merged.key() < begin) begin = std::move(merged.key());
    if (!merged.mapped() || (end && *end < *merged.mapped())) {
      end = std::move(merged.mapped());
      break;
    }
  }
  ranges_.emplace(std::move(begin), std::move(end));
}

void KeySet::remove(std::string_view key) {
  auto it = ranges_.upper_bound(key);
  if (it == ranges_.begin()) return;
  --it;
  if (it->second && *it->second <= key) return;
  End end = std::move(it->second);
  std::string after = std::string(key) + '\0';
  if (it->first == key) {
    ranges_.erase(it);
  } else {
    it->second = std::string(key);
  }
  if (!end || after < *end) ranges_.emplace(std::move(after), std::move(end));
}

const std::string* KeySet::next_after(std::string_view key) const {
  const auto after = ranges_.upper_bound(key);
  return after == ranges_.end() ? nullptr : &after->first;
}

const KeySet::End* KeySet::end_after(std::string_view key) const {
  const auto after = ranges_.upper_bound(key);
  if (after == ranges_.begin()) return nullptr;
  const End& end = std::prev(after)->second;
  return !end || key < *end ? &end : nullptr;
}

bool KeySet::covers(std::string_view key, std::string_view range_end) const {
  const End* end = end_after(key);
  if (end == nullptr) return false;
  if (!*end) return true;
  const KeyRange range = KeyRange::of(key, range_end);
  if (range.unbounded) return false;
  return range.single || range.empty() || range.end <= **end;
}

}  // namespace kv::store
