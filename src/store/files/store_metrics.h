// The store's metrics, under etcd's names. One set for the process, created at first use.
#pragma once

#include <cstdint>

#include "base/metrics.h"

namespace kv::store {

struct StoreMetrics {
  Counter& puts;
  Counter& put_bytes;
  Counter& deletes;
  Counter& ranges;
  Counter& txns;
  Counter& failed_reads;           // of tables: damage, or an error of the disk
  Counter& abandoned_merges;       // for lack of disk space
  Histogram& commit_seconds;       // handing one batch to RocksDB
  Histogram& compaction_write_ms;  // the same for a compaction; commits wait meanwhile
  Gauge& open_snapshots;
};

const StoreMetrics& store_metrics();

// The executed commands as etcd counts them: each operation, and each command with more than one.
struct OperationCounts {
  uint64_t puts = 0;
  uint64_t put_bytes = 0;
  uint64_t deletes = 0;
  uint64_t ranges = 0;
  uint64_t txns = 0;

  // Adds what one command did.
  void add(const OperationCounts& command);
  // Adds them to the process's metrics. Called once per batch: a relaxed addition is cheap, but not free.
  void publish() const;
};

}  // namespace kv::store
