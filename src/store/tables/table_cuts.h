// Decides where a merge ends a table of long keys, so that later merges stay short.
//
// RocksDB cuts tables by their size on disk. Long keys with a common prefix take almost none, but a merge compares and
// copies each of them in full. Half a gigabyte of them fits into one table. While these keys are deleted, every merge
// would then rewrite all of them.
#pragma once

#include <rocksdb/sst_partitioner.h>

#include <memory>

namespace kv::store {

// Keys of up to 128 bytes get RocksDB's usual tables.
std::shared_ptr<rocksdb::SstPartitionerFactory> tables_with_few_long_keys();

}  // namespace kv::store
