#include "proxy/upstream/link.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <charconv>
#include <deque>
#include <map>
#include <optional>
#include <utility>

#include "api/net/io/socket.h"
#include "api/net/wire/escapes.h"

namespace kv::proxy {

namespace asio = boost::asio;
using boost::system::error_code;

namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr milliseconds kLookEvery{100};
constexpr milliseconds kNewExchangeQuiet{500};
constexpr milliseconds kAskForLeaderEvery{1000};
// An election is no reason to leave: the next member may be the old leader.
constexpr milliseconds kLongestElection{3000};
constexpr milliseconds kProbeAnsweredWithin{1500};
constexpr milliseconds kPongWithin{6000};
constexpr size_t kChunkBytes = 64 << 10;  // of one read or write
constexpr int kChunksInTurn = 4;          // then other links are served
constexpr size_t kUnsentFramesMax = 32;   // in nghttp2's queue
// The windows of the streams limit what arrives.
constexpr int32_t kConnectionWindow = 1 << 30;
constexpr uint32_t kLastStream = 1U << 30;

std::string_view text_of(const uint8_t* data, size_t size) { return {reinterpret_cast<const char*>(data), size}; }

nghttp2_nv header(std::string_view name, std::string_view value) {
  // nghttp2 asks for non-const, and copies.
  const auto bytes = [](std::string_view text) { return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data())); };
  // The clients share HPACK's table, in which one could guess another's token (RFC 7541, 7.1).
  const bool is_kept = name != "token" && name != "grpc-timeout";
  return {bytes(name), bytes(value), name.size(), value.size(),
          static_cast<uint8_t>(is_kept ? NGHTTP2_NV_FLAG_NONE : NGHTTP2_NV_FLAG_NO_INDEX)};
}

// grpc-timeout has eight digits at most.
std::string timeout_text(milliseconds timeout) {
  constexpr int64_t kMost = 99'999'999;
  if (timeout.count() <= kMost) return std::to_string(timeout.count()) + "m";
  return std::to_string(std::min(timeout.count() / 1000 + 1, kMost)) + "S";
}

// What a member has sent in its headers and trailers.
struct AnswerHead {
  void take(std::string_view name, std::string_view value) {
    if (name == ":status") std::from_chars(value.begin(), value.end(), http_status);
    if (name == "grpc-status" && std::from_chars(value.begin(), value.end(), code.emplace(UINT_MAX)).ptr != value.end())
      code = UINT_MAX;
    std::string bad;
    if (name == "grpc-message") text = api::unescape(value, false, &bad).value_or(std::string(value));
  }

  Status status() const {
    if (code == 0U) return {};
    if (code)
      return {*code <= static_cast<unsigned>(Code::kUnauthenticated) ? static_cast<Code>(*code) : Code::kUnknown, text};
    return {code_of_http_status(),
            "the member's answer has no gRPC status, and HTTP status " + std::to_string(http_status)};
  }

  // As in gRPC's "HTTP to gRPC Status Code Mapping". Such answers come from a load balancer.
  Code code_of_http_status() const {
    switch (http_status) {
      case 400: return Code::kInternal;
      case 401: return Code::kUnauthenticated;
      case 403: return Code::kPermissionDenied;
      case 404: return Code::kUnimplemented;
      case 429:
      case 502:
      case 503:
      case 504: return Code::kUnavailable;
      default: return Code::kUnknown;
    }
  }

  int http_status = 0;
  std::optional<unsigned> code;
  std::string text;
};

Status status_of_reset(uint32_t error) {
  const std::string text = std::string("the member has reset the call: ") + nghttp2_http2_strerror(error);
  switch (error) {
    case NGHTTP2_REFUSED_STREAM: return {Code::kUnavailable, text};
    case NGHTTP2_CANCEL: return {Code::kCanceled, text};
    case NGHTTP2_ENHANCE_YOUR_CALM: return {Code::kResourceExhausted, text};
    default: return {Code::kInternal, text};
  }
}

// A health check that asks for a leader. It needs no login. Any answer is a sign of life, also a refusal.
struct Probe final : Exchange::Listener {
  void on_long_message(size_t) override { exchange.lock()->abort({}); }
  void on_message(std::string) override { exchange.lock()->read_on(); }
  void on_end(const Status& status, bool) override {
    found_no_leader = status.text().starts_with("etcdserver: no leader");
  }

  std::weak_ptr<Exchange> exchange;
  bool found_no_leader = false;
};

class Http2Link final : public Link, public Exchange::Wire, public std::enable_shared_from_this<Http2Link> {
 public:
  Http2Link(asio::io_context& io, MemberAddress& address, const Options& options, std::function<void()> on_change)
      : io_(io), address_(address), options_(options), on_change_(std::move(on_change)) {}

  void connect() {
    connect_to(io_, address_, [self = shared_from_this()](Result<std::unique_ptr<api::Socket>> socket) {
      socket.ok() ? self->begin_session(*std::move(socket)) : self->close(socket.status().text());
    });
  }

  State state() const override { return state_; }
  const std::string& failure() const override { return failure_; }
  bool take_no_leader() override {
    if (!no_leader_since_ || !probe_->found_no_leader || probed_at_ - *no_leader_since_ < kLongestElection)
      return false;
    no_leader_since_.reset();
    probe_->found_no_leader = false;
    return true;
  }
  size_t exchanges_max() const override {
    if (!session_) return 1;
    return std::max(1U, nghttp2_session_get_remote_settings(session_.get(), NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS));
  }
  size_t exchanges() const override {
    return streams_.size() + queued_.size() - static_cast<size_t>(std::ranges::count_if(queued_, has_ended));
  }

  // nghttp2 has a queue too, but that keeps the heads of cancelled calls until their turn has come.
  void start(const std::shared_ptr<Exchange>& exchange) override {
    if (queued_.empty() && may_submit()) {
      submit(exchange);
      return ask_for_leader();
    }
    std::erase_if(queued_, [](const auto& one) { return one.expired(); });
    queued_.push_back(exchange);
    if (streams_.size() < exchanges_max()) await_answer();
  }

  // Ends all exchanges with Unavailable and this text.
  void close(const std::string& why) override {
    if (std::exchange(is_over_, true)) return;
    const auto self = shared_from_this();
    retire(why);
    if (socket_) socket_->close();
    timer_.cancel();
    submit_queued();
    for (const auto& [id, stream] : std::exchange(streams_, {})) {
      if (!stream.has_status) stream.exchange->abort({Code::kUnavailable, why}, !stream.was_sent);
      stream.exchange->deliver();
    }
  }

  void has_output(int32_t id) override {
    if (is_over_) return;
    (void)nghttp2_session_resume_data(session_.get(), id);  // it fails if the stream does not wait for output
    work_soon();
  }

  void allow(int32_t id, size_t bytes) override {
    if (is_over_) return;
    const int32_t left = nghttp2_session_get_stream_local_window_size(session_.get(), id);
    if (left < 0 || static_cast<size_t>(left) > bytes / 2) return;
    (void)nghttp2_submit_window_update(session_.get(), NGHTTP2_FLAG_NONE, id, static_cast<int32_t>(bytes) - left);
    work_soon();
  }

  void reset(int32_t id) override {
    const auto found = streams_.find(id);
    if (found == streams_.end()) return;
    if (!found->second.closed_by)
      (void)nghttp2_submit_rst_stream(session_.get(), NGHTTP2_FLAG_NONE, id, NGHTTP2_CANCEL);
    streams_.erase(found);
    work_soon();
  }

 private:
  struct Stream {
    std::shared_ptr<Exchange> exchange;
    AnswerHead answer;
    bool was_sent = false;
    bool has_status = false;
    bool has_news = false;
    std::optional<uint32_t> closed_by;  // HTTP/2's error code
  };

  static bool has_ended(const std::weak_ptr<Exchange>& queued) {
    const auto exchange = queued.lock();
    return !exchange || exchange->is_over();
  }

  // Frames pile up while the member reads nothing.
  bool may_submit() const {
    return streams_.size() < exchanges_max() &&
           nghttp2_session_get_outbound_queue_size(session_.get()) < kUnsentFramesMax;
  }

  void await_answer() {
    if (!unanswered_since_) unanswered_since_ = steady_clock::now();
    look_later();
    work_soon();
  }

  void submit(const std::shared_ptr<Exchange>& exchange) {
    const Exchange::Head& head = exchange->head();
    std::vector<nghttp2_nv> fields = {header(":method", "POST"),
                                      header(":scheme", address_.tls ? "https" : "http"),
                                      header(":path", head.path),
                                      header(":authority", address_.authority),
                                      header("content-type", "application/grpc"),
                                      header("te", "trailers"),
                                      header("user-agent", "kvd-grpc-proxy")};
    const std::string timeout = timeout_text(head.timeout);
    if (head.timeout.count() > 0) fields.push_back(header("grpc-timeout", timeout));
    for (const auto& [name, value] : head.metadata) fields.push_back(header(name, value));
    const nghttp2_data_provider body{.source = {}, .read_callback = on_output};
    const int32_t id = nghttp2_submit_request(session_.get(), nullptr, fields.data(), fields.size(), &body, nullptr);
    if (id < 0) return exchange->abort({Code::kUnavailable, nghttp2_strerror(id)}, true);
    streams_[id].exchange = exchange;
    exchange->attach(weak_from_this(), id);
    if (nghttp2_session_get_next_stream_id(session_.get()) > kLastStream) retire("it has used up its stream ids");
    await_answer();
  }

  // Also sends them away from a link that is closed.
  void submit_queued() {
    while (!queued_.empty() && (state_ == State::kClosed || may_submit())) {
      const auto exchange = queued_.front().lock();
      queued_.pop_front();
      if (!exchange || exchange->is_over()) continue;
      state_ == State::kClosed ? exchange->abort({Code::kUnavailable, failure_}, true) : submit(exchange);
    }
  }

  void begin_session(std::unique_ptr<api::Socket> socket) {
    socket_ = std::move(socket);
    look_later();
    nghttp2_session_callbacks* callbacks = nullptr;
    nghttp2_option* option = nullptr;
    KV_CHECK(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&option) == 0, "out of memory");
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_before_frame_send_callback(callbacks, on_sending);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_closed);
    nghttp2_option_set_no_auto_window_update(option, 1);
#if NGHTTP2_VERSION_NUM >= 0x013200  // an error's text may end with a blank
    nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(option, 1);
#endif
    nghttp2_session* session = nullptr;
    KV_CHECK(nghttp2_session_client_new2(&session, callbacks, this, option) == 0, "out of memory");
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(option);
    session_.reset(session);
    const auto settings = std::to_array<nghttp2_settings_entry>(
        {{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
         {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, static_cast<uint32_t>(options_.window_bytes)}});
    (void)nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, settings.data(), settings.size());
    (void)nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0, kConnectionWindow);
    work();
  }

  // ---- nghttp2's callbacks. They only take notes: nghttp2 must not be entered again from here. ----

  static Http2Link& of(void* link) { return *static_cast<Http2Link*>(link); }

  // The stream, noted for deliver(). Null: it has been reset.
  Stream* with_news(int32_t id) {
    const auto found = streams_.find(id);
    if (found == streams_.end()) return nullptr;
    if (!std::exchange(found->second.has_news, true)) news_.push_back(id);
    return &found->second;
  }

  static ssize_t on_output(nghttp2_session*, int32_t id, uint8_t* into, size_t room, uint32_t* flags,
                           nghttp2_data_source*, void* link) {
    Stream* const stream = of(link).with_news(id);
    if (stream == nullptr) return NGHTTP2_ERR_DEFERRED;
    const size_t taken = stream->exchange->take_output(reinterpret_cast<char*>(into), room);
    const bool is_last = stream->exchange->has_sent_all();
    if (is_last) *flags |= NGHTTP2_DATA_FLAG_EOF;
    return taken == 0 && !is_last ? ssize_t{NGHTTP2_ERR_DEFERRED} : static_cast<ssize_t>(taken);
  }

  static int on_sending(nghttp2_session*, const nghttp2_frame* frame, void* link) {
    if (frame->hd.type != NGHTTP2_HEADERS) return 0;
    if (Stream* const stream = of(link).with_news(frame->hd.stream_id)) stream->was_sent = true;
    return 0;
  }

  static int on_header(nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name, size_t name_size,
                       const uint8_t* value, size_t value_size, uint8_t, void* link) {
    if (Stream* const stream = of(link).with_news(frame->hd.stream_id))
      stream->answer.take(text_of(name, name_size), text_of(value, value_size));
    return 0;
  }

  static int on_data(nghttp2_session* session, uint8_t, int32_t id, const uint8_t* data, size_t size, void* link) {
    (void)nghttp2_session_consume_connection(session, size);
    Stream* const stream = of(link).with_news(id);
    if (stream != nullptr && !stream->has_status) stream->exchange->receive(text_of(data, size));
    return 0;
  }

  static int on_frame(nghttp2_session*, const nghttp2_frame* frame, void* link) {
    const bool is_acknowledgement = (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0;
    // Only now does a new stream begin with our window.
    if (frame->hd.type == NGHTTP2_SETTINGS && is_acknowledgement && of(link).state_ == State::kConnecting)
      of(link).become(State::kReady);
    if (frame->hd.type == NGHTTP2_GOAWAY) {
      const std::string_view why = text_of(frame->goaway.opaque_data, frame->goaway.opaque_data_len).substr(0, 100);
      if (why == "too_many_pings")
        of(link).address_.ping_after = std::min<milliseconds>(2 * of(link).address_.ping_after, std::chrono::hours(2));
      of(link).retire("the member has closed the connection" + (why.empty() ? "" : ": " + std::string(why)));
    }
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
    Stream* const stream = of(link).with_news(frame->hd.stream_id);
    if (stream == nullptr || stream->has_status) return 0;
    // The body of an HTTP error is no gRPC.
    stream->has_status = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 || stream->answer.http_status > 200;
    if (stream->has_status) stream->exchange->receive_status(stream->answer.status());
    stream->answer.code.reset();  // only that of the trailers counts
    return 0;
  }

  static int on_closed(nghttp2_session*, int32_t id, uint32_t error, void* link) {
    if (Stream* const stream = of(link).with_news(id)) stream->closed_by = error;
    return 0;
  }

  // ---- input and output ----

  void work_soon() {
    if (std::exchange(works_soon_, true)) return;
    asio::post(io_, [self = shared_from_this()] {
      self->works_soon_ = false;
      self->write();
    });
  }

  // Both directions each time: TLS may need either for the other.
  void work() {
    read();
    write();
  }

  void read() {
    static thread_local std::vector<char> buffer(kChunkBytes);
    for (int chunks = 0; !is_over_; ++chunks) {
      if (chunks == kChunksInTurn) break;
      const api::Transfer got = socket_->read(buffer.data(), buffer.size());
      if (got.state == api::Transfer::State::kClosed || got.state == api::Transfer::State::kFailed) return broke();
      if (got.bytes > 0) receive({buffer.data(), got.bytes});
      if (!got.more) break;
    }
    if (is_over_ || std::exchange(waits_to_read_, true)) return;
    socket_->wait_readable([self = shared_from_this()] {
      self->waits_to_read_ = false;
      self->work();
    });
  }

  void receive(std::string_view bytes) {
    quiet_since_ = steady_clock::now();
    unanswered_since_.reset();
    asked_at_.reset();
    pinged_at_.reset();
    if (state_ == State::kSilent) become(State::kReady);
    const ssize_t taken =
        nghttp2_session_mem_recv(session_.get(), reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size());
    deliver();
    if (taken < 0) close(std::string("the member's HTTP/2 is not valid: ") + nghttp2_strerror(static_cast<int>(taken)));
  }

  void write() {
    for (int chunks = 0; !is_over_; ++chunks) {
      submit_queued();
      if (chunks == kChunksInTurn) return work_soon();
      if (output_.empty()) fill_output();
      if (is_over_) return;
      if (output_.empty() && !queued_.empty() && may_submit()) continue;  // it has only dropped cancelled heads
      if (output_.empty()) return close_if_done();
      const api::Transfer put = socket_->write(output_.data(), output_.size());
      if (put.state == api::Transfer::State::kWouldBlock) break;
      if (put.state != api::Transfer::State::kOk) {
        read();  // the member may have told why
        return broke();
      }
      output_.erase(0, put.bytes);
    }
    if (!is_over_) close_if_done();
    if (is_over_ || std::exchange(waits_to_write_, true)) return;
    socket_->wait_writable([self = shared_from_this()] {
      self->waits_to_write_ = false;
      self->work();
    });
  }

  void fill_output() {
    while (output_.size() < kChunkBytes) {
      const uint8_t* frame = nullptr;
      const ssize_t bytes = nghttp2_session_mem_send(session_.get(), &frame);
      if (bytes < 0) return close(nghttp2_strerror(static_cast<int>(bytes)));
      if (bytes == 0) break;
      output_.append(text_of(frame, static_cast<size_t>(bytes)));
    }
    deliver();
  }

  void deliver() {
    for (const int32_t id : std::exchange(news_, {})) {
      const auto found = streams_.find(id);
      if (found == streams_.end()) continue;
      Stream& stream = found->second;
      stream.has_news = false;
      const auto exchange = stream.exchange;
      const bool was_reset = stream.closed_by && !stream.has_status;
      const uint32_t error = stream.closed_by.value_or(0);
      const bool was_ignored = !stream.was_sent || (error == NGHTTP2_REFUSED_STREAM && stream.answer.http_status == 0);
      if (stream.closed_by) streams_.erase(found);
      exchange->deliver();
      if (was_reset) exchange->abort(status_of_reset(error), was_ignored);
    }
  }

  void close_if_done() {
    if (state_ == State::kClosed && streams_.empty()) return close(failure_);
    if (nghttp2_session_want_read(session_.get()) == 0)
      close(failure_.empty() ? "the member's HTTP/2 is not valid" + hint() : failure_);
  }

  void broke() {
    const std::string of_tls = state_ == State::kConnecting ? socket_->failure() : "";
    close(!of_tls.empty() ? "TLS: " + of_tls : !failure_.empty() ? failure_ : "the connection has ended" + hint());
  }

  std::string hint() const {
    if (state_ != State::kConnecting || address_.tls) return {};
    return "; if the member uses TLS, begin the endpoint with https://";
  }

  // ---- states and time ----

  void become(State state) {
    state_ = state;
    asio::post(io_, on_change_);
  }

  void retire(const std::string& why) {
    if (state_ == State::kClosed) return;
    failure_ = why;
    become(State::kClosed);
  }

  void look_later() {
    if (is_over_ || std::exchange(looks_later_, true)) return;
    timer_.expires_after(kLookEvery);
    timer_.async_wait([self = shared_from_this()](const error_code&) {
      self->looks_later_ = false;
      self->work();  // this thread may have been busy, and not the member
      if (!self->is_over_) self->look(steady_clock::now());
    });
  }

  void look(steady_clock::time_point now) {
    if (state_ == State::kConnecting) return now - quiet_since_ > kConnectWithin ? close("no answer") : look_later();
    if (streams_.empty() && queued_.empty()) return;
    if (pinged_at_ && now - *pinged_at_ > kPongWithin) return close("the member does not answer a ping");
    look_later();
    if (!pinged_at_ && now - quiet_since_ > address_.ping_after) {
      pinged_at_ = now;
      (void)nghttp2_submit_ping(session_.get(), NGHTTP2_FLAG_NONE, nullptr);
      work_soon();
    }
    if (options_.quiet.count() == 0 || state_ == State::kClosed) return;
    const bool is_due =
        unanswered_since_ ? now - *unanswered_since_ > kNewExchangeQuiet : now - quiet_since_ > options_.quiet;
    if (is_due && !asked_at_ && streams_.size() < exchanges_max()) {
      asked_at_ = now;
      send_probe(now);
    }
    if (asked_at_ && now - *asked_at_ > kProbeAnsweredWithin && state_ == State::kReady) fall_silent();
  }

  void ask_for_leader() {
    if (options_.quiet.count() == 0 || state_ != State::kReady || !may_submit()) return;
    const auto now = steady_clock::now();
    if (now - probed_at_ > kAskForLeaderEvery) send_probe(now);
  }

  void send_probe(steady_clock::time_point now) {
    const bool found_no_leader = probe_ && probe_->found_no_leader;
    no_leader_since_ = found_no_leader ? std::optional(no_leader_since_.value_or(probed_at_)) : std::nullopt;
    probed_at_ = now;
    if (const auto earlier = probe_ ? probe_->exchange.lock() : nullptr) earlier->abort({});
    probe_ = std::make_shared<Probe>();
    const auto exchange = std::make_shared<Exchange>(
        Exchange::Head{.path = "/grpc.health.v1.Health/Check", .metadata = {{"hasleader", "true"}}}, probe_);
    probe_->exchange = exchange;
    exchange->send(std::make_shared<const std::string>());
    exchange->close_output();
    submit(exchange);
  }

  // A write that was sent waits on: it can't be sent again, and may still be answered.
  void fall_silent() {
    become(State::kSilent);
    std::vector<std::shared_ptr<Exchange>> leaving;
    for (const auto& [id, stream] : streams_)
      if (stream.exchange->head().may_go_elsewhere) leaving.push_back(stream.exchange);
    for (const auto& one : queued_)
      if (const auto exchange = one.lock(); exchange && exchange->head().may_go_elsewhere) leaving.push_back(exchange);
    for (const auto& exchange : leaving) exchange->abort({Code::kUnavailable, "no sign of life from the server"});
  }

  asio::io_context& io_;
  MemberAddress& address_;
  const Options options_;
  const std::function<void()> on_change_;
  State state_ = State::kConnecting;
  bool is_over_ = false;  // the socket is closed
  std::string failure_;

  std::unique_ptr<api::Socket> socket_;
  std::unique_ptr<nghttp2_session, decltype(&nghttp2_session_del)> session_{nullptr, nghttp2_session_del};
  std::map<int32_t, Stream> streams_;
  std::deque<std::weak_ptr<Exchange>> queued_;  // until may_submit()
  std::vector<int32_t> news_;
  std::string output_;  // TLS must be given the same bytes again after a wait
  bool waits_to_read_ = false;
  bool waits_to_write_ = false;
  bool works_soon_ = false;

  asio::steady_timer timer_{io_};
  bool looks_later_ = false;
  steady_clock::time_point quiet_since_ = steady_clock::now();
  // These three are empty again when something arrives.
  std::optional<steady_clock::time_point> unanswered_since_;  // when the first exchange began
  std::optional<steady_clock::time_point> asked_at_;          // for a sign of life
  std::optional<steady_clock::time_point> pinged_at_;

  std::shared_ptr<Probe> probe_;  // the last one
  steady_clock::time_point probed_at_{};
  std::optional<steady_clock::time_point> no_leader_since_;  // by all earlier probes since then
};

}  // namespace

std::shared_ptr<Link> Link::dial(asio::io_context& io, MemberAddress& address, const Options& options,
                                 std::function<void()> on_change) {
  const auto link = std::make_shared<Http2Link>(io, address, options, std::move(on_change));
  link->connect();
  return link;
}

}  // namespace kv::proxy
