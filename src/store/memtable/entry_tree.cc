#include "store/memtable/entry_tree.h"

#include <endian.h>

#include <algorithm>
#include <cstring>

namespace kv::store {
namespace {

// The eight bytes after the prefix, filled up with zeros. If the heads of two keys differ, they give the keys' order.
uint64_t head_of(std::string_view key, size_t prefix) {
  uint64_t head = 0;
  key.copy(reinterpret_cast<char*>(&head), sizeof head, prefix);
  return be64toh(head);
}

template <typename Array>
void insert_at(Array& array, size_t count, size_t at, typename Array::value_type value) {
  std::copy_backward(array.begin() + at, array.begin() + count, array.begin() + count + 1);
  array[at] = value;
}

}  // namespace

EntryKey EntryKey::of_internal(std::string_view bytes) {
  EntryKey out{{bytes.data(), bytes.size() - sizeof sequence}};
  std::memcpy(&out.sequence, bytes.data() + out.key.size(), sizeof sequence);
  return out;
}

EntryKey EntryKey::of_entry(const char* entry) {
  size_t size = 0;
  for (int shift = 0;; shift += 7) {
    const auto byte = static_cast<uint8_t>(*entry++);
    size |= static_cast<size_t>(byte & 0x7f) << shift;
    if (byte < 0x80) return of_internal({entry, size});
  }
}

size_t EntryTree::Node::rank(const EntryKey& key, bool or_equal) const {
  // Counting has no branch to mispredict, and lets the CPU fetch all lines of the node at once.
  const uint64_t head = head_of(key.key, prefix);
  size_t low = 0;
  for (size_t i = 0; i < count; ++i) low += heads[i] < head;
  size_t high = low;
  while (high < count && heads[high] == head) ++high;
  const auto is_before = [&](const char* entry) {
    return or_equal ? !(key < EntryKey::of_entry(entry)) : EntryKey::of_entry(entry) < key;
  };
  return static_cast<size_t>(std::partition_point(entries.begin() + low, entries.begin() + high, is_before) -
                             entries.begin());
}

void EntryTree::Node::insert(size_t at, const char* entry) {
  insert_at(heads, count, at, head_of(EntryKey::of_entry(entry).key, prefix));
  insert_at(entries, count, at, entry);
  ++count;
}

void EntryTree::Node::set_limits(const char* low, const char* high) {
  if (low == nullptr || high == nullptr) return;
  const std::string_view a = EntryKey::of_entry(low).key, b = EntryKey::of_entry(high).key;
  const auto shared = static_cast<uint32_t>(std::mismatch(a.begin(), a.end(), b.begin(), b.end()).first - a.begin());
  if (shared == prefix) return;
  prefix = shared;
  for (size_t i = 0; i < count; ++i) heads[i] = head_of(EntryKey::of_entry(entries[i]).key, prefix);
}

void EntryTree::split(Inner& parent, size_t child, bool is_leaf, const char* low, const char* high) {
  constexpr size_t kHalf = kFanout / 2;
  Node& left = *parent.children[child];
  Node& right = is_leaf ? leaves_.emplace_back() : inner_.emplace_back();
  const char* const middle = left.entries[kHalf];
  // An inner node gives its middle entry to the parent; a leaf keeps it too.
  const size_t from = is_leaf ? kHalf : kHalf + 1;
  std::copy(left.heads.begin() + from, left.heads.end(), right.heads.begin());
  std::copy(left.entries.begin() + from, left.entries.end(), right.entries.begin());
  right.count = static_cast<uint32_t>(kFanout - from);
  right.prefix = left.prefix;
  left.count = kHalf;
  if (is_leaf) {
    right.next = left.next;
    left.next = &right;
  } else {
    const auto& children = static_cast<Inner&>(left).children;
    std::copy(children.begin() + from, children.end(), static_cast<Inner&>(right).children.begin());
  }
  left.set_limits(low, middle);
  right.set_limits(middle, high);
  insert_at(parent.children, parent.count + 1, child + 1, &right);
  parent.insert(child, middle);
}

// Full nodes are split on the way down, so a parent always has room.
void EntryTree::insert(const char* entry) {
  if (root_->count == kFanout) {
    Inner& root = inner_.emplace_back();
    root.children[0] = root_;
    root_ = &root;
    ++height_;
  }
  const EntryKey key = EntryKey::of_entry(entry);
  Node* node = root_;
  const char *low = nullptr, *high = nullptr;
  for (int level = height_; level > 0;) {
    Inner& parent = static_cast<Inner&>(*node);
    const size_t child = parent.rank(key, true);
    if (child > 0) low = parent.entries[child - 1];
    if (child < parent.count) high = parent.entries[child];
    if (parent.children[child]->count == kFanout) {
      split(parent, child, level == 1, low, high);
    } else {
      node = parent.children[child];
      --level;
    }
  }
  node->insert(node->rank(key, true), entry);
}

const EntryTree::Node& EntryTree::leaf_of(const EntryKey& key, bool or_equal) const {
  const Node* node = root_;
  for (int level = height_; level > 0; --level)
    node = static_cast<const Inner*>(node)->children[node->rank(key, or_equal)];
  return *node;
}

EntryTree::Entries EntryTree::after(const EntryKey& key, Bound bound) const {
  const Node& leaf = leaf_of(key, true);
  const Entries rest = leaf.all().subspan(leaf.rank(key, bound == Bound::kExclusive));
  return rest.empty() && leaf.next != nullptr ? leaf.next->all() : rest;
}

EntryTree::Entries EntryTree::before(const EntryKey& key, Bound bound) const {
  const Node& leaf = leaf_of(key, bound == Bound::kInclusive);
  return leaf.all().first(leaf.rank(key, bound == Bound::kInclusive));
}

EntryTree::Entries EntryTree::last() const {
  const Node* node = root_;
  for (int level = height_; level > 0; --level) node = static_cast<const Inner*>(node)->children[node->count];
  return node->all();
}

}  // namespace kv::store
