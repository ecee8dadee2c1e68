// A connection that was accepted, and is not served yet.
#pragma once

#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/io_context.hpp>
#include <optional>
#include <utility>

#include "accept/ip_address.h"
#include "accept/origin.h"

namespace kv {

// TCP, or a Unix socket.
using StreamProtocol = boost::asio::generic::stream_protocol;

// Closes its socket, unless move_to() or release() was called.
class Accepted {
 public:
  Accepted(int socket, const sockaddr& from)
      : socket_(socket), protocol_(from.sa_family, 0), client_(IpAddress::of(from)) {}
  Accepted(Accepted&& other) noexcept
      : socket_(std::exchange(other.socket_, -1)), protocol_(other.protocol_), client_(other.client_) {}
  Accepted& operator=(Accepted&&) = delete;
  ~Accepted();

  int socket() const { return socket_; }
  // Behind a trusted proxy, this is the proxy's client. Empty for a Unix socket.
  const std::optional<IpAddress>& client() const { return client_; }
  void set_client(const IpAddress& client) { client_ = client; }
  Origin origin() const { return client_ ? client_->origin() : Origin(); }
  // Whether the client has already closed its sending side.
  bool has_given_up() const;
  // Not open when there is no memory for it. Any thread.
  StreamProtocol::socket move_to(boost::asio::io_context& context) &&;
  // The caller must close it.
  int release() && { return std::exchange(socket_, -1); }

 private:
  int socket_;
  StreamProtocol protocol_;
  std::optional<IpAddress> client_;
};

}  // namespace kv
