// The entries of a RocksDB memtable, in order: a B+ tree that only grows.
//
// A search in RocksDB's skip list misses the CPU's cache at nearly every step, because each key lies beside its value.
// Here a node knows how long a prefix all its keys share, and keeps the next eight bytes of each as a number. Most
// searches then read no key at all ("poor man's normalized keys": Graefe, Modern B-Tree Techniques, 3.4).
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <span>
#include <string_view>

namespace kv::store {

// RocksDB's internal key. Keys ascend by their bytes; of equal keys, the newer one comes first.
struct EntryKey {
  std::string_view key;
  uint64_t sequence = 0;  // with the kind of the entry in its lowest byte

  static EntryKey of_internal(std::string_view bytes);
  // An entry begins with the length of its internal key, as a varint.
  static EntryKey of_entry(const char* entry);

  bool operator<(const EntryKey& other) const {
    const int order = key.compare(other.key);
    return order != 0 ? order < 0 : sequence > other.sequence;
  }
};

// Not thread-safe. The entries must outlive it.
class EntryTree {
 public:
  static constexpr size_t kFanout = 64;
  // Neighbours in ascending order, at most kFanout. Valid until the next insert().
  using Entries = std::span<const char* const>;
  enum class Bound : bool { kExclusive, kInclusive };

  EntryTree() : root_(&leaves_.emplace_back()) {}
  EntryTree(const EntryTree&) = delete;
  EntryTree& operator=(const EntryTree&) = delete;

  // No entry of the tree may have the same key and sequence.
  void insert(const char* entry);

  // The first entries after `key`, and the last ones before it. Empty only when there are none.
  Entries after(const EntryKey& key, Bound bound) const;
  Entries before(const EntryKey& key, Bound bound) const;
  Entries first() const { return leaves_.front().all(); }
  Entries last() const;

  size_t memory_bytes() const { return leaves_.size() * sizeof(Node) + inner_.size() * sizeof(Inner); }

 private:
  struct Node {
    uint32_t count = 0;
    uint32_t prefix = 0;   // bytes that are equal in all keys that belong here
    Node* next = nullptr;  // of a leaf
    std::array<uint64_t, kFanout> heads;
    std::array<const char*, kFanout> entries;

    Entries all() const { return {entries.data(), count}; }
    // How many entries are before `key`; with `or_equal`, before it or at it.
    size_t rank(const EntryKey& key, bool or_equal) const;
    void insert(size_t at, const char* entry);
    // The node is for the keys between these two entries from now on. Null: there is no such limit.
    void set_limits(const char* low, const char* high);
  };
  // entries[i] is the first entry below children[i + 1].
  struct Inner : Node {
    std::array<Node*, kFanout + 1> children;
  };

  const Node& leaf_of(const EntryKey& key, bool or_equal) const;
  // Moves the upper half of a full child to a new one. `low` and `high` are the child's limits.
  void split(Inner& parent, size_t child, bool is_leaf, const char* low, const char* high);

  std::deque<Node> leaves_;
  std::deque<Inner> inner_;
  Node* root_;
  int height_ = 0;  // levels above the leaves
};

}  // namespace kv::store
