// Decides where the blocks of a table end, so that its index stays small whatever the keys are.
//
// The index has an entry for each block: the shortest key that separates it from the next. Between keys with a long
// common prefix, that entry is as long as a block of the usual size, and the index would be as large as the table.
// Such a block grows until the entry is a small part of it, or until two keys differ early.
//
// A very long key begins a new block if that entry is short. Otherwise a get of the key before it could read megabytes.
// So does a very long value.
#pragma once

#include <rocksdb/flush_block_policy.h>

#include <cstddef>
#include <memory>

namespace kv::store {

inline constexpr size_t kValueWithOwnBlockBytes = 128 << 10;

// For column families with the bytewise comparator. Keys of up to 128 bytes with shorter values than that get
// RocksDB's usual blocks.
std::shared_ptr<rocksdb::FlushBlockPolicyFactory> blocks_with_small_index();

}  // namespace kv::store
