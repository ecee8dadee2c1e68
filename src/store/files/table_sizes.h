// What the tables hold before compression, and so how much the state may grow by work that can't be refused.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/listener.h>
#include <rocksdb/table_properties.h>

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>

namespace kv::store {

// Any thread. All sizes are bytes.
class TableSizes final : public rocksdb::EventListener {
 public:
  struct Growth {
    // Each key is written again to head and to history, and to lease if it has one.
    uint64_t by_deleting_keys = 0;
    // Each record of /v2/keys gets a tombstone, and is saved for a rollback (rollback.h).
    uint64_t by_deleting_directories = 0;
  };

  // Each family needs this for bound_bytes().
  static std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> bound_collectors();

  // Call it once for each family, when the database is open.
  void load(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family);
  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) override;
  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) override;

  Growth growth() const;
  // See kMostCountedCompression.
  uint64_t overcompressed(const std::string& family) const;
  // See StoreStats.
  uint64_t bound_bytes() const;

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
  };

  // Both with the mutex held. `table`: null if it is gone.
  void set(const std::string& path, const rocksdb::TableProperties* table);
  Sizes of(const std::string& family) const;

  mutable std::mutex mutex_;             // guards all below
  std::map<std::string, Table> tables_;  // by file name
  std::map<std::string, Sizes> families_;
};

}  // namespace kv::store
