#include "api/net/http_exchange.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "api/net/router.h"
#include "base/check.h"
#include "base/free_memory.h"

namespace kv::api {
namespace {

// The budget counts the size of a piece, which may have grown to twice that. The spare pages of a long one take no
// memory.
void trim(std::string& piece) {
  constexpr size_t kLongBytes = 4 << 20;
  if (piece.size() <= kLongBytes && piece.capacity() - piece.size() > piece.size() / 8) piece.shrink_to_fit();
}

// Collects the body for a handler that wants it whole.
class Collector : public std::enable_shared_from_this<Collector> {
 public:
  Collector(std::shared_ptr<HttpExchange> exchange, const Route& route, size_t limit)
      : exchange_(std::move(exchange)), route_(route), limit_(limit) {}

  void begin() {
    if (promised_bytes() > limit_) return refuse_length();
    exchange_->on_body = [self = shared_from_this()](std::string_view piece) { self->on_body(piece); };
    exchange_->on_body_end = [self = shared_from_this()] { self->on_end(); };
  }

 private:
  size_t promised_bytes() const {
    const std::string_view length = exchange_->request().header("content-length");
    size_t bytes = 0;
    std::from_chars(length.data(), length.data() + length.size(), bytes);
    return bytes;
  }

  void on_body(std::string_view piece) {
    if (refused_) return;
    body_ += piece;
    const bool held = exchange_->hold_body(static_cast<ptrdiff_t>(piece.size()));
    if (body_.size() > limit_) return refuse_length();
    if (!held) refuse(429, "etcdserver: too many requests");
  }

  void on_end() {
    if (refused_) return;
    auto request = std::make_shared<HttpRequest>(exchange_->request());
    request->body = std::move(body_);
    request->exchange = exchange_;
    route_.handler(std::move(request),
                   [exchange = exchange_](HttpResponse response) { exchange->respond(std::move(response)); });
  }

  void refuse_length() { refuse(413, "request body is too large"); }
  void refuse(int status, std::string_view text) {
    refused_ = true;
    free_memory(body_);
    exchange_->respond(route_.format_refusal(status, text));
  }

  const std::shared_ptr<HttpExchange> exchange_;
  const Route& route_;  // the server keeps it
  const size_t limit_;
  std::string body_;
  bool refused_ = false;
};

}  // namespace

std::string_view HttpRequest::header(std::string_view name) const {
  for (const auto& [key, value] : headers) {
    if (key == name) return value;
  }
  return {};
}

OpenExchange::OpenExchange(std::shared_ptr<ServerCore> core, IoThread& thread, std::shared_ptr<WorkLine> line,
                           std::shared_ptr<HttpRequest> request, std::shared_ptr<const StreamRoom> room)
    : core_(std::move(core)),
      thread_(thread.shared_from_this()),
      line_(std::move(line)),
      request_(std::move(request)),
      waiters_(queued_bytes_, over_, std::move(room)) {}

void OpenExchange::begin() {
  if (std::optional<HttpResponse> refused = core_->access.refuse(*request_)) return respond(*std::move(refused));
  if (!escapes_are_whole(request_->path)) return respond({.status = 400, .body = "400 Bad Request"});
  core_->access.add_headers(*request_, access_headers_);
  if (request_->method == "OPTIONS") return respond({.content_type = ""});  // a browser's preflight request
  const RouteMatch match = find_route(core_->routes, request_->method, request_->path);
  if (match.route == nullptr) return respond(no_route(match));
  if (match.route->stream) {
    streaming_ = true;
    return match.route->stream(shared_from_this());
  }
  std::make_shared<Collector>(shared_from_this(), *match.route, core_->options.max_request_bytes)->begin();
}

// ---- Input

void OpenExchange::deliver_body(std::string_view piece) {
  if (!over_.load(std::memory_order_relaxed) && on_body && !piece.empty()) on_body(piece);
}

void OpenExchange::deliver_end() {
  if (std::exchange(end_told_, true) || over_.load(std::memory_order_relaxed)) return;
  if (on_body_end) on_body_end();
}

void OpenExchange::resume_reading() {
  if (paused_.exchange(false, std::memory_order_relaxed)) read_later();
}

void OpenExchange::read_later() {
  line_.post([self = shared_from_this()] {
    if (!self->paused()) self->read_again();
  });
}

// ---- Output

void OpenExchange::respond(HttpResponse response) {
  bool wake_it = false;
  {
    const std::lock_guard lock(mutex_);
    if (ended_ || started_) return;
    started_ = ended_ = true;
    queued_bytes_.fetch_add(response.body.size(), std::memory_order_relaxed);
    response.headers.insert(response.headers.end(), access_headers_.begin(), access_headers_.end());
    add_in_transit(response.body.size());
    written_.head = std::move(response);
    written_.whole = written_.ended = true;
    wake_it = !std::exchange(woken_, true);
  }
  over_.store(true, std::memory_order_release);
  wake(wake_it);
}

bool OpenExchange::start(HttpResponse head) {
  trim(head.body);
  bool wake_it = false;
  {
    const std::lock_guard lock(mutex_);
    if (ended_) return false;
    KV_CHECK(!std::exchange(started_, true), "an answer is started once");
    if (!head.body.empty()) {
      queued_bytes_.fetch_add(head.body.size(), std::memory_order_relaxed);
      add_in_transit(head.body.size());
      written_.pieces.push_back(std::exchange(head.body, {}));
    }
    head.headers.insert(head.headers.end(), access_headers_.begin(), access_headers_.end());
    written_.head = std::move(head);
    wake_it = !std::exchange(woken_, true);
  }
  wake(wake_it);
  return true;
}

bool OpenExchange::write(std::string piece) {
  if (over_.load(std::memory_order_acquire)) return false;
  trim(piece);
  bool wake_it = false;
  {
    const std::lock_guard lock(mutex_);
    if (ended_) return false;
    KV_CHECK(started_, "an answer begins with its head");
    if (piece.empty()) return true;
    queued_bytes_.fetch_add(piece.size(), std::memory_order_relaxed);
    add_in_transit(piece.size());
    written_.pieces.push_back(std::move(piece));
    wake_it = !std::exchange(woken_, true);
  }
  wake(wake_it);
  return true;
}

void OpenExchange::end(bool broken_off) {
  bool wake_it = false;
  {
    const std::lock_guard lock(mutex_);
    if (ended_) return;
    ended_ = written_.ended = true;
    written_.broken_off = broken_off || !started_;  // without a head there is no answer
    wake_it = !std::exchange(woken_, true);
  }
  over_.store(true, std::memory_order_release);
  wake(wake_it);
}

void OpenExchange::add_in_transit(size_t bytes) {
  written_.bytes += bytes;
  if (in_transit_) {
    in_transit_->force(in_transit_->held() + bytes);
  } else if (!thread_->is_current()) {
    in_transit_ = count_in_transit(&core_->memory, written_.bytes);  // short pieces add up
  }
}

void OpenExchange::wake(bool needed) {
  if (!needed) return;
  if (thread_->is_current()) return output_ready();
  thread_->post([self = shared_from_this()] { self->output_ready(); });
}

OpenExchange::Output OpenExchange::take() {
  const std::lock_guard lock(mutex_);
  woken_ = false;
  in_transit_.reset();
  return std::exchange(written_, {});
}

void OpenExchange::release(size_t bytes) {
  queued_bytes_.fetch_sub(bytes);
  if (waiters_.is_due()) room_again();
}

void OpenExchange::on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) {
  waiters_.add(below_bytes, std::move(ready));
}

// ---- The end

void OpenExchange::call_after(int64_t ms, absl::AnyInvocable<void()> due) {
  if (over_.load(std::memory_order_relaxed)) return;
  alarm_.due = std::move(due);
  thread_->timers().set(alarm_, thread_->now_ms() + ms);
}

bool OpenExchange::ended() const {
  const std::lock_guard lock(mutex_);
  return ended_;
}

HttpResponse OpenExchange::refusal(int status, std::string_view text) const {
  return refusal_of(core_->routes, *request_, status, text);
}

bool OpenExchange::refuse(int status, std::string_view text) {
  bool ours = false;
  bool begun = false;
  {
    const std::lock_guard lock(mutex_);
    ours = !ended_;
    begun = started_;
  }
  if (!begun) respond(refusal(status, text));
  if (ours) let_go(/*tell_handler=*/true);
  return !begun;
}

bool OpenExchange::tell_of_stop() {
  const auto tell = std::exchange(on_server_stop, nullptr);
  if (tell) tell();
  return tell != nullptr;
}

void OpenExchange::read_apart(absl::AnyInvocable<void()> work) {
  parse_ticket_ = core_->parser.push({request_->connection, request_->origin, request_->client->user}, std::move(work));
}

void OpenExchange::room_again() {
  if (has_time()) return waiters_.run();
  if (waiters_.put_off()) line_.post([self = shared_from_this()] { self->waiters_.run(); });
}

void OpenExchange::close() {
  bool ended_before = false;
  {
    const std::lock_guard lock(mutex_);
    ended_before = std::exchange(ended_, true);
    written_ = {};
    in_transit_.reset();
  }
  let_go(!ended_before);
  line_.leave();
  if (const uint64_t ticket = parse_ticket_) core_->parser.drop(request_->connection, ticket);
  alarm_.cancel();
  alarm_.due = nullptr;
  on_body = nullptr;
  on_body_end = nullptr;
  if (const auto tell = std::exchange(on_closed, nullptr)) tell();
}

void OpenExchange::let_go(bool tell_handler) {
  const auto self = shared_from_this();
  over_.store(true, std::memory_order_release);
  // The callbacks hold the handler's state, which holds this. The one that may be on the stack stays until close().
  auto tell = std::exchange(on_cancel, nullptr);
  on_server_stop = nullptr;
  if (tell_handler && tell) tell();
  waiters_.run();
}

}  // namespace kv::api
