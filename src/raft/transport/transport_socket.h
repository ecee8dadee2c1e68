// The socket of a peer stream: TCP or Unix, plain or TLS. Plain traffic goes straight to Asio, and costs no more than
// without this class. Internal to the transport; lives on the transport's thread.
#pragma once

#include <absl/functional/any_invocable.h>

#include <boost/asio/buffer.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/write.hpp>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "accept/acceptor.h"
#include "tls/context.h"

namespace kv::raft {

class PeerSocket {
 public:
  using Error = boost::system::error_code;
  // The signature of Asio's read and write handlers. Like them, it must keep this socket's owner alive.
  using Done = absl::AnyInvocable<void(const Error&, size_t)>;

  explicit PeerSocket(boost::asio::io_context& io) : socket_(io) {}
  explicit PeerSocket(StreamProtocol::socket socket) : socket_(std::move(socket)) {}

  StreamProtocol::socket& lowest_layer() { return socket_; }
  bool is_plain() const { return !stream_; }
  // Uses TLS from now on; the first read or write does the handshake. The socket must be connected.
  void accept_tls(tls::Context& context);
  void dial_tls(tls::Context& context, const std::string& host);
  // See tls::Stream::is_good_for; true for a plain socket.
  bool is_good_for(const std::vector<std::string>& hosts) const { return !stream_ || stream_->is_good_for(hosts); }
  bool may_be_server() const { return !stream_ || stream_->may_be_server(); }
  bool is_shaking_hands() const { return stream_ && !stream_->ready(); }
  // Does as much of the TLS handshake as it can now. Calls `done` when that has ended, or when it can go on.
  void handshake_step(Done done);

  // One read and one write at a time; buffers must live until the handler runs, which is never before the call returns.
  template <typename Handler>
  void read_some(boost::asio::mutable_buffer into, Handler&& handler) {
    if (!stream_) return socket_.async_read_some(into, std::forward<Handler>(handler));
    read_tls(into, std::forward<Handler>(handler));
  }
  template <typename Buffers, typename Handler>
  void write_some(const Buffers& buffers, Handler&& handler) {
    if (!stream_) return socket_.async_write_some(buffers, std::forward<Handler>(handler));
    // Small pieces share one TLS record.
    staged_.resize(std::min(boost::asio::buffer_size(buffers), kStageBytes));
    boost::asio::buffer_copy(boost::asio::buffer(staged_), buffers);
    write_staged(0, std::forward<Handler>(handler));
  }
  template <typename Handler>
  void write_all(boost::asio::const_buffer buffer, Handler&& handler) {
    if (!stream_) return boost::asio::async_write(socket_, buffer, std::forward<Handler>(handler));
    staged_.assign(static_cast<const char*>(buffer.data()), buffer.size());
    write_staged(0, std::forward<Handler>(handler));
  }

  // The error as text; TLS has details that `error` lacks.
  std::string why(const Error& error) const;
  bool was_revoked() const { return stream_ && stream_->was_revoked(); }  // see tls::Stream
  // Waiting handlers get operation_aborted. The socket may be connected again.
  void close();

 private:
  static constexpr size_t kStageBytes = 64 << 10;

  void read_tls(boost::asio::mutable_buffer into, Done done);
  void write_staged(size_t from, Done done);
  // Calls `go_on` when the socket is ready for what `outcome` wants, otherwise `done` with the error.
  void wait_for(const tls::Outcome& outcome, Done done, absl::AnyInvocable<void(Done)> go_on);
  void finish(Done done, const Error& error, size_t bytes);

  StreamProtocol::socket socket_;
  std::unique_ptr<tls::Stream> stream_;  // null: plain
  uint64_t epoch_ = 0;                   // counts calls of close(): waits from an earlier epoch are cancelled
  std::string staged_;                   // what TLS is writing; unchanged until it is written
};

}  // namespace kv::raft
