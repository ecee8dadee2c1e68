// Batches that are complete and not written yet (Store::queue).
//
// The queue has no thread. The thread that needs the batches written writes them, so the apply thread never waits for
// one that is not running.
#pragma once

#include <deque>
#include <memory>
#include <mutex>
#include <vector>

#include "base/status.h"

namespace kv::store {

class Batch;

class CommitQueue {
 public:
  // `batch` is sealed. The apply thread only, like the next.
  void add(std::shared_ptr<Batch> batch);
  // The batches that the database may lack, the newest first.
  std::vector<std::shared_ptr<const Batch>> unwritten() const;

  // Writes the batches that were added before the call, in order. After an error it writes no more, and returns that
  // error again. Any thread.
  Status write_all();

 private:
  mutable std::mutex mutex_;  // guards the next
  std::deque<std::shared_ptr<Batch>> batches_;
  std::mutex writing_;  // held while a batch is written; guards the next
  Status failure_;
};

}  // namespace kv::store
