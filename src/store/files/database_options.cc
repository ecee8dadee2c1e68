#include "store/files/database_options.h"

#include <rocksdb/cache.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/slice_transform.h>
#include <rocksdb/table.h>
#include <rocksdb/utilities/table_properties_collectors.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <bit>
#include <filesystem>

#include "base/disk/rocksdb_log.h"
#include "base/system/file_limit.h"
#include "store/files/merge_pauses.h"
#include "store/files/table_sizes.h"
#include "store/memtable/memtable.h"
#include "store/tables/block_policy.h"
#include "store/tables/table_cuts.h"

namespace kv::store {
namespace {

// The most that a memtable may hold, as a multiple of write_buffer_bytes.
constexpr size_t kMemtableRoom = 4;

// RocksDB cuts its tables so that a merge into a lower level takes about this much at most.
constexpr uint64_t kMergeBytes = 512 << 20;

// The MANIFEST gets the first and the last key of each new table, and each checkpoint copies it. RocksDB would begin a
// new one only at 1 GiB. A limit below the size of the list of live tables would make each flush write that list.
uint64_t largest_manifest_bytes(const std::string& path) {
  std::error_code ignored;
  return std::clamp<uint64_t>(std::filesystem::space(path, ignored).capacity / 200, 1 << 20, 64 << 20);
}

// Each shard must hold several blocks of long keys (block_policy.h). Otherwise each get of such a key reads its block,
// its filter and its index again.
std::shared_ptr<rocksdb::Cache> block_cache(size_t bytes) {
  constexpr size_t kLeastShardBytes = 1 << 20, kMostShards = 16;
  const size_t shards = std::bit_floor(std::clamp<size_t>(bytes / kLeastShardBytes, 1, kMostShards));
  return rocksdb::NewLRUCache(bytes, /*num_shard_bits=*/std::countr_zero(shards));
}

// The list turns off a shortcut of RocksDB 7.8. That moves a new table between the tables of a running merge within
// their level, and an assertion ends the process. Joins and defragmentations are such merges.
void set_compression(rocksdb::ColumnFamilyOptions& family, rocksdb::CompressionType type) {
  family.compression = type;
  family.compression_per_level = {type};
}

rocksdb::ColumnFamilyOptions family_options(const StoreOptions& o, const std::shared_ptr<rocksdb::Cache>& cache,
                                            bool pins_new_tables) {
  rocksdb::ColumnFamilyOptions cf;
  // Database::write() begins a flush of all families long before one of them would flush by itself.
  cf.write_buffer_size = kMemtableRoom * o.write_buffer_bytes;
  // One is filled while at most two wait for the disk. After that, writes wait.
  cf.max_write_buffer_number = 3;
  cf.arena_block_size = std::clamp<size_t>(o.write_buffer_bytes / 64, 4 << 10, 1 << 20);
  set_compression(cf, rocksdb::kLZ4Compression);
  cf.level_compaction_dynamic_level_bytes = true;
  cf.level0_stop_writes_trigger = MergePauses::kAnyNumberOfTables;
  cf.hard_pending_compaction_bytes_limit = 0;  // none, for the same reason
  cf.max_compaction_bytes = kMergeBytes;
  cf.sst_partitioner_factory = tables_with_few_long_keys();
  // Files with many deletions are rewritten soon, so that scans don't have to step over the tombstones for long.
  cf.table_properties_collector_factories.push_back(rocksdb::NewCompactOnDeletionCollectorFactory(128, 64));
  cf.table_properties_collector_factories.push_back(TableSizes::bound_collectors());  // must stay the last
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = cache;
  table.checksum = rocksdb::kXXH3;
  table.format_version = 5;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
  table.cache_index_and_filter_blocks = true;
  // In pieces of a block's size: a get that misses the cache reads kilobytes, however large its table is.
  table.index_type = rocksdb::BlockBasedTableOptions::kTwoLevelIndexSearch;
  table.partition_filters = true;
  // What grows with the data must be able to leave the cache. What a new table pins stays pinned when it is moved to
  // another level, as all tables of history are. So most pin only the list of their pieces.
  table.metadata_cache_options.top_level_index_pinning = rocksdb::PinningTier::kFlushedAndSimilar;
  table.metadata_cache_options.partition_pinning =
      pins_new_tables ? rocksdb::PinningTier::kFlushedAndSimilar : rocksdb::PinningTier::kNone;
  // Keys may be as long as a request. These three keep them out of the index.
  table.flush_block_policy_factory = blocks_with_small_index();
  table.index_block_restart_interval = 8;
  table.index_shortening = rocksdb::BlockBasedTableOptions::IndexShorteningMode::kShortenSeparatorsAndSuccessor;
  cf.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  return cf;
}

}  // namespace

rocksdb::DBOptions state_options(const StoreOptions& o, bool for_reading) {
  rocksdb::DBOptions db;
  db.create_if_missing = o.create_if_missing;
  db.create_missing_column_families = true;
  db.atomic_flush = true;
  // One thread applies; background work writes little and rarely.
  db.allow_concurrent_memtable_write = false;
  db.enable_write_thread_adaptive_yield = false;
  db.max_background_jobs = o.saves_memory ? 2 : 3;  // one of them flushes
  // Otherwise a reader that releases the last use of a table would delete its file.
  db.avoid_unnecessary_blocking_io = true;
  // Nothing is ingested. But without this, RocksDB 7 writes each table of history a second time, only to set its
  // sequence numbers to zero. Later versions may keep tombstones for ever with it.
  db.allow_ingest_behind = ROCKSDB_MAJOR == 7;
  db.bytes_per_sync = 1 << 20;
  db.strict_bytes_per_sync = true;  // as write_paced() does, for the same reason
  // Each flush and each merge has such a buffer, and a large value would make it grow to a megabyte.
  db.writable_file_max_buffer_size = 128 << 10;
  // Without it, a merge makes a system call for each block that it reads: half as much CPU again.
  db.compaction_readahead_size = o.saves_memory ? 0 : 256 << 10;
  // Half of the files that clients can't use; the raft log and the streams between members have the rest.
  db.max_open_files = static_cast<int>(std::min<size_t>(1000, files_kept_from_clients() / 2));
  // Several backups may read a checkpoint each, beside the live state.
  if (for_reading) db.max_open_files /= 8;
  // Each shard of the cache keeps at least one table open.
  if (db.max_open_files < 512) db.table_cache_numshardbits = 1;
  // A file must take no more disk space than it has data: the free space is monitored and must not seem to fluctuate.
  db.allow_fallocate = false;
  db.max_manifest_file_size = largest_manifest_bytes(o.path);
  db.info_log = std::make_shared<RocksDbLog>("state");
  db.stats_dump_period_sec = 0;
  db.stats_persist_period_sec = 0;
  db.paranoid_checks = true;
  db.avoid_flush_during_shutdown = !o.flush_on_close;
  return db;
}

std::vector<rocksdb::ColumnFamilyDescriptor> state_families(const StoreOptions& options,
                                                            const rocksdb::CompactionFilter* waypoint_filter) {
  const auto cache = block_cache(options.block_cache_bytes);
  const rocksdb::ColumnFamilyOptions plain = family_options(options, cache, /*pins_new_tables=*/false);
  // Most gets ask for a key's newest record: a filter over whole keys shows that a memtable lacks the key without a
  // search.
  rocksdb::ColumnFamilyOptions head = family_options(options, cache, options.pins_new_head_tables);
  head.memtable_whole_key_filtering = true;
  head.memtable_prefix_bloom_size_ratio = 0.02 / kMemtableRoom;
  // Reads of scattered keys miss a small cache, and would then decompress a block for each key: 40 % more CPU.
  set_compression(head, rocksdb::kNoCompression);
  head.memtable_factory = tree_memtables();
  // Each flush covers the whole key space, so merging it rewrites the whole next level.
  head.level0_file_num_compaction_trigger = kHeadTablesPerMerge;
  // In format 1 it has the large values too. A block of each of that many tables must not come near the limit.
  head.table_properties_collector_factories.back() =
      TableSizes::bound_collectors(options.max_unmerged_scan_bytes / (2 * kHeadTablesPerMerge * block_copies(options)));
  rocksdb::ColumnFamilyOptions history = plain;
  // History is written in ascending order: each insert finds its place beside the one before.
  history.memtable_insert_with_hint_prefix_extractor.reset(rocksdb::NewFixedPrefixTransform(1));
  // No scan passes its tombstones. Pushing them down early would rewrite the values that survive around them.
  history.table_properties_collector_factories = {TableSizes::bound_collectors()};
  // A table overlaps few others, so small merges cost no more. A defragmentation then needs room for only a few tables.
  history.max_compaction_bytes = history.target_file_size_base;
  rocksdb::ColumnFamilyOptions waypoints = plain;
  waypoints.memtable_factory = head.memtable_factory;
  waypoints.level0_file_num_compaction_trigger = head.level0_file_num_compaction_trigger;
  waypoints.compaction_filter = waypoint_filter;
  return {{rocksdb::kDefaultColumnFamilyName, waypoints},
          {"head", head},
          {"history", history},
          {"meta", plain},
          {"lease", plain}};
}

}  // namespace kv::store
