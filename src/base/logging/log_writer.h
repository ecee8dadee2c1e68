// Writes log lines on a separate thread. A pipe that is not read, or a disk that hangs, then stops no other thread.
//
// A caller still waits for its line while the output is quick, so a crash loses no line. spdlog's asynchronous logger
// does not, and it limits its queue by lines instead of bytes.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>

namespace kv {

// Any thread.
class LogWriter {
 public:
  struct Options {
    // Both are called on the writer's thread. They may block, and must not log.
    std::function<void(std::string_view line)> write;
    std::function<void(uint64_t lines)> report_gap;  // in the place of dropped lines
    // Further lines are dropped while this much waits.
    size_t waiting_bytes_max = 512 << 10;
    // Callers wait this long at once, and a twentieth of the time in the long run. They don't wait for a stuck output.
    std::chrono::milliseconds patience{100};
  };

  explicit LogWriter(Options options);
  // Waits until all lines are written, without a limit.
  ~LogWriter();

  // False: the line was dropped.
  bool add(std::string line);
  // Waits until all earlier lines are written. False: `timeout` has passed first.
  bool flush(std::chrono::milliseconds timeout);

 private:
  using Time = std::chrono::steady_clock::time_point;
  struct Line {
    std::string text;
    Time added_at;
    uint64_t dropped_after = 0;

    size_t bytes() const { return sizeof(Line) + text.capacity(); }
  };

  bool wait_for_earlier_lines(std::unique_lock<std::mutex>& lock, Time deadline);
  void run();

  const Options options_;
  std::mutex mutex_;  // guards all below, except thread_
  std::condition_variable has_lines_;
  std::condition_variable has_written_;
  std::deque<Line> waiting_;  // the first one is being written
  size_t waiting_bytes_ = 0;
  uint64_t added_ = 0;
  uint64_t written_ = 0;
  Time rested_at_{};  // when callers have their whole patience again
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace kv
