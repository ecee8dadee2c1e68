#include "store/files/rewrite.h"

#include <limits>

#include "store/files/database.h"
#include "store/files/errors.h"
#include "store/files/row_iterator.h"

namespace kv::store {
namespace {

auto open_existing(const std::string& path) {
  StoreOptions options;
  options.path = path;
  options.create_if_missing = false;
  options.write_buffer_bytes = 8 << 20;
  options.block_cache_bytes = 8 << 20;
  return Database::open(options);
}

}  // namespace

Result<std::vector<std::pair<std::string, std::string>>> read_records(const std::string& path,
                                                                      std::string_view prefix) {
  const auto database = open_existing(path);
  if (!database.ok()) return database.status();
  return (*database)->records(prefix);
}

Result<int64_t> rewrite(const std::string& path, const Rewrite& change) {
  auto database = open_existing(path);
  if (!database.ok()) return database.status();

  const Result<Applied> found = (*database)->applied();
  if (!found.ok()) return found.status();
  Applied applied = *found;
  if (applied.unfinished) return unfinished_state_error(path);
  KV_CHECK(change.applied_index >= applied.index && change.applied_term >= applied.term,
           "a rewritten state does not go back");
  KV_CHECK(change.bump_revision >= 0, "a revision is never moved back");
  // Leaves enough revisions for what the new cluster will write.
  if (change.bump_revision > std::numeric_limits<int64_t>::max() / 2 - applied.revision) {
    return Status(Code::kInvalidArgument, "revision " + std::to_string(applied.revision) + " can't be raised by " +
                                              std::to_string(change.bump_revision) +
                                              ": no room for further changes would be left");
  }

  rocksdb::WriteBatch batch;
  auto* const meta = (*database)->meta();
  for (const std::string& prefix : change.drop_prefixes) {
    RowIterator it(**database, meta, RowRange::with_prefix(std::string(kMetaRecordPrefix) + prefix));
    for (it.first(); it.valid(); it.next()) batch.Delete(meta, slice(it.key()));
    KV_RETURN_IF_ERROR(it.status("state: reading meta"));
  }
  for (const auto& [name, value] : change.put_records) {
    batch.Put(meta, std::string(kMetaRecordPrefix) + name, value);
  }
  applied = {change.applied_index, change.applied_term, applied.revision + change.bump_revision};
  batch.Put(meta, slice(kMetaApplied), encode_applied(applied));
  if (change.bump_revision > 0) batch.Put(meta, slice(kMetaCompact), encode_int64(applied.revision));
  KV_RETURN_IF_ERROR((*database)->write(&batch));
  KV_RETURN_IF_ERROR((*database)->flush());
  return applied.revision;
}

}  // namespace kv::store
