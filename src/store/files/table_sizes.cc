#include "store/files/table_sizes.h"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>

#include "store/files/types.h"
#include "store/tables/block_policy.h"

namespace kv::store {
namespace {

constexpr const char* kBoundsProperty = "kvd.bound_bytes";
constexpr const char* kScanProperty = "kvd.scan_bytes";
constexpr std::array<const char*, TableSizes::kScannedFamilies> kScannedNames = {"head", "lease"};

class BoundCollector final : public rocksdb::TablePropertiesCollector {
 public:
  explicit BoundCollector(size_t urgent_value_bytes) : urgent_value_bytes_(urgent_value_bytes) {}

  const char* Name() const override { return kBoundsProperty; }
  bool NeedCompact() const override { return longest_value_ >= urgent_value_bytes_; }

  rocksdb::Status AddUserKey(const rocksdb::Slice& key, const rocksdb::Slice& value, rocksdb::EntryType type,
                             rocksdb::SequenceNumber, uint64_t) override {
    if (type == rocksdb::kEntryRangeDeletion) return {};  // those come after all rows
    last_bytes_ = key.size();
    if (first_bytes_ == 0) first_bytes_ = key.size();
    longest_key_ = std::max(longest_key_, key.size());
    longest_value_ = std::max(longest_value_, value.size());
    return {};
  }

  void BlockAdd(uint64_t uncompressed_bytes, uint64_t, uint64_t) override {
    largest_block_ = std::max(largest_block_, uncompressed_bytes);
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    properties->merge(GetReadableProperties());
    return {};
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override {
    const bool has_large_blocks = longest_key_ > kUsualKeyBytes || longest_value_ >= kValueWithOwnBlockBytes;
    // An iterator has a copy of its key, in a buffer that grows by doubling.
    const uint64_t scan_bytes = has_large_blocks ? largest_block_ + 2 * longest_key_ : 0;
    return {{kBoundsProperty, std::to_string(first_bytes_ + last_bytes_)}, {kScanProperty, std::to_string(scan_bytes)}};
  }

 private:
  const size_t urgent_value_bytes_;
  size_t first_bytes_ = 0;
  size_t last_bytes_ = 0;
  size_t longest_key_ = 0;
  size_t longest_value_ = 0;
  uint64_t largest_block_ = 0;
};

class BoundCollectors final : public rocksdb::TablePropertiesCollectorFactory {
 public:
  explicit BoundCollectors(size_t urgent_value_bytes) : urgent_value_bytes_(urgent_value_bytes) {}

  const char* Name() const override { return kBoundsProperty; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context table) override {
    return new BoundCollector(table.level_at_creation == 0 ? urgent_value_bytes_ : SIZE_MAX);
  }

 private:
  const size_t urgent_value_bytes_;
};

// 0 for a table of an older version.
uint64_t number_of(const rocksdb::TableProperties& table, const char* property) {
  const auto found = table.user_collected_properties.find(property);
  return found == table.user_collected_properties.end() ? 0 : std::strtoull(found->second.c_str(), nullptr, 10);
}

std::string name_of(const std::string& path) { return std::filesystem::path(path).filename(); }

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> TableSizes::bound_collectors(size_t urgent_value_bytes) {
  return std::make_shared<BoundCollectors>(urgent_value_bytes);
}

void TableSizes::load(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family) {
  const std::lock_guard lock(mutex_);
  rocksdb::TablePropertiesCollection tables;
  db.GetPropertiesOfAllTables(family, &tables).PermitUncheckedError();  // damage is reported by reads
  rocksdb::ColumnFamilyMetaData layout;
  db.GetColumnFamilyMetaData(family, &layout);
  std::map<std::string, int> levels;
  for (const auto& level : layout.levels)
    for (const auto& file : level.files) levels[name_of(file.name)] = level.level;
  for (const auto& [path, table] : tables) set(path, table.get(), levels[name_of(path)]);
  weigh_scans();
}

void TableSizes::OnTableFileCreated(const rocksdb::TableFileCreationInfo& table) {
  if (!table.status.ok() || table.file_size == 0) return;
  const std::lock_guard lock(mutex_);
  unreported_[name_of(table.file_path)] = table.job_id;
}

void TableSizes::OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) {
  const std::lock_guard lock(mutex_);
  if (!unreported_.contains(name_of(flush.file_path))) return;  // it has been merged or moved already
  set(flush.file_path, &flush.table_properties, /*level=*/0);
  weigh_scans();
}

void TableSizes::OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) {
  const std::lock_guard lock(mutex_);
  if (merge.status.ok()) {
    for (const std::string& path : merge.input_files) {
      const bool is_moved = std::ranges::find(merge.output_files, path) != merge.output_files.end();
      if (!is_moved) set(path, nullptr, 0);
    }
    for (const std::string& path : merge.output_files) {
      const bool is_live = unreported_.contains(name_of(path)) || tables_.contains(name_of(path));
      const auto table = merge.table_properties.find(path);
      if (is_live && table != merge.table_properties.end()) set(path, table->second.get(), merge.output_level);
    }
    weigh_scans();
  }
  std::erase_if(unreported_, [&](const auto& table) { return table.second == merge.job_id; });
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

// Each table of level 0 is a sorted run, and so is each further level.
void TableSizes::weigh_scans() {
  uint64_t unmerged = 0;
  for (size_t family = 0; family < kScannedFamilies; ++family) {
    uint64_t of_new = 0;
    int new_tables = 0;
    std::map<int, uint64_t> of_level;
    for (const auto& [name, table] : tables_) {
      if (table.scan_bytes == 0 || table.family != kScannedNames[family]) continue;
      if (table.level > 0) {
        of_level[table.level] = std::max(of_level[table.level], table.scan_bytes);
      } else {
        of_new += table.scan_bytes;
        ++new_tables;
      }
    }
    uint64_t all = of_new;
    for (const auto& [level, bytes] : of_level) all += bytes;
    scan_bytes_[family] = all;
    if (new_tables >= kHeadTablesPerMerge) unmerged = std::max(unmerged, of_new);
  }
  unmerged_scan_bytes_ = unmerged;
}

void TableSizes::set(const std::string& path, const rocksdb::TableProperties* table, int level) {
  constexpr std::array kFields = {&Sizes::rows, &Sizes::keys, &Sizes::values, &Sizes::overcompressed, &Sizes::bounds};
  const std::string name = name_of(path);
  unreported_.erase(name);
  if (const auto old = tables_.extract(name)) {
    for (const auto field : kFields) families_[old.mapped().family].*field -= old.mapped().sizes.*field;
  }
  if (table == nullptr) return;
  const uint64_t least = (table->raw_key_size + table->raw_value_size) / kMostCountedCompression;
  const Sizes sizes{.rows = table->num_entries,
                    .keys = table->raw_key_size,
                    .values = table->raw_value_size,
                    .overcompressed = least - std::min(least, table->data_size),
                    .bounds = number_of(*table, kBoundsProperty)};
  tables_[name] = {.family = table->column_family_name,
                   .sizes = sizes,
                   .level = level,
                   .scan_bytes = number_of(*table, kScanProperty)};
  for (const auto field : kFields) families_[table->column_family_name].*field += sizes.*field;
}

TableSizes::Sizes TableSizes::of(const std::string& family) const {
  const auto found = families_.find(family);
  return found == families_.end() ? Sizes() : found->second;
}

}  // namespace kv::store
