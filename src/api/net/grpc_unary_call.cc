#include "api/net/grpc_unary_call.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "api/outcome.h"
#include "base/system/prefetch.h"
#include "base/system/spent_pages.h"
#include "server/call/errors.h"

namespace kv::api {

// The `done` of a handler. If a handler drops it without calling it, it answers too, so that a faulty handler makes no
// client wait for ever.
class GrpcUnaryCall::Finisher {
 public:
  explicit Finisher(std::shared_ptr<GrpcUnaryCall> call) : call_(std::move(call)) {}
  Finisher(Finisher&&) noexcept = default;
  Finisher& operator=(Finisher&&) noexcept = default;
  ~Finisher() {
    if (call_) call_->finish({Code::kInternal, "the call was dropped without an answer"}, nullptr);
  }

  void operator()(Status status, const google::protobuf::Message* response) {
    const auto call = std::move(call_);
    KV_CHECK(call != nullptr, "a unary call is finished once");
    call->finish(std::move(status), response);
  }

 private:
  std::shared_ptr<GrpcUnaryCall> call_;
};

void GrpcUnaryCall::on_start() {
  method_.started->add();
  thread().timers().set(*this, std::min(deadline_ms, thread().now_ms() + request_timeout_ms_));
}

void GrpcUnaryCall::on_data(std::string_view bytes) {
  if (answered_) return;
  const size_t received = bytes.size();
  // The message so far is not counted yet, and the refusal may never be read.
  const auto refuse_input = [this](const Status& status) {
    request_.reset();
    unread_.reset();
    refuse(status);
  };
  while (!bytes.empty()) {
    FrameReader::Frame frame;
    const Result<bool> got = reader_.next(bytes, frame);
    if (!got.ok()) return refuse_input(got.status());
    if (!*got) break;
    if (request_ || unread_)
      return refuse_input({Code::kInternal, "grpc: a unary call takes exactly one request message"});
    // A short, complete message is parsed in place. All others are kept as they arrived: a message may be a hundred
    // times as large when it is parsed, its end may never arrive, it may have to wait, and its caller may have no
    // rights.
    const bool at_once = request_ends() && !frame.compressed &&
                         frame.payload.size() <= MemoryBudget::kSmallRequestBytes && session()->may_answer(work()) &&
                         (method_.row->gate == nullptr || !method_.row->gate->closed());
    if (at_once) {
      Result<MessagePtr> message = parse(frame);
      if (!message.ok()) return refuse(message.status());
      request_ = *std::move(message);
      constexpr size_t kFreeBytes = 512;  // part of what every call takes
      parsed_bytes_ = frame.payload.size() > kFreeBytes ? frame.payload.size() : 0;
      reader_.release();
    } else {
      unread_ = {frame.compressed, reader_.take(frame)};
    }
  }
  if (!request_ends()) {
    session()->expect_upload(*this, reader_.expected());
    session()->consumed(*this, received);
  }
  (void)hold(reader_.buffered() + (unread_ ? unread_->payload.size() : 0) + parsed_bytes_);
}

bool GrpcUnaryCall::hold(size_t bytes) {
  const ptrdiff_t change = static_cast<ptrdiff_t>(bytes) - static_cast<ptrdiff_t>(held_request_bytes_);
  held_request_bytes_ = bytes;
  if (change == 0 || session()->hold_request(*this, change)) return true;
  refuse(server::errors::connection_full());
  return false;
}

void GrpcUnaryCall::on_end() {
  if (answered_) return;
  request_ended_ = true;
  Timer::cancel();
  arm_deadline(*this);
  if (!request_ && !unread_) {
    return refuse({Code::kInternal, "grpc: the request ended before its message was complete"});
  }
  if (request_ || !unread_->compressed) return wait_for_room();
  // It counts with what it will take, and keeps that until it is answered. Short ones don't wait behind long ones.
  constexpr size_t kShortBytes = 4 << 10;
  const size_t bytes = std::min(promised_by_gzip(unread_->payload), max_request_bytes());
  auto go_on = [self = shared_from_this(), bytes] {
    if (!self->answered_ && self->hold(std::max(bytes, self->held_request_bytes_))) self->wait_for_room();
  };
  bytes <= kShortBytes ? go_on() : session()->when_inflatable(*this, bytes, std::move(go_on));
}

void GrpcUnaryCall::wait_for_room() {
  if (session()->may_answer(work())) return request_ ? hand_over() : ask_gate();
  waits_for_room_ = true;
  session()->when_room(*this, work(), [self = shared_from_this()] {
    if (self->session() == nullptr || self->answered_) return;
    self->waits_for_room_ = false;
    self->request_ ? self->hand_over() : self->ask_gate();
  });
}

void GrpcUnaryCall::ask_gate() {
  const Row& row = *method_.row;
  if (row.gate == nullptr || !row.gate->closed()) return read_request();
  // Where the right depends on the request, the handler's own gate decides, as it always does.
  row.gate->admit(shared_from_this(), row.right_for ? Right::kUser : row.right,
                  [self = shared_from_this()](Status admitted) {
                    log_denied(self->method_.row->path, *self, admitted);
                    if (!admitted.ok()) name_caller(*self);
                    auto go_on = [self, admitted = std::move(admitted)] {
                      if (self->session() == nullptr || self->answered_) return;
                      admitted.ok() ? self->read_request() : self->refuse(told(*self->method_.row, admitted));
                    };
                    self->thread().is_current() ? go_on() : self->thread().post(std::move(go_on));
                  });
}

void GrpcUnaryCall::read_request() {
  // The ends of many requests may arrive together, long after their messages.
  constexpr size_t kQuickBytes = 1 << 10;
  const size_t most_bytes = thread().has_time() ? ParseThread::kFromBytes : kQuickBytes;
  if (!unread_->compressed && unread_->payload.size() <= most_bytes) return read_now(SIZE_MAX);
  // Zeros inflate a thousandfold, which takes milliseconds.
  constexpr size_t kFreeBytes = 64 << 10, kUsualRatio = 16;
  const std::string& payload = unread_->payload;
  read_apart(/*is_costly=*/unread_->compressed &&
             promised_by_gzip(payload) > kFreeBytes + kUsualRatio * payload.size());
}

void GrpcUnaryCall::read_apart(bool is_costly) {
  const size_t max_fields = is_costly ? SIZE_MAX : ParseThread::kCostlyFields;
  parse_ticket_ =
      parser_.push({connection, session()->origin(), client->user, is_costly}, [self = shared_from_this(), max_fields] {
        if (!self->cancelled()) self->read_now(max_fields);
      });
  if (parse_ticket_ == 0) refuse(server::errors::stopped());
}

void GrpcUnaryCall::read_now(size_t max_fields) {
  Unread unread = *std::exchange(unread_, std::nullopt);
  Result<MessagePtr> message =
      parse({.compressed = unread.compressed, .payload = unread.payload}, SIZE_MAX, max_fields, memory);
  if (message.ok()) {
    request_ = *std::move(message);
    return hand_over();
  }
  if (max_fields == SIZE_MAX || message.status().code() != Code::kResourceExhausted)
    return finish(message.status(), nullptr);
  thread().post([self = shared_from_this(), unread = std::move(unread)]() mutable {
    if (self->session() == nullptr || self->answered_) return;
    self->unread_ = std::move(unread);
    self->read_apart(/*is_costly=*/true);
  });
}

void GrpcUnaryCall::post(absl::AnyInvocable<void()> work) {
  thread().post(
      [self = shared_from_this(), work = std::move(work)]() mutable {
        if (self->session() == nullptr) return self->thread().run_when_free(std::move(work));
        using Work = Http2Session::Work;
        self->session()->when_room(*self, self->is_long_read() ? Work::kLongRead : Work::kRead, std::move(work));
      },
      memory_of(*this));
}

bool GrpcUnaryCall::may_go_on() const {
  return thread().is_current() && session() != nullptr && session()->may_answer(Http2Session::Work::kRead);
}

void GrpcUnaryCall::begin_long_read(absl::AnyInvocable<void()> work) {
  auto begin = [self = shared_from_this(), work = std::move(work)]() mutable {
    if (self->session() == nullptr || self->answered_) return work();  // it finds the call cancelled
    self->set_long_read();
    self->session()->when_room(*self, Http2Session::Work::kLongRead, std::move(work));
  };
  thread().is_current() ? begin() : thread().post(std::move(begin));
}

void GrpcUnaryCall::hand_over() {
  auto self = shared_from_this();
  method_.row->unary(self, std::move(request_), Finisher(self));
}

void GrpcUnaryCall::refuse(const Status& status) {
  answered_ = true;
  Timer::cancel();
  const Status sent = for_another_login(*method_.row, *this, status);
  count(*this, sent.code());
  send_trailers_only(*this, sent);
}

void GrpcUnaryCall::on_stop() {
  if (answered_) return;
  CallContext::cancel();
  refuse(server::errors::stopped());
}

void GrpcUnaryCall::on_timer() {
  CallContext::cancel();
  if (!request_ended_ && thread().now_ms() < deadline_ms) {
    return refuse({Code::kUnavailable, "grpc: the request did not end in time"});
  }
  refuse(deadline_passed(*method_.row));
}

void GrpcUnaryCall::finish(Status status, const google::protobuf::Message* response) {
  if (cancelled()) return;  // the client is gone
  status_ = for_another_login(*method_.row, *this, told(*method_.row, std::move(status)));
  if (status_.ok()) {
    Result<FrameBytes> frame =
        response != nullptr ? frame_of(*response) : Result<FrameBytes>(Status(Code::kInternal, "no response"));
    // For reads that are answered however many answers already wait (for example, a lease's keys). A call that has
    // changed something must be told so.
    const bool too_much = frame.ok() && method_.row->reads_only && memory != nullptr && !answer_has_memory &&
                          frame->size() > MemoryBudget::kLeastShare && memory->used_for(client.get()) > memory->max();
    if (too_much) {
      status_ = server::errors::no_memory_for_answer();
    } else if (frame.ok()) {
      frame_ = *std::move(frame);
    } else {
      status_ = frame.status();
    }
  }
  if (thread().is_current()) return deliver();
  thread().post(
      [self = shared_from_this(), in_transit = count_in_transit(memory, frame_.size())]() mutable {
        in_transit.reset();
        self->deliver();
      },
      memory_of(*this));
}

void GrpcUnaryCall::deliver() {
  if (session() == nullptr || answered_) return;
  answered_ = true;
  if (described.load()) prefetch_line(subject.key.data());  // for the audit log
  Timer::cancel();
  // The subject has copies of the request's keys, and stays until the answer is sent.
  const bool keeps_keys =
      described.load() && (subject.key.size() + subject.range_end.size() > 1024 || !subject.more.empty());
  if (!keeps_keys) (void)session()->hold_request(*this, -static_cast<ptrdiff_t>(std::exchange(held_request_bytes_, 0)));
  status_.ok() ? send_headers(*this) : send_trailers_only(*this, status_);
  count(*this, status_.code());
  if (!status_.ok()) return;
  count_sent(frame_);
  session()->hold_answer(*this, static_cast<ptrdiff_t>(frame_.size()));
}

std::pair<size_t, Http2Stream::Next> GrpcUnaryCall::produce(char* into, size_t room) {
  const size_t n = std::min(room, frame_.size() - sent_bytes_);
  std::memcpy(into, frame_.data() + sent_bytes_, n);
  release_spent_pages({frame_.data(), frame_.size()}, sent_bytes_, sent_bytes_ + n);
  sent_bytes_ += n;
  if (sent_bytes_ < frame_.size()) return {n, Next::kMore};
  submit_end(*this, status_);
  return {n, Next::kTrail};
}

std::shared_ptr<void> GrpcUnaryCall::on_closed() {
  Timer::cancel();
  if (!answered_) {
    CallContext::cancel();
    count(*this, Code::kCanceled);
  }
  if (parse_ticket_ != 0) parser_.drop(connection, parse_ticket_);
  if (waits_for_room_) {
    // The session keeps this object until it has room, and a client may reset one call after another.
    request_.reset();
    unread_.reset();
  }
  return std::move(self_);
}

}  // namespace kv::api
