// Stops a defragmentation before it fills the disk, which would stop the member.
//
// How much space it needs is not known in advance: that depends on how much of each table is dead. So it may try, and
// the free space is checked before each write.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <string>
#include <utility>

namespace kv::store {

// Any thread.
class RoomWatch {
 public:
  explicit RoomWatch(std::string path) : path_(std::move(path)) {}

  // Until end(), sets `*cancel` when less than a quarter of what is free now, and less than 128 MiB, would be left.
  void begin(std::atomic<bool>* cancel);
  // True if it has set `*cancel`.
  bool end();
  // A table is about to grow.
  void before_write(size_t bytes);
  // UINT64_MAX if the file system does not tell.
  uint64_t free_bytes() const;

 private:
  const std::string path_;
  std::mutex mutex_;  // guards all below
  std::atomic<bool>* cancel_ = nullptr;
  uint64_t least_bytes_ = 0;
  bool ran_short_ = false;
};

}  // namespace kv::store
