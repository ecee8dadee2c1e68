// Memtables for rows that are written in random order: an EntryTree in place of RocksDB's skip list.
#pragma once

#include <rocksdb/memtablerep.h>

#include <memory>

namespace kv::store {

// For column families with the bytewise comparator and one writer at a time. The adapter relies on how RocksDB 7 treats
// iterators; with any other version this returns the skip list.
std::shared_ptr<rocksdb::MemTableRepFactory> tree_memtables();

}  // namespace kv::store
