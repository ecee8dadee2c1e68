#include "store/files/table_sizes.h"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>

#include "store/files/types.h"

namespace kv::store {
namespace {

constexpr const char* kBoundsProperty = "kvd.bound_bytes";

class BoundCollector final : public rocksdb::TablePropertiesCollector {
 public:
  const char* Name() const override { return kBoundsProperty; }

  rocksdb::Status AddUserKey(const rocksdb::Slice& key, const rocksdb::Slice&, rocksdb::EntryType type,
                             rocksdb::SequenceNumber, uint64_t) override {
    if (type == rocksdb::kEntryRangeDeletion) return {};  // those come after all rows
    last_bytes_ = key.size();
    if (first_bytes_ == 0) first_bytes_ = key.size();
    return {};
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    properties->merge(GetReadableProperties());
    return {};
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override {
    return {{kBoundsProperty, std::to_string(first_bytes_ + last_bytes_)}};
  }

 private:
  size_t first_bytes_ = 0;
  size_t last_bytes_ = 0;
};

class BoundCollectors final : public rocksdb::TablePropertiesCollectorFactory {
 public:
  const char* Name() const override { return kBoundsProperty; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new BoundCollector; }
};

// 0 for a table of an older version.
uint64_t bound_bytes_of(const rocksdb::TableProperties& table) {
  const auto found = table.user_collected_properties.find(kBoundsProperty);
  return found == table.user_collected_properties.end() ? 0 : std::strtoull(found->second.c_str(), nullptr, 10);
}

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> TableSizes::bound_collectors() {
  return std::make_shared<BoundCollectors>();
}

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

uint64_t TableSizes::bound_bytes() const {
  const std::lock_guard lock(mutex_);
  uint64_t bytes = 0;
  for (const auto& [name, family] : families_) bytes += family.bounds;
  return bytes;
}

void TableSizes::set(const std::string& path, const rocksdb::TableProperties* table) {
  constexpr std::array kFields = {&Sizes::rows, &Sizes::keys, &Sizes::values, &Sizes::overcompressed, &Sizes::bounds};
  const std::string name = std::filesystem::path(path).filename();
  if (const auto old = tables_.extract(name)) {
    for (const auto field : kFields) families_[old.mapped().family].*field -= old.mapped().sizes.*field;
  }
  if (table == nullptr) return;
  const uint64_t least = (table->raw_key_size + table->raw_value_size) / kMostCountedCompression;
  const Sizes sizes{.rows = table->num_entries,
                    .keys = table->raw_key_size,
                    .values = table->raw_value_size,
                    .overcompressed = least - std::min(least, table->data_size),
                    .bounds = bound_bytes_of(*table)};
  tables_[name] = {table->column_family_name, sizes};
  for (const auto field : kFields) families_[table->column_family_name].*field += sizes.*field;
}

TableSizes::Sizes TableSizes::of(const std::string& family) const {
  const auto found = families_.find(family);
  return found == families_.end() ? Sizes() : found->second;
}

}  // namespace kv::store
