// The part of a plain request's exchange that HTTP/1.1 and HTTP/2 share: finding its route, the queue of the handler's
// output, backpressure, and the calls at its end. The subclasses receive and send the bytes.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/net/core.h"
#include "api/net/io/io_thread.h"
#include "api/net/io/timer_wheel.h"
#include "api/net/io/work_line.h"
#include "api/net/wire/drain_waiters.h"
#include "api/net/wire/http.h"

namespace kv::api {

class OpenExchange : public HttpExchange, public std::enable_shared_from_this<OpenExchange> {
 public:
  const HttpRequest& request() const override { return *request_; }
  void pause_reading() override { paused_.store(true, std::memory_order_relaxed); }
  void resume_reading() override;
  void respond(HttpResponse response) override;
  bool start(HttpResponse head) override;
  bool write(std::string piece) override;
  void finish() override { end(false); }
  void break_off() override { end(true); }
  size_t queued_bytes() const override { return waiters_.queued(); }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override;
  void ignore_other_streams() override { waiters_.ignore_room(); }
  void post(absl::AnyInvocable<void()> work) override { line_.post(std::move(work)); }
  bool has_time() const override { return thread_->has_time(); }
  void read_apart(absl::AnyInvocable<void()> work) override;
  void call_after(int64_t ms, absl::AnyInvocable<void()> due) override;

 protected:
  // What the handler has written since the last time.
  struct Output {
    std::optional<HttpResponse> head;
    bool whole = false;  // the head has all of the body
    std::vector<std::string> pieces;
    size_t bytes = 0;  // of the body and the pieces
    bool ended = false;
    bool broken_off = false;
  };

  // `line`: the connection's. `room`: see DrainWaiters.
  OpenExchange(std::shared_ptr<ServerCore> core, IoThread& thread, std::shared_ptr<WorkLine> line,
               std::shared_ptr<HttpRequest> request, std::shared_ptr<const StreamRoom> room);

  // All below: on the I/O thread.
  // Finds the handler and calls it; or answers that there is none.
  void begin();
  bool paused() const { return paused_.load(std::memory_order_relaxed); }
  // Calls read_again() in the connection's next turn, unless the handler has paused by then. Any thread.
  void read_later();
  void deliver_body(std::string_view piece);
  void deliver_end();
  // An error of the front end, in the format of this request's route.
  HttpResponse refusal(int status, std::string_view text) const;
  // Ends a request that the front end refuses: sends that error, unless the answer has begun (false),
  // and calls on_cancel.
  bool refuse(int status, std::string_view text);
  // Tells the handler that the server stops. False when it does not want to know.
  bool tell_of_stop();
  Output take();
  // `bytes` of the output that was taken use no more memory.
  void release(size_t bytes);
  // The connection, or this exchange, has room again. Its writers go on as soon as the thread has time.
  void room_again();
  bool ended() const;                            // by the handler, or by the front end
  bool streaming() const { return streaming_; }  // it has a stream handler
  // The last call: the answer has been sent, or the client is gone.
  void close();

  // take() has new output.
  virtual void output_ready() = 0;
  // paused() has become false.
  virtual void read_again() = 0;

  const std::shared_ptr<ServerCore> core_;
  const std::shared_ptr<IoThread> thread_;
  const CallLine line_;

 private:
  struct Alarm final : Timer {
    void on_timer() override { std::exchange(due, nullptr)(); }
    absl::AnyInvocable<void()> due;
  };

  void end(bool broken_off);
  void add_in_transit(size_t bytes);  // with the mutex held
  void wake(bool needed);
  // Nothing more is read or written.
  void let_go(bool tell_handler);

  const std::shared_ptr<HttpRequest> request_;
  HttpFields access_headers_;  // of the answer; set before the handler is called
  bool streaming_ = false;
  bool end_told_ = false;
  Alarm alarm_;
  std::atomic<uint64_t> parse_ticket_{0};  // of the last read_apart()
  std::atomic<bool> paused_{false};
  std::atomic<size_t> queued_bytes_{0};
  std::atomic<bool> over_{false};  // write() refuses
  DrainWaiters waiters_;

  mutable std::mutex mutex_;                 // guards all below
  Output written_;                           // bounded by the handler, see HttpExchange::write
  std::unique_ptr<DrawnMemory> in_transit_;  // for written_
  bool started_ = false;
  bool ended_ = false;
  bool woken_ = false;  // output_ready() is posted
};

}  // namespace kv::api
