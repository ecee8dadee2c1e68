// kvd's allocator, jemalloc. It keeps freed pages for some seconds, because new ones cost page faults.
#pragma once

#include <cstddef>
#include <thread>

namespace kvd {

// Returns freed pages to the system at once while the process is close to `limit_bytes` of resident memory. Under a
// flood of large requests, these pages would otherwise take as much again as the memory that is in use.
//
// It works on the returned thread, until that is destroyed. With a sanitizer's allocator it does nothing.
[[nodiscard]] std::jthread trim_heap_near(size_t limit_bytes);

}  // namespace kvd
