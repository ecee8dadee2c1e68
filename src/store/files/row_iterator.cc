#include "store/files/row_iterator.h"

#include <rocksdb/perf_context.h>

#include <utility>

#include "store/files/database.h"
#include "store/files/errors.h"
#include "store/files/read_limit.h"
#include "store/files/table_files.h"

namespace kv::store {

RowRange RowRange::with_prefix(std::string_view prefix) {
  RowRange range{std::string(prefix), std::string(prefix)};
  // The smallest string above all that have this prefix: the last byte that can be incremented is, and
  // what follows is dropped.
  while (!range.end->empty() && static_cast<uint8_t>(range.end->back()) == 0xff) range.end->pop_back();
  if (range.end->empty()) {
    range.end.reset();
  } else {
    ++range.end->back();
  }
  return range;
}

RowIterator::RowIterator(const Database& database, rocksdb::ColumnFamilyHandle* family, RowRange range, Options options)
    : database_(database),
      family_(family),
      options_(options),
      limit_(ReadLimit::current_),
      range_(std::move(range)),
      begin_(range_.begin),
      end_(range_.end ? *range_.end : std::string_view()) {
  if (range_.end && *range_.end <= range_.begin) return;
  open();
  moved();
}

void RowIterator::open() {
  rocksdb::ReadOptions read;
  read.snapshot = options_.snapshot;
  read.fill_cache = options_.fill_cache;
  // The state has none. While RocksDB 7.8 looks for them, it loses the error of the first read in a further table of a
  // level. A scan would then end early and report success.
  read.ignore_range_deletions = true;
  if (limit_ != nullptr) read.max_skippable_internal_keys = limit_->rows_for_new_iterator();
  if (!range_.begin.empty()) read.iterate_lower_bound = &begin_;
  if (range_.end) read.iterate_upper_bound = &end_;
  flushes_ = database_.flushes();
  iterator_.reset(database_.db_->NewIterator(read, family_));
}

bool RowIterator::is_stale() const { return iterator_ && flushes_ != database_.flushes(); }

void RowIterator::first() {
  if (begin_seek()) iterator_->SeekToFirst();
  moved();
}
void RowIterator::last() {
  if (begin_seek()) iterator_->SeekToLast();
  moved();
}
void RowIterator::seek(std::string_view row) {
  if (begin_seek()) iterator_->Seek(slice(row));
  moved();
}
void RowIterator::seek_back(std::string_view row) {
  if (begin_seek()) iterator_->SeekForPrev(slice(row));
  moved();
}
void RowIterator::next() {
  if (must_reopen()) {
    const std::string row(key());
    seek(row);
    if (!valid() || key() != row) return;  // a merge may drop a waypoint, whatever snapshots there are
  }
  iterator_->Next();
  moved();
}
void RowIterator::previous() {
  if (must_reopen()) {
    const std::string row(key());
    seek_back(row);
    if (!valid() || key() != row) return;
  }
  iterator_->Prev();
  moved();
}

// RocksDB forgets its error at each seek.
bool RowIterator::can_seek() const {
  return iterator_ && (iterator_->Valid() || iterator_->status().ok() || iterator_->status().IsIncomplete());
}

bool RowIterator::begin_seek() {
  if (!can_seek()) return false;
  if (must_reopen()) open();
  return true;
}

void RowIterator::moved() {
  if (limit_ == nullptr || !iterator_) return;
  if (limit_->has_missed_) return iterator_.reset(rocksdb::NewErrorIterator(not_in_memory()));
  if (!iterator_->Valid() && iterator_->status().IsIncomplete()) limit_->has_passed_many_rows_ = true;
}

uint64_t RowIterator::skipped_on_this_thread() {
  const rocksdb::PerfContext& counted = *rocksdb::get_perf_context();
  return counted.internal_delete_skipped_count + counted.internal_recent_skipped_count;
}

Status RowIterator::status(std::string_view what) const {
  if (!iterator_) return {};
  Database::report_damage(iterator_->status());
  return from_rocksdb(iterator_->status(), what);
}

}  // namespace kv::store
