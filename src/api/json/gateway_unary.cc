// A unary call of the gateway: the whole body, one answer.
#include <algorithm>
#include <string>
#include <utility>

#include "api/json/http_call.h"
#include "api/json/json_reader.h"
#include "api/json/json_writer.h"
#include "api/net/io/parse_thread.h"
#include "api/outcome.h"
#include "base/check.h"
#include "base/free_memory.h"
#include "server/call/errors.h"

namespace kv::api {
namespace {

// JSON takes some 10 ns per byte to parse. Beyond this size the I/O thread must serve others meanwhile.
constexpr size_t kReadAtOnceBytes = 64 << 10;

// About how much memory a body will take when it is parsed, without the contents of its strings. An object may become a
// message, and any other item a string. Keys and values are base64, which has neither braces nor commas.
size_t parsed_json_bytes(std::string_view body) {
  constexpr size_t kMessageBytes = 96;
  constexpr size_t kItemBytes = 24;
  return kMessageBytes * static_cast<size_t>(std::count(body.begin(), body.end(), '{')) +
         kItemBytes * static_cast<size_t>(std::count(body.begin(), body.end(), ','));
}

class UnaryCall final : public CallContext, public std::enable_shared_from_this<UnaryCall> {
 public:
  explicit UnaryCall(const HttpCall& call) : call_(call) {}

  void post(absl::AnyInvocable<void()> work) override { call_.exchange->post(std::move(work)); }

  void open() {
    HttpExchange& exchange = *call_.exchange;
    call_.method.started->add();
    int64_t timeout_ms = -1;
    if (const Status bad = fill_context(*this, exchange.request(), &timeout_ms); !bad.ok()) return answer(bad);
    const auto self = shared_from_this();
    exchange.on_body = [self](std::string_view piece) { self->on_body(piece); };
    exchange.on_body_end = [self] { self->on_end(); };
    exchange.on_cancel = [self] {
      self->cancel();
      self->count(Code::kCanceled);
    };
    call_.limit_time(timeout_ms, body_ended_, [self](const Status& status) {
      self->cancel();
      self->answer(status.code() == Code::kDeadlineExceeded ? deadline_passed(*self->call_.method.row) : status);
    });
  }

 private:
  // The handler's `done`. If a handler drops it without calling it, it answers too, so that a faulty handler makes no
  // client wait for ever.
  class Finisher {
   public:
    explicit Finisher(std::shared_ptr<UnaryCall> call) : call_(std::move(call)) {}
    Finisher(Finisher&&) noexcept = default;
    Finisher& operator=(Finisher&&) noexcept = default;
    ~Finisher() {
      if (call_) call_->answer({Code::kInternal, "the call was dropped without an answer"});
    }
    void operator()(const Status& status, const google::protobuf::Message* response) {
      const auto call = std::move(call_);
      KV_CHECK(call != nullptr, "a unary call is finished once");
      if (!status.ok() || response == nullptr) return call->answer(told(*call->call_.method.row, status));
      call->answer(*response);
    }

   private:
    std::shared_ptr<UnaryCall> call_;
  };

  void on_body(std::string_view piece) {
    if (counted_) return;  // refused; a WebSocket goes on with the bytes that it has read
    body_ += piece;
    const bool held = call_.exchange->hold_body(static_cast<ptrdiff_t>(piece.size()));
    if (held && body_.size() <= call_.max_body_bytes()) return;
    if (body_.size() <= call_.max_body_bytes()) {
      free_memory(body_);
      return answer(server::errors::too_many_requests());
    }
    const Status status = body_too_large(call_.max_body_bytes());
    free_memory(body_);
    count(status.code());
    HttpResponse response = json_error(status);
    response.status = 413;
    call_.exchange->respond(std::move(response));
  }

  void on_end() {
    body_ended_ = true;
    if (counted_) return;
    const Row& row = *call_.method.row;
    // A login must not wait for a further turn: until it has begun, its connection is closed like any stranger's.
    const Right right = row.right_for ? Right::kUser : row.right;
    if (right == Right::kOpen || row.gate == nullptr || !row.gate->closed()) return read_request();
    // Nothing that a caller sends is parsed before the gate has admitted the caller.
    row.gate->admit(shared_from_this(), right, [self = shared_from_this()](const Status& admitted) {
      log_denied(self->call_.method.row->path, *self, admitted);
      if (!admitted.ok()) {
        name_caller(*self);
        return self->answer(told(*self->call_.method.row, admitted));
      }
      self->post([self] {
        if (!self->cancelled()) self->read_request();
      });
    });
  }

  void read_request() {
    if (body_.size() <= kReadAtOnceBytes) return read_now();
    call_.exchange->read_apart([self = shared_from_this()] {
      if (!self->cancelled()) self->read_now();
    });
  }

  void read_now() {
    const Row& row = *call_.method.row;
    if (body_.size() > kReadAtOnceBytes) {
      if (const Status room = room_to_parse(memory, parsed_json_bytes(body_)); !room.ok()) return answer(room);
    }
    MessagePtr request(row.request_prototype->New());
    if (const Status bad = read_first_json(body_, *request); !bad.ok()) return answer(bad);
    free_memory(body_);
    const size_t bytes = request->ByteSizeLong();
    if (bytes > call_.max_request_bytes) return answer(message_too_large(bytes, call_.max_request_bytes));
    call_.method.received->add();
    const auto self = shared_from_this();
    row.unary(self, std::move(request), Finisher(self));
  }

  // Any thread; the first answer counts.
  void answer(const Status& status) {
    count(status.code());
    call_.exchange->respond(json_error(status));
  }
  void answer(const google::protobuf::Message& response) {
    if (cancelled()) return;  // the client is gone
    HttpResponse out = json_head(*this);
    // A long answer would be copied each time that it outgrows its buffer. Unused pages take no memory.
    out.body.reserve(2 * response.ByteSizeLong());
    append_json(response, out.body);
    call_.method.sent->add();
    count(Code::kOk);
    call_.exchange->respond(std::move(out));
  }
  void count(Code code) {
    if (counted_.exchange(true)) return;
    call_.method.handled[static_cast<size_t>(code)]->add();
    timer_.end(call_.method, *this, code);
  }

  const HttpCall call_;
  std::string body_;
  bool body_ended_ = false;
  const CallTimer timer_;
  std::atomic<bool> counted_{false};
};

}  // namespace

void open_unary_call(const HttpCall& call) { std::make_shared<UnaryCall>(call)->open(); }

}  // namespace kv::api
