#include "store/files/room_watch.h"

#include <algorithm>
#include <filesystem>

namespace kv::store {

void RoomWatch::begin(std::atomic<bool>* cancel) {
  const std::lock_guard lock(mutex_);
  cancel_ = cancel;
  least_bytes_ = std::min<uint64_t>(free_bytes() / 4, 128 << 20);
}

bool RoomWatch::end() {
  const std::lock_guard lock(mutex_);
  cancel_ = nullptr;
  return std::exchange(ran_short_, false);
}

void RoomWatch::before_write(size_t bytes) {
  const std::lock_guard lock(mutex_);
  // This write is made in any case, and RocksDB may have buffered as much again.
  if (cancel_ == nullptr || free_bytes() >= least_bytes_ + 2 * bytes) return;
  ran_short_ = true;
  cancel_->store(true);
}

uint64_t RoomWatch::free_bytes() const {
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(path_, error);
  return error || space.capacity == 0 ? UINT64_MAX : space.available;
}

}  // namespace kv::store
