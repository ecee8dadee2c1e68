// Compaction: removes what readers may no longer ask for, in the background, a little at a time.
//
// Below the compact revision history keeps only the newest change of each key, and nothing of deleted keys;
// at the compact revision itself it keeps everything, because a watch may start there. A tombstone at or
// below it is removed from head.
//
// How it works: each change names the one it replaced (`prev`), so a single pass over the changes since the last
// compaction finds everything that became superseded, without reading keys that did not change. Only the records that
// lose a change are written: each run of survivors becomes a record. So the writes are at most two for each removed
// change, and a large value, which has a record of its own, is never written again.
//
// The runs may take sixteen times the space of their record, which was compressed as a whole. So without ample room on
// the disk, the survivors of a record stay in one. Later compactions then write more.
//
// A state that must keep format 1 gets a record for each survivor instead.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "base/status.h"
#include "store/files/database.h"
#include "store/files/encoding.h"

namespace kv::store {

// Keeps the removal of a tombstone from colliding with a put of the same key: the compaction lists the keys that it is
// about to remove, and the apply thread strikes out those that it writes.
class HeadGuard {
 public:
  // Held while a batch is written to the database.
  std::mutex& mutex() { return mutex_; }

  // Both with mutex() held.
  bool watching() const { return !watched_.empty(); }
  void strike_out(std::string_view key) {
    if (const auto it = watched_.find(key); it != watched_.end()) watched_.erase(it);
  }

 private:
  friend class Compaction;
  std::mutex mutex_;                            // guards all below, and the order of writes to head
  std::set<std::string, std::less<>> watched_;  // keys that the compaction is about to remove from head
};

class Compaction {
 public:
  // `pause` is called after each write, with no lock held; when it returns false the compaction stops where it is.
  // `passed` is called with the revision below which history is compacted: every later view of the database shows that.
  // `give_way` waits before a write while RocksDB is behind (Database::write_in_background).
  struct Hooks {
    absl::FunctionRef<bool()> pause;
    absl::FunctionRef<void(int64_t)> passed;
    Database::Wait give_way;
  };

  Compaction(const Database& database, HeadGuard& guard) : database_(database), guard_(guard) {}

  // Loads how far an earlier run came.
  Status load();
  // History below this revision is compacted.
  Rev done() const { return done_; }
  // How much more the current run has written again than it has removed, before compression. It changes only with
  // writes to history, and no iterator is open during the pause after those.
  uint64_t excess_bytes() const { return static_cast<uint64_t>(std::max<int64_t>(excess_bytes_, 0)); }

  // Compacts up to `revision`, which is durable in meta as the compact revision. False when `pause` stopped it. It may
  // be run again after a stop, an error or a crash, and continues where it stopped.
  Result<bool> run(int64_t revision, Hooks hooks);

  // Bounds of one step: changes looked at before their predecessors are removed, and what one write may hold.
  struct Limits {
    size_t changes_per_window = 256 << 10;
    size_t operations_per_write = 64;
    size_t bytes_per_write = 64 << 10;
  };
  Limits limits;

 private:
  struct Tombstone {
    std::string key;
    Rev mod;
  };
  class Writer;
  struct Window;

  // The steps of run(). Each returns false when `pause` stopped it.
  // Reads changes from `from` until `until` or the window's limit, and removes their tombstones from head.
  Result<bool> read_window(Rev from, Rev until, const Hooks& hooks, Window* window);
  // Removes the superseded changes that an earlier window left in history.
  Result<bool> remove_below(const Window& window, Writer& writer);
  // Removes the window's own changes that are superseded or are tombstones.
  Result<bool> remove_within(const Window& window, Writer& writer);
  Status remove_tombstones(std::vector<Tombstone>* tombstones);

  const Database& database_;
  HeadGuard& guard_;
  Rev done_;
  int64_t excess_bytes_ = 0;
};

}  // namespace kv::store
