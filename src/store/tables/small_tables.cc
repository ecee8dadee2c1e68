#include "store/tables/small_tables.h"

#include <utility>

#include "base/system/thread.h"

namespace kv::store {

std::optional<SmallTables::Join> SmallTables::choose(const rocksdb::ColumnFamilyMetaData& family,
                                                     const std::set<uint64_t>& left_out) {
  std::optional<Join> best;
  uint64_t best_bytes = kTablesPerJoin * kSmallBytes;
  for (const rocksdb::LevelMetaData& level : family.levels) {
    if (level.level == 0) continue;  // its tables are ordered by age
    const auto& tables = level.files;
    size_t first = 0;
    uint64_t bytes = 0;  // from `first` to `last`
    for (size_t last = 0; last < tables.size(); ++last) {
      if (tables[last].being_compacted || left_out.contains(tables[last].file_number)) {
        first = last + 1;
        bytes = 0;
        continue;
      }
      bytes += tables[last].size;
      if (last - first == kTablesPerJoin) bytes -= tables[first++].size;
      if (last - first + 1 < kTablesPerJoin || bytes >= best_bytes) continue;
      best_bytes = bytes;
      best = Join{.level = level.level};
      for (size_t i = first; i <= last; ++i) best->tables.push_back(tables[i].name);
    }
  }
  return best;
}

void SmallTables::start(rocksdb::DB& db, std::vector<rocksdb::ColumnFamilyHandle*> families) {
  thread_ = std::jthread([this, &db, families = std::move(families)](const std::stop_token& stop) {
    name_this_thread("kvd-join-tables");
    while (wait_for_small_tables(stop)) {
      for (bool goes_on = true; goes_on && !stop.stop_requested();) {
        goes_on = false;
        for (auto* family : families) goes_on |= join_some(db, family);
      }
    }
  });
}

void SmallTables::OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) {
  if (flush.table_properties.data_size >= kSmallBytes) return;
  const std::lock_guard lock(mutex_);
  if (++new_tables_ >= kTablesPerJoin) wake_.notify_all();
}

bool SmallTables::wait_for_small_tables(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  wake_.wait(lock, stop, [this] { return new_tables_ >= kTablesPerJoin; });
  new_tables_ = 0;
  return !stop.stop_requested();
}

bool SmallTables::join_some(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family) {
  std::optional<Join> join;
  {
    rocksdb::ColumnFamilyMetaData tables;
    db.GetColumnFamilyMetaData(family, &tables);
    if (tables.file_count > many_tables_) join = choose(tables, cut_on_purpose_);
  }
  if (!join) return false;
  rocksdb::CompactionOptions options;
  options.compression = rocksdb::kDisableCompressionOption;  // that of the family
  rocksdb::CompactionJobInfo merge{};
  // It fails if another merge has taken one of the tables meanwhile. RocksDB handles errors of the disk itself.
  merge.status = db.CompactFiles(options, family, join->tables, join->level, /*output_path_id=*/-1, nullptr, &merge);
  // RocksDB tells its listeners of the new tables, but not of the end.
  for (const auto& listener : db.GetDBOptions().listeners) listener->OnCompactionCompleted(&db, merge);
  if (merge.output_file_infos.size() > kTablesPerJoin / 2)
    for (const auto& table : merge.output_file_infos) cut_on_purpose_.insert(table.file_number);
  return merge.status.ok();
}

}  // namespace kv::store
