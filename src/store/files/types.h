// The types that the parts of the store and its users share.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "base/strong.h"

namespace kv::store {

using Revision = Strong<struct RevisionTag, int64_t>;

// etcd's limit: it does not overflow when a client converts it to nanoseconds.
inline constexpr int64_t kMaxLeaseTtlS = 9'000'000'000;

// The limit for values that one command copies. Must be the same on all members, or their states would differ.
inline constexpr size_t kMaxCopiedBytes = 128 << 20;

// With a quota, compression counts only up to this ratio. A quota would otherwise admit 250 times its size in zeros,
// and scans, deletions and backups take time by the raw size.
inline constexpr uint64_t kMostCountedCompression = 32;

// For StoreOptions::changes_per_checkpoint, this many bytes of keys and values count as one more change. By default
// a start then reads about 64 MiB of history, which a slow disk does in seconds. It is more beyond 16 million keys.
inline constexpr size_t kBytesPerCountedChange = 256;

struct Lease {
  int64_t id = 0;           // never 0
  int64_t ttl_s = 0;        // as granted
  int64_t remaining_s = 0;  // what is left of it for the next leader, from a checkpoint; 0: all of it
  uint64_t grant = 0;       // counts the grants of the store: tells a lease from an earlier one of the same id
};

// Longer keys make blocks of tables large, and have limits of their own.
inline constexpr size_t kUsualKeyBytes = 4 << 10;

struct StoreOptions {
  std::string path;
  // For the copy of a stopped state: that state's directory. An empty table in the copy, or in its checkpoints, stands
  // for the one with its name there. Links would do that too, but root follows none (base/privilege/reach.h).
  std::string shared_tables;
  bool create_if_missing = true;
  size_t write_buffer_bytes = 64 << 20;  // memtables, all column families together, before a flush begins
  // Spends CPU to keep few large values in memory: scans and merges have no buffers for reading ahead (table_files.h),
  // and one merge runs at a time. All stores of a process share the threads for merges, so the latter needs it in all.
  bool saves_memory = false;
  // For StoreStats::unmerged_scan_bytes in format 1. Large values are merged early, and wait a moment beyond it.
  uint64_t max_unmerged_scan_bytes = UINT64_MAX;
  size_t many_tables = SIZE_MAX;  // in one column family; beyond it, small ones are joined (tables/small_tables.h)
  // For StoreStats::bound_bytes. Beyond half of it, small tables with long keys are joined too. Needs `many_tables`.
  uint64_t max_bound_bytes = UINT64_MAX;
  size_t block_cache_bytes = 256 << 20;
  // Keeps the indexes and filters of flushed tables of head in that cache, even beyond its size. That makes puts
  // cheaper. But with ascending keys, up to a thousand tables are never merged and so keep theirs.
  bool pins_new_head_tables = true;
  size_t recent_bytes = 32 << 20;      // the newest changes, kept in memory for reads slightly in the past and watchers
  size_t head_cache_bytes = 32 << 20;  // what the apply thread caches of keys, without their values
  size_t read_cache_bytes = 32 << 20;  // keys that were read one by one, with their values
  // A value of this size or more is stored once, in history. A smaller one is in head too, which makes ranges quick.
  size_t large_value_bytes = 4 << 10;
  // A batch that deletes or copies more than this is written in pieces of this size (rollback.h). A piece takes about
  // five times as much memory.
  size_t piece_bytes = 4 << 20;
  // The sizes in StoreStats are compared with a quota. See kMostCountedCompression. A quota that was chosen for etcd
  // must hold the same data, and etcd has each key once. So only the largest of `head`, `history` and `lease` counts.
  bool has_quota = false;
  // A compaction waits rather than grow into this much of the disk.
  uint64_t least_free_bytes = 0;
  // Whether a state of format 1 may become one of format 2, which earlier versions can't read (docs/formats.md). Called
  // for each batch, on any thread. Empty: it may.
  std::function<bool()> may_raise_format;
  // Memory for counting: one small record per this many keys.
  size_t keys_per_block = 256;
  // How much history a restart may have to read, and one compaction step looks at.
  size_t changes_per_checkpoint = 256 << 10;
  size_t changes_per_compaction_step = 256 << 10;
  // How fast old history is removed: operations in one write, and the pause after it. Negative: as long as the write
  // took, and at most 5 ms.
  size_t compaction_batch = 64;
  int64_t compaction_pause_ms = -1;
  // Called when a write to the state's files has failed, on any thread: data in memory may never reach the disk from
  // then on. May end the process; if it returns, RocksDB may do so. Empty: the next commit fails.
  std::function<void(Status)> disk_failed;
  // False: closing the store loses what was not flushed, as a crash does; for tests of that.
  bool flush_on_close = true;
};

struct HashResult {
  uint32_t hash = 0;
  int64_t hash_revision = 0;
  int64_t compact_revision = 0;
  int64_t revision = 0;
  uint64_t applied_index = 0;  // at which the state had reached hash_revision
};

// What a state on disk holds.
struct StateInfo {
  uint64_t applied_index = 0;                                // of the last entry in it, whole batches only
  uint64_t applied_term = 0;                                 // that entry's
  int64_t revision = 1;                                      // of the last change
  int64_t compact_revision = -1;                             // as in StoreStats
  std::vector<std::pair<std::string, std::string>> records;  // all of put_record's, by name
};

// Called during a hash with the number of bytes read since the last call; it may block to slow the reading down. False:
// the hash is given up (Aborted).
using HashPace = std::function<bool(size_t bytes)>;

}  // namespace kv::store
