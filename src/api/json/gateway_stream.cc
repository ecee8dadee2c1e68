// A streaming call of the gateway: it receives JSON objects one after another, and sends one line per result.
#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "api/json/http_call.h"
#include "api/json/json_reader.h"
#include "api/json/json_writer.h"
#include "base/free_memory.h"
#include "server/call/errors.h"

namespace kv::api {
namespace {

// Encoded responses come from the thread that serves all watchers. Longer ones than this are converted elsewhere.
constexpr size_t kConvertAtOnceBytes = 256 << 10;
constexpr size_t kLongLineBytes = 4 << 20;
constexpr size_t kFramingBytes = 32;  // the most that a line gets around its JSON

// Requests of streams are parsed on the I/O thread, which takes its time for each value. Keys are base64: no commas.
constexpr size_t kMaxStreamValues = 4096;

// The JSON of `bytes`, which `owner` keeps. Empty: they can't be decoded. The same events go to many streams, one after
// the other, so each thread keeps its last result.
const std::string& shared_json(const google::protobuf::Message& prototype, const std::shared_ptr<const void>& owner,
                               std::string_view bytes) {
  thread_local struct {
    std::weak_ptr<const void> owner;
    std::string_view bytes;
    std::string json;
  } last;
  if (!last.owner.expired() && last.bytes.data() == bytes.data() && last.bytes.size() == bytes.size()) return last.json;
  last = {owner, bytes, {}};
  const MessagePtr message(prototype.New());
  if (parse_pieces({}, bytes, message.get())) append_json(*message, last.json);
  return last.json;
}

class StreamCall final : public ServerStream, public std::enable_shared_from_this<StreamCall> {
 public:
  explicit StreamCall(const HttpCall& call) : call_(call), context_(std::make_shared<ExchangeCall>(call.exchange)) {}

  void open();

  // ServerStream
  const CallPtr& call() const override { return context_; }
  bool write(const google::protobuf::Message& response) override;
  bool write_encoded(const google::protobuf::Message& prototype, std::string_view own,
                     std::shared_ptr<const void> owner, std::string_view shared) override;
  void finish(Status status) override;
  size_t queued_bytes() const override {
    const size_t deferred = deferred_bytes_;  // first: they move from here to the exchange
    return deferred + call_.exchange->queued_bytes();
  }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override;
  void pause_reading() override { paused_.store(true, std::memory_order_relaxed); }
  void resume_reading() override;

 private:
  bool one_request() const { return call_.method.row->kind == Kind::kServerStream; }
  // `line` ends with its line feed.
  std::string framed(std::string line) const {
    return as_events_ ? "data: " + std::move(line) + "\n" : std::move(line);
  }

  // Runs a step of the output on the parse thread, after those deferred before. It counts as `bytes` queued till then.
  void defer(size_t bytes, absl::AnyInvocable<void()> step);
  bool defers() const { return deferred_bytes_ > 0; }
  std::string line_of(const google::protobuf::Message& response) const;
  // Of the message that has the fields in `own`, and `list`. Empty: they can't be decoded.
  std::optional<std::string> line_of(const google::protobuf::Message& prototype, std::string_view own,
                                     const EncodedList& list) const;
  bool write_line(std::string line);
  bool write_short(const google::protobuf::Message& prototype, std::string_view own,
                   const std::shared_ptr<const void>& owner, std::string_view shared);
  bool write_now(std::string line);
  void finish_now(const Status& status);

  // On the I/O thread, as all below.
  void on_body(std::string_view piece);
  void read_values();
  void read_on();
  bool waits() const { return waits_for_turn_ || paused_.load(std::memory_order_relaxed); }
  // False: it was refused.
  bool read_value(std::string_view text);
  void tell_half_close();
  void account_for_input();
  // Ends the call from the front end's side: on_cancel tells the handler.
  void fail(const Status& status);
  void cancel_handler();
  void on_closed();
  void count(Code code);

  const HttpCall call_;
  const CallPtr context_;
  // Server-Sent Events, which proxies pass on without waiting for more.
  const bool as_events_ = call_.exchange->request().header("accept") == "text/event-stream";

  // Owned by the I/O thread.
  JsonSplitter input_;
  size_t held_input_ = 0;
  size_t kept_bytes_ = 0;  // by the handler; a part of it
  size_t requests_ = 0;
  bool input_ended_ = false;
  bool half_close_told_ = false;
  bool reading_ = false;  // read_values() is on the stack
  bool waits_for_turn_ = false;

  std::atomic<bool> paused_{false};
  std::atomic<size_t> deferred_bytes_{0};
  std::atomic<bool> is_cut_off_{false};  // a line was dropped, and the stream's end is on its way
  const CallTimer timer_;
  std::atomic<bool> counted_{false};
  std::mutex mutex_;  // guards both below, and the order of what is written
  bool started_ = false;
  bool finished_ = false;
};

void StreamCall::open() {
  HttpExchange& exchange = *call_.exchange;
  call_.method.started->add();
  int64_t timeout_ms = -1;
  if (const Status bad = fill_context(*context_, exchange.request(), &timeout_ms); !bad.ok()) return finish(bad);
  const auto self = shared_from_this();
  exchange.on_body = [self](std::string_view piece) { self->on_body(piece); };
  exchange.on_body_end = [self] {
    self->input_ended_ = true;
    self->read_values();
  };
  exchange.on_cancel = [self] { self->cancel_handler(); };
  exchange.on_server_stop = [self] { self->fail(server::errors::stopped()); };
  exchange.on_closed = [self] { self->on_closed(); };
  call_.limit_time(timeout_ms, half_close_told_, [self](const Status& status) { self->fail(status); });
  if (call_.method.row->short_queue) exchange.ignore_other_streams();
  call_.method.row->stream(self);
}

// ---- Input

void StreamCall::on_body(std::string_view piece) {
  input_.feed(piece);
  read_values();
}

void StreamCall::read_values() {
  if (reading_) return;
  reading_ = true;
  std::string_view text;
  while (!waits() && !half_close_told_ && !context_->cancelled()) {
    if (input_.buffered() > 0 && !call_.exchange->has_time()) {
      waits_for_turn_ = true;
      call_.exchange->post([self = shared_from_this()] {
        self->waits_for_turn_ = false;
        self->read_on();
      });
      break;
    }
    if (!input_.next(text) && !(input_ended_ && input_.last(text))) {
      if (input_.buffered() > call_.max_body_bytes()) fail(body_too_large(call_.max_body_bytes()));
      if (input_ended_) {
        if (one_request() && requests_ == 0 && !read_value("{}")) break;
        tell_half_close();
      }
      break;
    }
    if (!read_value(text)) break;
    if (one_request()) tell_half_close();
  }
  reading_ = false;
  account_for_input();
}

bool StreamCall::read_value(std::string_view text) {
  if (text.size() > kMaxStreamValues && static_cast<size_t>(std::ranges::count(text, ',')) > kMaxStreamValues) {
    fail({Code::kResourceExhausted, "a message of a stream has too many fields"});
    return false;
  }
  MessagePtr request(call_.method.row->request_prototype->New());
  Status bad = read_json(text, *request);
  if (const size_t bytes = request->ByteSizeLong(); bad.ok() && bytes > call_.max_request_bytes) {
    bad = message_too_large(bytes, call_.max_request_bytes);
  }
  if (!bad.ok()) {
    fail(bad);
    return false;
  }
  ++requests_;
  if (one_request()) kept_bytes_ = kCopiesOfOnlyRequest * request->ByteSizeLong();
  call_.method.received->add();
  if (on_request) on_request(std::move(request));
  return true;
}

void StreamCall::tell_half_close() {
  if (std::exchange(half_close_told_, true) || context_->cancelled()) return;
  if (on_half_close) on_half_close();
}

// While the stream waits, received data is kept, and no more is read from the client.
void StreamCall::account_for_input() {
  if (half_close_told_ || context_->cancelled()) free_memory(input_);
  if (waits()) call_.exchange->pause_reading();
  const ptrdiff_t change = static_cast<ptrdiff_t>(input_.held() + kept_bytes_) - static_cast<ptrdiff_t>(held_input_);
  held_input_ = input_.held() + kept_bytes_;
  if (!call_.exchange->hold_body(change)) fail(server::errors::too_many_requests());
}

void StreamCall::resume_reading() {
  if (!paused_.exchange(false, std::memory_order_relaxed)) return;
  call_.exchange->post([self = shared_from_this()] { self->read_on(); });
}

void StreamCall::read_on() {
  if (context_->cancelled()) return;
  read_values();
  if (!waits()) call_.exchange->resume_reading();
}

// ---- Output

void StreamCall::defer(size_t bytes, absl::AnyInvocable<void()> step) {
  deferred_bytes_ += bytes;
  // The step is dropped if the exchange closes first.
  auto done = absl::MakeCleanup([self = shared_from_this(), bytes] { self->deferred_bytes_ -= bytes; });
  call_.exchange->read_apart([done = std::move(done), step = std::move(step)]() mutable {
    step();
    std::move(done).Invoke();
  });
}

std::string StreamCall::line_of(const google::protobuf::Message& response) const {
  std::string line = "{\"result\":";
  append_json(response, line);
  return framed(std::move(line) + "}\n");
}

std::optional<std::string> StreamCall::line_of(const google::protobuf::Message& prototype, std::string_view own,
                                               const EncodedList& list) const {
  const MessagePtr first(prototype.New());
  if (!parse_pieces(own, {}, first.get())) return std::nullopt;
  std::string line = "{\"result\":";
  append_json(*first, line);
  line.pop_back();
  if (line.back() != '{') line += ',';
  // Growing would hold it twice. The pages of a long string take no memory until they are written.
  line.reserve(line.size() + list.expected_json_bytes() + kFramingBytes);
  if (!list.append_json(line)) return std::nullopt;
  return framed(std::move(line) + "}}\n");
}

bool StreamCall::write(const google::protobuf::Message& response) { return write_line(line_of(response)); }

bool StreamCall::write_line(std::string line) {
  if (!defers()) return write_now(std::move(line));
  if (is_cut_off_) return false;
  if (line.size() <= kLongLineBytes) line.shrink_to_fit();  // it may have grown to twice the size that is counted
  const size_t bytes = line.size();
  auto memory = std::make_unique<DrawnMemory>(context_->memory, context_->client, DrawnMemory::Use::kPassing);
  if (!memory->resize(bytes)) {
    // Nothing that is deferred after the end is sent, so no event is skipped. Clients resume after this code.
    is_cut_off_ = true;
    finish({Code::kUnavailable, "too much memory is held for clients to send a response now"});
    return false;
  }
  defer(bytes, [this, line = std::move(line), memory = std::move(memory)]() mutable {
    memory.reset();
    write_now(std::move(line));
  });
  return !context_->cancelled();
}

// Joins the two parts as text.
bool StreamCall::write_short(const google::protobuf::Message& prototype, std::string_view own,
                             const std::shared_ptr<const void>& owner, std::string_view shared) {
  const std::string& rest = shared_json(prototype, owner, shared);
  const MessagePtr first(prototype.New());
  if (rest.empty() || !parse_pieces(own, {}, first.get())) return false;
  std::string line = "{\"result\":";
  append_json(*first, line);
  line.pop_back();
  line.reserve(line.size() + rest.size() + kFramingBytes);
  if (line.back() != '{' && rest != "{}") line += ',';
  line.append(rest, 1).append("}\n");
  return write_line(framed(std::move(line)));
}

bool StreamCall::write_encoded(const google::protobuf::Message& prototype, std::string_view own,
                               std::shared_ptr<const void> owner, std::string_view shared) {
  if (is_cut_off_) return false;
  if (owner && shared.size() <= kConvertAtOnceBytes) return write_short(prototype, own, owner, shared);
  const auto list = shared.size() > kConvertAtOnceBytes ? EncodedList::of(prototype, shared) : std::nullopt;
  if (!list) return ServerStream::write_encoded(prototype, own, nullptr, shared);
  // The JSON of a long one counts from now on. Otherwise many of them would all find the same room.
  const size_t json_bytes = list->expected_json_bytes();
  const size_t bytes = shared.size() + (json_bytes > kLongLineBytes ? json_bytes : 0);
  auto memory = std::make_unique<DrawnMemory>(context_->memory, context_->client, DrawnMemory::Use::kPassing);
  memory->stretch(shared.size() + json_bytes);
  const bool has_room = owner && memory->resize(bytes);
  // Without memory to wait in, it goes to the connection at once, which is closed if it holds too much.
  if (!has_room && !(owner && call_.method.row->converts_apart)) {
    std::optional<std::string> line = line_of(prototype, own, *list);
    return line && write_line(*std::move(line));
  }
  if (!has_room) memory->force(shared.size());
  defer(shared.size(), [this, &prototype, own = std::string(own), list, owner = std::move(owner),
                        memory = std::move(memory)]() mutable {
    if (context_->cancelled()) return;
    std::optional<std::string> line = line_of(prototype, own, *list);
    owner.reset();
    (void)memory->resize(0);  // the exchange counts the line
    if (line) return (void)write_now(*std::move(line));
    is_cut_off_ = true;
    finish_now({Code::kInternal, "a response can't be decoded"});
  });
  return !context_->cancelled();
}

void StreamCall::on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) {
  if (!defers()) return call_.exchange->on_drained(below_bytes, std::move(ready));
  defer(0, [this, below_bytes, ready = std::move(ready)]() mutable { on_drained(below_bytes, std::move(ready)); });
}

void StreamCall::finish(Status status) {
  if (!defers()) return finish_now(status);
  defer(1, [this, status = std::move(status)] { finish_now(status); });
}

bool StreamCall::write_now(std::string line) {
  call_.method.sent->add();
  const std::lock_guard lock(mutex_);
  if (finished_) return false;
  if (std::exchange(started_, true)) return call_.exchange->write(std::move(line));
  HttpResponse head = json_head(*context_);
  if (as_events_) head.content_type = "text/event-stream";
  head.body = std::move(line);
  return call_.exchange->start(std::move(head));
}

void StreamCall::finish_now(const Status& status) {
  const std::lock_guard lock(mutex_);
  if (std::exchange(finished_, true)) return;
  count(status.code());
  if (!started_) {
    HttpResponse only = status.ok() ? json_head(*context_) : json_error(status);
    if (!status.ok()) only.body = stream_error(status);
    return call_.exchange->respond(std::move(only));
  }
  if (!status.ok()) call_.exchange->write(framed(stream_error(status)));
  call_.exchange->finish();
}

// ---- The end

void StreamCall::fail(const Status& status) {
  finish_now(status);
  cancel_handler();
}

void StreamCall::cancel_handler() {
  context_->cancel();
  // The callbacks hold the handler's state, which holds this. The one that may be on the stack stays until on_closed().
  if (const auto tell = std::exchange(on_cancel, nullptr)) tell();
}

void StreamCall::on_closed() {
  {
    const std::lock_guard lock(mutex_);
    finished_ = true;
  }
  count(Code::kCanceled);
  if (is_cut_off_) cancel_handler();  // it has not asked for this end
  context_->cancel();
  on_cancel = nullptr;
  on_request = nullptr;
  on_half_close = nullptr;
}

void StreamCall::count(Code code) {
  if (counted_.exchange(true)) return;
  call_.method.handled[static_cast<size_t>(code)]->add();
  timer_.end(call_.method, *context_, code);
}

}  // namespace

void open_stream_call(const HttpCall& call) { std::make_shared<StreamCall>(call)->open(); }

}  // namespace kv::api
