// Decides when a member defragments because the first and last keys of its tables fill their part of the memory budget
// (StoreStats::bound_bytes). Fewer tables have fewer such keys.
//
// A defragmentation rewrites the whole state, and a client can fill that part again at once. So each is followed by a
// pause. The pause doubles while they fail or free too little, but they never stop for good: long keys are refused
// until one succeeds.
#pragma once

#include <algorithm>
#include <cstdint>
#include <mutex>

namespace kv::server {

// Any thread. Times are milliseconds of a monotonic clock.
class LongKeys {
 public:
  static constexpr int64_t kPausePerRunTime = 4;
  static constexpr int64_t kFirstRetryMs = 10'000;

  explicit LongKeys(uint64_t max_bytes) : max_bytes_(max_bytes) {}

  // Call it regularly. True: defragment now, and then call ended().
  bool begins(uint64_t bytes, int64_t now_ms) {
    const std::lock_guard lock(mutex_);
    least_bytes_ = std::min(least_bytes_, bytes);
    if (is_running_) return false;
    if (bytes < max_bytes_) {
      retry_pause_ms_ = 0;
      return false;
    }
    // Short keys and deletions are never refused, so these bytes can grow during a long pause.
    const bool has_doubled = bytes / 2 >= least_bytes_;
    if (now_ms < ended_ms_ + std::max(pause_ms_, has_doubled ? 0 : retry_pause_ms_)) return false;
    is_running_ = true;
    begun_ms_ = now_ms;
    least_bytes_ = bytes;
    return true;
  }

  // `bytes`: what these keys take now.
  void ended(uint64_t bytes, int64_t now_ms) {
    const std::lock_guard lock(mutex_);
    is_running_ = false;
    ended_ms_ = now_ms;
    pause_ms_ = kPausePerRunTime * (now_ms - begun_ms_);
    least_bytes_ = std::min(least_bytes_, bytes);
    retry_pause_ms_ = least_bytes_ < max_bytes_ ? 0 : std::max({2 * retry_pause_ms_, pause_ms_, kFirstRetryMs});
  }

 private:
  const uint64_t max_bytes_;
  std::mutex mutex_;  // guards all below
  bool is_running_ = false;
  int64_t begun_ms_ = 0;
  int64_t ended_ms_ = 0;
  int64_t pause_ms_ = 0;
  int64_t retry_pause_ms_ = 0;  // 0: these keys have been below the limit since the last defragmentation began
  uint64_t least_bytes_ = 0;    // since then
};

}  // namespace kv::server
