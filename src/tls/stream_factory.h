// How a context creates a stream. Internal.
#pragma once

#include <memory>
#include <string>

#include "tls/handle.h"
#include "tls/stream.h"

namespace kv::tls {

struct StreamRole {
  bool dialled = false;     // we dialled
  std::string host{};       // the host that we dialled
  bool names_user = false;  // a verified CN is a user's name
};

// `kept` is what the context refers to; the stream keeps it until the first read after its handshake. A revocation list
// may have many megabytes, and a connection may outlast many of them.
std::unique_ptr<Stream> make_stream(SSL_CTX* context, std::shared_ptr<const void> kept, int fd, const StreamRole& role);

}  // namespace kv::tls
