// A streaming call of any kind: messages are received one by one on the I/O thread, and sent from any thread.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "api/net/grpc_call.h"
#include "api/net/wire/drain_waiters.h"

namespace kv::api {

class GrpcStreamCall final : public GrpcCall, public ServerStream, public std::enable_shared_from_this<GrpcStreamCall> {
 public:
  GrpcStreamCall(const Origin& origin, std::shared_ptr<const StreamRoom> room, std::shared_ptr<WorkLine> line);

  CallContext& context() { return *context_; }
  // Keeps this object alive until on_closed(). `self` is this.
  void keep(std::shared_ptr<GrpcStreamCall> self) { self_ = std::move(self); }

  // ServerStream
  const CallPtr& call() const override { return context_; }
  bool write(const google::protobuf::Message& response) override;
  bool write_encoded(const google::protobuf::Message& prototype, std::string_view own,
                     std::shared_ptr<const void> owner, std::string_view shared) override;
  bool sends_encoded() const override { return !gzip_out(); }
  bool compresses() const override { return gzip_out(); }
  void finish(Status status) override;
  size_t queued_bytes() const override { return waiters_.queued(); }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override;
  void pause_reading() override { paused_.store(true, std::memory_order_relaxed); }
  void resume_reading() override;

  // Http2Stream
  void on_start() override;
  void on_data(std::string_view bytes) override;
  void on_end() override;
  std::shared_ptr<void> on_closed() override;
  std::pair<size_t, Next> produce(char* into, size_t room) override;
  size_t bytes_kept_by_others() const override;
  void on_room() override;
  bool is_call_kept() const override { return context_.use_count() > 1; }
  void keep_count(std::shared_ptr<void> count) override;

 private:
  // What is to be sent: bytes of this call, then bytes that other calls may send too. Short frames share one.
  struct Output {
    FrameBytes own;
    size_t own_size = own.size();  // that is used
    std::shared_ptr<const void> owner = nullptr;
    std::string_view shared = {};
    bool is_block = false;  // append() has made it

    size_t size() const { return own_size + shared.size(); }
    // What SharedPieces counts, once it is in sending_.
    size_t shared_size() const { return SharedPieces::counted_bytes(shared); }
    // Copies up to `n` bytes, all from one of the two; returns how many.
    size_t copy(size_t from, size_t n, char* into) const;
  };
  void on_timer() override;
  // Calls `add` with the lock. It adds a frame of `bytes` to written_.
  template <typename Add>
  bool enqueue(size_t bytes, Add add);
  bool enqueue(Output&& output);
  // Returns room for `bytes` at the end of written_ or sending_, which the caller must fill.
  template <typename Queue>
  static char* append(Queue& queue, size_t bytes);
  // Passes requests to the handler until it pauses, the bytes end, or an error occurs.
  // Returns how many of the bytes must wait.
  size_t read_messages(std::string_view bytes);
  void read_backlog();
  void read_backlog_in_turn();  // any thread
  void read_end();
  void account_for_input();
  void end_wait_for_request();
  // Lets the writers that have room go on, in their connection's turn.
  void post_waiters();
  // Takes what write() and finish() left, on the I/O thread.
  void take_output();
  void wake_io_thread(bool needed);
  // Ends the call from the front end's side: on_cancel tells the handler.
  void fail(Status status);
  // No more is written or read; calls on_cancel if the handler has not finished the stream itself.
  void let_go(bool tell_handler);

  const std::shared_ptr<CallContext> context_;
  const int64_t request_timeout_ms_;  // for the only request of a server stream
  std::shared_ptr<GrpcStreamCall> self_;

  // Owned by the I/O thread: the input,
  std::string backlog_;      // received while the handler had paused reading; at most a stream's window
  size_t backlog_read_ = 0;  // its beginning, which has been read; an eighth at most
  size_t held_input_ = 0;
  size_t kept_bytes_ = 0;  // by the handler; a part of it
  uint64_t requests_ = 0;
  bool input_ended_ = false;  // the client has sent all
  bool half_close_told_ = false;
  bool reading_ = false;  // read_messages() is on the stack
  // ... and the output.
  std::deque<Output> sending_;
  size_t sent_of_first_ = 0;
  bool headers_sent_ = false;
  bool end_taken_ = false;  // the status is known: after `sending_` come the trailers
  bool end_sent_ = false;
  Status end_status_;

  std::atomic<bool> paused_{false};
  std::atomic<size_t> queued_bytes_{0};
  std::atomic<bool> over_{false};        // write() refuses
  std::atomic<bool> is_cut_off_{false};  // write() has ended the call, and the handler must be told
  DrainWaiters waiters_;

  std::mutex mutex_;             // guards all below
  std::vector<Output> written_;  // bounded by the handler, see Sink
  bool finished_ = false;
  Status status_;
  bool woken_ = false;  // take_output() is posted
};

}  // namespace kv::api
