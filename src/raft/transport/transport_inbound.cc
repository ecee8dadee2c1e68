#include "raft/transport/transport_inbound.h"

#include <algorithm>
#include <boost/asio/buffer.hpp>
#include <cstring>

#include "base/clock.h"
#include "base/log.h"
#include "base/system/tcp_keepalive.h"

namespace kv::raft {
namespace asio = boost::asio;
using boost::system::error_code;

namespace {

// A hundred-kilobyte append should arrive in one or two reads.
constexpr size_t kBufferBytes = 256 << 10;
// A buffer that had to grow beyond this for one frame is released after that frame.
constexpr size_t kKeepBytes = 4 << 20;
// No hello begins like this.
constexpr std::string_view kHttpGet = "GET ";
constexpr std::string_view kHttpForbidden =
    "HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\nthe certificate is not a member's\n";

}  // namespace

Inbound::Inbound(Host& host, GuardedSocket guarded, const Origin& origin, int64_t now_ms, tls::Context* tls)
    : host_(host),
      socket_(std::move(guarded.socket)),
      ticket_(std::move(guarded.ticket)),
      origin_(origin),
      accepted_ms_(now_ms),
      last_read_ms_(now_ms) {
  error_code ignored;
  address_ = remote_name(socket_.lowest_layer());
  socket_.lowest_layer().set_option(asio::ip::tcp::no_delay(true), ignored);
  keep_tcp_alive(socket_.lowest_layer().native_handle());
  if (tls != nullptr) socket_.accept_tls(*tls);
}

void Inbound::start() {
  // A stranger gets the memory that a hello needs and no more.
  capacity_ = kMaxHelloBytes;
  buffer_ = std::make_unique_for_overwrite<char[]>(capacity_);
  socket_.is_shaking_hands() ? host_.line_up(*this) : read();
}

void Inbound::handshake_step() {
  socket_.handshake_step([self = shared_from_this()](const error_code& error, size_t) {
    if (self->closed_) return;
    if (error) return self->fail(error == asio::error::eof ? "closed" : self->socket_.why(error));
    self->socket_.is_shaking_hands() ? self->host_.line_up(*self) : self->read();
  });
}

void Inbound::close() {
  closed_ = true;
  ticket_.end();
  socket_.close();
}

void Inbound::log_conflict(const std::string& name) const {
  const auto [member, term] = conflict;
  log_error(
      "ignoring a peer that has another history: members have begun again on empty disks, from a backup, or from "
      "older copies of their disks. Decide whose data is to stay, and replace the other members",
      {{"name", name},
       {"peer", hex_id(peer().value())},
       member ? LogField("began_again", hex_id(member.value())) : LogField("repeated_term", term.value())});
}

void Inbound::fail(std::string_view why) {
  if (closed_) return;
  close();
  host_.closed(*this, !open_, why);
}

void Inbound::read() {
  socket_.read_some(asio::buffer(buffer_.get() + end_, capacity_ - end_),
                    [self = shared_from_this()](const error_code& error, size_t n) {
                      if (self->closed_) return;
                      if (error) return self->fail(error == asio::error::eof ? "closed" : self->socket_.why(error));
                      self->end_ += n;
                      self->on_bytes();
                    });
}

void Inbound::on_bytes() {
  if (open_) {
    last_read_ms_ = Clock::system().monotonic_ms();
    on_frames();
  } else {
    on_hello_bytes();
  }
}

void Inbound::on_hello_bytes() {
  if (host_.inbound_options().answer_http &&
      kHttpGet.starts_with(std::string_view(buffer_.get(), end_).substr(0, kHttpGet.size()))) {
    return on_http_bytes();
  }
  if (host_.inbound_options().answers_only_http) return fail("");
  const HelloRead read_back = read_hello({buffer_.get(), end_});
  switch (read_back.state) {
    case HelloRead::State::kIncomplete: return read();
    case HelloRead::State::kBad: return fail("not a kvd member: unknown handshake");
    case HelloRead::State::kWhole: break;
  }
  begin_ = read_back.size;
  answer_hello(read_back.hello);
}

// A request has the size and time limits of a hello; only its path matters.
void Inbound::on_http_bytes() {
  const std::string_view bytes(buffer_.get(), end_);
  if (bytes.find("\r\n\r\n") == std::string_view::npos) {
    if (end_ < capacity_) return read();
    return fail("the HTTP request is too long");
  }
  const std::string_view target = bytes.substr(kHttpGet.size());
  const std::string_view path = target.substr(0, target.find_first_of(" ?\r\n"));
  output_ = host_.may_be_member(*this) ? host_.inbound_options().answer_http(path) : std::string(kHttpForbidden);
  socket_.write_all(asio::buffer(output_), [self = shared_from_this()](const error_code&, size_t) { self->fail(""); });
}

void Inbound::answer_hello(const Hello& hello) {
  HelloReply reply;
  reply.cluster_id = host_.inbound_options().cluster_id;
  reply.sender = host_.inbound_options().id;
  const uint16_t newest = std::min(kNewestProtocol, hello.newest_protocol);
  if (newest < std::max(kOldestProtocol, hello.oldest_protocol)) {
    reply.welcome = Welcome::kWrongProtocol;
  } else {
    peer_ = hello.sender;
    instance_ = hello.instance;
    reply.welcome = host_.admit(*this, hello);
  }
  if (closed_) return;
  if (reply.welcome == Welcome::kAccepted) {
    reply.protocol = protocol_ = newest;
    open_ = true;
    ticket_.drop();
    last_read_ms_ = Clock::system().monotonic_ms();
  } else {
    refused_ = true;
    std::string reason(welcome_text(reply.welcome));
    if (reply.welcome == Welcome::kWrongCluster)
      reason += ": was it first started with another --initial-cluster or --initial-cluster-token?";
    if (const auto suppressed = host_.may_log_refusal(hello, reply.welcome))
      log_warning("refused a connection from a peer", {{"reason", reason},
                                                       {"address", address_},
                                                       {"peer", hex_id(hello.sender.value())},
                                                       {"peer_cluster", hex_id(hello.cluster_id)},
                                                       {"wanted_member", hex_id(hello.receiver.value())},
                                                       {"member", hex_id(reply.sender.value())},
                                                       {"cluster", hex_id(reply.cluster_id)},
                                                       {"peer_versions", std::to_string(hello.oldest_protocol) + "-" +
                                                                             std::to_string(hello.newest_protocol)},
                                                       {"suppressed", *suppressed}});
    peer_ = NodeId();
  }
  output_ = encode(reply);
  writing_ = true;
  socket_.write_all(asio::buffer(output_), [self = shared_from_this()](const error_code& error, size_t) {
    if (self->closed_) return;
    self->writing_ = false;
    if (error) return self->fail(self->socket_.why(error));
    if (self->refused_) return self->fail("");  // the refusal has its own line in the log
    if (self->pong_due_) self->write_pong();
  });
  if (refused_) return;
  (void)make_room(kBufferBytes);
  on_frames();
}

void Inbound::on_frames() {
  const uint64_t bytes = end_ - begin_ - counted_;
  if (counted_ == 0) frame_began_ms_ = reported_ms_ = last_read_ms_;
  const size_t limit = host_.inbound_options().max_frame_bytes;
  const bool is_outsider = host_.is_outsider(*this);
  std::string_view trouble;
  size_t wanted = 0;
  while (trouble.empty()) {
    const FrameRead frame = read_frame({buffer_.get() + begin_, end_ - begin_}, frames_read_, limit);
    if (frame.state == FrameRead::State::kIncomplete) {
      wanted = frame.size;
      break;
    }
    if (frame.state == FrameRead::State::kBadHeader) trouble = "invalid frame header";
    if (frame.state == FrameRead::State::kTooLong) trouble = "frame longer than the limit";
    if (frame.state == FrameRead::State::kBadChecksum) trouble = "frame with a wrong checksum";
    if (!trouble.empty()) break;
    ++frames_read_;
    begin_ += frame.size;
    frame_began_ms_ = last_read_ms_;
    if (is_outsider && frame.kind != FrameKind::kPing && frame.kind != FrameKind::kIncarnations) continue;
    if (frame.kind == FrameKind::kPing) {
      const auto value = read_small_body(frame.body);
      if (!value) {
        trouble = "ping of the wrong size";
        break;
      }
      // If the peer pings faster than it reads, only the last ping is answered, and memory does not grow.
      pong_due_ = true;
      pong_value_ = *value;
    } else if (frame.kind == FrameKind::kMessage) {
      auto message = decode_message(frame.body);
      if (!message) {
        trouble = "frame without a valid message";
      } else if (message->from != peer_ || message->to != host_.inbound_options().id) {
        trouble = "message with another sender or receiver";
      } else if (!conflict) {
        messages_.push_back(std::move(*message));
      }
    } else if (frame.kind == FrameKind::kPayload && protocol_ >= kPayloadProtocol) {
      if (frame.body.size() > host_.inbound_options().max_payload_bytes) {
        trouble = "payload longer than the limit";
      } else if (!conflict && !host_.deliver_payload(*this, frame.body)) {
        trouble = "invalid payload";
      }
      if (closed_) return;
    } else if (frame.kind == FrameKind::kIncarnations && protocol_ >= kIncarnationProtocol) {
      auto told = decode_told(frame.body);
      if (!told) {
        trouble = "invalid list of incarnations";
        break;
      }
      told_ = *std::move(told);
      host_.was_told(*this, /*is_first=*/frames_read_ == 1);
    } else if (frame.kind == FrameKind::kMemberUrls && protocol_ >= kMemberUrlsProtocol) {
      auto list = decode_member_urls(frame.body);
      if (!list) {
        trouble = "invalid list of members";
        break;
      }
      member_urls_ = *std::move(list);
    } else {
      trouble = "unexpected type of frame";
    }
  }
  counted_ = end_ - begin_;
  // What arrived complete before the error is valid.
  if (bytes > 0) host_.deliver(*this, std::exchange(messages_, {}), bytes);
  if (closed_) return;
  if (!trouble.empty()) return fail(trouble);
  if (counted_ > 0) report_receiving();
  if (pong_due_ && !writing_) write_pong();
  if (!make_room(wanted)) return fail("messages of unknown members use too much memory");
  read();
}

void Inbound::report_receiving() {
  const Transport::Options& options = host_.inbound_options();
  if (!options.on_receiving || conflict || last_read_ms_ - frame_began_ms_ > options.idle_timeout_ms) return;
  if (last_read_ms_ - reported_ms_ < options.receiving_interval_ms) return;
  reported_ms_ = last_read_ms_;
  options.on_receiving(peer_);
}

// Makes room in the buffer for a frame of that size (or for as much of it as may arrive next), and for a large read.
// False when the host refuses the memory.
bool Inbound::make_room(size_t frame_bytes) {
  const size_t have = end_ - begin_;
  size_t capacity = capacity_;
  if (have == 0 && capacity > kKeepBytes) capacity = kBufferBytes;
  // Doubles as bytes arrive, instead of allocating at once what a header claims.
  while (capacity < kBufferBytes || (capacity < frame_bytes && have * 2 > capacity)) capacity *= 2;
  if (capacity != capacity_) {
    const bool outgrows_first_buffer = capacity > capacity_ && capacity >= 2 * kBufferBytes;
    if (outgrows_first_buffer && !host_.may_keep(*this, capacity)) return false;
    auto bigger = std::make_unique_for_overwrite<char[]>(capacity);
    std::memcpy(bigger.get(), buffer_.get() + begin_, have);
    buffer_ = std::move(bigger);
    capacity_ = capacity;
  } else if (begin_ > 0) {
    // Moving the rest to the front is worth it when the frame would not fit, or when little space is left.
    if (have == 0 || begin_ + frame_bytes > capacity_ || capacity_ - end_ < kBufferBytes / 4) {
      std::memmove(buffer_.get(), buffer_.get() + begin_, have);
    } else {
      return true;
    }
  }
  begin_ = 0;
  end_ = have;
  return true;
}

void Inbound::write_pong() {
  pong_due_ = false;
  output_ = small_frame(FrameKind::kPong, pong_value_, frames_sent_++);
  writing_ = true;
  socket_.write_all(asio::buffer(output_), [self = shared_from_this()](const error_code& error, size_t) {
    if (self->closed_) return;
    self->writing_ = false;
    if (error) return self->fail(self->socket_.why(error));
    if (self->pong_due_) self->write_pong();
  });
}

}  // namespace kv::raft
