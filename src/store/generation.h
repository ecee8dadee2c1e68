// One state on disk, and everything kept in memory for it. A store serves one. When it is replaced (Store::install),
// readers keep the old one until they are done; then it is closed and its directory removed.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "store/batch.h"
#include "store/checkpoint.h"
#include "store/files/database.h"
#include "store/leases.h"
#include "store/mvcc/counts.h"
#include "store/mvcc/head_cache.h"
#include "store/mvcc/history.h"
#include "store/mvcc/housekeeper.h"
#include "store/mvcc/view.h"

namespace kv::store {

struct Generation {
  Generation(const StoreOptions& options, const std::string& path, std::unique_ptr<Database> database,
             const StateInfo& info);
  // Loads what is kept in memory and starts the background work.
  Status start();

  CommittedView view(bool with_snapshot) const {
    return CommittedView(*database, recent, counts, published, with_snapshot, &read_cache);
  }

  // For rows that have no revision.
  std::shared_ptr<const rocksdb::Snapshot> snapshot() const { return published.moment(*database).snapshot; }

  // As they are now.
  HistoryFiles history_files() const {
    return {*database, nullptr, published.compacted.load(std::memory_order_acquire)};
  }

  const std::string path;
  const StateInfo info;  // as it was opened
  const std::unique_ptr<Database> database;
  std::shared_ptr<const AuthState> auth;  // as it was opened; the store takes it when it is served
  RecentChanges recent;
  BlockCounts counts;
  HeadCache cache;  // the apply thread's: encoded records without values
  mutable ReadCache read_cache;
  LeaseTable leases;
  RecordTable records{info.records};
  HeadGuard guard;
  Published published;
  ApplyContext context;     // used by the apply thread
  Housekeeper housekeeper;  // works on all the above: created last, destroyed first
  bool replaced = false;    // set before the last owner releases it
};

// Closes generations that were replaced and removes their directories, on its own thread: the last reader, which may be
// any thread, must not wait for the disk. The thread starts when the first one is replaced.
class GenerationReaper {
 public:
  // Finishes the remaining work.
  ~GenerationReaper();

  // A pointer that passes the generation to this reaper when its last owner releases it. The reaper must outlive it.
  std::shared_ptr<Generation> own(std::unique_ptr<Generation> generation);

 private:
  void take(std::unique_ptr<Generation> generation);
  void run();

  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  std::vector<std::unique_ptr<Generation>> dead_;
  bool closing_ = false;
  std::thread thread_;
};

}  // namespace kv::store
