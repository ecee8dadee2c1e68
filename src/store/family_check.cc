#include "store/family_check.h"

#include <algorithm>
#include <set>

#include "base/log.h"
#include "store/checkpoint.h"
#include "store/files/database.h"
#include "store/files/errors.h"
#include "store/files/row_iterator.h"
#include "store/leases.h"
#include "store/mvcc/history.h"

namespace kv::store {
namespace {

Status torn_at(int64_t revision, std::string_view what) {
  return {Code::kDataLoss, "the state is torn at revision " + std::to_string(revision) + ": " + std::string(what)};
}

// `change` is the last one of its key.
Status check_last_change(const Database& database, const Change& change) {
  rocksdb::PinnableSlice bytes;
  const rocksdb::Status in_head = database.get(database.head(), change.key, &bytes);
  if (!in_head.ok() && !in_head.IsNotFound()) return from_rocksdb(in_head, "state: reading head");
  Record head;
  const bool matches =
      in_head.ok() ? decode_record(view(bytes), &head) && head.mod == change.record.mod : change.record.tombstone;
  if (!matches) return torn_at(change.record.mod.main, "a key differs from its last change");
  if (change.record.lease == 0) return {};
  bytes.Reset();
  const rocksdb::Status attached =
      database.get(database.lease(), lease_key_row(change.record.lease, change.key), &bytes);
  if (attached.IsNotFound()) return torn_at(change.record.mod.main, "a key is missing from its lease");
  return from_rocksdb(attached, "state: reading the keys of a lease");
}

// A revision that changes only directories of /v2 is not in history. So only head can show that history ends too early.
Status check_no_key_is_newer(const Database& database, int64_t history_end) {
  RowIterator keys(database, database.head(), RowRange::all(), {.fill_cache = false});
  for (keys.first(); keys.valid(); keys.next()) {
    Record record;
    if (decode_record(keys.value(), &record) && record.mod.main > history_end)
      return torn_at(record.mod.main, "its history ends at revision " + std::to_string(history_end));
  }
  KV_RETURN_IF_ERROR(keys.status("state: reading head"));
  log_warning("the last revisions have changed no key: they changed only directories of /v2, or the state is torn",
              {{"last_change_of_a_key", history_end}});
  return {};
}

// `rows` is at the last row of history. Compaction may have removed any change up to `compacted`.
Status check_newest_changes(const Database& database, RowIterator& rows, int64_t revision, int64_t compacted) {
  constexpr size_t kBytesToRead = 16 << 20, kBytesPerKey = 128;
  std::set<std::string, std::less<>> seen;
  for (size_t bytes = 0; rows.valid() && bytes < kBytesToRead; rows.previous()) {
    Rev first;
    HistoryReader row;
    if (!decode_history_key(rows.key(), &first) || !row.open(first, rows.value())) return damaged_history(first);
    bytes += rows.value().size() + row.count() * kBytesPerKey;
    for (size_t i = row.count(); i-- > 0;) {
      Change change;
      if (!row.change(i, &change)) return damaged_history(first);
      const int64_t main = change.record.mod.main;
      if (main > revision) return torn_at(revision, "its history ends at revision " + std::to_string(main));
      if (seen.empty() && std::max(main, compacted) < revision)
        KV_RETURN_IF_ERROR(check_no_key_is_newer(database, std::max(main, compacted)));
      if (main <= compacted) return {};
      if (seen.emplace(change.key).second) KV_RETURN_IF_ERROR(check_last_change(database, change));
    }
  }
  KV_RETURN_IF_ERROR(rows.status("state: reading history"));
  return seen.empty() && compacted < revision ? check_no_key_is_newer(database, compacted) : Status();
}

}  // namespace

Status check_families(const std::string& path) {
  const auto database = Database::open_for_reading(path);
  if (!database.ok()) return database.status();
  const Result<Applied> applied = (*database)->applied();
  if (!applied.ok()) return applied.status();
  if (applied->unfinished) return unfinished_state_error(path);
  const Result<StateInfo> info = read_state_info(**database);
  if (!info.ok()) return info.status();
  RowIterator rows(**database, (*database)->history(), RowRange::all(), {.fill_cache = false});
  rows.last();
  // Revision 1 has no change.
  return check_newest_changes(**database, rows, info->revision, std::max<int64_t>(info->compact_revision, 1));
}

}  // namespace kv::store
