// What all threads, connections and calls of one server share: its options, its calls with their counters, its routes.
// Does not change once the server listens, except for the counters.
#pragma once

#include <atomic>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "api/call_table.h"
#include "api/method.h"
#include "api/net/io/holdings.h"
#include "api/net/io/known_hosts.h"
#include "api/net/io/left_behind.h"
#include "api/net/io/parse_thread.h"
#include "api/net/io/regulars.h"
#include "api/net/io/shared_pieces.h"
#include "api/net/server.h"
#include "api/net/wire/access.h"
#include "base/memory_budget.h"

namespace kv::api {

struct ServerCore {
  ServerCore(ServerOptions o, const CallTable& table, std::vector<Route> r);
  ~ServerCore();
  ServerCore(const ServerCore&) = delete;
  ServerCore& operator=(const ServerCore&) = delete;

  static constexpr size_t kHandshakeBytes = 160 << 10;  // OpenSSL allocates the length that a ClientHello claims

  // How many handshakes one I/O thread may have now.
  size_t handshake_places() const { return is_tight ? reserved_handshakes : max_handshakes; }

  // Null when no row has that path.
  const Method* find_method(std::string_view path) const {
    const auto found = methods.find(path);
    return found == methods.end() ? nullptr : &found->second;
  }
  bool has_service(std::string_view path) const;

  // Sets this server's part of a gauge that counts all servers of the process.
  void show_memory(size_t bytes);
  void connection_opened();
  void connection_closed();
  // Waits until the last connection has closed, but at most `timeout_ms`.
  void wait_for_no_connections(int64_t timeout_ms);

  const ServerOptions options;
  const std::vector<Route> routes;
  const AccessRules access;
  const Gate* const gate;                                // may be null
  std::unordered_map<std::string_view, Method> methods;  // keys point into the rows
  std::atomic<size_t> connections{0};
  std::atomic<size_t> arriving{0};  // admitted, and on their way to their thread
  std::atomic<size_t> handshakes{0};
  std::atomic<bool> is_tight{false};  // the process is at its budget
  MemoryBudget memory;
  SharedPieces shared_pieces{memory};
  Holdings holdings;
  KnownHosts known_hosts;
  Regulars regulars;
  const std::shared_ptr<LeftBehind> left_behind =
      std::make_shared<LeftBehind>(memory.max(), MemoryBudget::kSmallRequestBytes + options.handler_bytes);
  const size_t max_handshakes;       // the option, or less if the memory budget is small
  const size_t reserved_handshakes;  // of them, those whose memory no client gets
  const size_t max_unheard;          // for each I/O thread, see IoThread::unheard()
  ParseThread parser;

 private:
  std::atomic<size_t> shown_bytes_{0};
  std::mutex mutex_;  // only for the wait
  std::condition_variable last_closed_;
};

}  // namespace kv::api
