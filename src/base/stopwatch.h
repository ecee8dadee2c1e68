// How long something takes, for a metric. Where a test must control the time, use a Clock instead.
#pragma once

#include <chrono>
#include <ctime>

namespace kv {

// The CPU time that the calling thread has used. Unlike the clock, it does not depend on the machine's load. It costs a
// system call.
inline std::chrono::nanoseconds thread_cpu_time() {
  timespec time{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

class Stopwatch {
 public:
  // Since construction.
  double seconds() const { return std::chrono::duration<double>(std::chrono::steady_clock::now() - since_).count(); }

 private:
  const std::chrono::steady_clock::time_point since_ = std::chrono::steady_clock::now();
};

}  // namespace kv
