#include "api/net/core.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/metrics.h"
#include "base/system/machine_memory.h"

namespace kv::api {
namespace {

// Counts all servers of this process together.
std::atomic<int64_t> g_connections{0};
Gauge& connections_gauge() {
  static Gauge& gauge = Metrics::global().gauge("kvd_client_connections", "Client connections that are open.");
  return gauge;
}

// Handshakes are not charged to the clients' budget, or strangers could use it up. They may take as much again while
// the process has it to spare. A quarter of that is always theirs, up to kLeastHandshakes for a thread.
constexpr size_t kLeastHandshakes = 128;
constexpr size_t kReservedPart = 4;

size_t handshakes_per_thread(const ServerOptions& options, size_t budget_bytes) {
  constexpr size_t kLeastPerThread = 16;
  const size_t all = std::max(budget_bytes / ServerCore::kHandshakeBytes, kLeastHandshakes);
  const size_t each = all / static_cast<size_t>(std::max(options.io_threads, 1));
  return std::min(options.max_handshakes, std::max(each, kLeastPerThread));
}

// Each takes about 3 KiB.
size_t unheard_per_thread(const ServerOptions& options, size_t budget_bytes) {
  constexpr size_t kBudgetForEach = 16 << 10, kLeast = 4096;
  return std::max(budget_bytes / kBudgetForEach, kLeast) / static_cast<size_t>(std::max(options.io_threads, 1)) + 1;
}

}  // namespace

ServerCore::ServerCore(ServerOptions o, const CallTable& table, std::vector<Route> r)
    : options(std::move(o)),
      routes(std::move(r)),
      access(options.cors, options.host_whitelist, options.has_own_pages),
      gate(table.gate()),
      memory(options.memory_budget_bytes > 0 ? options.memory_budget_bytes : machine_memory() / 4,
             options.long_answers_exceed_budget ? machine_memory() / 4 : 0),
      max_handshakes(handshakes_per_thread(options, memory.max())),
      reserved_handshakes(std::clamp<size_t>(max_handshakes / kReservedPart, 1, kLeastHandshakes)),
      max_unheard(unheard_per_thread(options, memory.max())) {
  for (const auto& row : table.rows()) methods.emplace(row->path, method_of(*row, options.slow_unary_ms));
}

ServerCore::~ServerCore() { show_memory(0); }

bool ServerCore::has_service(std::string_view path) const {
  const std::string_view service = path.substr(0, path.rfind('/') + 1);  // "/package.Service/"
  for (const auto& [known, method] : methods) {
    if (known.starts_with(service)) return true;
  }
  return false;
}

void ServerCore::show_memory(size_t bytes) {
  static Gauge& gauge =
      Metrics::global().gauge("kvd_client_memory_bytes", "Memory that is held for all clients together.");
  gauge.add(static_cast<double>(bytes) - static_cast<double>(shown_bytes_.exchange(bytes)));
}

void ServerCore::connection_opened() {
  connections.fetch_add(1, std::memory_order_relaxed);
  connections_gauge().set(static_cast<double>(g_connections.fetch_add(1, std::memory_order_relaxed) + 1));
}

void ServerCore::connection_closed() {
  if (connections.fetch_sub(1, std::memory_order_relaxed) == 1) {
    const std::lock_guard lock(mutex_);
    last_closed_.notify_all();
  }
  connections_gauge().set(static_cast<double>(g_connections.fetch_sub(1, std::memory_order_relaxed) - 1));
}

void ServerCore::wait_for_no_connections(int64_t timeout_ms) {
  std::unique_lock lock(mutex_);
  last_closed_.wait_for(lock, std::chrono::milliseconds(timeout_ms),
                        [this] { return connections.load(std::memory_order_relaxed) == 0; });
}

}  // namespace kv::api
