// An incoming connection: a stranger until its hello is checked, then the stream that carries one peer's messages.
// Internal to the transport; lives on the transport's thread.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "accept/origin.h"
#include "raft/transport/transport.h"
#include "raft/transport/transport_socket.h"
#include "raft/transport/transport_wire.h"

namespace kv::raft {

class Inbound : public std::enable_shared_from_this<Inbound> {
 public:
  // The owner of the connections. It outlives them.
  class Host {
   public:
    virtual ~Host() = default;
    virtual const Transport::Options& inbound_options() const = 0;
    // Calls handshake_step() when it is the connection's turn.
    virtual void line_up(Inbound& connection) = 0;
    // Whether the connection's certificate may be that of some member.
    virtual bool may_be_member(const Inbound& connection) const = 0;
    // Decides on a hello whose protocol version matches. On kAccepted the connection becomes that peer's stream.
    virtual Welcome admit(Inbound& connection, const Hello& hello) = 0;
    // As LogLimit::next(), for the line about a refused hello.
    virtual std::optional<uint64_t> may_log_refusal(const Hello& hello, Welcome why) = 0;
    // Whether the sender is known not to be a member. Only its pings and incarnations are decoded then.
    virtual bool is_outsider(const Inbound& connection) const = 0;
    virtual void deliver(Inbound& connection, std::vector<Message>&& messages, uint64_t bytes) = 0;
    // False: the bytes are not valid.
    virtual bool deliver_payload(Inbound& connection, std::string_view payload) = 0;
    // told() has changed. `is_first`: it is the first frame, so the peer has taken the answer to its hello.
    virtual void was_told(Inbound& connection, bool is_first) = 0;
    // Whether the connection may keep `bytes` of a frame that has not ended yet. May close others.
    virtual bool may_keep(Inbound& connection, size_t bytes) = 0;
    // The connection is closed; `stranger` when it never sent a valid hello. `why` is empty if it is not news.
    virtual void closed(Inbound& connection, bool stranger, std::string_view why) = 0;
  };

  // Uses TLS when `tls` is not null.
  Inbound(Host& host, GuardedSocket guarded, const Origin& origin, int64_t now_ms, tls::Context* tls);

  void start();
  void handshake_step();
  // Closes without calling Host::closed().
  void close();
  // Closes and calls Host::closed(), unless it is already closed.
  void fail(std::string_view why);

  bool stranger() const { return !open_; }
  NodeId peer() const { return peer_; }  // 0 for a stranger
  uint64_t instance() const { return instance_; }
  const std::string& address() const { return address_; }
  const Origin& origin() const { return origin_; }
  bool is_good_for(const std::vector<std::string>& hosts) const { return socket_.is_good_for(hosts); }
  bool may_be_server() const { return socket_.may_be_server(); }
  int64_t accepted_ms() const { return accepted_ms_; }
  int64_t last_read_ms() const { return last_read_ms_; }
  size_t kept_bytes() const { return capacity_; }
  const ToldIncarnations& told() const { return told_; }
  const MemberUrls& member_urls() const { return member_urls_; }  // as the peer has last told them
  // A host in the network must not make this member write to a socket of this machine.
  bool may_name(const HostPort& place) const { return place.socket_file.empty() || origin_.is_unix(); }

  void log_conflict(const std::string& name) const;

  // While there is one, the peer's messages and payloads are dropped.
  Conflict conflict;
  // Its certificate is good only for the URLs that another peer's member list gives it.
  bool is_vouched_for = false;

 private:
  void read();
  void on_bytes();
  void on_hello_bytes();
  void on_http_bytes();
  void on_frames();
  void report_receiving();
  bool make_room(size_t frame_bytes);
  void answer_hello(const Hello& hello);
  void write_pong();

  Host& host_;
  PeerSocket socket_;
  SocketGuard::Ticket ticket_;  // while it is a stranger: clients must not get a member's stream reset
  std::string address_;
  const Origin origin_;
  const int64_t accepted_ms_;
  int64_t last_read_ms_;
  int64_t frame_began_ms_ = 0;  // of the frame that has not ended yet
  int64_t reported_ms_ = 0;     // when Options::on_receiving was last called, or the buffer was last empty
  bool closed_ = false;
  bool open_ = false;
  bool refused_ = false;
  NodeId peer_;
  uint64_t instance_ = 0;
  uint16_t protocol_ = 0;  // once open
  ToldIncarnations told_;
  MemberUrls member_urls_;

  // Bytes [begin_, end_) of the buffer are received and not yet decoded.
  std::unique_ptr<char[]> buffer_;
  size_t capacity_ = 0;
  size_t begin_ = 0;
  size_t end_ = 0;
  size_t counted_ = 0;  // how many of them Host::deliver() has been told of

  std::vector<Message> messages_;  // of the current read
  uint64_t frames_read_ = 0;
  uint64_t frames_sent_ = 0;
  std::string output_;  // being written
  bool writing_ = false;
  bool pong_due_ = false;
  uint64_t pong_value_ = 0;
};

}  // namespace kv::raft
