#include "api/net/io/socket.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <cerrno>
#include <cstring>
#include <utility>

#include "base/system/socket_buffers.h"
#include "base/system/tcp_keepalive.h"
#include "tls/context.h"
#include "tls/refusals.h"
#include "tls/stream.h"

namespace kv::api {
namespace {

namespace asio = boost::asio;
using boost::system::error_code;

class PlainSocket : public Socket {
 public:
  PlainSocket(GuardedSocket guarded, std::string peer)
      : socket_(std::move(guarded.socket)), ticket_(std::move(guarded.ticket)), peer_(std::move(peer)) {
    // These fail if the client has already disconnected; the first read will report it.
    error_code ignored;
    socket_.non_blocking(true, ignored);
    socket_.set_option(asio::ip::tcp::no_delay(true), ignored);
    keep_tcp_alive(socket_.native_handle());
  }

  Transfer read(char* into, size_t room) override {
    while (true) {
      const ssize_t n = ::recv(socket_.native_handle(), into, room, 0);
      if (n > 0) return {.bytes = static_cast<size_t>(n), .more = static_cast<size_t>(n) == room};
      if (n == 0) return {.state = Transfer::State::kClosed};
      if (errno != EINTR) return failed();
    }
  }

  Transfer write(const char* data, size_t size) override {
    while (true) {
      const ssize_t n = ::send(socket_.native_handle(), data, size, MSG_NOSIGNAL);
      if (n >= 0) return written(static_cast<size_t>(n));
      if (errno != EINTR) return failed();
    }
  }

  void wait_readable(Ready ready) override {
    socket_.async_wait(asio::socket_base::wait_read, [ready = std::move(ready)](const error_code& error) mutable {
      if (error != asio::error::operation_aborted) ready();
    });
  }

  void wait_writable(Ready ready) override {
    socket_.async_wait(asio::socket_base::wait_write, [ready = std::move(ready)](const error_code& error) mutable {
      if (error != asio::error::operation_aborted) ready();
    });
  }

  bool peer_has_closed() override { return has_event(POLLRDHUP); }
  bool has_input() override { return has_event(POLLIN); }
  bool has_output() override { return would_keep_output(socket_.native_handle()); }

  void shutdown_write() override {
    error_code ignored;
    socket_.shutdown(asio::socket_base::shutdown_send, ignored);
  }

  void close() override {
    ticket_.end();
    error_code ignored;
    socket_.close(ignored);
  }

  void set_standing(SocketGuard::Standing standing) override { ticket_.set_standing(standing); }

  const std::string& peer() const override { return peer_; }

  size_t peek(char* into, size_t room) override { return secure() ? 0 : look_at(into, room).bytes; }

  // The next bytes on the wire, which stay to be read.
  Transfer look_at(char* into, size_t room) {
    while (true) {
      const ssize_t n = ::recv(socket_.native_handle(), into, room, MSG_PEEK);
      if (n > 0) return {.bytes = static_cast<size_t>(n)};
      if (n == 0) return {.state = Transfer::State::kClosed};
      if (errno != EINTR) return failed();
    }
  }
  GuardedSocket release() { return {std::move(socket_), std::move(ticket_)}; }

 protected:
  StreamSocket& asio_socket() { return socket_; }
  Transfer written(size_t bytes) const {
    ticket_.wrote(bytes);
    return {.bytes = bytes};
  }

 private:
  bool has_event(int16_t event) {
    pollfd asked{.fd = socket_.native_handle(), .events = event, .revents = 0};
    return ::poll(&asked, 1, 0) == 1 && (asked.revents & event) != 0;
  }
  static Transfer failed() {
    const bool block = errno == EAGAIN || errno == EWOULDBLOCK;
    return {.state = block ? Transfer::State::kWouldBlock : Transfer::State::kFailed};
  }

  StreamSocket socket_;
  SocketGuard::Ticket ticket_;  // ends before the socket
  const std::string peer_;
};

class TlsSocket final : public PlainSocket {
 public:
  TlsSocket(GuardedSocket socket, std::string peer, tls::Context& context)
      : PlainSocket(std::move(socket), std::move(peer)), stream_(context.accept(asio_socket().native_handle())) {}
  TlsSocket(StreamSocket socket, std::string peer, tls::Context& context, const std::string& dialled_host)
      : PlainSocket({std::move(socket)}, std::move(peer)),
        stream_(context.dial(asio_socket().native_handle(), dialled_host)),
        dialled_(true) {}

  Transfer read(char* into, size_t room) override {
    if (!stream_) return read_to_the_end(into, room);
    read_waits_for_room_ = false;
    const tls::Outcome outcome = stream_->read(into, room);
    switch (outcome.state) {
      case tls::Outcome::State::kOk: return {.bytes = outcome.bytes, .more = stream_->has_pending()};
      case tls::Outcome::State::kWantWrite: read_waits_for_room_ = true; return {.state = Transfer::State::kWouldBlock};
      case tls::Outcome::State::kWantRead:
        return {.state = Transfer::State::kWouldBlock, .more = stream_->has_pending()};
      case tls::Outcome::State::kClosed: return {.state = Transfer::State::kClosed};
      case tls::Outcome::State::kFailed: break;
    }
    if (dialled_ || stream_->ready()) return {.state = Transfer::State::kFailed};
    const bool http = stream_->was_plain_http();
    tls::log_refused("client", peer(), http ? "it speaks plain HTTP" : stream_->failure());
    if (http) {
      // Go's text, which etcd's users know.
      constexpr std::string_view kNoTls =
          "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";
      (void)PlainSocket::write(kNoTls.data(), kNoTls.size());
    }
    // Read all that the client sends: otherwise a reset would overtake this text, or the alert with the reason.
    shutdown_write();
    return read_to_the_end(into, room);
  }

  Transfer write(const char* data, size_t size) override {
    if (!stream_) return {.state = Transfer::State::kFailed};
    write_waits_for_bytes_ = false;
    const tls::Outcome outcome = stream_->write(data, size);
    switch (outcome.state) {
      case tls::Outcome::State::kOk: return written(outcome.bytes);
      case tls::Outcome::State::kWantRead: write_waits_for_bytes_ = true; [[fallthrough]];
      case tls::Outcome::State::kWantWrite: return {.state = Transfer::State::kWouldBlock};
      case tls::Outcome::State::kClosed:
      case tls::Outcome::State::kFailed: break;
    }
    return {.state = Transfer::State::kFailed};
  }

  void wait_readable(Ready ready) override {
    // A wait for the socket would not report data that the stream has already read from it.
    if (stream_ && stream_->has_pending()) return asio::post(asio_socket().get_executor(), std::move(ready));
    if (read_waits_for_room_) return PlainSocket::wait_writable(std::move(ready));
    PlainSocket::wait_readable(std::move(ready));
  }

  void wait_writable(Ready ready) override {
    if (write_waits_for_bytes_) return PlainSocket::wait_readable(std::move(ready));
    PlainSocket::wait_writable(std::move(ready));
  }

  // The connection may linger for a minute. Its client must not grow the state of TLS meanwhile.
  void shutdown_write() override {
    if (const auto stream = std::exchange(stream_, nullptr)) stream->end_write();
    PlainSocket::shutdown_write();
    read_waits_for_room_ = false;
  }

  bool secure() const override { return true; }
  size_t held_bytes() const override { return stream_ ? stream_->held_bytes() : 0; }
  std::string_view protocol() const override { return stream_ ? stream_->protocol() : std::string_view(); }
  bool has_certificate() const override { return stream_ && stream_->has_certificate(); }
  std::optional<std::string> certificate_user() const override { return stream_ ? stream_->user() : std::nullopt; }
  std::string failure() const override { return stream_ ? stream_->failure() : std::string(); }

 private:
  // Reads until the client ends, has sent too much, or the connection times out, and discards everything.
  Transfer read_to_the_end(char* into, size_t room) {
    const Transfer got = PlainSocket::read(into, room);
    discarded_bytes_ += got.bytes;
    if (discarded_bytes_ > kMaxDiscardedBytes) return {.state = Transfer::State::kFailed};
    if (got.bytes > 0) return {.state = Transfer::State::kWouldBlock};
    return got;
  }

  static constexpr size_t kMaxDiscardedBytes = 4 << 20;

  std::unique_ptr<tls::Stream> stream_;  // null after shutdown_write()
  const bool dialled_ = false;
  size_t discarded_bytes_ = 0;
  bool read_waits_for_room_ = false;
  bool write_waits_for_bytes_ = false;
};

// Of a port that serves both http:// and https://. Plain until the first byte has arrived.
class EitherSocket final : public Socket {
 public:
  EitherSocket(GuardedSocket socket, std::string peer, tls::Context& context)
      : context_(context), socket_(std::make_unique<PlainSocket>(std::move(socket), std::move(peer))) {}

  Transfer read(char* into, size_t room) override {
    if (!decided_) {
      auto& plain = static_cast<PlainSocket&>(*socket_);
      const Transfer first = plain.look_at(into, 1);
      if (first.bytes == 0) return first;
      decided_ = true;
      constexpr char kHandshake = 22;  // the type of a TLS client's first record; no HTTP request begins so
      if (*into == kHandshake) socket_ = std::make_unique<TlsSocket>(plain.release(), plain.peer(), context_);
    }
    return socket_->read(into, room);
  }

  Transfer write(const char* data, size_t size) override { return socket_->write(data, size); }
  size_t peek(char* into, size_t room) override { return socket_->peek(into, room); }
  void wait_readable(Ready ready) override { socket_->wait_readable(std::move(ready)); }
  void wait_writable(Ready ready) override { socket_->wait_writable(std::move(ready)); }
  bool peer_has_closed() override { return socket_->peer_has_closed(); }
  bool has_input() override { return socket_->has_input(); }
  bool has_output() override { return socket_->has_output(); }
  void shutdown_write() override { socket_->shutdown_write(); }
  void close() override { socket_->close(); }
  void set_standing(SocketGuard::Standing standing) override { socket_->set_standing(standing); }
  const std::string& peer() const override { return socket_->peer(); }
  bool secure() const override { return !decided_ || socket_->secure(); }
  size_t held_bytes() const override { return socket_->held_bytes(); }
  std::string_view protocol() const override { return socket_->protocol(); }
  bool has_certificate() const override { return socket_->has_certificate(); }
  std::optional<std::string> certificate_user() const override { return socket_->certificate_user(); }

 private:
  tls::Context& context_;
  std::unique_ptr<Socket> socket_;
  bool decided_ = false;
};

}  // namespace

std::unique_ptr<Socket> make_tls_socket(GuardedSocket socket, std::string peer, tls::Context& context, bool or_plain) {
  if (or_plain) return std::make_unique<EitherSocket>(std::move(socket), std::move(peer), context);
  return std::make_unique<TlsSocket>(std::move(socket), std::move(peer), context);
}

std::unique_ptr<Socket> make_dialled_tls_socket(StreamSocket socket, std::string peer, tls::Context& context,
                                                const std::string& host) {
  return std::make_unique<TlsSocket>(std::move(socket), std::move(peer), context, host);
}

std::unique_ptr<Socket> make_plain_socket(GuardedSocket socket, std::string peer) {
  return std::make_unique<PlainSocket>(std::move(socket), std::move(peer));
}

}  // namespace kv::api
