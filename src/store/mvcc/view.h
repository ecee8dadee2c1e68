// What a reader sees: the key space at any available revision, from one point in time.
//
// `head` holds each key's newest record. For revision `at`, a view takes the newest record and, while the record is
// newer than `at`, follows the chain of `prev` back through history. If the chain is long, it continues from the
// first waypoint after `at`.
#pragma once

#include <absl/functional/function_ref.h>
#include <rocksdb/db.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "store/files/database.h"
#include "store/files/deleted_ranges.h"
#include "store/keys/key_range.h"
#include "store/mvcc/answer_room.h"
#include "store/mvcc/counts.h"
#include "store/mvcc/head_cache.h"
#include "store/mvcc/history.h"

namespace kv::store {

// Whether a reader looks at values. If it does not, they may be left empty, which saves reading the large ones.
enum class Values : bool { kIgnored, kNeeded };
inline Values values_if(bool needed) { return needed ? Values::kNeeded : Values::kIgnored; }

// Views return only keys that exist; tombstones tell them that a key does not.
class View {
 public:
  using Visitor = absl::FunctionRef<bool(std::string_view key, const Record& record)>;

  virtual ~View() = default;

  // False when there is no such key. `record` is valid until the next call.
  virtual Result<bool> get(std::string_view key, int64_t at, Values values, Record* record) = 0;
  // In ascending or descending order of keys, until `visit` returns false. `range` is not single.
  virtual Status scan(const KeyRange& range, int64_t at, bool reverse, Values values, Visitor visit) = 0;
  // The number of keys in `range`, which is not single.
  virtual Result<int64_t> count(const KeyRange& range, int64_t at) = 0;

 protected:
  // A read slightly in the past takes fewer steps than seeking a waypoint costs.
  static constexpr int kStepsBeforeWaypoint = 4;
  static constexpr int kUsualSteps = 32;  // each further one counts as a look at once
  // A client can avoid the revisions that get a waypoint. So a reader adds one after a gap of this size.
  static constexpr size_t kLongestGapBytes = 16 << 20;
  static constexpr size_t kBytesOfStep = 64 << 10;  // at least, for that purpose

  // Takes the newest record of a key back to its state at `at`. False when the key did not exist then.
  // `compact_revision`: a change below it that can't be found was a tombstone. `find` searches history, which may
  // hold more than is committed. It gives up when `room`, which may be null, is full: the result means nothing then.
  template <typename Find>
  Result<bool> settle(std::string_view key, Record* record, int64_t at, int64_t compact_revision,
                      HistoryCursor& history, AnswerRoom* room, Find find) {
    size_t gap_bytes = 0;
    for (int steps = 0; record->mod.main > at; ++steps) {
      walked_bytes_ += key.size() + record->value.size();
      if (steps > kUsualSteps && room != nullptr && !room->look(take_walked_bytes())) return false;
      Change change;
      if (steps == kStepsBeforeWaypoint) {
        const Result<bool> found = history.find_after(key, at, record->mod, &change);
        if (!found.ok()) return found.status();
        if (*found) *record = change.record;
      } else if (steps > kStepsBeforeWaypoint && !record->prev.none()) {
        gap_bytes += std::max(record->value.size(), kBytesOfStep);
        if (has_waypoint(record->mod) || gap_bytes > kLongestGapBytes) {
          history.missing_waypoint(key, record->mod);
          gap_bytes = 0;
        }
      }
      const Rev prev = record->prev;
      if (prev.none()) return false;
      const Result<bool> found = find(prev, &change);
      if (!found.ok()) return found.status();
      if (!*found) {
        if (prev.main <= compact_revision) return false;
        return Status(Code::kDataLoss,
                      "state: history has no revision " + std::to_string(prev.main) + "." + std::to_string(prev.sub));
      }
      *record = change.record;
    }
    return !record->tombstone;
  }
  // The bytes of the records that settle() has passed since the last call. They count as looks (answer_room.h).
  size_t take_walked_bytes() { return std::exchange(walked_bytes_, 0); }

 private:
  size_t walked_bytes_ = 0;
};

// The rows at one point in time.
struct Moment {
  std::shared_ptr<const rocksdb::Snapshot> snapshot;
  int64_t compacted = 0;  // as in HistoryFiles
};

// What readers may see of a database. Any thread.
class Published {
 public:
  // Of the last commit, and of the last compaction; the latter is set before anything is removed.
  std::atomic<int64_t> revision{1};
  std::atomic<int64_t> compact_revision{-1};
  // History below this revision is compacted; set after that is done.
  std::atomic<int64_t> compacted{0};

  // Has all that was committed before the call, and whole batches only.
  Moment moment(const Database& database) const;
  // Readers stay at the present moment until resume(), while a batch is written in pieces.
  void freeze(const Database& database);
  void resume();

 private:
  mutable std::mutex mutex_;  // guards the next
  Moment frozen_;
};

// The committed state, for readers on any thread. A view is used by one thread, for one request.
class CommittedView final : public View {
 public:
  // Without a snapshot it costs least and serves one call of get(), at current() only. It returns kAborted when a
  // commit happened in between; the caller must then ask again. Only such a view uses `cache`.
  CommittedView(const Database& database, const RecentChanges& recent, const BlockCounts& counts,
                const Published& published, bool with_snapshot, ReadCache* cache = nullptr);

  int64_t current() const { return current_; }
  int64_t compact_revision() const { return compact_revision_; }
  const rocksdb::Snapshot* snapshot() const { return moment_.snapshot.get(); }
  HistoryFiles history_files() const { return {database_, snapshot(), moment_.compacted}; }
  // The last batch that the snapshot has. Its revision may be above current(), since a batch is written before it is
  // published.
  Result<Applied> applied() const;
  // Makes that revision the current one. Call it before any read, if rows without revisions must agree with the keys.
  // It waits until that batch is published, which counts as a wait for the disk (read_limit.h).
  Status advance_to_snapshot();

  // Each row that scan() and count() pass counts as a look, returned or not: a reader may ask for keys that are all
  // deleted, or did not exist yet. Both end early when the room is full, and their results must then not be used.
  void count_looks(AnswerRoom* room) { room_ = room; }

  Result<bool> get(std::string_view key, int64_t at, Values values, Record* record) override;
  Status scan(const KeyRange& range, int64_t at, bool reverse, Values values, Visitor visit) override;
  Result<int64_t> count(const KeyRange& range, int64_t at) override;

 private:
  bool look(size_t value_bytes) { return room_ == nullptr || room_->look(value_bytes); }
  bool hold_blocks() {
    return room_ == nullptr || room_->hold(database_.scan_bytes(database_.head()), database_.brief_scan_bytes());
  }
  // Reads the key's newest record, which may be a tombstone. False when head has none.
  Result<bool> newest(std::string_view key, Record* record);
  Result<bool> settle_committed(std::string_view key, Record* record, int64_t at, Values values);
  Result<int64_t> count_by_walking(const KeyRange& range, int64_t at);

  const Database& database_;
  const RecentChanges& recent_;
  const BlockCounts& counts_;
  const Published& published_;
  ReadCache* const cache_;
  AnswerRoom* room_ = nullptr;
  Moment moment_;  // outlives history_
  int64_t current_ = 0;
  int64_t compact_revision_ = -1;
  rocksdb::PinnableSlice value_;
  std::optional<HistoryCursor> history_;
};

// False also for a damaged one.
bool is_tombstone(std::string_view row_of_head);

// Iterates over `head` within a range, in either direction. It shows tombstones, unless `deleted` takes them for dead.
class HeadIterator {
 public:
  // Rows that a compaction has deleted are not shown, but stepping over them counts as looks in `room`, unless it is
  // null. `deleted` as in RowScan.
  HeadIterator(const Database& database, const rocksdb::Snapshot* snapshot, const KeyRange& range, bool reverse,
               AnswerRoom* room, DeletedRanges* deleted = nullptr);
  bool valid() const { return rows_.valid(); }
  void next();
  std::string_view key() const { return rows_.key(); }
  // DataLoss when the record is not valid.
  Status record(Record* record) const;
  Status status() const { return rows_.status("state: reading head"); }

 private:
  void count_skipped();

  uint64_t skipped_ = RowIterator::skipped_on_this_thread();  // before the rows are opened
  RowScan rows_;
  AnswerRoom* const room_;
};

// The parts of a range before and after the whole blocks within it; either may be empty.
std::array<KeyRange, 2> edges(const KeyRange& range, const BlockCounts::Inner& inner);

// The error for a record of head that can't be read.
Status damaged_head(std::string_view key);

}  // namespace kv::store
