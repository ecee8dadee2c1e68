// The listener: one client port that speaks HTTP/1.1 (Boost.Beast) and HTTP/2 (nghttp2), told apart by the first
// bytes (the HTTP/2 preface or not); gRPC is a codec on HTTP/2 over the call table, plain HTTP requests go to
// the routes (http.h). One place for limits, deadlines, draining and metrics. No Boost, Beast or nghttp2 type is in
// this header.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "accept/trusted_proxies.h"
#include "api/call_table.h"
#include "api/net/wire/http.h"
#include "base/memory_budget.h"
#include "base/status.h"

namespace kv::tls {
class Context;
}

namespace kv::api {

struct ServerOptions {
  // "http://127.0.0.1:2379", "https://..." with TLS; port 0: any (see bound_ports).
  std::vector<std::string> listen_urls;
  std::shared_ptr<tls::Context> tls;  // for https; its protocols should be kTlsProtocols
  bool reuse_port = false;            // other processes may listen on these ports as well (SO_REUSEPORT)
  TrustedProxies trusted_proxies;
  // Their connections wait in lines of their own, and other hosts can't push them out. They get no rights by that.
  AddressList priority_clients;
  int io_threads = 1;
  // Until this returns true, clients of gRPC are kept at their other endpoints (docs/design.md, "A member that
  // starts"). Called on the I/O threads.
  std::function<bool()> is_ready = [] { return true; };

  size_t max_request_bytes = 2 << 20;  // one message or body; larger: RESOURCE_EXHAUSTED / 413
  size_t max_response_bytes = 2147483647;
  uint32_t max_concurrent_streams = 4096;  // per connection; clients are told. 0: no limit, as in gRPC for Go
  size_t max_connections = 16384;
  int64_t least_idle_ms = 1000;   // beyond that, a new connection replaces the one that has been idle for longest,
                                  // if that has been idle for at least this long
  bool short_calls_only = false;  // a new host then gets a place even if no connection is idle
  size_t max_header_bytes = 64 << 10;
  size_t handler_bytes = 0;                 // that a handler takes for each open call; they count like the call's head
  size_t max_queued_bytes = 64 << 20;       // answers that wait for a slow client, per connection; and as much
                                            // again for unfinished requests. Beyond it, others wait
  size_t memory_budget_bytes = 0;           // for all connections together (memory_budget.h); 0: a quarter of the
                                            // machine's memory
  bool long_answers_exceed_budget = false;  // the budget grows by the longest one, up to a quarter of the machine's
  int64_t header_timeout_ms = 10000;        // from accept, or from a request's first byte, to its headers' end;
                                            // the TLS handshake is part of it
  size_t max_handshakes = 1024;             // TLS connections that have sent no byte inside TLS yet, per I/O
                                            // thread; beyond that the oldest is closed
  int64_t body_timeout_ms = 60000;          // plain HTTP: from there to the body's end, or to the answer
  int64_t stall_timeout_ms = 60000;         // a client that reads nothing of what waits for it is closed
  int64_t idle_timeout_ms = 0;              // 0: never
  int64_t slow_unary_ms = 0;                // a unary call that takes longer is logged; 0: none is
  int64_t keepalive_min_time_ms = 5000;     // more frequent pings: GOAWAY too_many_pings
  int64_t keepalive_interval_ms = 7200 * 1000;  // our ping to an idle connection
  int64_t keepalive_timeout_ms = 20000;
  // Plain HTTP (access.h): origins whose web pages may read answers, names that the Host header may have; "*": any.
  std::vector<std::string> cors = {"*"};
  std::vector<std::string> host_whitelist = {"*"};
  // A page whose origin is the request's Host may write, whatever `cors` says. DNS rebinding gives any page that
  // origin.
  bool has_own_pages = true;

  // Limits against abuse, per connection; beyond them GOAWAY ENHANCE_YOUR_CALM.
  uint32_t max_resets_per_second = 1000;          // streams reset by the client before they were answered
  uint32_t max_control_frames_per_second = 2000;  // settings and pings, which we must answer
};

// What the client port speaks inside TLS, as ALPN names it.
inline const std::vector<std::string> kTlsProtocols = {"h2", "http/1.1"};

// The options of a separate listener for metrics and health checks. What it takes is not available to the clients, so
// it is little.
ServerOptions options_for_metrics(ServerOptions of_clients, std::vector<std::string> urls);

class Server {
 public:
  // Binds and listens at once, serves after start(). The table and what its handlers use must outlive the server.
  // InvalidArgument for an invalid URL; Unavailable when an address can't be bound, with the address in the text.
  static Result<std::unique_ptr<Server>> listen(const ServerOptions& options, const CallTable& table,
                                                std::vector<Route> routes);
  // Stops at once: closes all connections, joins the I/O threads.
  virtual ~Server() = default;

  virtual void start() = 0;
  // Stops accepting, sends GOAWAY, gives calls in flight up to `grace_ms` to end, then closes. Blocks. Streams still
  // open at the end are reset; calls get cancelled().
  virtual void drain(int64_t grace_ms) = 0;
  // Any thread, also after drain().
  virtual std::vector<uint16_t> bound_ports() const = 0;
  virtual size_t connections() const = 0;
  // The memory held for clients now, which counts against memory_budget_bytes.
  virtual size_t memory_bytes() const = 0;
  // The most that unfinished TLS handshakes take beside it.
  virtual size_t handshake_bytes() const = 0;
  // What they may take when the process is at its budget; 0 without TLS.
  virtual size_t handshake_reserve_bytes() const = 0;
  // See MemoryBudget::fit_into(). Unless `bytes` is SIZE_MAX, handshakes are cut to their reserve too.
  virtual void fit_memory_into(size_t bytes, size_t lent_bytes) = 0;
  // See MemoryBudget::squeeze(). All five: any thread.
  virtual void squeeze_memory(const Squeeze& to) = 0;
};

// Adds grpc.health.v1.Health and server reflection (v1alpha and v1) for all rows of the table.
// `serving` answers for the service "" and for each known one; any thread. An error of `admit` is the answer of Check.
// It may be null.
void add_health(CallTable& table, std::function<bool()> serving,
                std::function<Status(const CallContext&)> admit = nullptr);
void add_reflection(CallTable& table);

}  // namespace kv::api
