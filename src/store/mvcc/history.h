// History: every change since the compact revision, by revision. One record holds the changes of one batch (a
// large batch takes several). A large value has a record of its own. Below the compact revision, a record holds only
// survivors, all from one such record.
//
// The newest records are also in a ring in memory, which serves reads slightly in the past and watchers that keep up.
#pragma once

#include <absl/functional/function_ref.h>
#include <rocksdb/db.h>
#include <rocksdb/write_batch.h>

#include <cstddef>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "store/files/database.h"
#include "store/files/encoding.h"
#include "store/files/row_iterator.h"

namespace kv::store {

// The newest history records, oldest first, without a gap up to the current revision.
class RecentChanges {
 public:
  struct Entry {
    Rev first;
    Rev last;
    std::shared_ptr<const std::string> bytes;
  };

  // Holds all changes with a main revision above `since`. `max_bytes` bounds the memory; the oldest are dropped first.
  RecentChanges(int64_t since, size_t max_bytes) : since_(since), max_bytes_(max_bytes) {}

  // Called on one thread, before the records' revision becomes visible to readers.
  void add(Entry entry);
  // Drops all records. The next one follows the revision `since`.
  void clear(int64_t since);

  // The record that holds `rev`, if the ring reaches back that far. Any thread.
  std::shared_ptr<const std::string> find(Rev rev, Rev* first) const;
  // All records with changes above `after`; false when the ring doesn't reach back that far. Any thread.
  bool since(int64_t after, std::vector<Entry>* out) const;
  // The same for the changes at or after `from`, but only the first records: `max_bytes` together, and at least one.
  bool since(Rev from, size_t max_bytes, std::vector<Entry>* out) const;

 private:
  mutable std::mutex mutex_;  // guards all below
  std::deque<Entry> entries_;
  int64_t since_;
  size_t bytes_ = 0;
  const size_t max_bytes_;
};

// History as it is in the files.
struct HistoryFiles {
  const Database& database;
  const rocksdb::Snapshot* snapshot;  // null: as they are when they are read
  // Below this revision history is compacted. Read before the snapshot was taken.
  int64_t compacted;

  // The rows that contain the changes from `from` up to the main revision `upto`. The change at `from` may be
  // in the row before its own.
  RowRange rows(Rev from, int64_t upto) const;
};

// The main revisions in a record of compacted history differ by less than this. So the search for a change that was
// removed ends soon, and does not step over the tombstones of all that was removed before it.
inline constexpr int64_t kMaxCompactedSpan = 256;

// Reads the only record of compacted history that can hold `rev`. False when there is none.
// `not_before`: the caller knows that it begins no earlier.
Result<bool> read_compacted_record(const Database& database, const rocksdb::Snapshot* snapshot, Rev rev, Rev* first,
                                   rocksdb::PinnableSlice* bytes, Rev not_before = {});

// Finds single changes. One per request or batch; not thread-safe.
class HistoryCursor {
 public:
  HistoryCursor(const HistoryFiles& files, const RecentChanges& recent) : files_(files), recent_(recent) {}

  // Adds the waypoints that were missing.
  ~HistoryCursor() { lay_missing(); }

  // The change at `rev`; false when history doesn't have it (any more). Valid until the next call.
  Result<bool> find(Rev rev, Change* change) { return find(rev, false, change); }

  // Fills in the value of a record with `value_in_history`. DataLoss when history lacks it. Valid until the next call.
  Status load_value(std::string_view key, Record* record);

  // The earliest change of the key after the revision `at` that a waypoint leads to; false when none does, or only to
  // `before` or later. Valid until the next call.
  Result<bool> find_after(std::string_view key, int64_t at, Rev before, Change* change);
  // The key's change at `rev` should have a waypoint, but find_after() did not find it.
  void missing_waypoint(std::string_view key, Rev rev);

  // Call it regularly during a long request that may not need history any more: see RowIterator::is_stale().
  // No earlier result is valid afterwards.
  void release_memtables() {
    if (rows_ && rows_->is_stale() && !rows_->has_failed()) rows_.reset();
  }

 private:
  // `begins_record`: the change is known to be the first of its record.
  Result<bool> find(Rev rev, bool begins_record, Change* change);
  void lay_missing();

  const HistoryFiles files_;
  const RecentChanges& recent_;
  rocksdb::PinnableSlice value_;
  std::optional<RowIterator> rows_;
  rocksdb::WriteBatch missing_;
  std::shared_ptr<const std::string> pinned_;
};

// Calls `visit` with each change whose main revision is in (after, upto], in order, until it returns false. From the
// ring, which may be null, when that reaches back far enough, else from the files.
using ChangeVisitor = absl::FunctionRef<bool(const Change& change, std::string_view change_bytes)>;
Status scan_history(const HistoryFiles& files, const RecentChanges* recent, int64_t after, int64_t upto,
                    ChangeVisitor visit);

// Adds a finished record to `batch`. An iterator holds one block of each table, and so does a merge. So a large record
// gets a deletion of a row that never exists on each side: there they wait with a small block, until its turn comes.
void put_history_record(const Database& database, Rev first, std::string_view bytes, rocksdb::WriteBatch* batch);

// The error for a history record that can't be read.
Status damaged_history(Rev first);

}  // namespace kv::store
