// Stops the process from growing while memory is taken back from its clients.
//
// Taking it back needs several threads: one lowers the limits, and each I/O thread closes its own connections. Any of
// them may have to wait for a core, while other threads go on making answers. So the threads
// that make answers measure the process themselves, and pause when it has grown above a mark.
//
// Only growth causes a pause, and each pause is short. A process that stays above the mark, for reasons that no client
// can be closed for, goes on working.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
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

  // Pauses begin above `bytes`. With 0 the brake is never on, and asking costs one atomic load. `last_bytes` is higher:
  // see is_past_last_mark().
  void set_marks(size_t bytes, size_t last_bytes = SIZE_MAX) {
    last_mark_ = last_bytes;
    mark_ = bytes;
  }

  // Whether work for clients must pause.
  bool is_on() { return mark_.load(std::memory_order_relaxed) != 0 && is_on(std::chrono::steady_clock::now()); }
  bool is_on(Time now);
  // As of the last call of is_on(). It costs one atomic load.
  bool is_past_mark() const { return paused_at_.load(std::memory_order_relaxed) != 0; }
  // For work that grows by many megabytes and can't pause meanwhile: it must give up.
  bool is_past_last_mark() { return (is_on() || paused_at_ != 0) && measure_() > last_mark_; }
  // What is left below the mark once all claims are taken. It costs a system call if there is a mark.
  size_t unclaimed_bytes() const;
  // Blocks while it is on, but for kLongestPause at most. Hold no lock that an I/O thread may need.
  void wait();
  // For the thread that lowers the limits. It returns early if a pause has begun since its last return.
  void sleep(const std::stop_token& stop, std::chrono::milliseconds time);

  // Memory that some work will take in one step, where it can't pause. One thread at a time.
  class Claim {
   public:
    explicit Claim(MemoryBrake& brake) : brake_(brake) {}
    ~Claim() { brake_.claimed_ -= bytes_; }
    Claim(const Claim&) = delete;
    Claim& operator=(const Claim&) = delete;

    // Claims `bytes` from now on, in any case. False: all claims together would take the process past the last mark.
    // One that `has_waited`, and is the only one, may pass it by the distance between the two marks.
    [[nodiscard]] bool resize(size_t bytes, bool has_waited = false);

   private:
    MemoryBrake& brake_;
    size_t bytes_ = 0;
  };

 private:
  const std::function<size_t()> measure_;
  std::atomic<size_t> mark_{0};
  std::atomic<size_t> last_mark_{SIZE_MAX};
  std::atomic<size_t> claimed_{0};
  std::atomic<Time> safe_until_{};    // no measurement is needed before
  std::atomic<size_t> paused_at_{0};  // from which growth is measured; 0 below the mark
  std::atomic<Time> pause_ends_{};

  std::mutex mutex_;  // guards has_news_
  std::condition_variable_any news_;
  bool has_news_ = false;
};

// Of this process; 0 if it can't be read. It keeps one file open.
size_t resident_bytes();

}  // namespace kv
