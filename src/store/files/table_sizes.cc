#include "store/files/table_sizes.h"

#include <algorithm>
#include <array>
#include <filesystem>

#include "store/files/types.h"

namespace kv::store {

void TableSizes::load(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family) {
  const std::lock_guard lock(mutex_);
  rocksdb::TablePropertiesCollection tables;
  db.GetPropertiesOfAllTables(family, &tables).PermitUncheckedError();  // damage is reported by reads
  for (const auto& [path, table] : tables) set(path, table.get());
}

void TableSizes::OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) {
  const std::lock_guard lock(mutex_);
  set(flush.file_path, &flush.table_properties);
}

void TableSizes::OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) {
  if (!merge.status.ok()) return;
  const std::lock_guard lock(mutex_);
  for (const std::string& path : merge.input_files) set(path, nullptr);
  for (const std::string& path : merge.output_files) {
    if (const auto table = merge.table_properties.find(path); table != merge.table_properties.end())
      set(path, table->second.get());
  }
}

TableSizes::Growth TableSizes::growth() const {
  constexpr uint64_t kAroundTombstone = 32;  // its record twice, and entries in indexes and filters
  const std::lock_guard lock(mutex_);
  const Sizes head = of("head"), meta = of("meta");
  return {.by_deleting_keys = 2 * head.keys + kAroundTombstone * head.rows + of("lease").keys,
          .by_deleting_directories = 2 * meta.keys + meta.values};
}

uint64_t TableSizes::overcompressed(const std::string& family) const {
  const std::lock_guard lock(mutex_);
  return of(family).overcompressed;
}

void TableSizes::set(const std::string& path, const rocksdb::TableProperties* table) {
  constexpr std::array kFields = {&Sizes::rows, &Sizes::keys, &Sizes::values, &Sizes::overcompressed};
  const std::string name = std::filesystem::path(path).filename();
  if (const auto old = tables_.extract(name)) {
    for (const auto field : kFields) families_[old.mapped().family].*field -= old.mapped().sizes.*field;
  }
  if (table == nullptr) return;
  const uint64_t least = (table->raw_key_size + table->raw_value_size) / kMostCountedCompression;
  const Sizes sizes{.rows = table->num_entries,
                    .keys = table->raw_key_size,
                    .values = table->raw_value_size,
                    .overcompressed = least - std::min(least, table->data_size)};
  tables_[name] = {table->column_family_name, sizes};
  for (const auto field : kFields) families_[table->column_family_name].*field += sizes.*field;
}

TableSizes::Sizes TableSizes::of(const std::string& family) const {
  const auto found = families_.find(family);
  return found == families_.end() ? Sizes() : found->second;
}

}  // namespace kv::store
