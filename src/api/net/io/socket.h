// A connected byte stream as connections use it: reads and writes that never block, and two waits. A TCP or Unix
// socket, or TLS on it: two classes behind one interface, so that plain connections pay nothing for TLS.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "accept/accepted.h"

namespace kv::tls {
class Context;
}

namespace kv::api {

// What one read or write did. `bytes` > 0: that many. Otherwise `state` says why not.
struct Transfer {
  enum class State : uint8_t { kOk, kWouldBlock, kClosed, kFailed };
  size_t bytes = 0;
  State state = State::kOk;
  bool more = false;  // after a read: there may be more data already; read again before waiting
};

class Socket {
 public:
  virtual ~Socket() = default;

  virtual Transfer read(char* into, size_t room) = 0;
  virtual Transfer write(const char* data, size_t size) = 0;
  // Copies bytes that have arrived, and leaves them to be read. Returns how many; always 0 with TLS.
  virtual size_t peek(char* /*into*/, size_t /*room*/) { return 0; }

  // Call `ready` once, on the socket's I/O thread, when a read (a write) can make progress or would fail. A further
  // wait does not replace an earlier one. One call may still happen after close().
  using Ready = absl::AnyInvocable<void()>;
  virtual void wait_readable(Ready ready) = 0;
  virtual void wait_writable(Ready ready) = 0;

  // Whether the peer has ended its output, also if some of that is still unread. It costs a system call.
  virtual bool peer_has_closed() { return false; }

  // Whether a read would find something, by the same system call.
  virtual bool has_input() { return false; }

  // Whether the kernel has output that the peer has not taken yet. It costs a system call.
  virtual bool has_output() { return false; }

  // Ends the output: the peer reads an end of file. Reads then report the peer's end, but may discard its bytes.
  virtual void shutdown_write() = 0;
  virtual void close() = 0;
  // Decides how soon it is reset when the kernel's buffers are full.
  virtual void set_standing(SocketGuard::Standing /*standing*/) {}

  // "192.0.2.1:51234", "[2001:db8::1]:51234"; of a Unix socket "unix:" and the client's process id
  virtual const std::string& peer() const = 0;

  // TLS. The first read starts the handshake; until it is done, reads report that there is nothing yet.
  virtual bool secure() const { return false; }
  // The memory that it takes once the handshake is done. It changes with read() and write().
  virtual size_t held_bytes() const { return 0; }
  // What ALPN chose; empty: nothing was negotiated.
  virtual std::string_view protocol() const { return {}; }
  // Whether the client has shown a trusted certificate. That names a user only with --client-cert-auth.
  virtual bool has_certificate() const { return false; }
  // The user that the client's verified certificate names, which may be ""; nullopt without a certificate.
  virtual std::optional<std::string> certificate_user() const { return {}; }
  // Why TLS has failed; empty if it has not.
  virtual std::string failure() const { return {}; }
};

using StreamSocket = StreamProtocol::socket;
std::unique_ptr<Socket> make_plain_socket(GuardedSocket socket, std::string peer);
// A client that speaks plain HTTP/1.x gets a 400 that says so; any other client that speaks no TLS is disconnected.
// Both are logged. With `or_plain` a client may speak either: its first byte tells, and secure() is true until then.
std::unique_ptr<Socket> make_tls_socket(GuardedSocket socket, std::string peer, tls::Context& context, bool or_plain);
// To a server that was dialled as `host`. The first read or write starts the handshake.
std::unique_ptr<Socket> make_dialled_tls_socket(StreamSocket socket, std::string peer, tls::Context& context,
                                                const std::string& host);

}  // namespace kv::api
