#include "store/state_builder.h"

#include <absl/container/flat_hash_map.h>
#include <rocksdb/write_batch.h>

#include <algorithm>
#include <filesystem>
#include <optional>
#include <utility>

#include "base/keyed_hash.h"
#include "store/files/database.h"
#include "store/files/errors.h"
#include "store/files/row_iterator.h"
#include "store/leases.h"
#include "store/mvcc/counts.h"

namespace kv::store {
namespace {

constexpr size_t kBytesPerWrite = 4 << 20;
constexpr int64_t kKeysPerBlock = 256;
constexpr size_t kBlocksPerChunk = 256;

Status wrong(Rev rev, const std::string& what) {
  return {Code::kInvalidArgument,
          "the change at revision " + std::to_string(rev.main) + "." + std::to_string(rev.sub) + " " + what};
}

class Builder final : public StateBuilder {
 public:
  Builder(std::unique_ptr<Database> database, int64_t compact_revision)
      : database_(std::move(database)), compact_revision_(compact_revision) {}

  Status add(Rev rev, const mvccpb::KeyValue& kv, bool deleted) override {
    if (kv.key().empty()) return wrong(rev, "has no key");
    if (rev <= newest_ || rev.main < 2) return wrong(rev, "is out of order");
    Record record;
    record.mod = rev;
    record.tombstone = deleted;
    if (!deleted) {
      if (kv.mod_revision() != rev.main || kv.create_revision() < 1 || kv.create_revision() > rev.main ||
          kv.version() < 1)
        return wrong(rev, "has an invalid revision or version in its value");
      record.create_revision = kv.create_revision();
      record.version = kv.version();
      record.lease = kv.lease();
      record.value = kv.value();
    }
    const auto before = newest_of(kv.key());
    if (!before.ok()) return before.status();
    // As in the store, a compacted deletion is treated as if it had never existed.
    if (*before && !((*before)->deleted && (*before)->rev.main <= compact_revision_)) record.prev = (*before)->rev;
    // Readers expect no gap within a revision of one record (read_compacted_record). etcd's compaction leaves gaps.
    if (rev.sub != 0 && rev != Rev{newest_.main, newest_.sub + 1}) end_history();
    // A record holds the distance to its first revision in 32 bits. A restore may have skipped more revisions.
    if (history_ && rev.main - history_->first().main > UINT32_MAX) end_history();
    newest_ = rev;

    const size_t large_value_bytes = database_->large_value_bytes();
    if (history_ && !history_->takes(record.value.size(), large_value_bytes)) end_history();
    if (!history_) history_.emplace();
    history_->add(kv.key(), record);
    if (record.value.size() >= large_value_bytes) {
      record = without_value(record);
      if (!std::exchange(has_large_values_, true)) database_->raise_format(&batch_);
    }
    std::string encoded;
    encode_record(record, &encoded);
    batch_.Put(database_->head(), kv.key(), encoded);
    if (!record.prev.none() && has_waypoint(rev))
      batch_.Put(database_->waypoints(), database_->waypoint_keys().row(kv.key(), rev), rocksdb::Slice());
    unwritten_[kv.key()] = {rev, deleted};
    return write_when_full();
  }

  Status add_lease(int64_t id, int64_t ttl_s, int64_t remaining_s, bool counted) override {
    if (id == 0 || ttl_s < 1) return {Code::kInvalidArgument, "there is no lease " + std::to_string(id)};
    const Lease lease{.id = id,
                      .ttl_s = std::min(ttl_s, kMaxLeaseTtlS),
                      .remaining_s = std::clamp<int64_t>(remaining_s, 0, std::min(ttl_s, kMaxLeaseTtlS)),
                      .grant = counted ? ++grants_ : 0};
    batch_.Put(database_->lease(), lease_row(id), encode_lease(lease));
    return write_when_full();
  }

  Status add_record(std::string_view name, std::string_view value) override {
    batch_.Put(database_->meta(), std::string(kMetaRecordPrefix).append(name), slice(value));
    return write_when_full();
  }

  Status finish(const Applied& applied) override {
    KV_CHECK(applied.revision >= newest_.main, "the newest revision is that of the last change at least");
    end_history();
    if (grants_ > 0) {
      std::string grants;
      put_varint(&grants, grants_);
      batch_.Put(database_->lease(), grants_row(), grants);
    }
    KV_RETURN_IF_ERROR(write());
    KV_RETURN_IF_ERROR(count_keys(applied.revision));
    batch_.Put(database_->meta(), slice(kMetaApplied), encode_applied(applied));
    if (compact_revision_ >= 0) batch_.Put(database_->meta(), slice(kMetaCompact), encode_int64(compact_revision_));
    KV_RETURN_IF_ERROR(write());
    KV_RETURN_IF_ERROR(database_->flush());
    database_.reset();
    return {};
  }

 private:
  struct Before {
    Rev rev;
    bool deleted = false;
  };

  // The key's last change.
  Result<std::optional<Before>> newest_of(const std::string& key) {
    if (const auto found = unwritten_.find(key); found != unwritten_.end()) return std::optional(found->second);
    rocksdb::PinnableSlice value;  // it holds a block of the cache, and so must not outlive the database
    const rocksdb::Status s = database_->get(database_->head(), key, &value);
    if (s.IsNotFound()) return std::optional<Before>();
    if (!s.ok()) return from_rocksdb(s, "state: reading head");
    Record record;
    KV_CHECK(decode_record(view(value), &record), "written by this builder");
    return std::optional(Before{record.mod, record.tombstone});
  }

  void end_history() {
    if (!history_) return;
    const std::string key = history_key(history_->first());
    batch_.Put(database_->history(), key, history_->finish());
    history_.reset();
  }

  Status write_when_full() { return batch_.GetDataSize() < kBytesPerWrite ? Status() : write(); }
  Status write() {
    KV_RETURN_IF_ERROR(database_->write(&batch_));
    batch_.Clear();
    unwritten_.clear();
    return {};
  }

  // A state whose beginning is compacted can't count its keys by itself; and only the keys say which
  // lease they are attached to.
  Status count_keys(int64_t revision) {
    BlockCounts::Chunk chunk;
    chunk.blocks.push_back({});
    BlockCutter cutter(kKeysPerBlock);
    size_t chunks = 0;
    const auto end_chunk = [&] {
      batch_.Put(database_->meta(), counts_chunk_key(1, chunks++), encode_chunk(chunk));
      chunk.blocks.clear();
    };
    RowIterator it(*database_, database_->head(), RowRange::all());
    for (it.first(); it.valid(); it.next()) {
      Record record;
      KV_CHECK(decode_record(it.value(), &record), "written by this builder");
      if (record.tombstone) continue;
      if (record.lease != 0) batch_.Put(database_->lease(), lease_key_row(record.lease, it.key()), rocksdb::Slice());
      if (const auto bound = cutter.bound_at(it.key(), chunk.blocks.back().keys)) {
        const BlockCounts::Block next{std::string(*bound), 0};
        if (chunk.blocks.size() >= kBlocksPerChunk) end_chunk();
        chunk.blocks.push_back(next);
      }
      ++chunk.blocks.back().keys;
      KV_RETURN_IF_ERROR(write_when_full());
    }
    KV_RETURN_IF_ERROR(it.status("state: reading head"));
    end_chunk();
    batch_.Put(database_->meta(), slice(kMetaCounts), counts_mark(1, revision));
    return write();
  }

  std::unique_ptr<Database> database_;
  rocksdb::WriteBatch batch_;
  const int64_t compact_revision_;
  absl::flat_hash_map<std::string, Before, KeyedHash> unwritten_;  // of keys in batch_
  std::optional<HistoryBuilder> history_;
  Rev newest_;
  bool has_large_values_ = false;
  uint64_t grants_ = 0;
};

}  // namespace

Result<std::unique_ptr<StateBuilder>> StateBuilder::create(const std::string& path, int64_t compact_revision) {
  std::error_code ignored;
  if (std::filesystem::exists(path, ignored)) return Status(Code::kAlreadyExists, path + " already exists");
  StoreOptions options;
  options.path = path;
  options.block_cache_bytes = 32 << 20;
  auto database = Database::open(options);
  if (!database.ok()) return database.status();
  return std::unique_ptr<StateBuilder>(std::make_unique<Builder>(*std::move(database), compact_revision));
}

}  // namespace kv::store
