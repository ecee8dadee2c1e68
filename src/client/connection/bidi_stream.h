// One bidirectional stream over one connection, from its opening to its end. Internal: gRPC types are in here.
//
// gRPC reports events on the Poller's thread, and this object passes them on. It lives until gRPC is done with it, even
// if all other owners have released it.
#pragma once

#include <grpcpp/grpcpp.h>
#include <grpcpp/support/async_stream.h>

#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "client/connection/poller.h"
#include "client/connection/under_way.h"

namespace kv::client {

template <typename Request, typename Response>
class BidiStream : public std::enable_shared_from_this<BidiStream<Request, Response>> {
 public:
  using Call = grpc::ClientAsyncReaderWriterInterface<Request, Response>;

  // Both are called on the Poller's thread: on_message once for each read_next(), on_end once, last.
  BidiStream(std::function<void(Response&&)> on_message, std::function<void(const grpc::Status&)> on_end)
      : on_message_(std::move(on_message)), on_end_(std::move(on_end)) {}

  grpc::ClientContext& context() { return context_; }

  // `call` has been prepared at `endpoint`, with context() and the poller's queue. start() also reads the first
  // message.
  void start(Poller& poller, UnderWay& under_way, Endpoint& endpoint, std::unique_ptr<Call> call) {
    poller_ = &poller;
    poller_->stream_begins();
    endpoint_ = &endpoint;
    entry_.emplace(under_way, endpoint, context_, UnderWay::Kind::kStream);
    call_ = std::move(call);
    self_ = this->shared_from_this();
    // The lock makes everything that is written here visible when the start is reported.
    const std::lock_guard lock(mutex_);
    call_->StartCall(Poller::tag(started_));
  }

  // Requests are dropped when the stream is over. The sender bounds the queue: one request per watch or lease.
  void send(Request request) {
    const std::lock_guard lock(mutex_);
    if (closing_ || write_failed_) return;
    requests_.push_back(std::move(request));
    write_next();
  }

  void read_next() {
    const std::lock_guard lock(mutex_);
    read();
  }

  // Ends it; on_end follows soon.
  void cancel() {
    context_.TryCancel();
    const std::lock_guard lock(mutex_);
    close();
  }

  void wait_ended() {
    std::unique_lock lock(mutex_);
    over_.wait(lock, [this] { return ended_; });
  }

 private:
  // These are called with the lock held.
  void read() {
    if (closing_ || !open_) return;
    reading_ = true;
    call_->Read(&response_, Poller::tag(read_));
  }
  void write_next() {
    if (closing_ || write_failed_ || !open_ || writing_ || requests_.empty()) return;
    writing_ = true;
    call_->Write(requests_.front(), Poller::tag(written_));
  }
  // Asks for the status, once nothing else is under way.
  void close() {
    closing_ = true;
    if (!answered_ || reading_ || writing_ || finishing_) return;
    finishing_ = true;
    call_->Finish(&status_, Poller::tag(finished_));
  }

  void on_started(bool ok) {
    const std::lock_guard lock(mutex_);
    answered_ = true;
    open_ = ok;
    if (!ok || closing_) return close();
    read();
    write_next();
  }
  void on_read(bool ok) {
    {
      const std::lock_guard lock(mutex_);
      reading_ = false;
      if (!ok || closing_) return close();
    }
    endpoint_->heard();
    on_message_(std::move(response_));
  }
  void on_written(bool ok) {
    const std::lock_guard lock(mutex_);
    writing_ = false;
    if (closing_) return close();
    // gRPC tells the status only when all responses have been read. So a failed read ends the stream, and only that.
    write_failed_ = !ok;
    requests_.pop_front();
    write_next();
  }
  void on_finished() {
    const auto self = std::move(self_);
    on_end_(status_);
    {
      const std::lock_guard lock(mutex_);
      ended_ = true;
    }
    over_.notify_all();
    entry_.reset();
    poller_->stream_ends();
  }

  const std::function<void(Response&&)> on_message_;
  const std::function<void(const grpc::Status&)> on_end_;
  Poller* poller_ = nullptr;      // waits for our end in its destructor
  Endpoint* endpoint_ = nullptr;  // as above
  grpc::ClientContext context_;
  std::optional<UnderWay::Entry> entry_;
  std::unique_ptr<Call> call_;
  Response response_;  // the one that is being read
  grpc::Status status_;
  std::shared_ptr<BidiStream> self_;  // while gRPC uses this object
  Poller::Done started_ = [this](bool ok) { on_started(ok); };
  Poller::Done read_ = [this](bool ok) { on_read(ok); };
  Poller::Done written_ = [this](bool ok) { on_written(ok); };
  Poller::Done finished_ = [this](bool) { on_finished(); };

  std::mutex mutex_;  // guards all below
  std::condition_variable over_;
  std::deque<Request> requests_;  // the first is being written
  bool answered_ = false;         // gRPC has said whether the call began
  bool open_ = false;
  bool reading_ = false;
  bool writing_ = false;
  bool write_failed_ = false;
  bool closing_ = false;  // only Finish() may still be started
  bool finishing_ = false;
  bool ended_ = false;
};

}  // namespace kv::client
