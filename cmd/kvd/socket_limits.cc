#include "socket_limits.h"

#include <algorithm>

#include "accept/socket_guard.h"
#include "base/system/file_limit.h"
#include "base/system/machine_memory.h"
#include "base/system/memory_brake.h"
#include "kvd/settings/memory_plan.h"

namespace kvd {

using kv::SocketGuard;

std::jthread guard_sockets(size_t budget_bytes) {
  const size_t machine = kv::machine_memory();
  // By default, Linux slows down all TCP of the machine at a sixteenth of its memory.
  const size_t most = budget_bytes != 0 ? std::max(budget_bytes, kLeastMemoryBudget) / 2
                                        : std::max(kDefaultMemoryBudget / 2, machine / 20);
  // They get what the process leaves, except for what can arrive between two looks.
  const auto allowance = [machine, most](size_t sockets) {
    const size_t taken = kv::resident_bytes() + sockets * SocketGuard::kEmptySocketBytes + machine / 16;
    return std::min(most, std::max(machine - std::min(machine, taken), machine / 32));
  };
  return SocketGuard::global().run({.allowance = allowance, .max_closed = kv::files_for_closed()});
}

size_t connections_within_memory() { return kv::machine_memory() / 16 / SocketGuard::kEmptySocketBytes; }

}  // namespace kvd
