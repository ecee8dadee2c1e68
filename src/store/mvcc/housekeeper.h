// The store's only background thread: it compacts history, splits and joins the blocks of keys, and writes their
// checkpoints. It works in small steps and never delays the apply thread for longer than one of them.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "base/status.h"
#include "store/files/database.h"
#include "store/mvcc/compaction.h"
#include "store/mvcc/counts.h"
#include "store/mvcc/history.h"
#include "store/mvcc/view.h"

namespace kv::store {

class Housekeeper {
 public:
  // What it works on; owned by the store, which outlives it.
  struct Parts {
    const Database& database;
    HeadGuard& guard;
    BlockCounts& counts;
    const RecentChanges& recent;
    Published& published;
    uint64_t changes_per_checkpoint;
    size_t changes_per_compaction_step;
    size_t compaction_batch;
    int64_t compaction_pause_ms;
  };

  explicit Housekeeper(Parts parts);
  ~Housekeeper() { finish(); }

  // Restores the counts of the state at `revision` and starts the thread, which resumes an interrupted compaction.
  Status start(int64_t revision, int64_t compact_revision);

  // A batch of this many changes was committed; `counts_have_work` comes from BlockCounts. Called on the apply thread.
  void committed(size_t changes, bool counts_have_work);
  // The compact revision is now `revision`, durably. Called on the apply thread.
  void compact_to(int64_t revision);
  // Calls `done` once a compaction has passed `revision`, or with the error that ended it. Any thread; `done` may be
  // called on any thread. After stop() it returns false and does nothing.
  using Waiter = std::pair<int64_t, std::function<void(Status)>>;
  [[nodiscard]] bool wait_compacted(int64_t revision, const std::function<void(Status)>& done);
  // Ends the work in the background, and returns the callers that wait for it.
  std::vector<Waiter> stop();
  // Stops, and saves the counts. Callers that wait get Unavailable.
  void finish();

 private:
  void run();
  bool stopping() const { return stop_.load(std::memory_order_relaxed); }
  Status restore_counts(int64_t revision);
  Status cut_blocks();
  Status write_checkpoint();
  bool checkpoint_is_due() const;
  // The compaction runs on this thread, so done() does not change meanwhile.
  HistoryFiles history_files() const { return {parts_.database, nullptr, compaction_.done().main}; }
  // These four: between two steps of a compaction.
  bool pause_compaction();
  void look_after_counts();
  void wait_for_room();
  void merge_replaced_rows();
  // Waits for this long, or until the thread must stop.
  void give_way(std::chrono::milliseconds time);
  // History below is compacted.
  void passed(int64_t below);
  void compacted(int64_t target, const Result<bool>& result);
  // Logs the first error of a kind of work, which is then not tried again until the next start.
  void give_up(const char* work, const Status& status);

  const Parts parts_;
  Compaction compaction_;            // the thread's own
  uint64_t checkpoint_ = 0;          // number of the last one; the thread's own
  size_t checkpoint_chunks_ = 0;     // ... and how many records it has
  int64_t checkpoint_revision_ = 0;  // ... and of which revision it is
  bool counts_failed_ = false;       // the thread's own
  std::chrono::steady_clock::time_point last_write_;
  std::chrono::steady_clock::time_point next_look_at_room_;
  std::chrono::steady_clock::time_point next_cut_;  // of blocks, during a compaction
  uint64_t last_excess_bytes_ = 0;                  // Compaction::excess_bytes()
  uint64_t bytes_before_compaction_ = 0;            // Database::live_bytes()
  uint64_t bytes_after_merge_ = 0;                  // the same, after its last merge_replaced_rows()

  std::atomic<bool> stop_{false};
  std::atomic<bool> counts_have_work_{false};
  std::atomic<uint64_t> changes_since_checkpoint_{0};
  std::atomic<uint64_t> changes_per_checkpoint_{0};

  std::mutex mutex_;  // guards all below
  std::condition_variable wake_;
  int64_t target_ = 0;    // compact up to here
  int64_t finished_ = 0;  // compacted up to here
  Status failure_;        // of the compaction up to target_; ok: none so far
  bool stopped_ = false;
  std::vector<Waiter> waiters_;
  std::thread thread_;
};

}  // namespace kv::store
