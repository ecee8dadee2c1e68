#include "store/tables/small_tables.h"

#include <algorithm>
#include <cstdlib>

#include "base/log.h"
#include "base/system/thread.h"
#include "store/tables/merge_guard.h"

namespace kv::store {
namespace {

// A list of the tables would copy their first and last keys.
size_t count_tables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family) {
  size_t tables = 0;
  std::string number;
  for (int level = 0;
       db.GetProperty(family, rocksdb::DB::Properties::kNumFilesAtLevelPrefix + std::to_string(level), &number);
       ++level)
    tables += std::strtoull(number.c_str(), nullptr, 10);
  return tables;
}

uint64_t bound_bytes(const rocksdb::SstFileMetaData& table) {
  return table.smallestkey.size() + table.largestkey.size();
}

}  // namespace

std::optional<SmallTables::Join> SmallTables::choose(const rocksdb::ColumnFamilyMetaData& family,
                                                     const std::set<uint64_t>& left_out, size_t count) {
  std::optional<Join> best;
  uint64_t best_bytes = UINT64_MAX;
  for (const rocksdb::LevelMetaData& level : family.levels) {
    if (level.level == 0) continue;  // its tables are ordered by age
    const auto& tables = level.files;
    size_t first = 0;
    uint64_t bytes = 0, bounds = 0;  // from `first` to `last`
    for (size_t last = 0; last < tables.size(); ++last) {
      if (tables[last].being_compacted || left_out.contains(tables[last].file_number)) {
        first = last + 1;
        bytes = bounds = 0;
        continue;
      }
      bytes += tables[last].size;
      bounds += bound_bytes(tables[last]);
      if (last - first == count) {
        bytes -= tables[first].size;
        bounds -= bound_bytes(tables[first++]);
      }
      const bool are_small = bytes < std::max(count * kSmallBytes, kBytesPerBoundByte * bounds);
      if (last - first + 1 < count || !are_small || bytes >= best_bytes) continue;
      best_bytes = bytes;
      best = Join{.level = level.level, .tables = {&tables[first], &tables[last] + 1}};
    }
  }
  return best;
}

void SmallTables::start(rocksdb::DB& db, std::vector<rocksdb::ColumnFamilyHandle*> families) {
  thread_ = std::jthread([this, &db, families = std::move(families)](const std::stop_token& stop) {
    name_this_thread("kvd-join-tables");
    while (wait_for_small_tables(stop)) {
      is_at_work_ = true;
      for (bool goes_on = true; goes_on && !stop.stop_requested();) {
        goes_on = false;
        for (auto* family : families) goes_on |= join_some(db, family);
      }
      is_at_work_ = false;
    }
  });
}

void SmallTables::OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) {
  const bool is_urgent = has_heavy_bounds_();
  if (!is_urgent && flush.table_properties.data_size >= kSmallBytes) return;
  const std::lock_guard lock(mutex_);
  new_tables_ += is_urgent ? kTablesPerJoin / kTablesPerEarlyJoin : 1;
  if (new_tables_ >= kTablesPerJoin) wake_.notify_all();
}

bool SmallTables::wait_for_small_tables(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  wake_.wait(lock, stop, [this] { return new_tables_ >= kTablesPerJoin; });
  new_tables_ = 0;
  return !stop.stop_requested();
}

bool SmallTables::join_some(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family) {
  if (has_failed_) return false;
  const bool is_early = count_tables(db, family) <= many_tables_;
  if (is_early && !has_heavy_bounds_()) return false;
  if (db.GetOptions(family).disable_auto_compactions) return false;  // the disk is too full
  // After a failed sync, the MANIFEST may or may not name the new table. RocksDB's own merges then keep all files, but
  // CompactFiles() would delete that table.
  if (!db.DisableFileDeletions().ok()) return false;
  const std::optional<Join> join = [&] {
    rocksdb::ColumnFamilyMetaData tables;
    db.GetColumnFamilyMetaData(family, &tables);
    return choose(tables, left_out_, is_early ? kTablesPerEarlyJoin : kTablesPerJoin);
  }();
  const bool goes_on = join && carry_out(*join, db, family);
  if (!has_failed_) db.EnableFileDeletions(/*force=*/false).PermitUncheckedError();
  return goes_on;
}

bool SmallTables::carry_out(const Join& join, rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family) {
  std::vector<std::string> names;
  for (const rocksdb::SstFileMetaData& table : join.tables) {
    if (!is_sound_(table.db_path + table.name)) return left_out_.insert(table.file_number).second;
    names.push_back(table.name);
  }
  rocksdb::CompactionOptions options;
  options.compression = rocksdb::kDisableCompressionOption;  // that of the family
  rocksdb::CompactionJobInfo merge{};
  // It is refused if another merge has taken one of the tables meanwhile.
  merge.status = db.CompactFiles(options, family, names, join.level, /*output_path_id=*/-1, nullptr, &merge);
  // RocksDB tells its listeners of the new tables, but not of the end.
  for (const auto& listener : db.GetDBOptions().listeners) listener->OnCompactionCompleted(&db, merge);
  if (merge.output_file_infos.size() > join.tables.size() / 2)
    for (const auto& table : merge.output_file_infos) left_out_.insert(table.file_number);
  has_failed_ = (merge.status.IsIOError() || merge.status.IsCorruption()) && !is_abandoned_merge(merge.status);
  if (has_failed_) log_error("state: failed to join small tables", {{"error", merge.status.ToString()}});
  return merge.status.ok();
}

}  // namespace kv::store
