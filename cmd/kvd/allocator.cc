#include "allocator.h"

#ifdef KVD_JEMALLOC

#include <jemalloc/jemalloc.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <fstream>
#include <mutex>
#include <stop_token>
#include <string>

#include "base/system/thread.h"

// Read by jemalloc at its start; see its manual, "TUNING".
const char* malloc_conf = "background_thread:true,dirty_decay_ms:5000,muzzy_decay_ms:0";

namespace kvd {
namespace {

// 0 if it can't be read.
size_t resident_bytes() {
  size_t all_pages = 0, resident_pages = 0;
  std::ifstream("/proc/self/statm") >> all_pages >> resident_pages;
  return resident_pages * static_cast<size_t>(::sysconf(_SC_PAGESIZE));
}

// About the least time in which clients can make the process grow by `bytes`. So an idle member rarely looks.
std::chrono::milliseconds time_to_fill(size_t bytes) {
  constexpr size_t kBytesPerMs = 1 << 20;
  return std::chrono::milliseconds(std::clamp<size_t>(bytes / kBytesPerMs, 10, 1000));
}

}  // namespace

std::jthread trim_heap_near(size_t limit_bytes) {
  return std::jthread([near_bytes = limit_bytes - limit_bytes / 8](const std::stop_token& stop) {
    kv::name_this_thread("kvd-trim");
    const std::string purge_all = "arena." + std::to_string(MALLCTL_ARENAS_ALL) + ".purge";
    std::mutex mutex;
    std::unique_lock lock(mutex);
    std::condition_variable_any stopped;
    while (!stop.stop_requested()) {
      const size_t resident = resident_bytes();
      if (resident > near_bytes) (void)mallctl(purge_all.c_str(), nullptr, nullptr, nullptr, 0);
      stopped.wait_for(lock, stop, time_to_fill(near_bytes - std::min(resident, near_bytes)), [] { return false; });
    }
  });
}

}  // namespace kvd

#else

std::jthread kvd::trim_heap_near(size_t) { return {}; }

#endif
