#include "raft/transport/transport_link.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <algorithm>
#include <boost/asio/buffer.hpp>
#include <boost/asio/connect.hpp>
#include <chrono>
#include <iterator>
#include <numeric>
#include <span>

#include "base/clock.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/metrics.h"
#include "base/system/socket_buffers.h"
#include "base/system/tcp_keepalive.h"
#include "base/url.h"

namespace kv::raft {
namespace asio = boost::asio;
using boost::system::error_code;

namespace {

constexpr int64_t kSilentMs = 2000;
// A closed port costs little to try. A member that starts there on an empty disk should hear of its cluster before it
// has elected a leader.
constexpr unsigned kDoublingsAtClosedPort = 2;
constexpr unsigned kUnacknowledgedMs = 10'000;
// While the first dial after add_peer() or after a loss is under way, the peer may answer in a moment, so messages wait
// for it, up to this limit.
constexpr size_t kOptimisticQueueBytes = 1 << 20;
// Copying more than this into the kernel takes the sender longer than waking another thread.
constexpr size_t kMaxBytesAtOnce = 32 << 10;
// One write takes no further entries beyond this, and the kernel keeps as much unsent. The rest of a backlog stays in
// the queue, where heartbeats and the answers to keep-alives can pass it.
constexpr unsigned kBatchBytes = 256 << 10;

// Each name lookup has a thread, which may outlive its link. Beyond this many, learned peers wait.
constexpr size_t kMaxLookups = 64;

int64_t now_ms() { return Clock::system().monotonic_ms(); }

uint64_t now_ns() {
  return static_cast<uint64_t>(
      std::chrono::duration_cast<std::chrono::nanoseconds>(std::chrono::steady_clock::now().time_since_epoch())
          .count());
}

bool is_heartbeat(const Message& message) {
  return std::holds_alternative<Heartbeat>(message.body) || std::holds_alternative<HeartbeatReply>(message.body);
}

// Moves the heartbeats of a backlog to `batch`, and then its oldest messages. Returns the bytes of those that are left.
size_t take_part_of(std::vector<Message>& backlog, std::vector<Message>& batch) {
  auto end = std::stable_partition(backlog.begin(), backlog.end(), is_heartbeat);
  for (size_t bytes = 0; end != backlog.end() && bytes < kBatchBytes; ++end) bytes += message_bytes(*end);
  std::move(backlog.begin(), end, std::back_inserter(batch));
  backlog.erase(backlog.begin(), end);
  return std::transform_reduce(backlog.begin(), backlog.end(), size_t{0}, std::plus<>(), message_bytes);
}

// Puts the hosts of `endpoints` first in `origins`, which keeps only the latest.
void remember(const NameLookup::Endpoints& endpoints, std::vector<Origin>& origins) {
  constexpr size_t kMaxOrigins = 16;
  for (auto endpoint = endpoints.rbegin(); endpoint != endpoints.rend(); ++endpoint) {
    const Origin origin = origin_of(*endpoint->data());
    std::erase(origins, origin);
    origins.insert(origins.begin(), origin);
    if (origins.size() > kMaxOrigins) origins.pop_back();
  }
}

}  // namespace

PeerLink::PeerLink(Context& context, NodeId id)
    : context_(context),
      id_(id),
      socket_(context.io),
      timer_(context.io),
      queue_limit_(std::min(kOptimisticQueueBytes, context.options.max_queued_bytes)) {}

bool PeerLink::push(Message&& message) {
  const size_t bytes = message_bytes(message);
  const std::lock_guard lock(mutex_);
  // A single message passes whatever its size; otherwise a small limit would block it forever.
  if (!accepting_ || (queued_bytes_ > 0 && queued_bytes_ + bytes > queue_limit_)) {
    dropped_.fetch_add(1, std::memory_order_relaxed);
    lost_since_told_ = true;
    if (told_) return false;
    told_ = tell_ = true;
    return true;
  }
  queued_bytes_ += bytes;
  if (std::holds_alternative<AppendRequest>(message.body)) ++sent_appends_;
  waiting_.push_back(std::move(message));
  return waiting_.size() == 1;
}

bool PeerLink::write_at_once() {
  const std::lock_guard lock(mutex_);
  const size_t max_bytes = std::min(kMaxBytesAtOnce, context_.options.max_frame_bytes / 2);
  if (idle_socket_ < 0 || tell_ || lost_since_told_ || !waiting_payloads_.empty() || queued_bytes_ > max_bytes)
    return false;
  Gather frames;
  for (const Message& message : waiting_) append_message_frame(message, frames_sent_++, frames);
  std::vector<Gather::Piece> pieces;
  frames.pieces(pieces);
  for (const Gather::Piece& piece : pieces) unsent_.append(piece.data, piece.size);
  waiting_.clear();
  // After an error, the transport's thread tries the same bytes and reports it.
  const auto sent = static_cast<size_t>(
      std::max<ssize_t>(::send(idle_socket_, unsent_.data(), unsent_.size(), MSG_DONTWAIT | MSG_NOSIGNAL), 0));
  sent_bytes_.fetch_add(sent, std::memory_order_relaxed);
  unsent_.erase(0, sent);
  queued_bytes_ = unsent_.size();
  if (!unsent_.empty()) idle_socket_ = -1;
  return unsent_.empty();
}

PeerLink::Queued PeerLink::push_payload(std::string&& payload) {
  if (payload.size() > context_.options.max_payload_bytes || has_other_history) return Queued::kRefused;
  const std::lock_guard lock(mutex_);
  if (protocol() < kPayloadProtocol || payload_bytes_ + payload.size() > context_.options.max_queued_payload_bytes) {
    return Queued::kRefused;
  }
  payload_bytes_ += payload.size();
  waiting_payloads_.push_back(std::move(payload));
  return waiting_payloads_.size() == 1 ? Queued::kFlush : Queued::kYes;
}

PeerStats PeerLink::stats() const {
  PeerStats stats;
  stats.id = id_;
  stats.has_history = has_history;
  stats.knows_this_log = knows_this_log;
  stats.has_other_history = has_other_history;
  stats.connected = protocol() != 0 && !stats.has_other_history;
  stats.silent = stats.connected && silent_.load(std::memory_order_relaxed);
  stats.unacknowledged_ms = unacknowledged_ms_.load(std::memory_order_relaxed);
  stats.reads_state_format_2 = protocol() >= kStateFormat2Protocol;
  stats.sent_bytes = sent_bytes_.load(std::memory_order_relaxed);
  stats.received_bytes = received_bytes_.load(std::memory_order_relaxed);
  stats.dropped_messages = dropped_.load(std::memory_order_relaxed);
  stats.lost_streams = lost_streams_.load(std::memory_order_relaxed);
  stats.failed_receives = failed_receives_.load(std::memory_order_relaxed);
  stats.received_appends = received_appends_.load(std::memory_order_relaxed);
  stats.round_trip_seconds = round_trip_seconds_.load(std::memory_order_relaxed);
  const std::lock_guard lock(mutex_);
  stats.sent_appends = sent_appends_;
  stats.round_trips = measured_;
  return stats;
}

void PeerLink::set_told(const ToldIncarnations& told, const Conflict& conflict) {
  has_other_history = static_cast<bool>(conflict);
  has_history = told.may_keep || conflict;
  const NodeId self = context_.options.id;
  const auto ours = context_.incarnations.members.find(self);
  const auto theirs = told.known.members.find(self);
  knows_this_log =
      ours != context_.incarnations.members.end() && theirs != told.known.members.end() && *ours == *theirs;
}

void PeerLink::set_addresses(std::vector<HostPort> addresses) {
  addresses_ = std::move(addresses);
  if (timeouts_.size() > addresses_.size()) timeouts_.clear();  // some are of URLs that are gone
  next_address_ = 0;
  if (state_ == State::kIdle && !addresses_.empty()) dial();
}

void PeerLink::set_newer_addresses(std::vector<HostPort> addresses) {
  if (addresses == addresses_) addresses.clear();
  if (addresses == newer_addresses_) return;
  newer_addresses_ = std::move(addresses);
  timeouts_.clear();
  next_address_ = 0;
  if (!newer_addresses_.empty())
    log_info("a peer has moved, by a newer member list than this member's",
             {{"name", name}, {"peer", hex_id(id_.value())}, {"address", address_of(newer_addresses_.front())}});
  if (dialled_newer_ && std::ranges::count(newer_addresses_, *dialled_newer_) == 0) {
    const bool is_listed_now = std::ranges::count(addresses_, *dialled_newer_) > 0;
    dialled_newer_.reset();
    if (!is_listed_now && (state_ == State::kConnecting || state_ == State::kConnected))
      fail("no member list has this address any more");
  }
  dial_now();
}

// ---- dialling ----------------------------------------------------------------------------------------------

void PeerLink::dial_now() {
  if (state_ == State::kWaiting) dial();
}

void PeerLink::dial() {
  if (state_ == State::kClosed) return;
  reset_stream();
  if (addresses().empty()) {
    state_ = State::kIdle;
    return;
  }
  state_ = State::kConnecting;
  const uint64_t generation = generation_;
  const HostPort place = addresses()[next_address_++ % addresses().size()];
  dialled_newer_ = newer_addresses_.empty() ? std::nullopt : std::optional(place);
  address_ = address_of(place);
  if (learned && context_.lookup.under_way() >= kMaxLookups) return fail("too many name lookups are under way");
  // The resolver has its own timeouts. It takes five seconds for each name server that is down.
  context_.lookup.start(place, [self = shared_from_this(), generation, place](const NameLookup::Endpoints& found) {
    if (generation != self->generation_) return;
    if (found.empty()) return self->fail("unknown host " + place.host);
    self->connect(place, found);
  });
}

void PeerLink::connect(const HostPort& place, NameLookup::Endpoints endpoints) {
  if (place.secure && !context_.options.tls) return fail("its URL is https, and this member has no peer certificate");
  // A new member listens only after it has asked the others for the member list.
  if (!learned) remember(endpoints, context_.dialled[id_]);
  // An address that drops packets takes all the time of an attempt. So the next attempt at this URL begins behind it.
  const auto first = static_cast<ptrdiff_t>(timeouts_[address_] % endpoints.size());
  std::rotate(endpoints.begin(), endpoints.begin() + first, endpoints.end());
  set_deadline();
  asio::async_connect(socket_.lowest_layer(), endpoints,
                      [self = shared_from_this(), generation = generation_, place](const error_code& error,
                                                                                   const StreamProtocol::endpoint&) {
                        if (generation != self->generation_) return;
                        if (error == asio::error::connection_refused && !self->learned)
                          self->failures_ = std::min(self->failures_, kDoublingsAtClosedPort);
                        if (error) return self->fail(error.message());
                        if (place.secure) self->socket_.dial_tls(*self->context_.options.tls, place.host);
                        self->say_hello();
                      });
}

void PeerLink::set_deadline() {
  timer_.expires_after(std::chrono::milliseconds(context_.options.hello_timeout_ms));
  timer_.async_wait([self = shared_from_this(), generation = generation_](const error_code& error) {
    if (error || generation != self->generation_ || self->state_ != State::kConnecting) return;
    ++self->timeouts_[self->address_];
    self->fail("no answer in time");
  });
}

void PeerLink::say_hello() {
  set_deadline();  // again, since TLS and the hello take two more round trips
  error_code ignored;
  socket_.lowest_layer().set_option(tcp::no_delay(true), ignored);
  keep_tcp_alive(socket_.lowest_layer().native_handle());
  Hello hello;
  hello.cluster_id = context_.options.cluster_id;
  hello.sender = context_.options.id;
  hello.receiver = id_;
  hello.instance = context_.instance;
  hello.is_new = context_.options.is_new && !context_.is_settled;
  hello.window_bytes = context_.options.window_bytes;
  hello.dialled = address_checksum(address_);
  hello.urls = context_.hello_urls;
  hello_ = encode(hello);
  socket_.write_all(asio::buffer(hello_),
                    [self = shared_from_this(), generation = generation_](const error_code& error, size_t) {
                      if (generation != self->generation_) return;
                      if (error) return self->fail(self->socket_.why(error));
                      self->read_reply(0);
                    });
}

void PeerLink::read_reply(size_t have) {
  static_assert(sizeof read_buffer_ >= kHelloReplyBytes);
  socket_.read_some(asio::buffer(read_buffer_ + have, kHelloReplyBytes - have),
                    [self = shared_from_this(), generation = generation_, have](const error_code& error, size_t n) {
                      if (generation != self->generation_) return;
                      if (error) return self->fail("closed during the handshake: " + self->socket_.why(error));
                      if (have + n < kHelloReplyBytes) return self->read_reply(have + n);
                      const auto reply = decode_hello_reply({self->read_buffer_, kHelloReplyBytes});
                      if (!reply) return self->fail("not a kvd member: unknown answer to the handshake");
                      const auto& options = self->context_.options;
                      std::string ids = "; it is member " + hex_id(reply->sender.value()) + " of cluster " +
                                        hex_id(reply->cluster_id) + ", this is member " + hex_id(options.id.value()) +
                                        " of cluster " + hex_id(options.cluster_id);
                      // A peer that is known from its own hello alone may be anybody, and so may one at a told URL.
                      if (!self->learned && !self->dialled_newer_ && reply->welcome == Welcome::kRemovedSender &&
                          reply->cluster_id == options.cluster_id && reply->sender == self->id_ && options.on_removed) {
                        options.on_removed(self->id_);
                      }
                      if (reply->welcome != Welcome::kAccepted) {
                        return self->fail("refused: " + std::string(welcome_text(reply->welcome)) + ids);
                      }
                      // The peer has checked; so do we, because a peer that accepts the wrong member must not
                      // get our messages either.
                      if (reply->cluster_id != options.cluster_id) return self->fail("cluster id mismatch" + ids);
                      if (reply->sender != self->id_) return self->fail("the address belongs to another member" + ids);
                      if (reply->protocol < kOldestProtocol || reply->protocol > kNewestProtocol) {
                        return self->fail("unsupported protocol version " + std::to_string(reply->protocol));
                      }
                      self->established(reply->protocol);
                    });
}

void PeerLink::established(uint16_t protocol) {
  state_ = State::kConnected;
  failures_ = 0;
  last_failure_.clear();
  timer_.cancel();
  silent_.store(false, std::memory_order_relaxed);
  // The kernel goes on taking heartbeats for a machine that has vanished, and would retransmit them for 15 minutes.
  // Unix sockets have no such options.
  limit_stall(socket_.lowest_layer().native_handle(), kUnacknowledgedMs);
  limit_unsent(socket_.lowest_layer().native_handle(), kBatchBytes);
  if (may_log()) {
    log_info("connected to a peer",
             {{"name", name}, {"peer", hex_id(id_.value())}, {"address", remote_name(socket_.lowest_layer())}});
  }
  bool tell;
  {
    const std::lock_guard lock(mutex_);
    accepting_ = true;
    queue_limit_ = context_.options.max_queued_bytes;
    protocol_.store(protocol, std::memory_order_relaxed);
    tell = lost_since_told_;
    told_ = lost_since_told_ = tell_ = false;
  }
  // What was dropped since the core was last told left a gap that it should know of before it continues.
  if (tell) context_.on_unreachable(id_);
  make_ping_due();
  read_pongs();
  tell_incarnations();
  tell_member_urls();
}

void PeerLink::fail(std::string_view why) {
  const bool was_connected = state_ == State::kConnected;
  if (was_connected) {
    lost_streams_.fetch_add(1, std::memory_order_relaxed);
    if (may_log())
      log_warning("lost the connection to a peer",
                  {{"name", name}, {"peer", hex_id(id_.value())}, {"address", address_}, {"error", why}});
  } else if (last_failure_ != why && may_log()) {  // once per cause, not once per attempt
    log_warning("can't connect to a peer",
                {{"name", name}, {"peer", hex_id(id_.value())}, {"address", address_}, {"error", why}});
    last_failure_ = why;
  }
  reset_stream();
  {
    const std::lock_guard lock(mutex_);
    dropped_.fetch_add(waiting_.size(), std::memory_order_relaxed);
    if (!waiting_.empty()) lost_since_told_ = true;
    waiting_.clear();
    queued_bytes_ = 0;
    // After the loss of a working stream, messages are queued for the next dial.
    accepting_ = was_connected;
    queue_limit_ = std::min(kOptimisticQueueBytes, context_.options.max_queued_bytes);
    tell_ = tell_ || !told_ || was_connected;
    told_ = true;
  }
  state_ = State::kWaiting;
  tell_unreachable();
  if (was_connected && context_.on_stream_lost) context_.on_stream_lost(id_);
  if (was_connected && context_.payloads.broken) context_.payloads.broken(id_);
  if (state_ != State::kWaiting) return;

  const auto& options = context_.options;
  const int64_t longest = std::max<int64_t>(1, options.reconnect_max_ms);
  int64_t wait = std::max<int64_t>(1, options.reconnect_min_ms);
  for (unsigned i = 0; i < failures_ && wait < longest; ++i) wait *= 2;
  wait = std::min(wait, longest);
  ++failures_;
  // Half of it is random, so that members that lost each other at the same moment don't redial at the same moment.
  const auto drawn = static_cast<int64_t>(context_.random.below(static_cast<uint64_t>(wait / 2 + 1)));
  timer_.expires_after(std::chrono::milliseconds(wait - drawn));
  timer_.async_wait([self = shared_from_this(), generation = generation_](const error_code& error) {
    if (!error && generation == self->generation_) self->dial();
  });
}

// Any host that is accepted can make up learned peers, as many as it likes.
bool PeerLink::may_log() const {
  static LogLimit limit;
  return !learned || limit.next().has_value();
}

void PeerLink::tell_unreachable() {
  {
    const std::lock_guard lock(mutex_);
    if (!tell_) return;
    tell_ = lost_since_told_ = false;
  }
  context_.on_unreachable(id_);
}

// Handlers of the old stream see another generation and do nothing.
void PeerLink::reset_stream() {
  {
    const std::lock_guard lock(mutex_);
    idle_socket_ = -1;
    unsent_.clear();
  }
  ++generation_;
  timer_.cancel();
  socket_.close();
  unacknowledged_ms_.store(0, std::memory_order_relaxed);
  writing_ = incarnations_due_ = member_urls_due_ = ping_due_ = awaiting_pong_ = false;
  frames_sent_ = frames_read_ = 0;
  ping_position_ = sent_bytes_.load(std::memory_order_relaxed);
  read_size_ = 0;
  pieces_.clear();
  gather_.clear();
  payload_batch_.clear();
  gather_payload_bytes_ = 0;
  const std::lock_guard lock(mutex_);
  protocol_.store(0, std::memory_order_relaxed);
  waiting_payloads_.clear();
  payload_bytes_ = 0;
  if (gather_bytes_ > 0) {
    queued_bytes_ -= std::min(queued_bytes_, gather_bytes_);
    lost_since_told_ = true;
    gather_bytes_ = 0;
  }
}

void PeerLink::close() {
  state_ = State::kClosed;
  reset_stream();
  const std::lock_guard lock(mutex_);
  accepting_ = false;
  told_ = true;
  waiting_.clear();
}

// ---- writing -----------------------------------------------------------------------------------------------

void PeerLink::flush() {
  tell_unreachable();
  if (state_ == State::kConnected && !writing_) write();
}

void PeerLink::tell_incarnations() {
  incarnations_due_ = protocol() >= kIncarnationProtocol;
  flush();
}

void PeerLink::tell_member_urls() {
  member_urls_due_ = protocol() >= kMemberUrlsProtocol && context_.member_urls.index > Index();
  flush();
}

// Encodes the next batch and starts to write it.
void PeerLink::write() {
  batch_.clear();
  gather_.clear();
  {
    const std::lock_guard lock(mutex_);
    idle_socket_ = -1;
    if (!unsent_.empty()) gather_.append(std::exchange(unsent_, {}));
    payload_batch_.swap(waiting_payloads_);
    gather_bytes_ = queued_bytes_;  // nothing was being written
    if (queued_bytes_ <= kBatchBytes) {
      batch_.swap(waiting_);
    } else {
      gather_bytes_ -= take_part_of(waiting_, batch_);
    }
    gather_payload_bytes_ = payload_bytes_;
  }
  if (std::exchange(incarnations_due_, false)) {
    ToldIncarnations told{.known = context_.incarnations, .may_keep = context_.is_settled && !learned};
    // A stranger must not learn what proves that a peer has known this member (PeerStats::knows_this_log).
    if (learned && context_.member_urls.urls.size() == 1) told.known.members.erase(context_.options.id);
    gather_.append(incarnations_frame(told, frames_sent_++));
  }
  if (std::exchange(member_urls_due_, false)) gather_.append(member_urls_frame(context_.member_urls, frames_sent_++));
  for (const std::string& payload : payload_batch_) gather_.append(payload_frame(payload, frames_sent_++));
  payload_batch_.clear();
  for (const Message& message : batch_) {
    const Gather::Mark start = gather_.mark();
    const size_t body = append_message_frame(message, frames_sent_, gather_);
    if (body > context_.options.max_frame_bytes) {
      gather_.rewind(start);
      dropped_.fetch_add(1, std::memory_order_relaxed);
      log_error("dropped a message to a peer: it is too long", {{"name", name},
                                                                {"peer", hex_id(id_.value())},
                                                                {"bytes", body},
                                                                {"limit", context_.options.max_frame_bytes}});
    } else {
      ++frames_sent_;
    }
  }
  batch_.clear();
  if (ping_due_) {
    ping_due_ = false;
    awaiting_pong_ = true;
    ping_sent_ms_ = now_ms();
    gather_.append(small_frame(FrameKind::kPing, now_ns(), frames_sent_++));
    const uint64_t position = sent_bytes_.load(std::memory_order_relaxed) + gather_.size();
    bytes_before_ping_ = position - std::exchange(ping_position_, position);
  }
  pieces_.clear();
  piece_ = 0;
  gather_.pieces(pieces_);
  writing_ = true;
  write_rest();
}

void PeerLink::write_rest() {
  while (piece_ < pieces_.size() && pieces_[piece_].size == 0) ++piece_;
  if (piece_ == pieces_.size()) {
    writing_ = false;
    gather_.clear();
    pieces_.clear();
    bool more;
    {
      const std::lock_guard lock(mutex_);
      queued_bytes_ -= gather_bytes_;
      gather_bytes_ = 0;
      payload_bytes_ -= gather_payload_bytes_;
      gather_payload_bytes_ = 0;
      more = !waiting_.empty() || !waiting_payloads_.empty();
      if (socket_.is_plain()) idle_socket_ = socket_.lowest_layer().native_handle();
      if (queued_bytes_ < queue_limit_ / 2 && !lost_since_told_) told_ = false;
      if (queued_bytes_ < queue_limit_ / 2 && lost_since_told_) {
        // The queue was full and has space again: the messages dropped meanwhile left a gap.
        told_ = false;
        tell_ = true;
      }
    }
    tell_unreachable();
    if ((more || incarnations_due_ || member_urls_due_ || ping_due_) && state_ == State::kConnected) write();
    return;
  }
  // One writev for as many pieces as the kernel takes. (asio::async_write would cut it at 64 KiB a call.)
  const size_t count = std::min(iov_.size(), pieces_.size() - piece_);
  for (size_t i = 0; i < count; ++i) iov_[i] = {pieces_[piece_ + i].data, pieces_[piece_ + i].size};
  socket_.write_some(std::span<const asio::const_buffer>(iov_.data(), count),
                     [self = shared_from_this(), generation = generation_](const error_code& error, size_t n) {
                       if (generation != self->generation_) return;
                       if (error) return self->fail(self->socket_.why(error));
                       self->sent_bytes_.fetch_add(n, std::memory_order_relaxed);
                       self->last_progress_ms_ = now_ms();
                       while (n > 0) {
                         Gather::Piece& piece = self->pieces_[self->piece_];
                         const size_t step = std::min(n, piece.size);
                         piece.data += step;
                         piece.size -= step;
                         n -= step;
                         if (piece.size == 0) ++self->piece_;
                       }
                       self->write_rest();
                     });
}

// ---- pings -------------------------------------------------------------------------------------------------

void PeerLink::make_ping_due() {
  ping_due_ = true;
  last_ping_ms_ = last_progress_ms_ = now_ms();
}

// The ping may wait behind the bytes before it, in the buffers of a slow link.
int64_t PeerLink::pong_timeout_ms() const {
  constexpr uint64_t kSlowestBytesPerMs = 16;
  constexpr uint64_t kLongestDelayMs = 300'000;
  return context_.options.idle_timeout_ms +
         static_cast<int64_t>(std::min(bytes_before_ping_ / kSlowestBytesPerMs, kLongestDelayMs));
}

// A firewall or a NAT may have forgotten this connection alone. A new one then works at once.
bool PeerLink::works_only_inwards() {
  // More than heartbeats may fill a slow link, and hold the acknowledgements up.
  constexpr uint64_t kFewBytes = 2 << 10;
  // The writes under way end with the connection. So TCP first gets its fourth attempt, after about three seconds.
  const int64_t patience_ms = std::max<int64_t>(4000, 2 * context_.options.hello_timeout_ms);
  const uint64_t received = received_bytes_.load(std::memory_order_relaxed);
  const uint64_t since_tick = received - std::exchange(received_at_tick_, received);
  return since_tick > 0 && since_tick <= kFewBytes && unacknowledged_ms_.load(std::memory_order_relaxed) >= patience_ms;
}

void PeerLink::tick(int64_t now) {
  if (state_ != State::kConnected) return;
  const int64_t since_ack_ms = unacknowledged_ms(socket_.lowest_layer().native_handle());
  if (since_ack_ms == 0) flowing_ms_ = now;
  // The kernel's figure includes the idle time before the loss.
  unacknowledged_ms_.store(std::min(since_ack_ms, now - flowing_ms_), std::memory_order_relaxed);
  if (works_only_inwards()) return fail("it acknowledges nothing, although its own connection works");
  const int64_t idle = context_.options.idle_timeout_ms;
  silent_.store((ping_due_ || awaiting_pong_) && now - last_ping_ms_ >= kSilentMs, std::memory_order_relaxed);
  if (ping_due_ || awaiting_pong_) {
    // A long queue delays the ping; as long as the peer accepts bytes, it is alive.
    if (now - last_progress_ms_ >= idle) return fail("it neither read data nor answered a ping in time");
    // But a relay may accept bytes and pass none on.
    if (awaiting_pong_ && now - ping_sent_ms_ >= pong_timeout_ms()) fail("it did not answer a ping in time");
  } else if (now - last_ping_ms_ >= std::min<int64_t>(1000, idle / 4)) {
    make_ping_due();
    flush();
  }
}

void PeerLink::read_pongs() {
  socket_.read_some(asio::buffer(read_buffer_ + read_size_, sizeof read_buffer_ - read_size_),
                    [self = shared_from_this(), generation = generation_](const error_code& error, size_t n) {
                      if (generation != self->generation_) return;
                      if (error) return self->fail(self->socket_.why(error));
                      self->read_size_ += n;
                      self->on_pong_bytes();
                    });
}

// A member that is known only by its hello gets no metric series: a series is never removed,
// and any host can say hello.
void PeerLink::observe_round_trip(double seconds) {
  {
    const std::lock_guard lock(mutex_);
    if (measured_.count++ == 0) measured_.shortest_seconds = seconds;
    measured_.sum_seconds += seconds;
    measured_.sum_of_squares += seconds * seconds;
    measured_.shortest_seconds = std::min(measured_.shortest_seconds, seconds);
    measured_.longest_seconds = std::max(measured_.longest_seconds, seconds);
  }
  if (learned) return;
  if (round_trips_ == nullptr) {
    round_trips_ = &Metrics::global().histogram("etcd_network_peer_round_trip_time_seconds",
                                                "Round-Trip-Time histogram between peers.",
                                                Histogram::exponential(0.0001, 2, 16), {{"To", hex_id(id_.value())}});
  }
  round_trips_->observe(seconds);
}

void PeerLink::on_pong_bytes() {
  size_t at = 0;
  while (true) {
    const FrameRead frame = read_frame({read_buffer_ + at, read_size_ - at}, frames_read_, sizeof(uint64_t));
    if (frame.state == FrameRead::State::kIncomplete) break;
    const auto sent_ns = read_small_body(frame.body);
    if (frame.state != FrameRead::State::kWhole || frame.kind != FrameKind::kPong || !sent_ns || !awaiting_pong_) {
      return fail("unexpected data instead of the answer to a ping");
    }
    ++frames_read_;
    at += frame.size;
    awaiting_pong_ = false;
    const double round_trip_seconds = static_cast<double>(now_ns() - *sent_ns) / 1e9;
    round_trip_seconds_.store(round_trip_seconds, std::memory_order_relaxed);
    observe_round_trip(round_trip_seconds);
  }
  std::copy(read_buffer_ + at, read_buffer_ + read_size_, read_buffer_);
  read_size_ -= at;
  read_pongs();
}

}  // namespace kv::raft
