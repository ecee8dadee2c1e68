// How the RocksDB of the state is tuned.
#pragma once

#include <rocksdb/compaction_filter.h>
#include <rocksdb/db.h>

#include <vector>

#include "store/files/types.h"

namespace kv::store {

// How many copies of a block an iterator holds. The second is in its buffer for reading ahead.
inline uint64_t block_copies(const StoreOptions& options) { return options.saves_memory ? 1 : 2; }

// The caller adds its listeners and its file system.
rocksdb::DBOptions state_options(const StoreOptions& options, bool for_reading);

// In the order of Database::Family. They share one new block cache. `waypoint_filter` must outlive the database.
std::vector<rocksdb::ColumnFamilyDescriptor> state_families(const StoreOptions& options,
                                                            const rocksdb::CompactionFilter* waypoint_filter);

}  // namespace kv::store
