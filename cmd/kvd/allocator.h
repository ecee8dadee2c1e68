// kvd's allocator, jemalloc. It keeps freed pages for some seconds, because new ones cost page faults.
#pragma once

#include <cstddef>
#include <functional>
#include <thread>

#include "api/net/server.h"

namespace kvd {

struct MemoryUse {
  size_t bytes;       // resident, without the freed pages
  size_t hole_bytes;  // of these: free space in pages that are in use
};

// Returns freed pages to the system at once while the process is close to `limit_bytes` of resident memory. Under a
// flood of large requests, these pages would otherwise take as much again as the memory that is in use.
//
// It works on the returned thread, until that is destroyed. With a sanitizer's allocator it does nothing.
// `measured` may be empty. It is called every 10 ms near the limit, and at least every second.
[[nodiscard]] std::jthread trim_heap_near(size_t limit_bytes, std::function<void(MemoryUse)> measured = {});

// What a process has besides its clients' connections. A proxy needs neither.
struct OtherMemory {
  std::function<size_t()> lent_bytes = [] { return size_t{0}; };  // see MemoryBudget::fit_into()
  std::function<void(bool is_needed)> spare = [](bool) {};        // the rest must shrink itself
};

// The same as trim_heap_near(). And for two seconds after the process was nearly at the limit, the clients of `server`
// get only what the rest of the process leaves of it. The rest includes all that no account has counted. Holes can
// lower their limit further (hole_guard.h). `server` must outlive the thread. Freed pages are already returned near
// `budget_bytes`, if that is lower. `limit_bytes` must be at least kLeastMemoryBudget.
[[nodiscard]] std::jthread keep_memory_below(size_t limit_bytes, size_t budget_bytes, kv::api::Server& server,
                                             OtherMemory other = {});

}  // namespace kvd
