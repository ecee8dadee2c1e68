#include "store/mvcc/compaction.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/metrics.h"
#include "store/files/errors.h"
#include "store/files/row_iterator.h"
#include "store/mvcc/authors.h"
#include "store/mvcc/history.h"
#include "store/mvcc/view.h"

namespace kv::store {
namespace {

constexpr size_t kTombstonesAtOnce = 64;
constexpr size_t kSearchesAtOnce = 1024;
constexpr size_t kBytesReadAtOnce = 4 << 20;

Rev next_rev(Rev rev) { return {rev.main, rev.sub + 1}; }

}  // namespace

// Changes that are compacted together.
struct Compaction::Window {
  struct Row {
    Rev first;
    Rev last;
    size_t bytes;
  };
  std::vector<Row> rows;     // the history records; the last may reach beyond `end`
  std::vector<Rev> changes;  // ascending
  std::vector<Rev> dead;     // ascending: their tombstones, and what they superseded
  Rev end;                   // after the last change

  bool has_dead(Rev first, Rev last) const {
    const auto found = std::lower_bound(dead.begin(), dead.end(), first);
    return found != dead.end() && *found <= last;
  }
};

// Collects operations on history and writes them in small batches, each of complete records.
class Compaction::Writer {
 public:
  Writer(const Database& database, const Limits& limits, const Hooks& hooks, int64_t& excess_bytes)
      : database_(database), limits_(limits), hooks_(hooks), excess_bytes_(excess_bytes), authors_(database) {}

  rocksdb::WriteBatch& batch() { return batch_; }
  AuthorKeeper& authors() { return authors_; }

  // Whether a compacted record may hold the changes from `first` to `last`. If so, the caller leaves them in one.
  bool keep_together(Rev first, Rev last) {
    if (first == last) return true;
    if (last.main - first.main >= kMaxCompactedSpan || !database_.may_use_format_2()) return false;
    if (!std::exchange(format_raised_, true)) database_.raise_format(&batch_);
    return true;
  }

  void remove(Rev first, size_t bytes) {
    batch_.Delete(database_.history(), history_key(first));
    removed_bytes_ += bytes;
  }

  // Replaces a record by its survivors. Its changes from the window's end on become one more record.
  void split(const HistoryReader& record, const Window& window) {
    const size_t count = record.lower_bound(window.end);
    HistoryBuilder part;
    bool after_gap = false;
    for (size_t i = 0; i < record.count(); ++i) {
      const Rev rev = record.rev(i);
      if (i < count && window.has_dead(rev, rev)) {
        if (i == 0) batch_.Delete(database_.history(), history_key(rev));
        removed_bytes_ += record.change_bytes(i).size();
        after_gap = true;
        continue;
      }
      if (part.count() > 0 && i <= count) {
        const bool joins = i < count && (!after_gap || bridges_gaps()) && keep_together(part.first(), rev);
        if (!joins) put(std::exchange(part, HistoryBuilder()));
      }
      after_gap = false;
      part.add_encoded(rev, record.change_bytes(i));
    }
    if (part.count() > 0) put(std::move(part));
  }

  // False when told to stop.
  bool pause() const { return hooks_.pause(); }
  Result<bool> write_if_full() {
    const bool full = static_cast<size_t>(batch_.Count()) >= limits_.operations_per_write ||
                      batch_.GetDataSize() >= limits_.bytes_per_write;
    if (!full) return true;
    return write();
  }
  Result<bool> write() {
    if (batch_.Count() == 0) return true;
    KV_RETURN_IF_ERROR(database_.write_in_background(&batch_, hooks_.give_way));
    excess_bytes_ +=
        static_cast<int64_t>(batch_.GetDataSize()) - static_cast<int64_t>(std::exchange(removed_bytes_, 0));
    batch_.Clear();
    bridges_gaps_.reset();
    return hooks_.pause();
  }

 private:
  void put(HistoryBuilder part) { put_history_record(database_, part.first(), part.finish(), &batch_); }

  bool bridges_gaps() {
    if (!bridges_gaps_) bridges_gaps_ = !database_.has_ample_room();
    return *bridges_gaps_;
  }

  const Database& database_;
  const Limits& limits_;
  const Hooks hooks_;
  int64_t& excess_bytes_;
  AuthorKeeper authors_;
  rocksdb::WriteBatch batch_;
  size_t removed_bytes_ = 0;          // by `batch_`
  std::optional<bool> bridges_gaps_;  // decided once for each write
  bool format_raised_ = false;
};

Status Compaction::load() {
  std::string bytes;
  const Result<bool> found = database_.get_meta(kMetaCompacted, &bytes);
  if (!found.ok()) return found.status();
  if (*found && !decode_history_key(bytes, &done_)) {
    return {Code::kDataLoss, "state: meta record \"compact.done\" is damaged"};
  }
  return {};
}

Status Compaction::remove_tombstones(std::vector<Tombstone>* tombstones) {
  if (tombstones->empty()) return {};
  {
    const std::lock_guard lock(guard_.mutex_);
    for (const Tombstone& t : *tombstones) guard_.watched_.insert(t.key);
  }
  // Read without the lock. A put that arrives from now on strikes out its key.
  Status status;
  std::erase_if(*tombstones, [&](const Tombstone& t) {
    rocksdb::PinnableSlice value;
    const rocksdb::Status s = database_.get(database_.head(), t.key, &value);
    if (s.IsNotFound()) return true;
    Record record;
    if (!s.ok()) {
      status = from_rocksdb(s, "state: compacting head");
    } else if (!decode_record(view(value), &record)) {
      status = damaged_head(t.key);
    }
    return !status.ok() || !record.tombstone || record.mod != t.mod;
  });
  const std::lock_guard lock(guard_.mutex_);
  if (status.ok()) {
    rocksdb::WriteBatch batch;
    for (const Tombstone& t : *tombstones) {
      if (guard_.watched_.contains(t.key)) batch.Delete(database_.head(), t.key);
    }
    if (batch.Count() > 0) status = database_.write(&batch);
  }
  guard_.watched_.clear();
  tombstones->clear();
  return status;
}

// Tombstones leave head before history drops them; otherwise they would be unknown after a crash.
Result<bool> Compaction::read_window(Rev from, Rev until, const Hooks& hooks, Window* window) {
  // No record crosses `from`: where a window ends within one, the rest becomes a record of its own.
  RowIterator rows(database_, database_.history(), {history_key(from), history_key(until)}, {.fill_cache = false});
  std::vector<Tombstone> tombstones;
  size_t bytes_read = 0;
  for (rows.first(); rows.valid() && window->changes.size() < limits.changes_per_window; rows.next()) {
    Rev first;
    HistoryReader record;
    if (!decode_history_key(rows.key(), &first) || !record.open(first, rows.value())) return damaged_history(first);
    window->rows.push_back({first, record.rev(record.count() - 1), rows.value().size()});
    bytes_read += rows.value().size();
    for (size_t i = 0; i < record.count() && record.rev(i) < until; ++i) {
      Change change;
      if (!record.change(i, &change)) return damaged_history(first);
      window->changes.push_back(change.record.mod);
      if (!change.record.prev.none()) window->dead.push_back(change.record.prev);
      if (change.record.tombstone) {
        window->dead.push_back(change.record.mod);
        tombstones.push_back({std::string(change.key), change.record.mod});
      }
      if (tombstones.size() < kTombstonesAtOnce && bytes_read < kBytesReadAtOnce) continue;
      bytes_read = 0;
      KV_RETURN_IF_ERROR(remove_tombstones(&tombstones));
      if (!hooks.pause()) return false;
    }
  }
  KV_RETURN_IF_ERROR(rows.status("state: compacting history"));
  KV_RETURN_IF_ERROR(remove_tombstones(&tombstones));
  window->end = rows.valid() ? next_rev(window->changes.back()) : until;
  std::sort(window->dead.begin(), window->dead.end());
  window->dead.erase(std::unique(window->dead.begin(), window->dead.end()), window->dead.end());
  return true;
}

Result<bool> Compaction::remove_below(const Window& window, Writer& writer) {
  rocksdb::PinnableSlice bytes;
  Rev next;  // the records that begin before it are dealt with, so no tombstone is stepped over twice
  size_t searches = 0;
  for (const Rev rev : window.dead) {
    if (rev >= done_) break;
    writer.authors().drop(rev, &writer.batch());
    if (rev < next) continue;
    if (++searches % kSearchesAtOnce == 0 && !writer.pause()) return false;
    Rev first;
    const Result<bool> found =
        read_compacted_record(database_, nullptr, rev, &first, &bytes, std::exchange(next, next_rev(rev)));
    if (!found.ok()) return found;
    if (!*found) continue;
    HistoryReader record;
    if (!record.open(first, view(bytes))) return damaged_history(first);
    const Rev last = record.rev(record.count() - 1);
    if (last < rev) continue;
    writer.split(record, window);
    next = next_rev(last);
    if (const Result<bool> go_on = writer.write_if_full(); !go_on.ok() || !*go_on) return go_on;
  }
  // The next window may have to read these records.
  return writer.write();
}

Result<bool> Compaction::remove_within(const Window& window, Writer& writer) {
  rocksdb::PinnableSlice bytes;
  auto change = window.changes.begin();
  for (const auto& [first, last, row_bytes] : window.rows) {
    for (; change != window.changes.end() && *change <= last; ++change) {
      if (!window.has_dead(*change, *change)) KV_RETURN_IF_ERROR(writer.authors().keep(*change, &writer.batch()));
    }
    const bool has_dead = window.has_dead(first, last);
    if (has_dead && first == last) {
      writer.remove(first, row_bytes);
    } else if (has_dead || last >= window.end || !writer.keep_together(first, last)) {
      KV_RETURN_IF_ERROR(
          from_rocksdb(database_.get(database_.history(), history_key(first), &bytes), "state: compacting history"));
      HistoryReader record;
      if (!record.open(first, view(bytes))) return damaged_history(first);
      writer.split(record, window);
    }
    if (const Result<bool> go_on = writer.write_if_full(); !go_on.ok() || !*go_on) return go_on;
  }
  return true;
}

// Changes are removed in ascending order, and so before the changes that name them. Wherever this is interrupted, the
// remaining work can still be found.
Result<bool> Compaction::run(int64_t revision, Hooks hooks) {
  static Counter& removed =
      Metrics::global().counter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted.");
  excess_bytes_ = 0;
  Writer writer(database_, limits, hooks, excess_bytes_);
  const Rev target{revision, 0};
  const auto stops = [](const Result<bool>& step) { return !step.ok() || !*step; };

  while (done_ < target) {
    Window window;
    if (auto step = read_window(done_, target, hooks, &window); stops(step)) return step;
    if (auto step = remove_below(window, writer); stops(step)) return step;
    if (auto step = remove_within(window, writer); stops(step)) return step;
    writer.batch().Put(database_.meta(), slice(kMetaCompacted), history_key(window.end));
    const Result<bool> go_on = writer.write();
    if (!go_on.ok()) return go_on;
    done_ = window.end;
    removed.add(window.dead.size());
    hooks.passed(done_.main);
    if (!*go_on) return false;
  }

  // The changes at the compact revision itself stay, and supersede what was before.
  const Rev after{revision + 1, 0};
  for (Rev from = target; from < after;) {
    Window window;
    if (auto step = read_window(from, after, hooks, &window); stops(step)) return step;
    if (auto step = remove_below(window, writer); stops(step)) return step;
    from = window.end;
  }
  return true;
}

}  // namespace kv::store
