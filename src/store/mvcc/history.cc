#include "store/mvcc/history.h"

#include <algorithm>

#include "store/files/errors.h"
#include "store/tables/block_policy.h"

namespace kv::store {
namespace {

constexpr uint32_t kWaypointsPerWrite = 256;

size_t memory_of(const RecentChanges::Entry& entry) { return entry.bytes->capacity() + 2 * sizeof entry; }

// Whether `rows` is at a record that begins at or before `rev`, and ends at or after it.
bool holds(const RowIterator& rows, Rev rev) {
  Rev first;
  HistoryReader record;
  return rows.valid() && decode_history_key(rows.key(), &first) && first <= rev && record.open(first, rows.value()) &&
         record.lower_bound(rev) < record.count();
}

}  // namespace

Status damaged_history(Rev first) {
  return {Code::kDataLoss, "state: history record at revision " + std::to_string(first.main) + "." +
                               std::to_string(first.sub) + " is damaged"};
}

void put_history_record(const Database& database, Rev first, std::string_view bytes, rocksdb::WriteBatch* batch) {
  const std::string key = history_key(first);
  if (bytes.size() < kValueWithOwnBlockBytes) return (void)batch->Put(database.history(), key, slice(bytes));
  const Rev before = first.sub > 0 ? Rev{first.main, first.sub - 1} : Rev{first.main - 1, UINT32_MAX};
  batch->Delete(database.history(), history_key(before) + '\xff');
  batch->Put(database.history(), key, slice(bytes));
  batch->Delete(database.history(), key + '\0');
}

void RecentChanges::add(Entry entry) {
  const std::lock_guard lock(mutex_);
  bytes_ += memory_of(entry);
  entries_.push_back(std::move(entry));
  while (bytes_ > max_bytes_ && !entries_.empty()) {
    bytes_ -= memory_of(entries_.front());
    // A transaction may span several records: once its first is gone, all of it counts as gone.
    since_ = entries_.front().last.main;
    entries_.pop_front();
  }
}

void RecentChanges::clear(int64_t since) {
  const std::lock_guard lock(mutex_);
  entries_.clear();
  bytes_ = 0;
  since_ = since;
}

std::shared_ptr<const std::string> RecentChanges::find(Rev rev, Rev* first) const {
  const std::lock_guard lock(mutex_);
  auto it = std::upper_bound(entries_.begin(), entries_.end(), rev,
                             [](Rev wanted, const Entry& e) { return wanted < e.first; });
  if (it == entries_.begin()) return nullptr;
  --it;
  if (rev > it->last) return nullptr;
  *first = it->first;
  return it->bytes;
}

bool RecentChanges::since(int64_t after, std::vector<Entry>* out) const {
  const std::lock_guard lock(mutex_);
  if (after < since_) return false;
  const auto it =
      std::partition_point(entries_.begin(), entries_.end(), [after](const Entry& e) { return e.last.main <= after; });
  out->assign(it, entries_.end());
  return true;
}

bool RecentChanges::since(Rev from, size_t max_bytes, std::vector<Entry>* out) const {
  out->clear();
  const std::lock_guard lock(mutex_);
  if (from.main <= since_) return false;
  auto it = std::partition_point(entries_.begin(), entries_.end(), [from](const Entry& e) { return e.last < from; });
  for (size_t bytes = 0; it != entries_.end() && bytes < max_bytes; ++it) {
    bytes += it->bytes->size();
    out->push_back(*it);
  }
  return true;
}

RowRange HistoryFiles::rows(Rev from, int64_t upto) const {
  // No record crosses the point up to which history is compacted, and below that point are the
  // tombstones of removed records.
  RowRange range{history_key(std::min(from, Rev{compacted, 0})), std::nullopt};
  if (upto < INT64_MAX) range.end = history_key({upto + 1, 0});
  return range;
}

Result<bool> read_compacted_record(const Database& database, const rocksdb::Snapshot* snapshot, Rev rev, Rev* first,
                                   rocksdb::PinnableSlice* bytes, Rev not_before) {
  // A get uses the bloom filters, and steps over no tombstones.
  *first = rev;
  const rocksdb::Status s = database.get(database.history(), history_key(rev), bytes, snapshot);
  if (s.ok()) return true;
  if (!s.IsNotFound()) return from_rocksdb(s, "state: reading history");

  constexpr auto kMaxChanges = static_cast<uint32_t>(HistoryBuilder::kMaxChanges);
  const Rev earliest = rev.sub >= kMaxChanges ? Rev{rev.main, rev.sub - kMaxChanges}
                                              : Rev{std::max<int64_t>(rev.main - kMaxCompactedSpan, 0), 0};
  // Includes `rev`: without a snapshot, a compaction may have split its record since the get.
  RowIterator rows(database, database.history(),
                   {history_key(std::max(earliest, not_before)), history_key({rev.main, rev.sub + 1})},
                   {.snapshot = snapshot});
  rows.seek_back(history_key(rev));
  if (!rows.valid()) {
    KV_RETURN_IF_ERROR(rows.status("state: reading history"));
    return false;
  }
  if (!decode_history_key(rows.key(), first)) return damaged_history(rev);
  bytes->PinSelf(slice(rows.value()));
  return true;
}

Status HistoryCursor::load_value(std::string_view key, Record* record) {
  Change change;
  Result<bool> found = find(record->mod, true, &change);
  // A rollback also leaves values in history that are far from the start of their record.
  if (found.ok() && !*found) found = find(record->mod, false, &change);
  if (!found.ok()) return found.status();
  if (!*found || change.key != key) return damaged_history(record->mod);
  *record = change.record;
  return {};
}

Result<bool> HistoryCursor::find(Rev rev, bool begins_record, Change* change) {
  Rev first;
  std::string_view bytes;
  pinned_ = recent_.find(rev, &first);
  if (pinned_) {
    bytes = *pinned_;
  } else if (begins_record || rev.main <= files_.compacted) {
    const Result<bool> found = read_compacted_record(files_.database, files_.snapshot, rev, &first, &value_);
    if (!found.ok() || !*found) return found;
    bytes = view(value_);
  } else {
    if (!rows_) {
      rows_.emplace(files_.database, files_.database.history(), files_.rows({files_.compacted, 0}, INT64_MAX),
                    RowIterator::Options{.snapshot = files_.snapshot});
    }
    // Neighbouring keys were often written together.
    if (!holds(*rows_, rev)) rows_->seek_back(history_key(rev));
    if (!rows_->valid()) {
      KV_RETURN_IF_ERROR(rows_->status("state: reading history"));
      return false;
    }
    if (!decode_history_key(rows_->key(), &first)) return damaged_history(rev);
    bytes = rows_->value();
  }
  HistoryReader reader;
  if (!reader.open(first, bytes)) return damaged_history(first);
  const size_t i = reader.lower_bound(rev);
  if (i == reader.count() || reader.rev(i) != rev) return false;
  if (!reader.change(i, change) || change->record.mod != rev) return damaged_history(first);
  return true;
}

Result<bool> HistoryCursor::find_after(std::string_view key, int64_t at, Rev before, Change* change) {
  const WaypointKeys& keys = files_.database.waypoint_keys();
  RowIterator waypoints(files_.database, files_.database.waypoints(),
                        {keys.row(key, {at + 1, 0}), keys.row(key, before)}, {.snapshot = files_.snapshot});
  for (waypoints.first(); waypoints.valid(); waypoints.next()) {
    Rev rev;
    if (!decode_waypoint_row(waypoints.key(), &rev)) continue;
    const Result<bool> found = find(rev, change);
    if (!found.ok()) return found;
    // Otherwise the waypoint is wrong: it belongs to another key with the same hash, or is left from a
    // transaction that failed.
    if (*found && change->key == key) return true;
  }
  KV_RETURN_IF_ERROR(waypoints.status("state: reading waypoints"));
  return false;
}

void HistoryCursor::missing_waypoint(std::string_view key, Rev rev) {
  missing_.Put(files_.database.waypoints(), files_.database.waypoint_keys().row(key, rev), rocksdb::Slice());
  if (missing_.Count() >= kWaypointsPerWrite) lay_missing();
}

void HistoryCursor::lay_missing() {
  if (missing_.Count() == 0) return;
  files_.database.write_hints(&missing_);
  missing_.Clear();
}

namespace {

// `*more` becomes false when the visitor stops or the record goes beyond `upto`.
Status visit_record(Rev first, std::string_view bytes, int64_t after, int64_t upto, ChangeVisitor visit, bool* more) {
  HistoryReader reader;
  if (!reader.open(first, bytes)) return damaged_history(first);
  for (size_t i = reader.lower_bound({after + 1, 0}); i < reader.count(); ++i) {
    if (reader.rev(i).main > upto) {
      *more = false;
      return {};
    }
    Change change;
    const std::string_view change_bytes = reader.change_bytes(i);
    if (!decode_change(change_bytes, &change) || change.record.mod != reader.rev(i)) return damaged_history(first);
    if (!visit(change, change_bytes)) {
      *more = false;
      return {};
    }
  }
  return {};
}

}  // namespace

Status scan_history(const HistoryFiles& files, const RecentChanges* recent, int64_t after, int64_t upto,
                    ChangeVisitor visit) {
  if (after >= upto) return {};
  bool more = true;
  std::vector<RecentChanges::Entry> entries;
  if (recent != nullptr && recent->since(after, &entries)) {
    for (const auto& entry : entries) {
      KV_RETURN_IF_ERROR(visit_record(entry.first, *entry.bytes, after, upto, visit, &more));
      if (!more) break;
    }
    return {};
  }
  const Rev from{after + 1, 0};
  RowIterator rows(files.database, files.database.history(), files.rows(from, upto), {.snapshot = files.snapshot});
  // The record that begins at or before the first wanted change may hold it.
  rows.seek_back(history_key(from));
  if (!rows.valid()) rows.first();
  for (; rows.valid() && more; rows.next()) {
    Rev first;
    if (!decode_history_key(rows.key(), &first)) return damaged_history(from);
    KV_RETURN_IF_ERROR(visit_record(first, rows.value(), after, upto, visit, &more));
  }
  return rows.status("state: reading history");
}

}  // namespace kv::store
