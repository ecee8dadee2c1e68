// Stops the process from growing while memory is taken back from its clients.
//
// Taking it back needs several threads: one lowers the limits, and each I/O thread closes its own connections. Any of
// them may have to wait for a core, while other threads make a megabyte of answers in each millisecond. So the threads
// that make answers measure the process themselves, and pause when it has grown above a mark.
//
// Only growth causes a pause, and each pause is short. A process that stays above the mark, for reasons that no client
// can be closed for, runs at its usual speed.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <functional>
#include <mutex>
#include <stop_token>

namespace kv {

// Any thread.
class MemoryBrake {
 public:
  using Time = std::chrono::steady_clock::time_point;
  // Above the mark, each further step of growth begins a pause. It ends early when the process is below the mark.
  static constexpr size_t kStepBytes = 512 << 10;
  static constexpr std::chrono::milliseconds kLongestPause{200};

  // That of this process. It has no mark at first.
  static MemoryBrake& global();
  // `measure` returns the resident bytes. Several threads may call it at once.
  explicit MemoryBrake(std::function<size_t()> measure);

  // 0: the brake is never on, and asking costs one atomic load.
  void set_mark(size_t bytes) { mark_.store(bytes, std::memory_order_relaxed); }

  // Whether work for clients must pause.
  bool is_on() { return mark_.load(std::memory_order_relaxed) != 0 && is_on(std::chrono::steady_clock::now()); }
  bool is_on(Time now);
  // Blocks while it is on, but for kLongestPause at most. Hold no lock that an I/O thread may need.
  void wait();
  // For the thread that lowers the limits. It returns early if a pause has begun since its last return.
  void sleep(const std::stop_token& stop, std::chrono::milliseconds time);

 private:
  const std::function<size_t()> measure_;
  std::atomic<size_t> mark_{0};
  std::atomic<Time> safe_until_{};    // no measurement is needed before
  std::atomic<size_t> paused_at_{0};  // from which growth is measured; 0 below the mark
  std::atomic<Time> pause_ends_{};

  std::mutex mutex_;  // guards has_news_
  std::condition_variable_any news_;
  bool has_news_ = false;
};

// Of this process; 0 if it can't be read. It takes about a microsecond, and keeps one file open.
size_t resident_bytes();

}  // namespace kv
