// Keeps other flushes away while a defragmentation begins its own.
//
// RocksDB 7.8 chooses the families of that flush without stopping writers (its pull request 11148). It leaves
// out those whose memtables are empty, although a write may be under way. The files then have a part of a batch, and a
// crash leaves a torn state. So each memtable gets a row first, and no other flush may empty it until RocksDB has
// chosen.
#pragma once

#include <absl/functional/function_ref.h>
#include <rocksdb/listener.h>

#include <atomic>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "base/status.h"

namespace kv::store {

// Any thread.
class FlushGate final : public rocksdb::EventListener {
 public:
  // Calls `flush` once the gate is open. Without `wait`, a closed gate skips it.
  Status pass(bool wait, absl::FunctionRef<Status()> flush) {
    std::unique_lock lock(mutex_);
    if (is_closed_ && !wait) return {};
    changed_.wait(lock, [this] { return !is_closed_; });
    ++passing_;
    lock.unlock();
    Status flushed = flush();
    lock.lock();
    --passing_;
    changed_.notify_all();
    return flushed;
  }

  // Waits for those who pass.
  void close() {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [this] { return passing_ == 0 && !is_closed_; });
    is_closed_ = true;
  }

  void open() {
    const std::lock_guard lock(mutex_);
    is_closed_ = false;
    opener_ = std::thread::id();
    changed_.notify_all();
  }
  // The same, as soon as this thread has begun a flush.
  void open_at_own_flush() { opener_ = std::this_thread::get_id(); }

  void OnMemTableSealed(const rocksdb::MemTableInfo&) override {
    if (opener_.load() == std::this_thread::get_id()) open();
  }

 private:
  std::atomic<std::thread::id> opener_;
  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  bool is_closed_ = false;
  int passing_ = 0;
};

}  // namespace kv::store
