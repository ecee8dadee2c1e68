// A port's certificate, its trusted CAs, and the rules for both; creates the streams of its connections.
//
// The files are read when the context is created and again when they have changed: handshakes check their times and
// sizes at most once per kLookEveryMs. Existing connections are not affected. Invalid new files (half written, a key
// that does not match) are reported once, and the previous ones stay in use; so a rotation may replace the certificate
// and the key one after the other. They are tried again at each check. Valid new CAs and revocation lists are used
// meanwhile. A check that hangs delays handshakes by 0.5 s, or by 5.5 s if the files have just changed. Another one
// replaces it after 10 s, and then after twice as long each time.
//
// Sessions are never resumed, so every connection is checked against the revocation list that is current
// when it begins.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/status.h"
#include "tls/options.h"
#include "tls/stream.h"

namespace kv::tls {

// All methods: any thread. No OpenSSL type is in this header.
class Context {
 public:
  static constexpr int64_t kLookEveryMs = 1000;

  // InvalidArgument says which file or option is invalid. `name` identifies this TLS context in logs: "client", "peer".
  static Result<std::shared_ptr<Context>> create(const Options& options, std::string name);

  virtual ~Context() = default;

  // A stream on a connected non-blocking socket, for a connection that the other side dialled. The stream does not own
  // `fd`, and must not be used once it is closed.
  virtual std::unique_ptr<Stream> accept(int fd) = 0;
  // A stream to a server that was dialled as `host`, a name or an address without brackets, for which its certificate
  // must be valid.
  virtual std::unique_ptr<Stream> dial(int fd, const std::string& host) = 0;

  // Whether dialling clients must show a certificate.
  virtual bool asks_for_certificate() const = 0;
  virtual const Options& options() const = 0;
};

// Warns if the peer port trusts a CA of the client port and allows any name. Null: that port has no TLS.
void warn_of_shared_ca(const Context* client, const Context* peer);

}  // namespace kv::tls
