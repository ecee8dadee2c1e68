// How much of the memory of its machine or container a process of kvd lets the kernel take for sockets.
#pragma once

#include <cstddef>
#include <thread>

namespace kvd {

// Runs the process's SocketGuard until the returned thread is destroyed. `budget_bytes` is --memory-budget; 0: not
// given. It takes up to files_for_closed() descriptors, so raise their limit first.
[[nodiscard]] std::jthread guard_sockets(size_t budget_bytes);

}  // namespace kvd
