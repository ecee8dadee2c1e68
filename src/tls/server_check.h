// Checks a server's certificate after another library's handshake: gRPC's, in the client library. The rules are those
// of our own handshakes, and so Go's. Any thread.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::tls {

// `chain` is what the server has shown, in PEM, with its own certificate first. Both return Unauthenticated with the
// reason.

// Whether one of the CAs in `ca_file` vouches for it as a server. It reads that file at each call.
Status check_server_chain(std::string_view chain, const std::string& ca_file);
// Whether it is valid for that name or address.
Status check_server_host(std::string_view chain, const std::string& host);

}  // namespace kv::tls
