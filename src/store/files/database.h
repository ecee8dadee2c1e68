// The RocksDB of the state: its column families, and the translation of its errors to ours.
//
// It writes no WAL. All column families flush atomically, so what a crash leaves is the state after some
// WriteBatch, never a part of one.
#pragma once

#include <absl/functional/function_ref.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>

#include <atomic>
#include <chrono>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "store/files/encoding.h"
#include "store/files/types.h"
#include "store/files/waypoints.h"

namespace kv::store {

class FlushGate;
class MergePauses;
class SmallTables;
class TableSizes;

class Database {
 public:
  static Result<std::unique_ptr<Database>> open(const StoreOptions& options);
  // Changes no files and takes no lock.
  static Result<std::unique_ptr<Database>> open_for_reading(const std::string& path,
                                                            const std::string& shared_tables = {});
  ~Database();
  Database(const Database&) = delete;
  Database& operator=(const Database&) = delete;

  const std::string& path() const { return db_->GetName(); }
  const std::string& shared_tables() const { return shared_tables_; }  // as in StoreOptions

  rocksdb::ColumnFamilyHandle* head() const { return handles_[kHead]; }
  rocksdb::ColumnFamilyHandle* history() const { return handles_[kHistory]; }
  rocksdb::ColumnFamilyHandle* meta() const { return handles_[kMeta]; }
  rocksdb::ColumnFamilyHandle* lease() const { return handles_[kLease]; }
  // RocksDB's default family: every database has it, so versions without waypoints can open a database that has them.
  rocksdb::ColumnFamilyHandle* waypoints() const { return handles_[kWaypoints]; }

  const WaypointKeys& waypoint_keys() const { return waypoint_keys_; }

  // Whether rows of format 2 may be written. A batch that has such a row must be passed to raise_format().
  bool may_use_format_2() const { return format_2_.load() || !may_raise_format_ || may_raise_format_(); }
  bool has_format_2() const { return format_2_.load(); }
  void raise_format(rocksdb::WriteBatch* batch) const;
  // As in StoreOptions; SIZE_MAX while the state must keep format 1.
  size_t large_value_bytes() const { return may_use_format_2() ? large_value_bytes_ : SIZE_MAX; }

  // Reads a single row (for several, use a RowIterator). Returns RocksDB's status, NotFound included; as of
  // `snapshot`, or as it is now.
  rocksdb::Status get(rocksdb::ColumnFamilyHandle* family, std::string_view row, rocksdb::PinnableSlice* value,
                      const rocksdb::Snapshot* snapshot = nullptr) const;

  // The database must outlive it.
  std::shared_ptr<const rocksdb::Snapshot> take_snapshot() const;

  // Without WAL.
  Status write(rocksdb::WriteBatch* batch) const;
  // Call it before a write of `bytes`. Near the process's budget, a large write waits a moment for the memtables that
  // are being flushed. RocksDB alone would let three of them fill, each with a large value beyond its size. It also
  // waits for merges: see StoreOptions::max_unmerged_scan_bytes.
  void wait_for_memory(size_t bytes) const;
  // Call it while long keys are deleted, which can't be refused like their puts. It waits while their tables pile up
  // behind a running merge, for ten seconds at most. So it must not run on the thread of heartbeats.
  void wait_for_merges() const;
  // For background work. While RocksDB is behind with its flushes or compactions, each such write first waits long
  // enough to keep these writes below kBackgroundBytesPerSecond, so that clients get the disk. `wait` waits, or returns
  // early when the caller must stop.
  using Wait = absl::FunctionRef<void(std::chrono::milliseconds)>;
  Status write_in_background(rocksdb::WriteBatch* batch, Wait wait) const;
  static constexpr size_t kBackgroundBytesPerSecond = 1 << 20;
  // Writes optional data for a reader. Skips it when it can't be written now, so that the reader is not delayed.
  void write_hints(rocksdb::WriteBatch* batch) const;

  // A value of meta; false when there is none. With `persisted`, as it is in the files: what a crash would leave.
  Result<bool> get_meta(std::string_view key, std::string* value, bool persisted = false) const;

  // The record that each batch writes. DataLoss when it is damaged.
  Result<Applied> applied() const;

  // The records (put_record) whose names start with `prefix`, by name. `without`: leaves out names with
  // this prefix; empty: none.
  Result<std::vector<std::pair<std::string, std::string>>> records(std::string_view prefix,
                                                                   std::string_view without = {}) const;

  // Returns when all that was written before is on disk.
  //
  // Except for a defragmentation's, flushes begin here or in write(), with the same RocksDB call. Those that other
  // calls of RocksDB begin can tear a batch (flush_gate.h), and an assertion in Debian's build ends the process if they
  // coincide with one of other families.
  Status flush() const;
  // The same without waiting for the disk. It may be put off until the next write.
  Status begin_flush() const;

  // Creates a separate database at `path`, which must not exist, with everything that was written before the call.
  Status checkpoint(const std::string& path) const;
  // No checkpoint is made while this lock is held. Waits for one that is being made.
  std::unique_lock<std::mutex> delay_checkpoints() const { return std::unique_lock(checkpoint_mutex_); }

  // See Store::table_paths().
  std::vector<std::string> table_paths() const;

  // One of RocksDB's numbers about a column family, by its name; 0 when it has none.
  uint64_t property(rocksdb::ColumnFamilyHandle* family, const std::string& name) const;

  // History below this revision is compacted.
  void drop_waypoints_below(int64_t revision) const { waypoint_filter_->drop_below(revision); }

  // What the memtables of all families take beyond empty ones. (An empty one has a filter of a megabyte, for example,
  // which takes nothing on disk.)
  uint64_t unflushed_bytes() const;
  // How much of that a running flush has already written to its tables.
  uint64_t flushing_bytes() const;
  // Whether RocksDB delays or stops writes now. Cheap.
  bool throttles_writes() const;
  struct Sizes {
    uint64_t in_tables = 0;  // includes replaced tables that a reader still holds
    uint64_t in_memory = 0;  // as unflushed_bytes()
    uint64_t counted = 0;    // the current tables and memory, but see StoreOptions::has_quota
    uint64_t in_use = 0;     // an estimate of the live part of that
  };
  Sizes sizes() const;
  // See StoreStats.
  uint64_t headroom_bytes() const;
  uint64_t bound_bytes() const;
  uint64_t unmerged_scan_bytes() const;
  // The memory that a scan of head() or lease() may hold because of large blocks. Usually 0.
  uint64_t scan_bytes(const rocksdb::ColumnFamilyHandle* family) const;
  // Up to this much, a short scan need not wait for memory. So a few long keys don't slow down all other ranges.
  uint64_t brief_scan_bytes() const { return write_buffer_bytes_ / 2; }
  // What the current tables and the memtables take.
  uint64_t live_bytes() const;
  // What is left of the disk once the memtables are written.
  uint64_t free_bytes() const;
  // Whether that is far more than the headroom.
  bool has_ample_room() const;
  // Whether it is little more than StoreOptions::least_free_bytes.
  bool is_nearly_full() const { return free_bytes() < least_free_bytes_ + least_free_bytes_ / 4; }
  // Whether a compaction that has added this much may write more. It writes rows before merges remove the old ones.
  bool has_room_to_compact(uint64_t grown_bytes) const;

  // Returns once no snapshot from before the call keeps replaced rows alive, or soon after `cancel` becomes true.
  void wait_for_older_snapshots(const std::atomic<bool>& cancel) const;
  // See Store::defragment().
  Status defragment(std::atomic<bool>& cancel) const;

 private:
  friend class RowIterator;
  // How many have been completed.
  uint64_t flushes() const { return flushes_->load(std::memory_order_acquire); }
  friend struct DatabaseInTests;

  // A read that fails tells only its client, so it is also logged and counted.
  static void report_damage(const rocksdb::Status& read);
  Status flush(const rocksdb::FlushOptions& options) const;
  uint64_t unflushed_bytes(int family) const;
  // The most that one merge of the family writes.
  uint64_t merge_bytes(rocksdb::ColumnFamilyHandle* family) const;
  bool is_flushing() const;
  // Begins a flush when the memtables are full.
  Status flush_when_full(const rocksdb::WriteBatch& batch) const;

  // For work that can be refused. A failed flush would end the process, which may have the last copy of the data.
  Status check_files_exist() const;
  Status rewrite_tables(std::atomic<bool>& cancel) const;
  Status rewrite_family(rocksdb::ColumnFamilyHandle* family, std::atomic<bool>& cancel) const;
  // Returns when the files that finished compactions replaced are gone from the disk.
  Status wait_for_purge() const;

  enum Family { kWaypoints, kHead, kHistory, kMeta, kLease, kFamilies };

  class GrowingTables;
  struct Throttle;

  Database() = default;
  static Result<std::unique_ptr<Database>> open(const StoreOptions& options, bool for_reading);
  // Both write their record of meta when a new state lacks it.
  Status load_format(bool for_reading);
  Status load_waypoint_keys(bool for_reading);

  const std::unique_ptr<WaypointFilter> waypoint_filter_ = std::make_unique<WaypointFilter>();  // outlives db_
  std::unique_ptr<rocksdb::Env> env_;                                                           // outlives db_
  std::shared_ptr<GrowingTables> growing_tables_;
  const std::atomic<uint64_t>* flushes_ = nullptr;  // its counter
  std::shared_ptr<Throttle> throttle_;
  std::shared_ptr<TableSizes> table_sizes_;
  std::shared_ptr<FlushGate> flush_gate_;
  std::shared_ptr<MergePauses> merge_pauses_;
  std::shared_ptr<SmallTables> small_tables_;
  std::unique_ptr<rocksdb::DB> db_;
  rocksdb::ColumnFamilyHandle* handles_[kFamilies] = {};
  uint64_t empty_memtable_bytes_[kFamilies] = {};
  std::string shared_tables_;
  WaypointKeys waypoint_keys_;
  mutable std::mutex checkpoint_mutex_;
  std::function<bool()> may_raise_format_;
  mutable std::atomic<bool> format_2_{false};
  size_t large_value_bytes_ = 0;
  bool flush_on_close_ = false;
  mutable std::atomic<bool> is_defragmenting_{false};
  uint64_t least_free_bytes_ = 0;
  bool has_quota_ = false;
  uint64_t block_copies_ = 1;  // see block_copies()
  uint64_t max_unmerged_scan_bytes_ = 0;
  uint64_t max_bound_bytes_ = UINT64_MAX;
  uint64_t write_buffer_bytes_ = 0;
  uint64_t flush_at_bytes_ = 0;
  mutable std::atomic<uint64_t> unflushed_{0};  // approximate bytes written since the last flush began
};

// Names in meta.
constexpr std::string_view kMetaFormat = "format";
constexpr std::string_view kMetaWaypointSecret = "waypoints.secret";
constexpr std::string_view kMetaApplied = "applied";
constexpr std::string_view kMetaCompact = "compact";         // the compact revision, durable before its effect
constexpr std::string_view kMetaCompacted = "compact.done";  // history below this revision is compacted
constexpr std::string_view kMetaUndoPrefix = "u/";           // rollback.h
constexpr std::string_view kMetaRecordPrefix = "r/";         // put_record's

inline rocksdb::Slice slice(std::string_view s) { return {s.data(), s.size()}; }
inline std::string_view view(const rocksdb::Slice& s) { return {s.data(), s.size()}; }

}  // namespace kv::store
