#include "allocator.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <utility>

#include "base/clock.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "hole_guard.h"

#ifdef KVD_JEMALLOC

#include <jemalloc/jemalloc.h>
#include <unistd.h>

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

// 0 if it can't be read.
size_t statistic(const char* name) {
  size_t value = 0, size = sizeof value;
  (void)mallctl(name, &value, &size, nullptr, 0);
  return value;
}

MemoryUse measure(size_t resident) {
  static const std::string kDirtyPages = "stats.arenas." + std::to_string(MALLCTL_ARENAS_ALL) + ".pdirty";
  uint64_t epoch = 1;
  (void)mallctl("epoch", nullptr, nullptr, &epoch, sizeof epoch);  // refreshes the statistics
  const size_t freed = statistic(kDirtyPages.c_str()) * static_cast<size_t>(::sysconf(_SC_PAGESIZE));
  const size_t active = statistic("stats.active");
  return {.bytes = resident - std::min(resident, freed),
          .hole_bytes = active - std::min(active, statistic("stats.allocated"))};
}

// About the least time in which clients can make the process grow by `bytes`. So an idle member rarely looks.
std::chrono::milliseconds time_to_fill(size_t bytes) {
  constexpr size_t kBytesPerMs = 1 << 20;
  return std::chrono::milliseconds(std::clamp<size_t>(bytes / kBytesPerMs, 10, 1000));
}

}  // namespace

std::jthread trim_heap_near(size_t limit_bytes, std::function<void(MemoryUse)> measured) {
  const size_t near_bytes = limit_bytes - limit_bytes / 8;
  return std::jthread([near_bytes, measured = std::move(measured)](const std::stop_token& stop) {
    kv::name_this_thread("kvd-trim");
    const std::string purge_all = "arena." + std::to_string(MALLCTL_ARENAS_ALL) + ".purge";
    std::mutex mutex;
    std::unique_lock lock(mutex);
    std::condition_variable_any stopped;
    while (!stop.stop_requested()) {
      const size_t resident = resident_bytes();
      if (measured) measured(measure(resident));
      if (resident > near_bytes) (void)mallctl(purge_all.c_str(), nullptr, nullptr, nullptr, 0);
      stopped.wait_for(lock, stop, time_to_fill(near_bytes - std::min(resident, near_bytes)), [] { return false; });
    }
  });
}

}  // namespace kvd

#else

std::jthread kvd::trim_heap_near(size_t, std::function<void(MemoryUse)>) { return {}; }

#endif

std::jthread kvd::keep_memory_below(size_t limit_bytes, kv::embed::ServingMember& serving) {
  kv::api::Server& server = serving.doors();
  // The process grows between two looks. Handshakes count as a fixed amount, or strangers could take the memory of
  // users.
  const size_t reserve = std::min(server.handshake_reserve_bytes(), limit_bytes / 2);
  const size_t usable = limit_bytes - limit_bytes / 16 - reserve;
  using std::chrono::steady_clock;
  auto measured = [usable, reserve, &server, &serving, before = size_t{0}, holes = HoleGuard(limit_bytes),
                   tight_until = steady_clock::time_point()](MemoryUse use) mutable {
    server.set_memory_aside(serving.member().lease_bytes());
    const size_t in_use = use.bytes;
    const HoleGuard::Look look{.process = in_use, .holes = use.hole_bytes, .clients = server.memory_bytes()};
    if (const auto limit = holes.limit(look, kv::Clock::system().monotonic_ms())) {
      static kv::LogLimit log_limit;
      if (log_limit.next())
        kv::log_warning("fragmented memory exceeds the budget: the clients that hold the most must give way",
                        {{"process_bytes", in_use}, {"fragmented_bytes", use.hole_bytes}});
      return server.squeeze_memory(*limit);
    }
    // A lower limit refuses and closes honest clients too. So it applies only while the process needs it.
    const auto now = steady_clock::now();
    const size_t handshakes = server.handshake_bytes();
    if (in_use > usable + std::min(handshakes, reserve)) tight_until = now + std::chrono::seconds(2);
    const size_t seen = in_use - std::min(in_use, server.memory_bytes() + handshakes);
    // It must be seen twice: an account forgets its memory a moment before that is freed.
    const size_t rest = std::min(seen, std::exchange(before, seen));
    if (now >= tight_until) return server.fit_memory_into(SIZE_MAX, 0);
    server.fit_memory_into(usable - std::min(usable, rest), serving.passing_bytes());
  };
  return trim_heap_near(limit_bytes, std::move(measured));
}
