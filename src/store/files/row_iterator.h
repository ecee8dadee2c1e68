// Iterates over rows of the state's database. Database does not expose RocksDB's own iterators, because one without
// bounds is a trap: when the wanted range has no more rows, RocksDB continues over the tombstones of all deleted rows
// after it, up to the next existing row. After 100,000 rows have been deleted, each such lookup costs 100,000 steps,
// until RocksDB has compacted the tombstones away.
//
// RocksDB's iterator also keeps the memtables of its start in memory, although they have been flushed. Each long read
// would keep its own. So one with a snapshot is replaced at its first move after a flush.
#pragma once

#include <rocksdb/db.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::store {

class Database;
class ReadLimit;

// The rows of one column family that an iterator may see: begin <= row < end.
struct RowRange {
  static RowRange all() { return {}; }
  static RowRange with_prefix(std::string_view prefix);

  std::string begin;               // empty: from the first row
  std::optional<std::string> end;  // none: to the last row
};

// One thread at a time. The database must outlive it, and the snapshot too.
class RowIterator {
 public:
  struct Options {
    const rocksdb::Snapshot* snapshot = nullptr;  // none: as the rows are now
    bool fill_cache = true;                       // false for long scans, which would evict what others read
  };

  // Has no position until one of the calls below sets it.
  RowIterator(const Database& database, rocksdb::ColumnFamilyHandle* family, RowRange range, Options options);
  RowIterator(const Database& database, rocksdb::ColumnFamilyHandle* family, RowRange range)
      : RowIterator(database, family, std::move(range), Options()) {}
  RowIterator(const RowIterator&) = delete;
  RowIterator& operator=(const RowIterator&) = delete;

  // Each stays within the range.
  void first();
  void last();
  // `row` must not point into key() or value().
  void seek(std::string_view row);       // to the row, or else to the next one
  void seek_back(std::string_view row);  // to the row, or else to the one before
  void next();                           // both only when valid()
  void previous();

  // False when there is no such row in the range, and for good after an error.
  bool valid() const { return iterator_ && iterator_->Valid(); }
  bool has_failed() const { return iterator_ && !iterator_->status().ok(); }
  // Both are valid until it moves.
  std::string_view key() const { return {iterator_->key().data(), iterator_->key().size()}; }
  std::string_view value() const { return {iterator_->value().data(), iterator_->value().size()}; }

  // Whether it keeps memtables that are no longer needed. Destroy it then, unless it will move soon.
  bool is_stale() const;

  // `what` names the place, for the error's text: "state: reading meta".
  Status status(std::string_view what) const;

  // How many deleted rows, and rows newer than their snapshots, all iterators of this thread have stepped over.
  static uint64_t skipped_on_this_thread();

 private:
  void open();
  bool can_seek() const;
  bool begin_seek();
  bool must_reopen() const { return options_.snapshot != nullptr && limit_ == nullptr && is_stale(); }
  void moved();

  const Database& database_;
  rocksdb::ColumnFamilyHandle* const family_;
  const Options options_;
  ReadLimit* const limit_;
  const RowRange range_;
  const rocksdb::Slice begin_, end_;             // of range_'s bytes; RocksDB reads them while it iterates
  std::unique_ptr<rocksdb::Iterator> iterator_;  // null: no row can be in the range
  uint64_t flushes_ = 0;                         // of the database, when that was made
};

}  // namespace kv::store
