#include "store/rollback.h"

#include "base/log.h"
#include "store/files/errors.h"
#include "store/files/row_iterator.h"
#include "store/leases.h"
#include "store/mvcc/history.h"

namespace kv::store {
namespace {

constexpr size_t kRestoredBytesPerWrite = 1 << 20;

void put_bytes(std::string* out, std::string_view bytes) {
  put_varint(out, bytes.size());
  out->append(bytes);
}

bool get_bytes(std::string_view* in, std::string_view* bytes) {
  uint64_t size = 0;
  if (!get_varint(in, &size) || size > in->size()) return false;
  *bytes = in->substr(0, size);
  in->remove_prefix(size);
  return true;
}

// Puts keys back as they were before a change. Undoing a change twice does no harm.
class KeyRestorer {
 public:
  explicit KeyRestorer(const HistoryFiles& files) : database_(files.database), history_(files, no_ring_) {}

  Status undo(const Change& change) {
    if (change.record.lease != 0) batch_.Delete(database_.lease(), lease_key_row(change.record.lease, change.key));
    if (change.record.prev.none()) {
      batch_.Delete(database_.head(), slice(change.key));
    } else {
      KV_RETURN_IF_ERROR(restore(change.key, change.record.prev));
    }
    return batch_.GetDataSize() >= kRestoredBytesPerWrite ? write() : Status();
  }

  // All its changes must have been undone.
  void remove_record(Rev first) { batch_.Delete(database_.history(), history_key(first)); }

  Status write() {
    KV_RETURN_IF_ERROR(database_.write(&batch_));
    batch_.Clear();
    database_.wait_for_merges();
    return {};
  }

 private:
  Status restore(std::string_view key, Rev rev) {
    Change before;
    const Result<bool> found = history_.find(rev, &before);
    if (!found.ok()) return found.status();
    if (!*found || before.key != key) return damaged_history(rev);
    std::string encoded;
    encode_record(database_.has_format_2() && !before.record.tombstone ? without_value(before.record) : before.record,
                  &encoded);
    batch_.Put(database_.head(), slice(key), encoded);
    if (before.record.lease != 0)
      batch_.Put(database_.lease(), lease_key_row(before.record.lease, key), rocksdb::Slice());
    return {};
  }

  const Database& database_;
  const RecentChanges no_ring_{0, 0};
  HistoryCursor history_;
  rocksdb::WriteBatch batch_;
};

// Undoes the changes after `revision`, the last one first.
Status roll_back_keys(const Database& database, int64_t revision) {
  KeyRestorer keys({database, nullptr, /*compacted=*/0});
  RowIterator rows(database, database.history(), {history_key({revision + 1, 0}), std::nullopt}, {.fill_cache = false});
  for (rows.last(); rows.valid(); rows.previous()) {
    Rev first;
    HistoryReader record;
    if (!decode_history_key(rows.key(), &first) || !record.open(first, rows.value())) return damaged_history(first);
    for (size_t i = record.count(); i > 0; --i) {
      Change change;
      if (!record.change(i - 1, &change)) return damaged_history(first);
      KV_RETURN_IF_ERROR(keys.undo(change));
    }
    keys.remove_record(first);
  }
  KV_RETURN_IF_ERROR(rows.status("state: reading history"));
  return keys.write();
}

Status roll_back_records(const Database& database) {
  RowIterator rows(database, database.meta(), RowRange::with_prefix(kMetaUndoPrefix), {.fill_cache = false});
  for (rows.last(); rows.valid(); rows.previous()) {
    rocksdb::WriteBatch batch;
    for (std::string_view rest = rows.value(); !rest.empty();) {
      std::string_view name, value;
      uint64_t existed = 0;
      if (!get_bytes(&rest, &name) || !get_varint(&rest, &existed) || !get_bytes(&rest, &value))
        return {Code::kDataLoss, "state: " + database.path() + ": an undo record of meta is damaged"};
      const std::string row = std::string(kMetaRecordPrefix).append(name);
      existed != 0 ? batch.Put(database.meta(), row, slice(value)) : batch.Delete(database.meta(), row);
    }
    batch.Delete(database.meta(), slice(rows.key()));
    KV_RETURN_IF_ERROR(database.write(&batch));
  }
  return rows.status("state: reading meta");
}

// The log will repeat the command, and the disk's headroom is for one attempt. So the rows of the first one must go.
Status make_room_for_repetition(const Database& database) {
  KV_RETURN_IF_ERROR(database.flush());
  if (database.free_bytes() >= database.headroom_bytes()) return {};
  log_info("state: defragmenting, to make room for the interrupted command");
  std::atomic<bool> cancel = false;
  // The command may fit all the same.
  if (const Status status = database.defragment(cancel); !status.ok()) log_warning(status.text());
  return {};
}

}  // namespace

Status mark_unfinished(const Database& database, rocksdb::WriteBatch* piece) {
  Result<Applied> applied = database.applied();
  if (!applied.ok()) return applied.status();
  applied->unfinished = true;
  if (database.may_use_format_2()) database.raise_format(piece);  // for a rollback that leaves values in history
  piece->Put(database.meta(), slice(kMetaApplied), encode_applied(*applied));
  return {};
}

std::string undo_row(uint32_t number) { return std::string(kMetaUndoPrefix) + history_key({0, number}); }

Status save_for_undo(const Database& database, const NodeRecords::Changed& records, uint32_t number,
                     rocksdb::WriteBatch* piece) {
  std::string undo;
  for (const auto& [name, unused] : records) {
    std::string value;
    const Result<bool> found = database.get_meta(std::string(kMetaRecordPrefix).append(name), &value);
    if (!found.ok()) return found.status();
    put_bytes(&undo, name);
    put_varint(&undo, *found ? 1 : 0);
    put_bytes(&undo, value);
  }
  piece->Put(database.meta(), undo_row(number), undo);
  return {};
}

Status roll_back_batch(const Database& database) {
  Result<Applied> applied = database.applied();
  if (!applied.ok() || !applied->unfinished) return applied.status();
  log_info("state: rolling back a large command that was interrupted", {{"revision", applied->revision}});
  KV_RETURN_IF_ERROR(roll_back_keys(database, applied->revision));
  KV_RETURN_IF_ERROR(roll_back_records(database));
  KV_RETURN_IF_ERROR(make_room_for_repetition(database));
  applied->unfinished = false;
  rocksdb::WriteBatch batch;
  batch.Put(database.meta(), slice(kMetaApplied), encode_applied(*applied));
  return database.write(&batch);
}

}  // namespace kv::store
