// The most memory that this process may use.
#pragma once

#include <cstddef>

namespace kv {

// The machine's memory, or the container's part of it (the smallest limit of the cgroups above this process).
size_t machine_memory();

// The whole machine's, even in a container.
size_t host_memory();

// What files on a tmpfs take of this process's cgroup. The kernel can't drop those. 0 without cgroup v2.
size_t tmpfs_bytes();

}  // namespace kv
