#include "socket_limits.h"

#include <algorithm>

#include "accept/socket_guard.h"
#include "base/system/file_limit.h"
#include "base/system/machine_memory.h"
#include "base/system/memory_brake.h"
#include "base/system/socket_buffers.h"
#include "embed/memory_plan.h"

namespace kvd {

std::jthread guard_sockets(size_t budget_bytes) {
  const size_t machine = kv::machine_memory();
  // By default, Linux refuses more memory to all TCP of the host at about a tenth of it. That would hit the peers too.
  const size_t most = std::min(kv::host_memory() / 12,
                               budget_bytes != 0 ? std::max(budget_bytes, kv::embed::kLeastMemoryBudget) : SIZE_MAX);
  // They get most of what the process leaves. The rest is for the growth of both between two looks.
  const auto allowance = [machine, most, is_limited = machine < kv::host_memory()](size_t sockets) {
    const size_t taken =
        kv::resident_bytes() + (is_limited ? kv::tmpfs_bytes() : 0) + sockets * kv::kEmptySocketBytes + machine / 16;
    const size_t left = machine - std::min(machine, taken);
    return std::min(most, std::max(left - left / 4, machine / 32));
  };
  return kv::SocketGuard::global().run({.allowance = allowance, .max_closed = kv::files_for_closed()});
}

}  // namespace kvd
