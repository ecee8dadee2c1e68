// The raft log in its own RocksDB, <data-dir>/log: entries, hard state, the snapshot that the log begins after. One
// write() is one WriteBatch, synced when it must be. Byte formats: docs/formats.md.
//
// Recovery tells two things apart. A torn tail (the last write was cut by a crash, so it was never acknowledged) is cut
// off with a warning. Anything else that is missing or does not match its checksum is damage to acknowledged data:
// open() fails with DataLoss and a message that names the index and says what to do. It is never repaired silently
// (docs/design.md; Alagappan et al., "Protocol-aware recovery", FAST 2018).
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "raft/core/core.h"
#include "raft/types.h"

namespace rocksdb {
class FileSystem;
}

namespace kv::raft {

class LogStore final : public LogReader {
 public:
  struct Options {
    std::string path;
    bool create_if_missing = true;
    // Off: what counts as synced was only handed to the system. It survives a crash of the
    // process, but not of the machine.
    bool sync = true;
    size_t cache_bytes = 64 << 20;
    // Each becomes a table. Up to three are in memory while the disk is slow.
    size_t memtable_bytes = 64 << 20;
    // Changes nothing in the directory and needs no write permission there; every write fails. Takes no lock: the
    // caller must keep a member from starting meanwhile. Everything that is not in a table yet is held in memory.
    bool read_only = false;
    // Create the next write-ahead log file in the background before it is needed, once the log is in regular use.
    bool prepare_files = true;
    std::shared_ptr<rocksdb::FileSystem> file_system;  // null: the machine's; tests insert their own
    // Called on the reader's thread when entries can't be read from an open log. The process aborts if it returns.
    std::function<void(Status)> on_unreadable;
  };

  // DataLoss: damaged, see above. Unavailable: another process holds it. Otherwise the disk's error.
  static Result<std::unique_ptr<LogStore>> open(const Options& options);
  ~LogStore() override;

  // What open() found. snapshot: where the log begins (index 0 when nothing was truncated).
  HardState hard_state() const;
  SnapshotMeta snapshot() const;
  uint64_t loaded_bytes() const;  // of the entries, together

  // Appends `entries` (consecutive; replaces what exists from entries[0].index on) and stores `hard_state`, in one
  // batch. With `sync` it returns after the data is on disk; without, the batch may be lost even if only the process
  // dies, but never in part, and never without all later batches. An I/O error is returned once, and every later write
  // fails with the same status: a failed sync is never retried as if nothing had happened (fsyncgate).
  Status write(const std::optional<HardState>& hard_state, const std::vector<Entry>& entries, bool sync);

  // The log now begins after `meta`: entries up to meta.index are deleted (range delete), or all of them when the log
  // does not reach it or disagrees with its term (a snapshot from the leader was installed).
  Status truncate_prefix(const SnapshotMeta& meta);

  // LogReader. Thread-safe against one writer.
  Index first_index() const override;
  Index last_index() const override;
  std::optional<Term> term(Index index) const override;
  std::vector<Entry> entries(Index from, Index to, size_t max_bytes) const override;
  // The same for a reader under which the writer may cut the log's end: `to` may lie beyond it.
  std::vector<Entry> remaining_entries(Index from, Index to, size_t max_bytes) const;

  // Small named values, stored beside the log (how the member began). Synced. Any thread: put_meta() waits for a write
  // that is under way.
  Status put_meta(std::string_view name, std::string_view value);
  Result<std::optional<std::string>> get_meta(std::string_view name) const;

  uint64_t bytes_on_disk() const;

  // Whether the log was deleted while it is open. Writes still succeed then, but it can't be opened again. A directory
  // that was only renamed does not count. Any thread.
  bool was_deleted() const;
  // Whether another log is at its path now. New files would then go into that one, and damage both.
  // Another link to this log counts too: it comes with a copy of the directory around it. Any thread.
  bool was_replaced() const;
  // Whether one of its write-ahead logs alone was deleted, as after a script that removes old *.log files.
  bool misses_a_wal() const;
  // Mends that by writing their entries from memory into a table. The disk must have room for a few memtables, since an
  // error is final. Waits for the disk. Any thread.
  Status replace_wals();

 private:
  struct Rep;
  explicit LogStore(std::unique_ptr<Rep> rep);
  std::unique_ptr<Rep> rep_;
};

}  // namespace kv::raft
