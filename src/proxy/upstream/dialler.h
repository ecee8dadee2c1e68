// Where the members are, and how a socket gets there. A silent name server or address delays no other member.
#pragma once

#include <absl/functional/any_invocable.h>

#include <chrono>
#include <memory>
#include <string>
#include <vector>

#include "base/status.h"
#include "client/connection/options.h"

namespace boost::asio {
class io_context;
}
namespace kv::api {
class Socket;
}
namespace kv::tls {
class Context;
}

namespace kv::proxy {

// How long a connection may take, and then its handshakes.
constexpr std::chrono::milliseconds kConnectWithin{10'000};

struct MemberAddress {
  std::string name;       // as the user wrote it
  std::string authority;  // host:port
  std::string host;       // without brackets; its certificate must be valid for this
  std::string port;
  std::string unix_path;              // empty: TCP
  std::shared_ptr<tls::Context> tls;  // null: plain

  // What its links share.
  struct Lookup;
  std::shared_ptr<Lookup> lookup;                // of the host's name; the newest
  std::chrono::milliseconds ping_after{10'000};  // doubled when the member finds that too often
};

// The endpoints of `options`, in its order. InvalidArgument names an endpoint or a TLS file that is not valid.
Result<std::vector<MemberAddress>> addresses_of(const client::ClientOptions& options);

// Tries each address of the member's name, for ten seconds in all. `done` is called once, and never from within this
// function. A TLS handshake has yet to begin then. `address` must live until then.
void connect_to(boost::asio::io_context& io, MemberAddress& address,
                absl::AnyInvocable<void(Result<std::unique_ptr<api::Socket>>)> done);

}  // namespace kv::proxy
