// Gives the client library the proxy's own TLS.
//
// The joined watches use the client library, and so gRPC's library. Its TLS fails with some certificates and ciphers,
// and checks names less strictly. So the library connects to a socket of this process without TLS, and the relay passes
// the bytes on to the member. The socket has an abstract name, and serves no other process.
#pragma once

#include <memory>

#include "base/status.h"
#include "client/connection/options.h"

namespace kv::proxy {

// It has one thread, if any endpoint uses TLS. It must outlive its clients.
class TlsRelay {
 public:
  // Connects to nothing yet. Errors as addresses_of() in link.h; Internal if a socket can't be made.
  static Result<std::unique_ptr<TlsRelay>> create(const client::ClientOptions& cluster);
  virtual ~TlsRelay() = default;

  // For a client of the same cluster. They have no TLS, and the endpoints that need it lead to the relay.
  virtual const client::ClientOptions& options() const = 0;
};

}  // namespace kv::proxy
