#include "store/commit_queue.h"

#include <utility>

#include "store/batch.h"

namespace kv::store {

void CommitQueue::add(std::shared_ptr<Batch> batch) {
  const std::lock_guard lock(mutex_);
  batches_.push_back(std::move(batch));
}

std::vector<std::shared_ptr<const Batch>> CommitQueue::unwritten() const {
  const std::lock_guard lock(mutex_);
  return {batches_.rbegin(), batches_.rend()};
}

Status CommitQueue::write_all() {
  const std::lock_guard writing(writing_);
  KV_RETURN_IF_ERROR(failure_);
  std::unique_lock lock(mutex_);
  const std::vector<std::shared_ptr<Batch>> batches(batches_.begin(), batches_.end());
  for (const std::shared_ptr<Batch>& batch : batches) {
    lock.unlock();
    failure_ = batch->write();
    KV_RETURN_IF_ERROR(failure_);
    lock.lock();
    batches_.pop_front();
  }
  lock.unlock();  // freeing the batches takes time
  return {};
}

}  // namespace kv::store
