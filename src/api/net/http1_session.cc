#include "api/net/http1_session.h"

#include <algorithm>
#include <boost/asio/buffer.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/status.hpp>
#include <boost/optional.hpp>
#include <cstdio>
#include <cstring>
#include <list>
#include <optional>
#include <string>
#include <utility>

#include <absl/strings/ascii.h>
#include "api/net/http_exchange.h"
#include "api/net/io/io_thread.h"
#include "api/net/io/timer_wheel.h"
#include "api/net/relief.h"
#include "api/net/router.h"
#include "api/net/wire/http1.h"
#include "api/net/wire/read_pace.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/system/spent_pages.h"

namespace kv::api {
namespace {

namespace http = boost::beast::http;
using boost::system::error_code;

constexpr size_t kMaxHeadLines = 1 + 256;   // a field takes some hundred bytes of memory, however short it is
constexpr size_t kMaxHeadBytes = 64 << 10;  // Beast throws for a field of this size
constexpr size_t kFirstLookBytes = 1 << 10;
constexpr size_t kMaxLineBytes = 8 << 10;      // of a chunk's head, and of the trailers
constexpr size_t kPipelinedBytes = 64 << 10;   // that are read ahead while a request is being answered
constexpr size_t kIdleBufferBytes = 16 << 10;  // capacity that an empty buffer may keep
constexpr std::string_view kEmptyChunkedBody = "0\r\n\r\n";

// Beast allows a line feed within quotes. A proxy may take it for the end of the line, and so see other requests.
auto check_chunk_extensions = [](uint64_t, boost::beast::string_view extensions, error_code& error) {
  if (extensions.find('\n') != extensions.npos) error = http::error::bad_chunk_extension;
};

std::string lower(std::string_view text) { return absl::AsciiStrToLower({text.data(), text.size()}); }

class Http1Session;

class Http1Exchange final : public OpenExchange {
 public:
  Http1Exchange(Http1Session& session, std::shared_ptr<ServerCore> core, IoThread& thread,
                std::shared_ptr<WorkLine> line, std::shared_ptr<HttpRequest> request)
      : OpenExchange(std::move(core), thread, std::move(line), std::move(request), nullptr), session_(&session) {}

  bool hold_body(ptrdiff_t bytes) override;

 private:
  friend class Http1Session;
  void output_ready() override;
  void read_again() override;

  Http1Session* session_;  // owned by the I/O thread; null once closed
  std::shared_ptr<void> left_behind_;
};

class Http1Session final : public Session, private Timer {
 public:
  Http1Session(std::shared_ptr<ServerCore> core, SessionHost& host)
      : core_(std::move(core)), host_(host), memory_(core_->memory) {
    memory_.add(kConnectionBytes);
    wait_for_request();
  }

  void receive(std::string_view bytes) override;
  bool wants_read() const override;
  bool end_of_input() override;
  size_t produce(char* into, size_t room) override;
  bool finished() const override { return closing_ && !exchange_ && sent_ == output_.size(); }
  bool idle() const override { return !exchange_ && input_.empty() && sent_ == output_.size(); }
  void drain() override;
  size_t held_bytes() const override { return static_cast<size_t>(memory_.held()); }
  size_t standing_bytes() const override { return exchange_ ? head_bytes_ + (body_seen_ ? input_.size() : 0) : 0; }
  size_t sending_bytes() const override { return output_bytes() + waiting_bytes_ + (head_ ? head_->body.size() : 0); }
  size_t passing_bytes() const override;
  size_t overdue_bytes() const override;
  void end_overdue() override { host_.give_up(); }
  std::string last_words(std::string_view why) const override;
  bool needs_last_words() const override;
  void end_calls() override;
  void disconnected() override;

  // For the exchange.
  void output_ready();
  void read_again();
  bool hold_body(ptrdiff_t bytes);

 private:
  static constexpr ptrdiff_t kConnectionBytes = 8 << 10;  // measured
  using Parser = http::request_parser<PieceBody>;

  struct BacklogTimer final : Timer {
    explicit BacklogTimer(Http1Session& s) : session(s) {}
    void on_timer() override { session.check_backlog(); }
    Http1Session& session;
  };

  void on_timer() override;
  void wait_for_request();
  // While we don't read, we would not notice that the client is gone. So the answer must move meanwhile.
  void watch_backlog();
  void check_backlog();
  void parse();
  // Ends the lines of the head at `from` with \r\n if they end with \n alone, as in requests that are typed by hand: Go
  // accepts those, and Beast does not (RFC 9112, 2.2). False: more of the head is needed first.
  bool complete_line_ends(size_t from);
  // The length of the head at the start of `input`, once it has ended. Continues where it stopped.
  std::optional<size_t> find_end_of_head(std::string_view input);
  // How much of the input at `from` the parser gets next. 0: more is needed first, or the request was refused.
  size_t next_piece_bytes(size_t from);
  void on_head();
  // Answers a request that can't be read any further. `head`: its head, while it has no exchange.
  void refuse(int status, std::string_view text, const HttpRequest* head = nullptr);
  // Moves what the exchange has written into output_, as much as may be sent next. False: there is nothing.
  bool refill();
  // The bytes of the pieces that are new.
  size_t take_output();
  void write_head(const HttpResponse& head, bool whole);
  void end_exchange();
  void close_exchange();
  // The bytes of the request or its answer, whichever waits for the client.
  // A longer body is moved here. The pages of its string that were never written take no memory.
  static constexpr size_t kCopiedBytesMax = 1 << 20;
  size_t output_bytes() const { return std::min(output_.capacity(), output_.size() + kCopiedBytesMax); }
  size_t unsent_bytes() const { return output_.size() - sent_ + waiting_bytes_ + (head_ ? head_->body.size() : 0); }
  // Whether the client reads a whole answer steadily, and no other waits for the memory.
  bool is_being_read() const;
  void count_memory();

  const std::shared_ptr<ServerCore> core_;
  SessionHost& host_;
  MemoryAccount memory_;
  const std::shared_ptr<WorkLine> work_line_ = host_.make_work_line();

  std::string input_;
  BacklogTimer backlog_timer_{*this};
  std::optional<Parser> parser_;
  size_t line_ = 0;   // where the last line begins in a head that has not ended, and
  size_t lines_ = 0;  // how many there are before it
  size_t looked_ = 0;
  bool head_seen_ = false;
  bool chunks_begun_ = false;
  bool body_seen_ = false;  // all of it
  bool switched_ = false;   // to another protocol: the rest of the input is the handler's
  bool parsing_ = false;
  std::string_view empty_line_;  // what may still be skipped after the last request
  bool draining_ = false;
  bool input_ended_ = false;
  bool deaf_ = false;     // what the client sends is now ignored
  bool closing_ = false;  // when all is sent
  bool gave_up_ = false;

  // The request that is being answered.
  std::shared_ptr<Http1Exchange> exchange_;
  Origin from_;            // its client, which a trusted proxy may name
  size_t head_bytes_ = 0;  // what its head takes, with all copies
  bool keep_alive_ = false;
  bool http10_ = false;
  bool chunked_ = false;
  bool bodiless_ = false;
  std::optional<HttpResponse> head_;
  bool whole_ = false;
  std::list<std::string> pieces_;  // a deque keeps memory for its greatest length
  size_t waiting_bytes_ = 0;       // of pieces_
  size_t longest_piece_ = 0;       // since pieces_ was last empty
  ptrdiff_t held_body_ = 0;        // that the handler keeps
  bool all_taken_ = false;         // nothing comes after `pieces_`
  bool broken_off_ = false;
  bool head_written_ = false;

  std::string output_;
  size_t sent_ = 0;
  ReadPace pace_;
  int64_t opened_ms_ = 0;      // when the request began
  int64_t began_ms_ = 0;       // the same, and later when its answer began, or the piece of it that is being sent
  size_t exchange_bytes_ = 0;  // of output_ that the exchange still counts
};

void Http1Exchange::output_ready() {
  if (session_ != nullptr) session_->output_ready();
}

bool Http1Exchange::hold_body(ptrdiff_t bytes) { return session_ == nullptr || session_->hold_body(bytes); }

void Http1Exchange::read_again() {
  if (session_ != nullptr) session_->read_again();
}

// ---- Input

void Http1Session::wait_for_request() {
  Timer::cancel();
  const int64_t idle_ms = core_->options.idle_timeout_ms;
  if (idle_ms > 0) host_.thread().timers().set(*this, host_.thread().now_ms() + idle_ms);
}

bool Http1Session::wants_read() const {
  if (closing_ || deaf_) return false;
  const bool waits = exchange_ && (body_seen_ || exchange_->paused());
  return !waits || input_.size() < kPipelinedBytes;
}

void Http1Session::receive(std::string_view bytes) {
  if (closing_ || deaf_) return;
  input_ += bytes;
  parse();
  count_memory();
}

void Http1Session::read_again() {
  parse();
  host_.resume_reading();
}

void Http1Session::parse() {
  if (parsing_) return;
  parsing_ = true;
  // Parsed bytes are erased once, at the end: otherwise each one-byte chunk would cost the length of the input.
  size_t parsed = 0;
  while (!closing_ && !deaf_ && parsed < input_.size()) {
    if (exchange_ && (body_seen_ || exchange_->paused())) break;
    if (switched_) {
      if (exchange_) exchange_->deliver_body(std::string_view(input_).substr(parsed));
      parsed = input_.size();
      break;
    }
    if (!parser_) {
      // Some clients send an empty line after a body (RFC 9112, 2.2).
      if (empty_line_.starts_with(input_[parsed])) {
        empty_line_.remove_prefix(1);
        ++parsed;
        continue;
      }
      empty_line_ = {};
      parser_.emplace();
      parser_->header_limit(UINT32_MAX);  // see next_piece_bytes()
      parser_->body_limit(boost::none);   // the handler sets it
      parser_->on_chunk_header(check_chunk_extensions);
      head_seen_ = chunks_begun_ = body_seen_ = false;
      line_ = lines_ = looked_ = 0;
      host_.thread().timers().set(*this, host_.thread().now_ms() + core_->options.header_timeout_ms);
    }
    const size_t piece_bytes = next_piece_bytes(parsed);
    if (piece_bytes == 0) break;
    error_code error;
    const size_t taken = parser_->put(boost::asio::buffer(input_.data() + parsed, piece_bytes), error);
    parsed += taken;
    // A head is given whole, so it needs no more.
    if (error && (error != http::error::need_more || !head_seen_)) {
      refuse(400, "bad request: " + error.message());
      break;
    }
    if (!head_seen_ && parser_->is_header_done()) on_head();
    if (switched_) continue;
    if (exchange_ && !parser_->get().body().empty()) {
      exchange_->deliver_body(parser_->get().body());
      parser_->get().body().clear();
    }
    if (exchange_ && !deaf_ && parser_->is_done()) {
      body_seen_ = true;
      parser_->get().clear();  // the trailers, which no handler reads
      Timer::cancel();
      exchange_->deliver_end();
    } else if (taken == 0) {
      // A line between the pieces of a body that does not end.
      if (head_seen_ && input_.size() - parsed > kMaxLineBytes) refuse(400, "a line is too long");
      break;
    }
  }
  input_.erase(0, parsed);
  parsing_ = false;
  if (deaf_) parser_.reset();  // it may hold thousands of fields of the refused request
  if (parser_ && parser_->get().body().capacity() > kIdleBufferBytes) parser_->get().body().shrink_to_fit();
  if (input_.empty() && input_.capacity() > kIdleBufferBytes) input_.shrink_to_fit();
  if (!backlog_timer_.is_set()) watch_backlog();
}

void Http1Session::watch_backlog() {
  if (exchange_ && !wants_read())
    host_.thread().timers().set(backlog_timer_, host_.thread().now_ms() + core_->options.stall_timeout_ms);
}

void Http1Session::check_backlog() {
  const bool moves = unsent_bytes() > 0 || host_.thread().now_ms() - began_ms_ < core_->options.stall_timeout_ms;
  if (moves || !exchange_ || wants_read()) return watch_backlog();
  host_.give_up();
}

bool Http1Session::complete_line_ends(size_t from) {
  if (lines_ > 0) return true;
  const size_t first = input_.find('\n', from + looked_);
  if (first == input_.npos || first == from || input_[first - 1] == '\r') return true;
  if (input_.size() - from > kMaxLineBytes) return true;  // too long to be typed
  std::string head;
  for (size_t at = from; at < input_.size(); ++at) {
    const bool line_ends = input_[at] == '\n';
    if (line_ends && !head.ends_with('\r')) head += '\r';
    head += input_[at];
    if (!line_ends || !head.ends_with("\r\n\r\n")) continue;
    input_.replace(from, at + 1 - from, head);
    return true;
  }
  return false;
}

std::optional<size_t> Http1Session::find_end_of_head(std::string_view input) {
  while (lines_ <= kMaxHeadLines) {
    const size_t end = input.find('\n', std::max(looked_, line_));
    looked_ = std::min(end, input.size());
    if (end == input.npos) break;
    if (lines_ > 0 && input.substr(line_, end - line_).find_first_not_of('\r') == input.npos) return end + 1;
    line_ = end + 1;
    ++lines_;
  }
  return std::nullopt;
}

// Beast's limits hold for each piece that it is given, not for a head, and it has none for trailers. So all limits are
// kept here, before it sees the bytes.
size_t Http1Session::next_piece_bytes(size_t from) {
  if (head_seen_) {
    // Beast 1.81 fails an assertion when it is asked twice for less than the shortest chunked body.
    const bool may_be_empty = parser_->chunked() && !chunks_begun_ && input_[from] == '0';
    if (may_be_empty && input_.size() - from < kEmptyChunkedBody.size()) return 0;
    chunks_begun_ = true;
    return std::min(input_.size() - from, parser_->chunked() ? kMaxLineBytes : SIZE_MAX);
  }
  const bool first_look = looked_ == 0;
  if (!complete_line_ends(from)) return 0;
  const std::string_view input = std::string_view(input_).substr(from);
  const std::optional<size_t> whole = find_end_of_head(input);
  if (lines_ > kMaxHeadLines) {
    refuse(431, "too many request headers");
  } else if (whole.value_or(input.size()) > std::min(core_->options.max_header_bytes, kMaxHeadBytes)) {
    refuse(431, "request headers are too large");
  } else if (whole) {
    return *whole;
  } else if (first_look) {
    // A client of another protocol, such as TLS, would otherwise wait for the timeout.
    error_code error;
    Parser().put(boost::asio::buffer(input.data(), std::min(input.size(), kFirstLookBytes)), error);
    if (error && error != http::error::need_more) refuse(400, "bad request: " + error.message());
  }
  return 0;
}

void Http1Session::on_head() {
  head_seen_ = true;
  opened_ms_ = began_ms_ = host_.thread().now_ms();
  const auto& message = parser_->get();
  if (message.version() >= 11 && message.count(http::field::host) != 1) {
    return refuse(400, "exactly one Host header is required");
  }
  if (message.count(http::field::transfer_encoding) > 0 && !is_chunked(message)) {
    // RFC 9112, 6.3: the end of such a body is not defined, and what follows it would be taken for the next request.
    return refuse(400, "unsupported transfer coding: only chunked is supported");
  }
  host_.thread().timers().set(*this, host_.thread().now_ms() + core_->options.body_timeout_ms);

  auto request = std::make_shared<HttpRequest>();
  request->method = std::string(std::string_view(message.method_string()));
  std::tie(request->path, request->query) = split_target(std::string_view(message.target()));
  constexpr size_t kFieldBytes = 64;  // without its name and value
  head_bytes_ = request->method.size() + message.target().size();
  for (const auto& field : message) {
    head_bytes_ += kFieldBytes + field.name_string().size() + field.value().size();
    // HTTP/1.0 has no way to another protocol (RFC 9110, 7.8).
    if (message.version() < 11 && field.name() == http::field::upgrade) continue;
    request->headers.emplace_back(lower(std::string_view(field.name_string())), std::string_view(field.value()));
  }
  head_bytes_ = head_bytes_ * HttpRequest::kCopiesOfHead + core_->options.handler_bytes;
  from_ = core_->options.trusted_proxies.origin_of(host_.peer(), request->headers).value_or(host_.origin());
  if (core_->left_behind->refuses(from_, *host_.client(), head_bytes_))
    return refuse(429, "etcdserver: too many requests", request.get());
  request->peer = core_->options.trusted_proxies.client_of(host_.peer(), request->headers);
  request->origin = host_.origin();
  request->connection = host_.number();
  request->client = host_.client();
  request->memory = &core_->memory;
  request->secure = host_.secure();
  request->has_certificate = host_.has_certificate();
  keep_alive_ = message.keep_alive();
  http10_ = message.version() < 11;
  const bool waits = !parser_->is_done() && !http10_ && lower(request->header("expect")) == "100-continue";
  exchange_ = std::make_shared<Http1Exchange>(*this, core_, host_.thread(), work_line_, std::move(request));
  exchange_->begin();
  switched_ = head_ && head_->status == 101;
  if (waits && !exchange_->ended()) {
    output_ += "HTTP/1.1 100 Continue\r\n\r\n";
    host_.want_write();
  }
}

void Http1Session::refuse(int status, std::string_view text, const HttpRequest* head) {
  Timer::cancel();
  deaf_ = true;
  host_.want_write();
  if (!exchange_) {
    const HttpResponse response =
        head != nullptr ? refusal_of(core_->routes, *head, status, text) : plain_error(status, text);
    write_head(response, true);
    output_ += response.body;
    closing_ = true;
  } else if (!exchange_->refuse(status, text)) {
    exchange_->break_off();
  }
}

bool Http1Session::end_of_input() {
  input_ended_ = true;
  keep_alive_ = false;  // a stream that was sent behind this request would never learn that its client is gone
  host_.want_write();
  if (!exchange_) {
    closing_ = true;
    return sent_ < output_.size();
  }
  // A client that asked for one answer may have closed its half and wait for it; a stream's reader does not.
  return exchange_->ended() || (body_seen_ && !exchange_->streaming());
}

void Http1Session::on_timer() {
  if (exchange_) {
    if (!head_written_) refuse(408, "the request took too long");
    return;
  }
  // Either the headers did not arrive in time, or nothing did. In the second case the client waits for no answer.
  if (parser_ || !input_.empty()) return refuse(408, "the request took too long");
  closing_ = true;
  host_.want_write();
}

// ---- Output

void Http1Session::output_ready() {
  const bool ignored = waiting_bytes_ > core_->options.max_queued_bytes + longest_piece_;
  const size_t more = take_output();
  host_.want_write();
  // However long a piece is: a handler that writes another one on top of this much does not wait for the client.
  if (!ignored || more == 0 || std::exchange(gave_up_, true)) return;
  static LogLimit limit;
  if (const auto suppressed = limit.next())
    log_warning("closing a client's connection: too much unread data",
                {{"client", host_.peer()}, {"queued_bytes", waiting_bytes_}, {"suppressed", *suppressed}});
  host_.give_up();
}

bool Http1Session::hold_body(ptrdiff_t bytes) {
  held_body_ += bytes;
  count_memory();
  if (bytes > 0 && core_->left_behind->refuses(from_, *host_.client(), static_cast<size_t>(held_body_))) return false;
  return bytes <= 0 || held_body_ <= static_cast<ptrdiff_t>(
                                         core_->memory.share(core_->options.max_queued_bytes, host_.client().get()));
}

size_t Http1Session::take_output() {
  if (unsent_bytes() == 0) began_ms_ = host_.thread().now_ms();
  if (pieces_.empty()) longest_piece_ = 0;
  auto taken = exchange_->take();
  if (taken.head) {
    head_ = std::move(taken.head);
    whole_ = taken.whole;
  }
  size_t bytes = 0;
  for (std::string& piece : taken.pieces) {
    bytes += piece.size();
    longest_piece_ = std::max(longest_piece_, piece.size());
    pieces_.push_back(std::move(piece));
  }
  waiting_bytes_ += bytes;
  count_memory();
  all_taken_ = all_taken_ || taken.ended;
  broken_off_ = broken_off_ || taken.broken_off;
  return bytes;
}

bool Http1Session::refill() {
  if (!exchange_) return false;
  if (head_) {
    HttpResponse head = *std::exchange(head_, std::nullopt);
    head_written_ = true;
    Timer::cancel();
    write_head(head, whole_);
    if (whole_ && !bodiless_ && head.body.size() > kCopiedBytesMax) {
      waiting_bytes_ += head.body.size();
      pieces_.push_front(std::exchange(head.body, {}));
    }
    exchange_bytes_ = head.body.size();
    if (!bodiless_) output_ += head.body;
    return true;
  }
  if (bodiless_ && head_written_) {  // that was the answer, whatever its handler still writes
    end_exchange();
    return true;
  }
  if (!pieces_.empty() && !broken_off_) {
    std::string piece = std::move(pieces_.front());
    pieces_.pop_front();
    waiting_bytes_ -= piece.size();
    exchange_bytes_ = piece.size();
    began_ms_ = host_.thread().now_ms();
    if (chunked_) {
      char size[2 * sizeof(size_t) + 1];
      std::snprintf(size, sizeof size, "%zx", piece.size());
      output_ = std::string(size) + "\r\n";
      const size_t chunk_bytes = output_.size() + piece.size() + 2;
      if (piece.capacity() >= chunk_bytes) {  // a copy may take many megabytes
        output_ = std::move(piece.insert(0, output_));
      } else {
        output_.reserve(chunk_bytes);  // the line's end must not double it
        output_ += piece;
      }
      output_ += "\r\n";
    } else {
      output_ = std::move(piece);
    }
    return true;
  }
  if (!all_taken_) return false;
  if (chunked_ && !broken_off_) output_ += "0\r\n\r\n";
  end_exchange();
  return true;
}

void Http1Session::write_head(const HttpResponse& head, bool whole) {
  const bool stays = exchange_ && keep_alive_ && !draining_ && !input_ended_ && !deaf_ && body_seen_;
  const auto reason = http::obsolete_reason(static_cast<http::status>(head.status));
  output_ += "HTTP/1.1 " + std::to_string(head.status) + " " + std::string(std::string_view(reason)) + "\r\n";
  const bool empty = head.status == 204 || head.status == 304;
  const bool switches = head.status == 101;
  bodiless_ = empty || (exchange_ && exchange_->request().method == "HEAD");
  chunked_ = !whole && !http10_ && !empty && !switches;
  keep_alive_ = stays && (whole || chunked_ || empty);
  if (!empty) {
    if (!head.content_type.empty()) output_ += "content-type: " + head.content_type + "\r\n";
    if (whole) output_ += "content-length: " + std::to_string(head.body.size()) + "\r\n";
    if (chunked_) output_ += "transfer-encoding: chunked\r\n";
  }
  output_ += "date: " + http_date() + "\r\n";
  for (const auto& [name, value] : head.headers) {
    // With a line break in it, a value could add other headers.
    if (value.find_first_of("\r\n") == std::string::npos) output_ += name + ": " + value + "\r\n";
  }
  if (!keep_alive_ && !switches) output_ += "connection: close\r\n";
  if (keep_alive_ && http10_) output_ += "connection: keep-alive\r\n";
  output_ += "\r\n";
}

void Http1Session::close_exchange() {
  const auto ended = std::exchange(exchange_, nullptr);
  ended->session_ = nullptr;
  const size_t request_bytes = head_bytes_ + static_cast<size_t>(held_body_);
  ended->close();
  if (ended.use_count() > 1) ended->left_behind_ = core_->left_behind->add(from_, request_bytes);
}

void Http1Session::end_exchange() {
  close_exchange();
  parser_.reset();
  pieces_.clear();
  waiting_bytes_ = 0;
  held_body_ = 0;
  head_bytes_ = 0;
  exchange_bytes_ = 0;
  const bool unsaid = !std::exchange(head_written_, false) || std::exchange(broken_off_, false);
  if (!keep_alive_ || unsaid) {
    closing_ = true;
    return;
  }
  all_taken_ = false;
  empty_line_ = "\r\n";
  head_seen_ = body_seen_ = false;
  if (draining_ && input_.empty()) {  // its head was written before the drain
    closing_ = true;
    return;
  }
  wait_for_request();
  parse();
  host_.resume_reading();
}

size_t Http1Session::produce(char* into, size_t room) {
  size_t made = 0;
  const Http1Exchange* const answered = exchange_.get();
  while (made < room) {
    const size_t n = std::min(room - made, output_.size() - sent_);
    std::memcpy(into + made, output_.data() + sent_, n);
    release_spent_pages(output_, sent_, sent_ + n);
    made += n;
    sent_ += n;
    if (n > 0) pace_.add(n, output_.size(), host_.thread().now_ms());
    if (sent_ < output_.size()) break;
    sent_ = 0;
    output_.clear();
    if (output_.capacity() > kIdleBufferBytes) output_.shrink_to_fit();
    if (exchange_bytes_ > 0 && exchange_) exchange_->release(std::exchange(exchange_bytes_, 0));
    if (!refill()) break;
    // A client may send thousands of requests together: after each, the connection looks whether its time is over.
    if (made > 0 && exchange_.get() != answered) break;
  }
  count_memory();
  return made;
}

void Http1Session::count_memory() {
  constexpr size_t kPieceBytes = sizeof(std::string) + 2 * sizeof(void*);
  const size_t waiting = waiting_bytes_ + pieces_.size() * kPieceBytes + (head_ ? head_->body.size() : 0);
  const size_t now = input_.capacity() + head_bytes_ + output_bytes() + waiting;
  memory_.add(kConnectionBytes + static_cast<ptrdiff_t>(now) + held_body_ - memory_.held());
}

bool Http1Session::is_being_read() const {
  const int64_t now_ms = host_.thread().now_ms();
  return head_written_ && whole_ && pace_.is_steady(now_ms) && now_ms >= core_->holdings.wanted_until_ms;
}

size_t Http1Session::passing_bytes() const {
  if (!exchange_) return 0;
  const int64_t now_ms = host_.thread().now_ms();
  const size_t request = static_cast<size_t>(held_body_) + (body_seen_ ? 0 : input_.size());
  const size_t answer = unsent_bytes();
  return (is_stale_request(request, body_seen_, opened_ms_, now_ms) ? 0 : request) +
         (answer == 0 || (is_stale(answer, began_ms_, now_ms) && !is_being_read()) ? 0 : sending_bytes());
}

size_t Http1Session::overdue_bytes() const {
  if (!exchange_ || is_being_read()) return 0;
  const size_t unsent = unsent_bytes();
  // The answer waits for its turn on this thread, and its client is not to blame.
  if (unsent > 0 && !host_.was_blocked_since(began_ms_)) return 0;
  const size_t bytes = unsent > 0 ? unsent : body_seen_ ? 0 : input_.size() + static_cast<size_t>(held_body_);
  return is_overdue(bytes, began_ms_, host_.thread().now_ms()) ? bytes : 0;
}

// ---- The end

bool Http1Session::needs_last_words() const {
  if (!exchange_ || !body_seen_ || head_written_) return false;
  const std::string_view method = exchange_->request().method;
  return method != "GET" && method != "HEAD";
}

std::string Http1Session::last_words(std::string_view why) const {
  if (!exchange_ || head_written_ || sent_ < output_.size()) return {};
  const std::string_view method = exchange_->request().method;
  const HttpResponse words =
      exchange_->refusal(503, std::string(why) + (needs_last_words() ? "; the request may take effect" : ""));
  return "HTTP/1.1 503 Service Unavailable\r\ncontent-type: " + words.content_type +
         "\r\ncontent-length: " + std::to_string(words.body.size()) + "\r\nconnection: close\r\n\r\n" +
         (method == "HEAD" ? "" : words.body);
}

void Http1Session::drain() {
  draining_ = true;
  if (exchange_ || parser_) return;  // its answer says that it is the last
  closing_ = true;
  host_.want_write();
}

void Http1Session::end_calls() {
  if (!exchange_ || exchange_->ended()) return;
  if (!exchange_->tell_of_stop() && !head_written_) refuse(503, "etcdserver: server stopped");
}

void Http1Session::disconnected() {
  Timer::cancel();
  backlog_timer_.cancel();
  closing_ = true;
  if (exchange_) close_exchange();
  memory_.add(-memory_.held());  // now, because Relief goes on closing connections until it sees this
}

}  // namespace

std::unique_ptr<Session> make_http1_session(std::shared_ptr<ServerCore> core, SessionHost& host) {
  return std::make_unique<Http1Session>(std::move(core), host);
}

}  // namespace kv::api
