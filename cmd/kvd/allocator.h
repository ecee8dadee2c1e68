// kvd's allocator, jemalloc. It keeps freed pages for some seconds, because new ones cost page faults.
#pragma once

#include <cstddef>
#include <functional>
#include <thread>

#include "embed/serving_member.h"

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

// The same. And for two seconds after the process was nearly at the limit, the clients of `serving` get only what the
// rest of the process leaves of it. The rest includes all that no account has counted. Holes can lower their limit
// further (hole_guard.h). `serving` must outlive the thread. Freed pages are already returned near `budget_bytes`, if
// that is lower.
[[nodiscard]] std::jthread keep_memory_below(size_t limit_bytes, size_t budget_bytes,
                                             kv::embed::ServingMember& serving);

// For a proxy. Its work pauses near the limit too (base/system/memory_brake.h), but only holes lower its clients'
// limit. What no account counts there is a large revision on its way, and closing other clients would not shorten that.
[[nodiscard]] std::jthread keep_memory_below(size_t limit_bytes, size_t budget_bytes, kv::api::Server& proxy);

}  // namespace kvd
