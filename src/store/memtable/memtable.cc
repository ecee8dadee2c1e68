#include "store/memtable/memtable.h"

#include <rocksdb/version.h>

#include <algorithm>
#include <atomic>
#include <mutex>

#include "store/memtable/entry_tree.h"

namespace kv::store {
namespace {

// Allocates in an arena of RocksDB. Its class is not public, but every MemTableRep can allocate from one.
class ArenaAccess final : private rocksdb::MemTableRep {
 public:
  explicit ArenaAccess(rocksdb::Arena* arena) : MemTableRep(reinterpret_cast<rocksdb::Allocator*>(arena)) {}

  template <typename T>
  void* room_for() {
    size_t bytes = sizeof(T) + alignof(T);
    char* unused = nullptr;
    void* memory = Allocate(bytes, &unused);
    return std::align(alignof(T), sizeof(T), memory, bytes);
  }

 private:
  void Insert(rocksdb::KeyHandle) override {}
  bool Contains(const char*) const override { return false; }
  size_t ApproximateMemoryUsage() override { return 0; }
  Iterator* GetIterator(rocksdb::Arena*) override { return nullptr; }
};

class TreeMemtable final : public rocksdb::MemTableRep {
 public:
  using MemTableRep::MemTableRep;

  void Insert(rocksdb::KeyHandle handle) override {
    const std::lock_guard lock(mutex_);
    tree_.insert(static_cast<const char*>(handle));
    memory_bytes_.store(tree_.memory_bytes(), std::memory_order_relaxed);
  }

  bool Contains(const char* entry) const override {
    const EntryKey key = EntryKey::of_entry(entry);
    const std::lock_guard lock(mutex_);
    const EntryTree::Entries found = tree_.after(key, Bound::kInclusive);
    return !found.empty() && !(key < EntryKey::of_entry(found.front()));
  }

  size_t ApproximateMemoryUsage() override { return memory_bytes_.load(std::memory_order_relaxed); }

  // Only the base class can read a LookupKey. It asks for an iterator, and never deletes it.
  void Get(const rocksdb::LookupKey& key, void* context, bool (*visit)(void*, const char*)) override {
    Cursor cursor(*this);
    lent_ = &cursor;
    MemTableRep::Get(key, context, visit);
    lent_ = nullptr;
  }
  Iterator* GetDynamicPrefixIterator(rocksdb::Arena* arena) override {
    return lent_ != nullptr ? lent_ : GetIterator(arena);
  }

  Iterator* GetIterator(rocksdb::Arena* arena) override {
    return arena == nullptr ? new Cursor(*this) : new (ArenaAccess(arena).room_for<Cursor>()) Cursor(*this);
  }

 private:
  using Bound = EntryTree::Bound;

  // Copies a leaf at a time, so it holds the lock only for a search. It may miss entries that are inserted meanwhile:
  // they are newer than its reader's snapshot.
  class Cursor final : public Iterator {
   public:
    explicit Cursor(const TreeMemtable& table) : tree_(table.tree_), mutex_(table.mutex_) {}

    bool Valid() const override { return at_ < count_; }
    const char* key() const override { return entries_[at_]; }

    void Next() override {
      if (++at_ == count_) return seek_after(EntryKey::of_entry(entries_[at_ - 1]), Bound::kExclusive);
      constexpr size_t kAhead = 4;
      if (at_ + kAhead < count_) __builtin_prefetch(entries_[at_ + kAhead]);
    }
    void Prev() override {
      if (at_ == 0) return seek_before(EntryKey::of_entry(entries_[0]), Bound::kExclusive);
      --at_;
    }
    void Seek(const rocksdb::Slice& internal_key, const char*) override {
      seek_after(EntryKey::of_internal(internal_key.ToStringView()), Bound::kInclusive);
    }
    void SeekForPrev(const rocksdb::Slice& internal_key, const char*) override {
      seek_before(EntryKey::of_internal(internal_key.ToStringView()), Bound::kInclusive);
    }
    void SeekToFirst() override {
      const std::lock_guard lock(mutex_);
      go_to_first_of(tree_.first());
    }
    void SeekToLast() override {
      const std::lock_guard lock(mutex_);
      go_to_last_of(tree_.last());
    }

   private:
    void seek_after(const EntryKey& key, Bound bound) {
      const std::lock_guard lock(mutex_);
      go_to_first_of(tree_.after(key, bound));
    }
    void seek_before(const EntryKey& key, Bound bound) {
      const std::lock_guard lock(mutex_);
      go_to_last_of(tree_.before(key, bound));
    }
    void go_to_first_of(EntryTree::Entries entries) {
      std::copy(entries.begin(), entries.end(), entries_.begin());
      count_ = entries.size();
      at_ = 0;
    }
    void go_to_last_of(EntryTree::Entries entries) {
      go_to_first_of(entries);
      if (count_ > 0) at_ = count_ - 1;
    }

    const EntryTree& tree_;
    std::mutex& mutex_;
    size_t count_ = 0;
    size_t at_ = 0;
    std::array<const char*, EntryTree::kFanout> entries_;
  };

  static inline thread_local Iterator* lent_ = nullptr;  // during Get()

  mutable std::mutex mutex_;  // guards tree_
  EntryTree tree_;
  std::atomic<size_t> memory_bytes_{0};
};

class TreeMemtables final : public rocksdb::MemTableRepFactory {
 public:
  const char* Name() const override { return "kvd.TreeMemtables"; }

  using MemTableRepFactory::CreateMemTableRep;
  rocksdb::MemTableRep* CreateMemTableRep(const rocksdb::MemTableRep::KeyComparator&, rocksdb::Allocator* allocator,
                                          const rocksdb::SliceTransform*, rocksdb::Logger*) override {
    return new TreeMemtable(allocator);
  }
};

}  // namespace

std::shared_ptr<rocksdb::MemTableRepFactory> tree_memtables() {
  if (ROCKSDB_MAJOR != 7) return std::make_shared<rocksdb::SkipListFactory>();
  return std::make_shared<TreeMemtables>();
}

}  // namespace kv::store
