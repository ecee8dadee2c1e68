// How a batch is written to the database and shown to readers.
#include "store/batch.h"
#include "store/rollback.h"

namespace kv::store {
namespace {

// A batch with more changes than this adds no deleted keys to the head cache: they would evict what others need,
// and are rarely written again.
constexpr size_t kMaxDeletedInCache = 4096;
// Until its end is flushed, a crash makes the next start undo and repeat a batch. That takes its disk space twice more.
// So one of this size is flushed at once.
constexpr size_t kFlushedBatchBytes = 16 << 20;

}  // namespace

// A call of /v2/keys also adds to NodeActions. Queued ones would push out actions that watchers have yet to ask for.
bool Batch::changes_only_keys() const {
  return writes_.Count() == 0 && leases_.empty() && !auth_.changed() && !has_node_calls_ && nodes_.changed().empty() &&
         takes_more() && !pieces_;
}

Status Batch::commit(uint64_t applied_index, uint64_t applied_term) {
  write_earlier();
  const bool has_only_keys = changes_only_keys();
  KV_RETURN_IF_ERROR(seal(applied_index, applied_term));
  if (!has_only_keys) listener_.shows_parts();
  return write();
}

Status Batch::seal(uint64_t applied_index, uint64_t applied_term) {
  KV_CHECK(!sealed_, "a batch is committed once");
  sealed_ = {applied_index, applied_term, revision_};
  KV_RETURN_IF_ERROR(failure_);
  const std::vector<uint32_t> newest = changes_.newest();
  if (pieces_) pieces_->rows = rocksdb::WriteBatch();
  // Room for head and history, so that the bytes are not copied each time the buffer grows.
  if (writes_.Count() == 0) writes_ = rocksdb::WriteBatch(2 * unwritten_bytes_);
  write_changes(newest, &writes_);
  write_meta(*sealed_);
  update_head_cache(newest);
  context_.revision = revision_;
  context_.compact_revision = compact_revision_;
  // A queued batch must keep neither all batches before it, nor RocksDB's memtables.
  earlier_.clear();
  history_.reset();
  value_.Reset();
  return {};
}

Status Batch::write() {
  // Rights are published before data: a reader that sees what this batch has written, and then checks who may see it,
  // finds rights that are at least as new. If the write fails, the member stops.
  if (auth_.changed()) {
    auth_.publish();
    listener_.rights_changed();
  }
  KV_RETURN_IF_ERROR(listener_.write(&writes_, changes_));
  counted_.publish();
  leases_.publish();
  context_.records->change(changed_records_);
  // The caches are updated before the counts, and the counts before the revision: a reader that sees one finds the
  // earlier ones at least as new.
  update_read_caches();
  const Result<bool> counts_have_work = update_counts();
  if (!counts_have_work.ok()) return counts_have_work.status();
  const size_t changes = changes_.size() + (pieces_ ? pieces_->changes : 0);
  if (pieces_) context_.published->resume();
  const bool was_very_large = pieces_ && bytes_ >= kFlushedBatchBytes;
  pieces_.reset();
  listener_.committed(*sealed_, compact_revision_, changes + bytes_ / kBytesPerCountedChange, *counts_have_work);
  return was_very_large ? context_.database->begin_flush() : Status();
}

void Batch::write_changes(const std::vector<uint32_t>& newest, rocksdb::WriteBatch* batch) {
  Database& database = *context_.database;
  std::string short_record;
  for (const uint32_t i : newest) {
    Change change = changes_.at(i);
    if (changes_.is_large(change.record)) {
      short_record.clear();
      encode_record(without_value(change.record), &short_record);
      change.encoded = short_record;
    }
    batch->Put(database.head(), slice(change.key), slice(change.encoded));
    context_.deleted_in_head.added(change.key);
    if (!change.record.tombstone) context_.dead_in_head.added(change.key);
  }
  if (!short_record.empty()) database.raise_format(batch);
  leases_.write_keys(database, batch, [this](std::string_view key) -> std::optional<int64_t> {
    const std::optional<Change> change = changes_.find(key);
    if (!change) return std::nullopt;
    return change->record.lease;
  });
  write_history(batch);
}

void Batch::write_history(rocksdb::WriteBatch* batch) {
  const Database& database = *context_.database;
  for (const uint32_t i : waypoints_) {
    const Change change = changes_.at(i);
    batch->Put(database.waypoints(), database.waypoint_keys().row(change.key, change.record.mod), rocksdb::Slice());
  }
  size_t end = 0;
  for (HistoryBuilder& record : changes_.records()) {
    end += record.count();
    // Finishing a record only appends to its bytes.
    put_history_record(database, record.first(), record.finish(), batch);
    finished_.push_back({record.first(), changes_.at(end - 1).record.mod, record.share_bytes()});
  }
}

void Batch::write_nodes(rocksdb::WriteBatch* batch) const {
  auto* const meta = context_.database->meta();
  for (const auto& [name, value] : nodes_.changed()) {
    const std::string row = std::string(kMetaRecordPrefix).append(name);
    value ? batch->Put(meta, row, *value) : batch->Delete(meta, row);
    if (value) context_.deleted_directories.added(row);
  }
}

void Batch::write_meta(const Applied& applied) {
  const Database& database = *context_.database;
  writes_.Put(database.meta(), slice(kMetaApplied), encode_applied(applied));
  if (compact_revision_ != context_.compact_revision)
    writes_.Put(database.meta(), slice(kMetaCompact), encode_int64(compact_revision_));
  for (const auto& [name, value] : auth_.records()) value ? put_record(name, *value) : delete_record(name);
  write_nodes(&writes_);
  leases_.write_leases(database, &writes_);
  if (!authors_.empty()) {
    const std::string key = author_key(authors_.last());
    writes_.Put(database.waypoints(), key, authors_.finish());
  }
  for (uint32_t i = 0; pieces_ && i < pieces_->undo_rows; ++i) writes_.Delete(database.meta(), undo_row(i));
}

void Batch::update_head_cache(const std::vector<uint32_t>& newest) {
  for (const uint32_t i : newest) {
    const Change change = changes_.at(i);
    if (change.record.tombstone && newest.size() > kMaxDeletedInCache) {
      context_.cache->erase(change.key);
    } else {
      context_.cache->set(change.key, change.encoded.substr(0, change.encoded.size() - change.record.value.size()));
    }
  }
}

void Batch::update_read_caches() {
  for (size_t i = 0; i < changes_.size(); ++i) context_.read_cache->erase(changes_.key_at(i));
  for (RecentChanges::Entry& record : finished_) context_.recent->add(std::move(record));
}

Result<bool> Batch::update_counts() {
  if (pieces_) {
    return context_.counts->update_slowly(revision_, [this](BlockCounts::Update& update) {
      return scan_history(history_files(), context_.recent, pieces_->after, revision_,
                          [&](const Change& change, std::string_view) {
                            if (const int delta = count_delta(change.record)) update.add(change.key, delta);
                            return true;
                          });
    });
  }
  // Collected first: readers wait while an update lasts.
  std::vector<std::pair<std::string_view, int>> deltas;
  for (size_t i = 0; i < changes_.size(); ++i) {
    const Change change = changes_.at(i);
    if (const int delta = count_delta(change.record)) deltas.emplace_back(change.key, delta);
  }
  BlockCounts::Update update(*context_.counts);
  for (const auto& [key, delta] : deltas) update.add(key, delta);
  return update.finish(revision_);
}

// ---- Pieces ----

Status Batch::write_piece_if_full() {
  if (!fills_piece(0)) return {};
  write_earlier();
  if (failure_.ok()) failure_ = write_piece();
  return failure_;
}

Status Batch::write_piece() {
  const Database& database = *context_.database;
  earlier_.clear();  // the database has them, and what they know is about to be out of date
  if (!pieces_) {
    rocksdb::WriteBatch rows(3 * unwritten_bytes_);  // for head, history and lease
    KV_RETURN_IF_ERROR(mark_unfinished(database, &rows));
    pieces_ = {.no_checkpoints = database.delay_checkpoints(), .after = context_.revision, .rows = std::move(rows)};
    context_.published->freeze(database);
  }
  rocksdb::WriteBatch& piece = pieces_->rows;
  command_has_pieces_ = true;
  write_changes(changes_.newest(), &piece);
  if (!nodes_.changed().empty()) {
    KV_RETURN_IF_ERROR(save_for_undo(database, nodes_.changed(), pieces_->undo_rows++, &piece));
    write_nodes(&piece);
    bytes_ += nodes_.bytes();
    nodes_.forget_changes();
  }
  KV_RETURN_IF_ERROR(listener_.write(&piece, changes_));
  piece.Clear();
  for (size_t i = 0; i < changes_.size(); ++i) context_.cache->erase(changes_.key_at(i));
  update_read_caches();
  pieces_->changes += changes_.size();
  changes_.clear();
  changes_before_ = 0;
  unwritten_bytes_ = 0;
  waypoints_.clear();
  finished_.clear();
  leases_.forget_moves();
  history_.reset();  // its iterator does not see later writes
  return {};
}

Batch::~Batch() {
  // After a failure readers stay where they are. The member stops, and its next start rolls back.
  if (!pieces_ || !failure_.ok() || sealed_) return;
  const Status status = roll_back_batch(*context_.database);
  KV_CHECK(status.ok(), "state: rolling back a batch: " + status.to_string());
  leases_.rolled_back();
  context_.deleted_in_head = context_.deleted_directories = {};
  context_.dead_in_head.clear();
  context_.recent->clear(context_.revision);
  context_.read_cache->clear();
  context_.published->resume();
}

}  // namespace kv::store
