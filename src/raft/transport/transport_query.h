// A query to a member from one that has no id yet: an HTTP/1.1 GET on the peer port, plain or with TLS.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::tls {
class Context;
}

namespace kv::raft {

// The whole response of the server at `url` ("http://host:port"; https needs `tls`). Blocks for at most `timeout_ms`
// after the host's name is looked up. Unavailable when there is no answer; a response that was cut short, or is longer
// than 1 MiB and is cut there, is returned as it is: the caller can check its length. PermissionDenied when
// the server has revoked this side's certificate.
Result<std::string> ask_peer(const std::string& url, std::string_view path, const std::shared_ptr<tls::Context>& tls,
                             int64_t timeout_ms);

}  // namespace kv::raft
