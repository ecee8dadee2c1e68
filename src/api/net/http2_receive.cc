// Receives what clients send: frames, heads and bodies, and refuses some of them.
#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "api/net/grpc_call.h"
#include "api/net/http2_exchange.h"
#include "api/net/nghttp2_session.h"
#include "base/keyed_hash.h"
#include "base/log.h"
#include "server/call/errors.h"

namespace kv::api {
namespace {

constexpr int kMaxPingStrikes = 2;  // as grpc-go
constexpr size_t kForgivenStreams = 128;
constexpr size_t kHeaderBombFactor = 8;  // this many times max_header_bytes in one block ends the connection

// The proxy need not be trusted: this only decides between the streams of its own connection.
// Returns the hashes of the host, and of the host with its token.
std::pair<size_t, size_t> proxied_client_of(const RequestHead& head) {
  std::string_view host, token;
  for (const auto& [name, value] : head.headers) {
    if (name == TrustedProxies::kHeader) host = value;
    if (name == "token" || name == "authorization") token = value;
  }
  if (host.empty()) return {0, 0};
  return {keyed_hash(host, std::string_view()) | 1, keyed_hash(host, token) | 1};
}

// kvctl uses gRPC's library for C. It must reach a member without a quorum, for a diagnosis or a backup.
bool is_of_grpc_core(const nghttp2_settings& settings) {
  constexpr int32_t kAllowTrueBinaryMetadata = 0xfe03;  // gRFC G1
  return std::ranges::count(std::span(settings.iv, settings.niv), kAllowTrueBinaryMetadata,
                            &nghttp2_settings_entry::settings_id) > 0;
}

}  // namespace

void RequestHead::clear() {
  for (std::string* text :
       {&method, &path, &authority, &content_type, &timeout, &encoding, &accept_encoding, &user_agent}) {
    text->clear();
  }
  headers.clear();
}

void NgHttp2Session::receive(std::string_view bytes) {
  if (dying_) return;
  const MemoryAccount::Burst burst(memory_);
  last_receive_ms_ = thread().now_ms();
  size_t resets = scanner_.filter(bytes, [this](std::string_view frames) {
    if (dying_) return;
    const ssize_t taken = nghttp2_session_mem_recv(session_, bytes_of(frames), frames.size());
    // Not HTTP/2, or a flood that nghttp2 itself has noticed. (Violations of the protocol are not errors here:
    // nghttp2 queues the GOAWAY and then wants no more.)
    if (taken < 0) die(taken == NGHTTP2_ERR_FLOODED ? NGHTTP2_ENHANCE_YOUR_CALM : NGHTTP2_PROTOCOL_ERROR, "");
  });
  for (; resets > 0; --resets) count_reset();
  if (const uint64_t head = scanner_.unfinished_head(); head != std::exchange(timed_head_, head)) {
    header_timer_.cancel();
    if (head != 0) thread().timers().set(header_timer_, thread().now_ms() + core_->options.header_timeout_ms);
  }
  count_own_memory();
  was_crowded_ = crowded();
  if (unreturned_bytes_ > 0) {
    nghttp2_session_consume_connection(session_, std::exchange(unreturned_bytes_, 0));
  }
  host_.want_write();
}

// nghttp2 forgets closed streams here (their memory is the price of RFC 7540's priorities, which are hardly used), and
// then ignores what a client sends on them. A client that opens one again is broken or hostile (RFC 9113, 5.1); one
// that sends trailers because it could not yet know that we had reset the stream is neither.
int NgHttp2Session::on_begin_frame(const nghttp2_frame_hd& head) {
  if (head.stream_id != 0) readiness_timer_.cancel();
  switch (head.type) {
    case NGHTTP2_DATA: data_bytes_left_ = head.length; break;
    case NGHTTP2_HEADERS:
      if (head.stream_id <= last_opened_ && head.stream_id % 2 == 1 && !forgiven(head.stream_id) &&
          nghttp2_session_find_stream(session_, head.stream_id) == nullptr) {
        die(NGHTTP2_STREAM_CLOSED, "frame on a closed stream");
      }
      break;
    case NGHTTP2_PRIORITY:
      if (head.stream_id == 0) die(NGHTTP2_PROTOCOL_ERROR, "priority of stream 0");
      [[fallthrough]];
    case NGHTTP2_CONTINUATION:
      if (!control_frames_.allow(thread().now_ms())) die(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_control_frames");
      break;
    default: break;
  }
  return dying_ ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

bool NgHttp2Session::forgiven(int32_t id) const {
  return id <= forgiven_up_to_ || std::find(forgiven_.begin(), forgiven_.end(), id) != forgiven_.end();
}

void NgHttp2Session::forgive(int32_t id) {
  if (forgiven(id)) return;
  forgiven_.push_back(id);
  if (forgiven_.size() <= kForgivenStreams) return;
  forgiven_up_to_ = std::max(forgiven_up_to_, forgiven_.front());
  forgiven_.pop_front();
}

int NgHttp2Session::on_invalid_frame(const nghttp2_frame& frame) {
  forget_head();
  // nghttp2 resets the stream, or refuses to open it.
  if (frame.hd.stream_id > 0) {
    forgive(frame.hd.stream_id);
    last_opened_ = std::max(last_opened_, frame.hd.type == NGHTTP2_HEADERS ? frame.hd.stream_id : 0);
    count_reset();
  }
  return dying_ ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

void NgHttp2Session::forget_head() {
  // The buffers of a short head serve the next one. Those of a long one are counted nowhere.
  constexpr size_t kKeptBytes = 2 << 10;
  if (std::exchange(head_bytes_, 0) > kKeptBytes) (void)std::exchange(head_, {});
  head_.clear();
}

int NgHttp2Session::on_begin_headers(const nghttp2_frame& frame) {
  forget_head();
  head_is_request_ = frame.headers.cat == NGHTTP2_HCAT_REQUEST;
  if (head_is_request_) last_opened_ = frame.hd.stream_id;
  rules_.begin(head_is_request_ ? HeadRules::Block::kHead : HeadRules::Block::kTrailers);
  return 0;
}

int NgHttp2Session::on_header(const nghttp2_frame&, std::string_view name, std::string_view value) {
  constexpr size_t kFieldOverhead = 32;  // as SETTINGS_MAX_HEADER_LIST_SIZE counts
  head_bytes_ += name.size() + value.size() + kFieldOverhead;
  if (head_bytes_ > core_->options.max_header_bytes) {
    if (head_bytes_ > core_->options.max_header_bytes * kHeaderBombFactor) {
      die(NGHTTP2_ENHANCE_YOUR_CALM, "header_bomb");
      return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    return 0;  // open_stream() refuses
  }
  if (!rules_.field(name, value)) return 0;  // on_frame() refuses
  if (!head_is_request_) return 0;           // trailers of a request mean nothing to gRPC

  std::string* known = nullptr;
  if (name[0] == ':') {
    if (name == ":method") known = &head_.method;
    if (name == ":path") known = &head_.path;
    if (name == ":authority") known = &head_.authority;
    if (known == nullptr) return 0;
  } else if (name == "content-type") {
    known = &head_.content_type;
  } else if (name == "user-agent") {
    known = &head_.user_agent;
  } else if (name == "te") {
    return 0;
  } else if (name.starts_with("grpc-")) {
    const std::string_view rest = name.substr(5);
    if (rest == "timeout") known = &head_.timeout;
    if (rest == "encoding") known = &head_.encoding;
    if (rest == "accept-encoding") known = &head_.accept_encoding;
  }
  if (known != nullptr) {
    known->assign(value);
  } else {
    head_.headers.emplace_back(name, value);
  }
  return 0;
}

int NgHttp2Session::on_data_chunk(int32_t id, uint8_t flags, std::string_view bytes) {
  unreturned_bytes_ += bytes.size();
  Http2Stream* const stream = find(id);
  if (stream == nullptr) {  // refused: the rest of its body is dropped
    nghttp2_session_consume_stream(session_, id, bytes.size());
    return 0;
  }
  // The flag alone is only a promise: the rest of its frame, or its padding, may never come.
  data_bytes_left_ -= bytes.size();
  if ((flags & NGHTTP2_FLAG_END_STREAM) != 0 && data_bytes_left_ == 0) stream->ending_ = true;
  stream->received_ += static_cast<int64_t>(bytes.size());
  if (stream->promised_ >= 0 && stream->received_ > stream->promised_) {
    malformed(id);
  } else {
    stream->on_data(bytes);
  }
  return dying_ ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

int NgHttp2Session::on_frame(const nghttp2_frame& frame) {
  const bool ends = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  bool control = false;
  switch (frame.hd.type) {
    case NGHTTP2_HEADERS:
      if (!rules_.end(ends)) {
        malformed(frame.hd.stream_id);
      } else if (head_is_request_) {
        open_stream(frame.hd.stream_id, ends);
      } else {
        on_request_end(frame.hd.stream_id);
      }
      forget_head();
      break;
    case NGHTTP2_DATA:
      if (ends) {
        on_request_end(frame.hd.stream_id);
      } else {
        control = frame.hd.length == 0;  // an empty frame that ends nothing only costs work
      }
      break;
    case NGHTTP2_RST_STREAM:
      // Also counts if the answer was made but not read. To end a stream of answers, such as a watch, is normal.
      if (const Http2Stream* stream = find(frame.hd.stream_id);
          stream != nullptr && (!stream->answered_ || (!stream->in_pieces_ && stream->held_answer_ > 0)))
        count_reset();
      break;
    case NGHTTP2_PING:
      if ((frame.hd.flags & NGHTTP2_FLAG_ACK) == 0) {
        control = !sent_since_ping_;  // see on_ping()
        on_ping();
      } else if (answers_drain_ping(frame)) {
        finish_drain();
      } else {
        on_upload_pong(view(frame.ping.opaque_data, sizeof frame.ping.opaque_data));
      }
      break;
    case NGHTTP2_SETTINGS:
      control = (frame.hd.flags & NGHTTP2_FLAG_ACK) == 0;  // nghttp2 accepts only those that we have asked for
      if (is_of_grpc_core(frame.settings)) readiness_timer_.cancel();
      if (!control && --unacknowledged_settings_ == 0) widen_when_calm();
      break;
    case NGHTTP2_PRIORITY: control = true; break;
    default: break;
  }
  if (control && !control_frames_.allow(thread().now_ms())) die(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_control_frames");
  return dying_ ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

void NgHttp2Session::on_request_end(int32_t id) {
  Http2Stream* const stream = find(id);
  if (stream == nullptr) return;
  stream->ending_ = true;
  if (stream->upload_waits_) admit_upload(*stream);
  if (stream->promised_ >= 0 && stream->received_ != stream->promised_) return malformed(id);
  stream->on_end();
}

void NgHttp2Session::malformed(int32_t id) {
  forgive(id);
  count_reset();
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, NGHTTP2_PROTOCOL_ERROR);
  if (Http2Stream* const stream = find(id)) end_stream(*stream);
}

int NgHttp2Session::on_stream_closed(int32_t id) {
  if (nghttp2_session_get_stream_remote_close(session_, id) == 0) forgive(id);
  Http2Stream* const stream = find(id);
  if (stream == nullptr) return 0;
  end_stream(*stream);
  last_stream_ms_ = thread().now_ms();
  return 0;
}

// Counts streams that a client resets, and those that we reset because of what it sent: both waste work already
// begun (CVE-2023-44487, CVE-2025-8671).
void NgHttp2Session::count_reset() {
  if (!resets_.allow(thread().now_ms())) die(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_resets");
}

void NgHttp2Session::on_ping() {
  const int64_t now_ms = thread().now_ms();
  const int64_t since_ms = now_ms - std::exchange(last_ping_ms_, now_ms);
  // A client may ping after each answer, to measure the path (gRPC's bandwidth estimator does).
  if (std::exchange(sent_since_ping_, false)) {
    ping_strikes_ = 0;
    return;
  }
  // etcd has this rule only without TLS, so clients rely on its absence. The limit on control frames remains.
  if (host_.secure()) return;
  if (since_ms >= (open_streams_ > 0 ? core_->options.keepalive_min_time_ms : kLonelyPingMs)) return;
  if (++ping_strikes_ > kMaxPingStrikes) die(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings");
}

void NgHttp2Session::on_slow_headers() { die(NGHTTP2_ENHANCE_YOUR_CALM, "slow_headers"); }

void NgHttp2Session::open_stream(int32_t id, bool ended) {
  if (dying_) return;
  if (id > last_served_) {
    // This tells the client that the stream was not processed, so it sends the request again elsewhere, even a write.
    // nghttp2 itself refuses such streams only once the GOAWAY has been sent.
    forgive(id);
    nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, NGHTTP2_REFUSED_STREAM);
    return;
  }
  const bool grpc = is_grpc(head_.content_type);
  if (head_bytes_ > core_->options.max_header_bytes) {
    const Status status(Code::kResourceExhausted, "grpc: received header list larger than max " +
                                                      std::to_string(core_->options.max_header_bytes));
    return grpc ? refuse_grpc(id, status) : refuse(id, std::array{HeaderField{":status", "431", true}});
  }

  constexpr ptrdiff_t kCopiesOfGrpcHead = 2;  // as metadata, and as the token
  const auto head_bytes =
      static_cast<ptrdiff_t>(head_bytes_) * (grpc ? kCopiesOfGrpcHead : HttpRequest::kCopiesOfHead) +
      static_cast<ptrdiff_t>(core_->options.handler_bytes);
  const Origin from = core_->options.trusted_proxies.origin_of(peer(), head_.headers).value_or(origin());
  // While calls of closed connections pile up, closing more of them frees nothing. So fewer calls may begin.
  constexpr size_t kFewStreams = 8;
  const bool has_pile = core_->is_tight && core_->left_behind->is_piling_up() && !host_.client()->has_priority;
  streams_before_pile_ = has_pile ? std::min(streams_before_pile_, open_streams_) : open_streams_;
  const bool adds_to_pile = open_streams_ >= streams_before_pile_ + kFewStreams;
  if (adds_to_pile || held_requests_ + head_bytes + static_cast<ptrdiff_t>(open_streams_) * kStreamBytes > max_held() ||
      core_->left_behind->refuses(from, *host_.client(), static_cast<size_t>(head_bytes))) {
    // A few bytes can name a long head, again and again (HPACK's table).
    return grpc ? refuse_grpc(id, server::errors::connection_full())
                : refuse(id, std::array{HeaderField{":status", "429", true}});
  }

  const auto [proxied_host, proxied_client] = proxied_client_of(head_);
  Http2Stream* stream = nullptr;
  if (grpc) {
    Result<Http2Stream*> made = open_grpc_call(core_, *this, head_);
    if (!made.ok()) return refuse_grpc(id, made.status(), head_.method == "POST" ? 200 : 405);
    stream = *made;
  } else if (head_.method == "POST" && core_->find_method(head_.path) != nullptr) {
    return refuse(id, std::array{HeaderField{":status", "415", true}});
  } else {
    stream = open_http2_exchange(core_, *this, head_);
  }
  attach(*stream, id);
  stream->origin_ = from;
  stream->proxied_host_ = proxied_host;
  stream->proxied_client_ = proxied_client;
  held_heads_ += stream->head_bytes_ = head_bytes;
  (void)hold_request(*stream, head_bytes);  // as long as it is open: its call has the head's fields
  stream->ending_ = ended;
  stream->promised_ = rules_.content_length();
  stream->on_start();
  // The stream may be gone already only if its connection is, which does not happen inside a callback.
  if (ended) stream->on_end();
}

// A few bytes can name a long head, and a refused stream counts towards no other limit.
bool NgHttp2Session::allow_refusal() {
  if (!control_frames_.allow(thread().now_ms())) die(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_refused_requests");
  return !dying_;
}

void NgHttp2Session::refuse_grpc(int32_t id, const Status& status, int http_status) {
  if (!allow_refusal()) return;
  const std::string code = std::to_string(static_cast<int>(status.code()));
  // The text may repeat the client's path. A client that does not read gets only its beginning.
  constexpr size_t kUnreadBytes = 64 << 10, kShortTextBytes = 64;
  const std::string text =
      percent_encode(status.text().substr(0, queued_refusal_bytes_ > kUnreadBytes ? kShortTextBytes : SIZE_MAX));
  const std::string http = std::to_string(http_status);
  const std::array fields{HeaderField{":status", http}, HeaderField{"content-type", "application/grpc", true},
                          HeaderField{"grpc-status", code}, HeaderField{"grpc-message", text},
                          HeaderField{"grpc-accept-encoding", kAcceptEncoding, true}};
  refuse(id, fields);
}

}  // namespace kv::api
