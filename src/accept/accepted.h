// A connection that was accepted, and is not served yet.
#pragma once

#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/io_context.hpp>
#include <optional>
#include <utility>

#include "accept/ip_address.h"
#include "accept/origin.h"
#include "accept/socket_guard.h"

namespace kv {

// TCP, or a Unix socket.
using StreamProtocol = boost::asio::generic::stream_protocol;

// End the ticket before the socket is closed. The destructor does so.
struct GuardedSocket {
  StreamProtocol::socket socket;
  SocketGuard::Ticket ticket{};
};

// Closes its socket, unless move_to() or release() was called. A socket of TCP is under the process's SocketGuard.
class Accepted {
 public:
  Accepted(int socket, const sockaddr& from);
  Accepted(Accepted&& other) noexcept
      : socket_(std::exchange(other.socket_, -1)),
        protocol_(other.protocol_),
        client_(other.client_),
        ticket_(std::move(other.ticket_)) {}
  Accepted& operator=(Accepted&&) = delete;
  ~Accepted();

  int socket() const { return socket_; }
  // Behind a trusted proxy, this is the proxy's client. Empty for a Unix socket.
  const std::optional<IpAddress>& client() const { return client_; }
  void set_client(const IpAddress& client) {
    client_ = client;
    ticket_.set_client(client);
  }
  Origin origin() const { return client_ ? client_->origin() : Origin(); }
  // Whether the client has already closed its sending side.
  bool has_given_up() const;
  // Not open when there is no memory for it. Any thread.
  GuardedSocket move_to(boost::asio::io_context& context) &&;
  // The caller must close socket(), after the ticket has ended.
  [[nodiscard]] SocketGuard::Ticket release() && {
    socket_ = -1;
    return std::move(ticket_);
  }

 private:
  int socket_;
  StreamProtocol protocol_;
  std::optional<IpAddress> client_;
  SocketGuard::Ticket ticket_;
};

}  // namespace kv
