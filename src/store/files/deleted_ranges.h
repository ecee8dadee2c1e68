// Remembers where a column family has long runs of deleted rows, so that scans jump over them.
//
// RocksDB steps over each deleted row in every scan until it has merged the row away, which may take hours. A client
// could otherwise make each small command pay for a million rows. And one member may pay far more than the others, if
// a reader's snapshot keeps the rows there. Then the others let more such commands into the log than it can apply.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "store/files/row_iterator.h"

namespace kv::store {

// For one column family, and for the one thread that adds rows to it. What it remembers changes what a scan costs,
// never what it finds.
class DeletedRanges {
 public:
  using IsDead = bool (*)(std::string_view value);
  DeletedRanges() = default;
  // Rows for which `is_dead` holds count as deleted too. Scans never show them, and added() need not hear of them.
  explicit DeletedRanges(IsDead is_dead) : is_dead_(is_dead) {}
  void clear() { *this = DeletedRanges(is_dead_); }

  // Calls `visit` with the key of each row in `range`, in order, until it returns false.
  Status scan(const Database& database, rocksdb::ColumnFamilyHandle* family, const RowRange& range,
              absl::FunctionRef<bool(std::string_view row)> visit);

  // Must be called for each row that is added, before the next scan.
  void added(std::string_view row);

 private:
  friend class RowScan;

  static constexpr size_t kMaxBytes = 2 << 20;  // beyond it, the half that saves the fewest steps is forgotten

  struct Range {
    std::string begin;
    uint64_t steps;  // that a scan would take, about
  };
  using Ranges = std::map<std::string, Range, std::less<>>;

  void remember(std::string_view begin, std::string_view end, uint64_t steps);
  // The range must touch no other.
  void insert(std::string begin, std::string end, uint64_t steps);
  Ranges::iterator forget(Ranges::iterator range);
  void forget_the_cheaper_half();

  IsDead is_dead_ = nullptr;
  Ranges ranges_;  // without rows, disjoint; by their ends, which are exclusive
  size_t bytes_ = 0;
};

// One pass over the rows of a range. No row may be added while it exists, unless `deleted` is null.
class RowScan {
 public:
  // `deleted` may be null. It must be, if `options` have a snapshot.
  RowScan(const Database& database, rocksdb::ColumnFamilyHandle* family, RowRange range, RowIterator::Options options,
          bool reverse, DeletedRanges* deleted);

  // As in RowIterator.
  bool valid() const { return rows_->valid(); }
  void next();
  std::string_view key() const { return rows_->key(); }
  std::string_view value() const { return rows_->value(); }
  Status status(std::string_view what) const { return rows_->status(what); }
  // Over dead rows so far. A long row counts as several.
  uint64_t dead_steps() const { return dead_steps_; }

 private:
  void open(RowRange part);
  RowRange take_part();
  // False: the part has no further row.
  bool pass_dead_rows();
  void find_row(uint64_t skipped_before);

  const Database& database_;
  rocksdb::ColumnFamilyHandle* const family_;
  const RowIterator::Options options_;
  const bool reverse_;
  DeletedRanges* const deleted_;
  std::optional<RowIterator> rows_;  // of the part up to the next known range
  std::optional<RowRange> rest_;     // behind that range
  RowRange unseen_;                  // behind the row that was shown last
  uint64_t dead_steps_ = 0;
};

}  // namespace kv::store
