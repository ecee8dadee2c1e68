// The JSON gateway: etcd's calls as POST /v3/..., a second codec over the call table. A row is served as soon as it is
// in the table; a new call needs only its path here (paths.cc).
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "api/call_table.h"
#include "api/net/wire/http.h"

namespace kv::api {

struct GatewayOptions {
  // Of one message, counted as gRPC counts it. A JSON body may be twice as large, because base64 and names take space.
  size_t max_request_bytes = 2 << 20;
  int64_t slow_unary_ms = 0;  // as in ServerOptions
  // For the only request of a call over a WebSocket. ServerOptions::body_timeout_ms ends with the handshake.
  int64_t websocket_request_timeout_ms = 60000;
};

// Routes for /v3/ and, as etcd still serves it, /v3beta/. The table must have all of its rows by then, and outlive
// the routes. KV_CHECKs that the codec can carry the rows' messages.
std::vector<Route> gateway_routes(const CallTable& table, const GatewayOptions& options);

}  // namespace kv::api
