#include "api/net/grpc_stream_call.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "api/net/io/work_line.h"
#include "base/free_memory.h"
#include "base/system/prefetch.h"

namespace kv::api {
namespace {

class StreamContext final : public CallContext {
 public:
  explicit StreamContext(std::shared_ptr<WorkLine> of_connection) : line(std::move(of_connection)) {}
  void post(absl::AnyInvocable<void()> work) override { line.post(std::move(work)); }

  const CallLine line;
  std::shared_ptr<void> left_behind;
};

// Copying a short message is cheaper than keeping a reference to its shared bytes. Several are copied into one block.
constexpr size_t kShortMessageBytes = 1024;
constexpr size_t kMaxBlockBytes = 16 << 10;

// Messages of streams are parsed on the I/O thread. They are short: a watch, or a lease to be kept alive. A message
// that inflates to a thousand times its size is not.
constexpr size_t kMaxInflatedBytes = 64 << 10;
// Nor is one with more fields than this. Parsing takes its time for each field; a long key costs little.
constexpr size_t kMaxStreamFields = 4096;

}  // namespace

GrpcStreamCall::GrpcStreamCall(const Origin& origin, std::shared_ptr<const StreamRoom> room,
                               std::shared_ptr<WorkLine> line)
    : GrpcCall(origin),
      context_(std::make_shared<StreamContext>(std::move(line))),
      request_timeout_ms_(origin.request_timeout_ms),
      waiters_(queued_bytes_, over_, std::move(room)) {
  answer_in_pieces();
}

// ---- Input

void GrpcStreamCall::on_start() {
  method_.started->add();
  arm_deadline(*context_);
  if (method_.row->kind == Kind::kServerStream)
    thread().timers().set(*this, std::min(context_->deadline_ms, thread().now_ms() + request_timeout_ms_));
  method_.row->stream(shared_from_this());
}

void GrpcStreamCall::on_data(std::string_view bytes) {
  if (over_.load(std::memory_order_relaxed)) return session()->consumed(*this, bytes.size());
  if (!backlog_.empty() || paused_.load(std::memory_order_relaxed)) {
    backlog_ += bytes;  // the window is returned as it is read
  } else {
    backlog_ = bytes.substr(bytes.size() - read_messages(bytes));
  }
  account_for_input();
}

void GrpcStreamCall::end_wait_for_request() {
  if (method_.row->kind != Kind::kServerStream || !Timer::is_set()) return;
  Timer::cancel();
  arm_deadline(*context_);
}

void GrpcStreamCall::on_end() {
  input_ended_ = true;
  end_wait_for_request();  // it may still wait here, for the gate or for its turn
  if (backlog_.empty()) read_end();
}

size_t GrpcStreamCall::read_messages(std::string_view bytes) {
  const size_t before = bytes.size();
  size_t left = 0;
  reading_ = true;
  while (!bytes.empty() && !over_.load(std::memory_order_relaxed)) {
    if (paused_.load(std::memory_order_relaxed)) {
      left = bytes.size();
      break;
    }
    // The size of a message says nothing about its cost: it may inflate, or make its handler read the store.
    if (!thread().has_time()) {
      left = bytes.size();
      read_backlog_in_turn();
      break;
    }
    FrameReader::Frame frame;
    const Result<bool> got = reader_.next(bytes, frame);
    if (!got.ok()) {
      fail(got.status());
      break;
    }
    if (!*got) break;
    if (method_.row->kind == Kind::kServerStream && requests_ > 0) {
      fail({Code::kInternal, "grpc: a server-streaming call takes exactly one request message"});
      break;
    }
    // Empty blocks inflate to nothing, but slowly.
    if (frame.compressed && frame.payload.size() > 2 * kMaxInflatedBytes) {
      fail({Code::kResourceExhausted, "grpc: a compressed message of a stream is too long"});
      break;
    }
    Result<MessagePtr> message = parse(frame, kMaxInflatedBytes, kMaxStreamFields);
    if (!message.ok()) {
      fail(message.status());
      break;
    }
    ++requests_;
    if (method_.row->kind == Kind::kServerStream) {
      end_wait_for_request();
      kept_bytes_ = kCopiesOfOnlyRequest * (*message)->ByteSizeLong();
      account_for_input();  // before the handler makes its copies
      if (over_.load(std::memory_order_relaxed)) break;
    }
    if (on_request) on_request(*std::move(message));
  }
  reader_.release();
  reading_ = false;
  session()->consumed(*this, before - left);
  return left;
}

void GrpcStreamCall::read_end() {
  if (over_.load(std::memory_order_relaxed) || std::exchange(half_close_told_, true)) return;
  if (reader_.buffered() > 0) {
    return fail({Code::kInternal, "grpc: the request ended before its message was complete"});
  }
  if (method_.row->kind == Kind::kServerStream && requests_ == 0) {
    return fail({Code::kInternal, "grpc: a server-streaming call takes exactly one request message"});
  }
  if (on_half_close) on_half_close();
}

void GrpcStreamCall::account_for_input() {
  const size_t held = backlog_.size() - backlog_read_ + reader_.buffered() + kept_bytes_;
  if (held == held_input_) return;
  const ptrdiff_t change = static_cast<ptrdiff_t>(held) - static_cast<ptrdiff_t>(held_input_);
  held_input_ = held;
  if (!session()->hold_request(*this, change)) {
    fail({Code::kResourceExhausted, "grpc: too many unread requests on this connection"});
  }
}

void GrpcStreamCall::resume_reading() {
  paused_.store(false, std::memory_order_relaxed);
  read_backlog_in_turn();
}

void GrpcStreamCall::read_backlog_in_turn() {
  context_->post([self = shared_from_this()] { self->read_backlog(); });
}

void GrpcStreamCall::read_backlog() {
  if (session() == nullptr || reading_ || backlog_.empty()) return;
  // A handler may pause after each message, so the rest is rarely copied.
  std::string bytes = std::exchange(backlog_, {});
  const size_t left = read_messages(std::string_view(bytes).substr(std::exchange(backlog_read_, 0)));
  if (left > bytes.size() / 8 * 7) {
    backlog_read_ = bytes.size() - left;
    backlog_ = std::move(bytes);
  } else {
    backlog_ = bytes.substr(bytes.size() - left);
  }
  account_for_input();
  if (input_ended_ && backlog_.empty()) read_end();
}

// ---- Output

bool GrpcStreamCall::write(const google::protobuf::Message& response) {
  if (over_.load(std::memory_order_acquire)) return false;
  Result<FrameBytes> frame = frame_of(response);
  if (!frame.ok()) {
    is_cut_off_ = true;
    finish(frame.status());
    return false;
  }
  if (const size_t bytes = frame->size(); bytes <= kShortMessageBytes)
    return enqueue(bytes, [&] { std::copy_n(frame->data(), bytes, append(written_, bytes)); });
  return enqueue({.own = *std::move(frame)});
}

bool GrpcStreamCall::write_encoded(const google::protobuf::Message& prototype, std::string_view own,
                                   std::shared_ptr<const void> owner, std::string_view shared) {
  if (over_.load(std::memory_order_acquire)) return false;
  const size_t size = own.size() + shared.size();
  if ((gzip_out() && size <= most_gzip_bytes()) || size > max_response_bytes() || size > INT32_MAX) {
    return ServerStream::write_encoded(prototype, own, std::move(owner), shared);
  }
  // Returns where `shared` follows.
  const auto begin_frame = [&](char* into) {
    into[0] = 0;  // not compressed
    for (size_t i = 1; i < kFrameHeaderBytes; ++i)
      into[i] = static_cast<char>(size >> (8 * (kFrameHeaderBytes - 1 - i)));
    return std::copy(own.begin(), own.end(), into + kFrameHeaderBytes);
  };
  if (size <= kShortMessageBytes) {
    const size_t bytes = kFrameHeaderBytes + size;
    return enqueue(bytes, [&] { std::copy(shared.begin(), shared.end(), begin_frame(append(written_, bytes))); });
  }
  Output output{.own = FrameBytes(kFrameHeaderBytes + own.size()), .owner = std::move(owner), .shared = shared};
  begin_frame(output.own.data());
  return enqueue(std::move(output));
}

bool GrpcStreamCall::enqueue(Output&& output) {
  return enqueue(output.size(), [&] { written_.push_back(std::move(output)); });
}

template <typename Add>
bool GrpcStreamCall::enqueue(size_t bytes, Add add) {
  bool wake = false;
  {
    const std::lock_guard lock(mutex_);
    if (finished_) return false;
    queued_bytes_.fetch_add(bytes, std::memory_order_relaxed);
    method_.sent->add();
    method_.sent_bytes->add(bytes - kFrameHeaderBytes);
    add();
    wake = !std::exchange(woken_, true);
  }
  wake_io_thread(wake);
  return true;
}

// The budget counts only the bytes that are used. So the first block of a row has the size of its frame, and each
// further one twice that of the block before.
template <typename Queue>
char* GrpcStreamCall::append(Queue& queue, size_t bytes) {
  const size_t last_block = !queue.empty() && queue.back().is_block ? queue.back().own.size() : 0;
  if (last_block == 0 || last_block - queue.back().own_size < bytes) {
    queue.push_back(
        {.own = FrameBytes(std::clamp(2 * last_block, bytes, kMaxBlockBytes)), .own_size = 0, .is_block = true});
  }
  Output& last = queue.back();
  char* const place = last.own.data() + last.own_size;
  last.own_size += bytes;
  // The I/O thread's core has read this memory last. Unlocking would wait for each frame to get it back.
  const size_t ahead = std::min(2 * bytes, last.own.size() - last.own_size);
  prefetch(std::as_bytes(std::span(place + bytes, ahead)));
  return place;
}

size_t GrpcStreamCall::Output::copy(size_t from, size_t n, char* into) const {
  const std::string_view piece =
      from < own_size ? std::string_view(own.data(), own_size).substr(from) : shared.substr(from - own_size);
  n = std::min(n, piece.size());
  std::memcpy(into, piece.data(), n);
  return n;
}

void GrpcStreamCall::finish(Status status) {
  bool wake = false;
  {
    const std::lock_guard lock(mutex_);
    if (finished_) return;
    finished_ = true;
    status_ = std::move(status);
    wake = !std::exchange(woken_, true);
  }
  over_.store(true, std::memory_order_release);
  wake_io_thread(wake);
}

void GrpcStreamCall::wake_io_thread(bool needed) {
  if (!needed) return;
  if (thread().is_current()) return take_output();
  thread().post([self = shared_from_this()] { self->take_output(); });
}

void GrpcStreamCall::take_output() {
  std::vector<Output> taken;
  bool ended = false;
  {
    const std::lock_guard lock(mutex_);
    woken_ = false;
    taken.swap(written_);
    ended = finished_;
    if (ended && !end_taken_) end_status_ = status_;
  }
  if (session() == nullptr || end_sent_) return;
  size_t bytes = 0, shared_bytes = 0;
  for (Output& output : taken) {
    bytes += output.size();
    shared_bytes += output.shared_size();
    if (output.shared_size() > 0)
      output.owner = session()->shared_pieces().count(std::move(output.owner), output.shared);
    // Short answers that arrive one by one and are not read would take four times their bytes.
    if (output.is_block && output.size() <= kShortMessageBytes && !sending_.empty()) {
      std::copy_n(output.own.data(), output.size(), append(sending_, output.size()));
    } else {
      sending_.push_back(std::move(output));
    }
  }
  if (ended && !std::exchange(end_taken_, true)) {
    Timer::cancel();
    count(*context_, end_status_.code());
    if (!headers_sent_ && sending_.empty() && !end_status_.ok()) {
      end_sent_ = true;
      return send_trailers_only(*context_, end_status_);
    }
  }
  if (!std::exchange(headers_sent_, true)) {
    send_headers(*context_);
  } else {
    session()->resume(*this);
  }
  if (bytes > 0) session()->hold_pieces(*this, static_cast<ptrdiff_t>(bytes), static_cast<ptrdiff_t>(shared_bytes));
}

std::pair<size_t, Http2Stream::Next> GrpcStreamCall::produce(char* into, size_t room) {
  size_t made = 0;
  size_t freed = 0;  // a message counts whole until its last byte is sent, which the client may put off
  size_t freed_shared = 0;
  while (made < room && !sending_.empty()) {
    const Output& first = sending_.front();
    const size_t n = first.copy(sent_of_first_, room - made, into + made);
    made += n;
    sent_of_first_ += n;
    if (sent_of_first_ < first.size()) continue;
    freed += std::exchange(sent_of_first_, 0);
    freed_shared += first.shared_size();
    sending_.pop_front();
  }
  context_->sent_bytes.fetch_add(made, std::memory_order_relaxed);
  if (freed > 0) {
    session()->hold_pieces(*this, -static_cast<ptrdiff_t>(freed), -static_cast<ptrdiff_t>(freed_shared));
    queued_bytes_.fetch_sub(freed);
    post_waiters();  // nghttp2 is on the stack here, and a handler will write
  }
  if (!sending_.empty()) return {made, Next::kMore};
  if (!end_taken_) return {made, Next::kWait};
  end_sent_ = true;
  submit_end(*context_, end_status_);
  return {made, Next::kTrail};
}

size_t GrpcStreamCall::bytes_kept_by_others() const {
  size_t kept = 0;
  for (const Output& output : sending_) {
    if (const size_t shared = output.shared_size())
      kept += shared - shared / static_cast<size_t>(output.owner.use_count());
  }
  return kept;
}

void GrpcStreamCall::on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) {
  waiters_.add(below_bytes, std::move(ready));
}

// ---- The end

void GrpcStreamCall::on_room() { thread().has_time() ? waiters_.run() : post_waiters(); }

void GrpcStreamCall::post_waiters() {
  if (waiters_.put_off()) context_->post([self = shared_from_this()] { self->waiters_.run(); });
}

void GrpcStreamCall::on_timer() {
  if (thread().now_ms() < context_->deadline_ms)
    return fail({Code::kUnavailable, "grpc: the request did not end in time"});
  fail({Code::kDeadlineExceeded, "context deadline exceeded"});
}

void GrpcStreamCall::fail(Status status) {
  bool ours = false;
  {
    const std::lock_guard lock(mutex_);
    if (!finished_) {
      ours = true;
      finished_ = true;
      status_ = std::move(status);
      written_.clear();
      woken_ = true;
    }
  }
  if (!ours) return;
  // Waiting messages are not sent: the client does not read them, or has broken the rules. Trailers can't end a message
  // that is half sent.
  const bool torn = sent_of_first_ > 0;
  sending_.clear();
  sent_of_first_ = 0;
  count(*context_, status_.code());
  if (torn) {
    end_taken_ = end_sent_ = true;
    session()->reset(*this);
  } else {
    take_output();
  }
  let_go(/*tell_handler=*/true);
}

void GrpcStreamCall::let_go(bool tell_handler) {
  const auto self = shared_from_this();
  Timer::cancel();
  over_.store(true, std::memory_order_release);
  context_->cancel();
  free_memory(backlog_);
  backlog_read_ = 0;
  // The callbacks hold the handler's state, which holds this. The one that may be on the stack stays until
  // on_closed().
  auto tell = std::exchange(on_cancel, nullptr);
  if (tell_handler && tell) tell();
  waiters_.run();
}

std::shared_ptr<void> GrpcStreamCall::on_closed() {
  bool finished_by_handler = false;
  {
    const std::lock_guard lock(mutex_);
    finished_by_handler = finished_ && !is_cut_off_;
    finished_ = true;
    written_.clear();
  }
  count(*context_, Code::kCanceled);
  sending_.clear();
  let_go(!finished_by_handler);
  static_cast<StreamContext&>(*context_).line.leave();
  on_request = nullptr;
  on_half_close = nullptr;
  return std::move(self_);
}

void GrpcStreamCall::keep_count(std::shared_ptr<void> count) {
  static_cast<StreamContext&>(*context_).left_behind = std::move(count);
}

}  // namespace kv::api
