// Marks a stretch of work that all clients wait for, such as answering a batch of writes on raft's thread. Code that is
// called from there skips what is costly and optional, such as compression.
#pragma once

#include <utility>

namespace kv {

// Concerns the thread that creates it, until it is destroyed.
class UrgentWork {
 public:
  UrgentWork() : was_urgent_(std::exchange(urgent_, true)) {}
  ~UrgentWork() { urgent_ = was_urgent_; }
  UrgentWork(const UrgentWork&) = delete;
  UrgentWork& operator=(const UrgentWork&) = delete;

  static bool on_this_thread() { return urgent_; }

 private:
  static inline thread_local bool urgent_ = false;
  const bool was_urgent_;
};

}  // namespace kv
