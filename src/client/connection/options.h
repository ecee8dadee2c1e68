// How a client finds its cluster and authenticates to it.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"

namespace kv::client {

// Files are PEM, and are read again when they change: the next connection uses a renewed certificate. TLS is used for
// https:// endpoints, and for endpoints without a scheme when any of this is set.
struct TlsOptions {
  bool always = false;      // TLS for endpoints without a scheme, even if nothing else is set
  std::string ca_file{};    // empty: the system's roots
  std::string cert_file{};  // with key_file: the client's own certificate
  std::string key_file{};
  // The host name that servers' certificates must have, whatever the endpoints are called: for a tunnel, or for an
  // address that isn't in the certificates. Empty: each endpoint's own host.
  std::string server_name{};
  bool insecure_skip_verify = false;  // accept any server certificate; for tests
};

// Where a client begins, and where it goes on when an endpoint fails.
enum class EndpointOrder : uint8_t {
  kRandom,   // a different order for each client: this spreads the clients of a cluster over its members
  kAsGiven,  // for a list that begins with the nearest endpoint
};

struct Credentials {
  std::string user{};
  std::string password{};

  bool operator==(const Credentials&) const = default;
};

// What goes along with a request, as HTTP/2 headers: names in lower case, and values of printable ASCII.
using Metadata = std::vector<std::pair<std::string, std::string>>;

// A call that is about to begin: see ClientOptions::on_call.
struct CallStart {
  std::string_view method{};  // as in RequestReport
  Metadata metadata{};        // CallOptions::metadata; what is added here is sent too
  Status refusal{};           // an error here is the call's answer, and nothing is sent
};
using CallEnd = std::function<void(const Status&)>;

// How one request went.
struct RequestReport {
  std::string_view method{};    // as in etcd's API: "Range", "Put", "Txn", "LeaseGrant"
  std::string_view endpoint{};  // as in ClientOptions::endpoints
  Status status{};
  std::chrono::nanoseconds took{0};
};

struct ClientOptions {
  // host:port, http://host:port, https://host:port, unix:path or unix:///path. If the first uses TLS, all that don't
  // are left out, also later.
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  EndpointOrder order = EndpointOrder::kRandom;

  // How long a call waits for a connected endpoint before it fails.
  std::chrono::milliseconds dial_timeout{2000};
  // How long a call may take in total, unless it says otherwise.
  std::chrono::milliseconds call_timeout{5000};
  // How long destructors may take together while the cluster doesn't answer: they release locks and revoke leases.
  std::chrono::milliseconds clean_up_timeout{5000};

  // A connection on which nothing arrives is pinged at this interval, and dropped after the timeout. Values below ten
  // seconds count as ten, as in Go's gRPC: servers answer more frequent pings with GOAWAY.
  std::chrono::milliseconds keepalive_time{10000};
  std::chrono::milliseconds keepalive_timeout{6000};

  // The number of asynchronous calls (async.h) that may be under way.
  size_t async_calls_max = 1024;

  size_t send_bytes_max = 2 * 1024 * 1024;
  size_t receive_bytes_max = INT32_MAX;

  // Lets a server send more on a stream than its reader has asked for. The window grows as long as that speeds up the
  // transfer: this is fast over any distance, but takes much memory while the reader is busy. Without it, at most one
  // message and 64 KiB wait in a stream, and no more than that is sent per round trip.
  bool read_ahead = true;
  // For a server that is not trusted: gRPC receives a whole answer before it checks receive_bytes_max. When a
  // connection holds more than this, gRPC fails its calls ("Buffers full"). 0: no limit.
  size_t connection_bytes_max = 0;

  TlsOptions tls{};

  // Name and password, exchanged for a token at the first call and again when the token is refused; or a token.
  std::string user{};
  std::string password{};
  std::string token{};
  // Returns the name and password, in place of the two above. It is called at each login, so a program goes on when its
  // password changes. It runs on the thread of a call that needs a token, or on one of the client's own, and on several
  // threads at once. So it must be safe for that. It must not use the client nor throw, and should return soon.
  //   .credentials = [] { return Credentials{"mail", read("/run/secrets/kv")}; }
  std::function<Result<Credentials>()> credentials{};

  // Called at the beginning of each call, on the caller's thread. It may add metadata, such as OpenTelemetry's trace
  // context, or refuse the call. The function that it returns, which may be empty, gets the call's answer. It isn't
  // called for watches and keep-alives.
  //   .on_call = [](CallStart& call) -> CallEnd {
  //     call.metadata.emplace_back("traceparent", current_span());
  //     return [](const Status& answer) { ... };
  //   }
  std::function<CallEnd(CallStart&)> on_call{};
  // Called after each request that was sent, for metrics. A call may send several: see CallOptions::retry.
  //
  // This and the function that on_call returns run on the thread of the call, or on one of the client's for calls that
  // don't block. They must not block nor throw, and must be safe to run on several threads at once.
  std::function<void(const RequestReport&)> on_request{};
};

// When a request is sent again after a failure, to the same or another endpoint, for as long as the call has time.
enum class Retry : uint8_t {
  kIfSafe,      // reads, and requests that certainly never left this process
  kIdempotent,  // also this write, which may be carried out twice: it puts a fixed value, for example
  kOnce,        // also a read only if it certainly never left this process
};

struct CallOptions {
  // Zero: ClientOptions::call_timeout.
  std::chrono::milliseconds timeout{0};
  // The call ends at this time if that is before its timeout.
  std::chrono::steady_clock::time_point deadline = std::chrono::steady_clock::time_point::max();
  // Ends the call with Canceled, also while it waits for its answer. A write may then have been carried out or not.
  std::stop_token stop{};
  Retry retry = Retry::kIfSafe;
  Metadata metadata{};
  // Waits for a connected endpoint for as long as the call has time, and not only for ClientOptions::dial_timeout.
  // It also waits until a member of kvd that is starting has reached its cluster.
  bool wait_for_ready = false;
};

}  // namespace kv::client
