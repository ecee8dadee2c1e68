#include "api/net/http2_exchange.h"

#include <algorithm>
#include <cctype>
#include <cstring>
#include <list>
#include <string>
#include <utility>

#include "api/net/http_exchange.h"
#include "api/net/io/timer_wheel.h"
#include "api/net/router.h"
#include "base/free_memory.h"
#include "base/system/spent_pages.h"

namespace kv::api {
namespace {

class Http2Exchange final : public Http2Stream, public OpenExchange, private Timer {
 public:
  Http2Exchange(std::shared_ptr<ServerCore> core, Http2Session& session, std::shared_ptr<HttpRequest> request)
      : OpenExchange(std::move(core), session.thread(), session.work_line(), std::move(request),
                     session.stream_room()) {}

  void keep(std::shared_ptr<OpenExchange> self) { self_ = std::move(self); }

  void on_start() override {
    thread_->timers().set(*this, thread_->now_ms() + core_->options.body_timeout_ms);
    // A handler may answer at once.
    if (session()->may_answer(Http2Session::Work::kRead)) return begin();
    waits_for_room_ = true;
    session()->when_room(*this, Http2Session::Work::kRead, [self = std::static_pointer_cast<Http2Exchange>(self_)] {
      if (self->session() == nullptr || self->ended()) return;
      self->waits_for_room_ = false;
      self->begin();
      if (!self->paused()) self->read_on();
    });
  }

  // As in a gRPC call: posted work makes an answer.
  void post(absl::AnyInvocable<void()> work) override {
    thread_->post(
        [self = std::static_pointer_cast<Http2Exchange>(shared_from_this()), work = std::move(work)]() mutable {
          if (self->session() == nullptr) return self->thread_->run_when_free(std::move(work));
          self->session()->when_room(*self, Http2Session::Work::kRead, std::move(work));
        });
  }

  void on_data(std::string_view bytes) override {
    // One more byte may complete a long message, and one packet may have that byte for hundreds of streams.
    constexpr size_t kLongBodyBytes = 4 << 10;
    const bool continues_long_body = std::exchange(body_bytes_, body_bytes_ + bytes.size()) > kLongBodyBytes;
    const bool waits = waits_for_room_ || paused() || !backlog_.empty();
    const bool gives_way = !waits && continues_long_body && !thread_->has_time();
    if (!ended() && (waits || gives_way)) {
      if (gives_way) read_later();
      backlog_ += bytes;  // the window is returned as it is read
      if (hold_body(static_cast<ptrdiff_t>(bytes.size()))) return;
      const bool handler_waits = waits_for_room_ || paused();
      const bool told =
          handler_waits ? refuse(413, "too much unread data") : refuse(429, "etcdserver: too many requests");
      if (!told) break_off();
      return;
    }
    session()->consumed(*this, bytes.size());
    deliver_body(bytes);
  }

  void on_end() override {
    Timer::cancel();
    input_ended_ = true;
    if (backlog_.empty() && !waits_for_room_) end_body();
  }

  bool hold_body(ptrdiff_t bytes) override { return session() == nullptr || session()->hold_request(*this, bytes); }

  std::pair<size_t, Next> produce(char* into, size_t room) override {
    size_t made = 0;
    size_t freed = 0;
    while (made < room && !sending_.empty()) {
      std::string& first = sending_.front();
      const size_t n = std::min(room - made, first.size() - sent_of_first_);
      std::memcpy(into + made, first.data() + sent_of_first_, n);
      release_spent_pages(first, sent_of_first_, sent_of_first_ + n);
      made += n;
      sent_of_first_ += n;
      if (sent_of_first_ < first.size()) break;
      freed += first.size();
      sending_.pop_front();
      sent_of_first_ = 0;
    }
    if (freed > 0) session()->hold_answer(*this, -static_cast<ptrdiff_t>(freed));
    if (made > 0) release(made);
    if (!sending_.empty()) return {made, Next::kMore};
    return {made, all_taken_ ? Next::kEnd : Next::kWait};
  }

  void on_stop() override {
    if (!ended() && !tell_of_stop() && !head_sent_) refuse(503, "etcdserver: server stopped");
  }

  std::shared_ptr<void> on_closed() override {
    Timer::cancel();
    auto last = std::move(self_);
    sending_.clear();
    if (waits_for_room_) free_memory(backlog_);
    close();
    return last;
  }

 private:
  void on_timer() override {
    if (!head_sent_) refuse(408, "the request took too long");
  }

  void on_room() override { room_again(); }

  void read_again() override {
    if (session() != nullptr && !backlog_.empty()) read_on();
  }

  // Delivers what arrived while the handler did not read.
  void read_on() {
    if (const std::string bytes = std::exchange(backlog_, {}); !bytes.empty()) {
      if (!hold_body(-static_cast<ptrdiff_t>(bytes.size()))) return;
      session()->consumed(*this, bytes.size());
      deliver_body(bytes);
    }
    if (input_ended_ && backlog_.empty()) end_body();
  }

  // Most handlers answer now, and the ends of thousands of requests may arrive together.
  void end_body() {
    if (session() == nullptr || session()->may_answer(Http2Session::Work::kRead)) return deliver_end();
    session()->when_room(*this, Http2Session::Work::kRead,
                         [self = std::static_pointer_cast<Http2Exchange>(self_)] { self->deliver_end(); });
  }

  void output_ready() override {
    Output output = take();
    if (session() == nullptr || all_taken_) return;
    all_taken_ = output.ended;
    if (output.head && !output.whole) answer_in_pieces();
    if (output.broken_off) {
      sending_.clear();
      sent_of_first_ = 0;
      return session()->reset(*this);
    }
    if (output.head) send_head(*std::move(output.head), output.whole);
    if (bodiless_) return;
    size_t bytes = 0;
    for (std::string& piece : output.pieces) {
      bytes += piece.size();
      sending_.push_back(std::move(piece));
    }
    session()->resume(*this);
    if (bytes > 0) session()->hold_answer(*this, static_cast<ptrdiff_t>(bytes));
  }

  void send_head(HttpResponse head, bool whole) {
    head_sent_ = true;
    const std::string status = std::to_string(head.status);
    const std::string length = std::to_string(head.body.size());
    std::vector<HeaderField> fields{{":status", status}};
    if (!head.content_type.empty()) fields.push_back({"content-type", head.content_type});
    if (whole) fields.push_back({"content-length", length});
    for (auto& [name, value] : head.headers) {
      std::transform(name.begin(), name.end(), name.begin(), [](unsigned char c) { return std::tolower(c); });
      fields.push_back({name, value});
    }
    bodiless_ = request().method == "HEAD" || (whole && head.body.empty());
    if (bodiless_) {
      all_taken_ = true;  // whatever the handler still writes: it is told of the end when this has been sent
      return session()->respond_without_body(*this, fields);
    }
    session()->respond(*this, fields);
    if (head.body.empty()) return;
    const auto bytes = static_cast<ptrdiff_t>(head.body.size());
    sending_.push_back(std::move(head.body));
    session()->hold_answer(*this, bytes);
  }

  std::shared_ptr<OpenExchange> self_;
  std::string backlog_;    // received, and not delivered yet; at most a stream's window
  size_t body_bytes_ = 0;  // received so far
  bool input_ended_ = false;
  bool waits_for_room_ = false;     // not started yet: too much waits for this client
  std::list<std::string> sending_;  // a deque keeps memory for its greatest length
  size_t sent_of_first_ = 0;
  bool head_sent_ = false;
  bool bodiless_ = false;
  bool all_taken_ = false;  // nothing comes after `sending_`
};

}  // namespace

Http2Stream* open_http2_exchange(const std::shared_ptr<ServerCore>& core, Http2Session& session, RequestHead& head) {
  auto request = std::make_shared<HttpRequest>();
  request->method = head.method;
  std::tie(request->path, request->query) = split_target(head.path);
  request->headers = std::move(head.headers);
  head.headers.clear();
  request->headers.emplace_back("host", head.authority);
  if (!head.content_type.empty()) request->headers.emplace_back("content-type", head.content_type);
  if (!head.user_agent.empty()) request->headers.emplace_back("user-agent", head.user_agent);
  if (!head.timeout.empty()) request->headers.emplace_back("grpc-timeout", head.timeout);
  request->peer = core->options.trusted_proxies.client_of(session.peer(), request->headers);
  request->origin = session.origin();
  request->connection = session.connection();
  request->client = session.client();
  request->memory = &core->memory;
  request->secure = session.secure();
  request->has_certificate = session.has_certificate();
  const auto exchange = std::make_shared<Http2Exchange>(core, session, std::move(request));
  exchange->keep(exchange);
  return exchange.get();
}

}  // namespace kv::api
