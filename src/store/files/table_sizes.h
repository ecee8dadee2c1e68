// What the tables hold before compression, and so how much the state may grow by work that can't be refused.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/listener.h>
#include <rocksdb/table_properties.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>

namespace kv::store {

// Level 0 of head is merged when it has this many tables.
inline constexpr int kHeadTablesPerMerge = 8;

// Any thread. All sizes are bytes.
class TableSizes final : public rocksdb::EventListener {
 public:
  // The families whose rows are named by keys, and that clients scan.
  enum Scanned { kHead, kLease, kScannedFamilies };

  struct Growth {
    // Each key is written again to head and to history, and to lease if it has one.
    uint64_t by_deleting_keys = 0;
    // Each record of /v2/keys gets a tombstone, and is saved for a rollback (rollback.h).
    uint64_t by_deleting_directories = 0;
  };

  // Each family needs this for bound_bytes() and scan_bytes(). A new table with a value of `urgent_value_bytes` is
  // merged at once, without waiting for further ones.
  static std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> bound_collectors(
      size_t urgent_value_bytes = SIZE_MAX);

  // Call it once for each family, when the database is open.
  void load(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family);
  void OnTableFileCreated(const rocksdb::TableFileCreationInfo& table) override;
  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) override;
  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) override;

  Growth growth() const;
  // See kMostCountedCompression.
  uint64_t overcompressed(const std::string& family) const;
  // See StoreStats.
  uint64_t bound_bytes() const;
  // What a scan holds because of long keys or values: a block of each sorted run. It costs one atomic load.
  uint64_t scan_bytes(Scanned family) const { return scan_bytes_[family]; }
  // The largest part of that which a merge of level 0 will end. 0 unless such a merge is due.
  uint64_t unmerged_scan_bytes() const { return unmerged_scan_bytes_; }

 private:
  struct Sizes {
    uint64_t rows = 0;  // their number
    uint64_t keys = 0;
    uint64_t values = 0;
    uint64_t overcompressed = 0;
    uint64_t bounds = 0;
  };
  struct Table {
    std::string family;
    Sizes sizes;
    int level = 0;
    uint64_t scan_bytes = 0;
  };

  // All with the mutex held. `table`: null if it is gone.
  void set(const std::string& path, const rocksdb::TableProperties* table, int level);
  void weigh_scans();
  Sizes of(const std::string& family) const;

  std::array<std::atomic<uint64_t>, kScannedFamilies> scan_bytes_{};
  std::atomic<uint64_t> unmerged_scan_bytes_{0};
  mutable std::mutex mutex_;             // guards all below
  std::map<std::string, Table> tables_;  // by file name
  std::map<std::string, Sizes> families_;
  // New tables whose job has not reported its end, with that job. A later merge may report its own end first.
  std::map<std::string, int> unreported_;
};

}  // namespace kv::store
