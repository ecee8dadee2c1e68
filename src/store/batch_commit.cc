// How a batch is written to the database and shown to readers.
#include "store/batch.h"

namespace kv::store {
namespace {

// A batch with more changes than this adds no deleted keys to the head cache: they would evict what others need,
// and are rarely written again.
constexpr size_t kMaxDeletedInCache = 4096;

}  // namespace

// A call of /v2/keys also adds to NodeActions. Queued ones would push out actions that watchers have yet to ask for.
bool Batch::changes_only_keys() const {
  return writes_.Count() == 0 && leases_.empty() && !auth_.changed() && !has_node_calls_ && nodes_.changed().empty() &&
         takes_more();
}

Status Batch::commit(uint64_t applied_index, uint64_t applied_term) {
  write_earlier();
  KV_RETURN_IF_ERROR(seal(applied_index, applied_term));
  return write();
}

Status Batch::seal(uint64_t applied_index, uint64_t applied_term) {
  KV_CHECK(!sealed_, "a batch is committed once");
  sealed_ = {applied_index, applied_term, revision_};
  KV_RETURN_IF_ERROR(failure_);
  const std::vector<uint32_t> newest = changes_.newest();
  // Room for head and history, so that the bytes are not copied each time the buffer grows.
  if (writes_.Count() == 0) writes_ = rocksdb::WriteBatch(2 * bytes_);
  write_head(newest);
  write_history();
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
  // The caches are updated before the counts, and the counts before the revision: a reader that sees one finds the
  // earlier ones at least as new.
  update_read_caches();
  const bool counts_have_work = update_counts();
  listener_.committed(*sealed_, compact_revision_, changes_.size(), counts_have_work);
  return {};
}

void Batch::write_head(const std::vector<uint32_t>& newest) {
  Database& database = *context_.database;
  std::string short_record;
  for (const uint32_t i : newest) {
    Change change = changes_.at(i);
    if (changes_.is_large(change.record)) {
      short_record.clear();
      encode_record(without_value(change.record), &short_record);
      change.encoded = short_record;
    }
    writes_.Put(database.head(), slice(change.key), slice(change.encoded));
  }
  if (!short_record.empty()) database.raise_format(&writes_);
  leases_.write(database, &writes_, [this](std::string_view key) -> std::optional<int64_t> {
    const std::optional<Change> change = changes_.find(key);
    if (!change) return std::nullopt;
    return change->record.lease;
  });
}

void Batch::write_history() {
  const Database& database = *context_.database;
  for (const uint32_t i : waypoints_) {
    const Change change = changes_.at(i);
    writes_.Put(database.waypoints(), database.waypoint_keys().row(change.key, change.record.mod), rocksdb::Slice());
  }
  if (!authors_.empty()) {
    const std::string key = author_key(authors_.last());
    writes_.Put(database.waypoints(), key, authors_.finish());
  }
  size_t end = 0;
  for (HistoryBuilder& record : changes_.records()) {
    end += record.count();
    // Finishing a record only appends to its bytes.
    writes_.Put(database.history(), history_key(record.first()), record.finish());
    finished_.push_back({record.first(), changes_.at(end - 1).record.mod, record.share_bytes()});
  }
}

void Batch::write_meta(const Applied& applied) {
  auto* const meta = context_.database->meta();
  writes_.Put(meta, slice(kMetaApplied), encode_applied(applied));
  if (compact_revision_ != context_.compact_revision)
    writes_.Put(meta, slice(kMetaCompact), encode_int64(compact_revision_));
  for (const auto* records : {&auth_.records(), &nodes_.changed()}) {
    for (const auto& [name, value] : *records) value ? put_record(name, *value) : delete_record(name);
  }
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

bool Batch::update_counts() {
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

}  // namespace kv::store
