// One accepted connection: tells HTTP/2 from HTTP/1.1 by the first bytes, then carries bytes between the socket and the
// session of that protocol. Reads in big pieces into the thread's buffer, and writes once per turn.
#pragma once

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "api/net/core.h"
#include "api/net/io/io_thread.h"
#include "api/net/io/socket.h"
#include "api/net/io/timer_wheel.h"
#include "api/net/wire/session.h"

namespace kv::api {

class Connection final : public TurnMember, private SessionHost, private Timer {
 public:
  // Adds itself to `thread`, on which this and everything else is called.
  static void start(std::shared_ptr<ServerCore> core, IoThread& thread, std::unique_ptr<Socket> socket,
                    const Origin& origin, bool has_priority = false);

  Connection(std::shared_ptr<ServerCore> core, IoThread& thread, std::unique_ptr<Socket> socket, const Origin& origin,
             bool has_priority);
  ~Connection() override;

  void end_of_turn() override {
    if (!in_line() || is_probing()) write_some();
  }
  void go_on() override;
  void look_for_input() override;
  void abandon() override;
  // Closes, but first tells the client why, if the socket takes that at once. See Session::last_words().
  void abandon_saying(std::string_view why);
  int64_t opened_ms() const { return opened_ms_; }
  const Origin& origin() const override { return origin_; }
  TurnDebt* debt() const override { return debt_.get(); }
  std::optional<int64_t> idle_since_ms() const override {
    if (!unread_.empty()) return std::nullopt;
    // A connection whose protocol is not known yet has no request either.
    if (state_ != State::kSniffing && (state_ != State::kTalking || !session_->idle() || blocked_)) return std::nullopt;
    return last_moved_ms_;
  }
  // See Session.
  size_t overdue_bytes() const;
  size_t overdue_shared_bytes() const { return state_ == State::kTalking ? session_->overdue_shared_bytes() : 0; }
  void end_overdue();
  size_t standing_bytes() const { return state_ == State::kTalking ? session_->standing_bytes() : 0; }
  size_t sending_bytes() const { return state_ == State::kTalking ? session_->sending_bytes() : 0; }
  size_t held_bytes() const {
    const auto own = static_cast<size_t>(memory_.held());
    return state_ == State::kTalking ? own + session_->held_bytes() + client_->drawn_bytes.load() : own;
  }
  // Beside that: the answers and events that have been in the making for seconds, since a client can make that take
  // long. Call it several times a second while it matters.
  size_t slow_making_bytes();
  // The part of held_bytes() that the client can keep for as long as it likes: all that is not known to pass.
  size_t lasting_bytes() const {
    const size_t held = held_bytes();
    return state_ == State::kTalking ? held - std::min(held, session_->passing_bytes()) : held;
  }
  bool has_priority() const override { return client_->has_priority; }
  uint64_t user() const override { return client_->user.load(std::memory_order_relaxed); }
  bool is_vouched() const override { return client_->is_vouched.load(std::memory_order_relaxed); }
  bool is_probing() const override {
    return client_->probes.load(std::memory_order_relaxed) && state_ == State::kTalking && !blocked_ &&
           !session_->idle();
  }
  bool take_new_login() { return client_->new_login.exchange(false, std::memory_order_relaxed); }
  bool logs_in() const override { return client_->logins.load(std::memory_order_relaxed) > 0; }
  void set_hoards(bool hoards) { client_->hoards.store(hoards, std::memory_order_relaxed); }
  void room_may_have_grown() {
    if (state_ == State::kTalking) session_->room_may_have_grown();
  }
  const std::string& peer() const override { return socket_->peer(); }
  // See Session::drain.
  void drain();
  void end_calls();

 private:
  enum class State : uint8_t {
    kSniffing,   // which protocol is it?
    kTalking,    // session_ is in use
    kLingering,  // all is sent; wait for the peer to close, so that a reset does not overtake our last bytes
    kClosed,
  };

  IoThread& thread() override { return thread_; }
  uint64_t number() const override { return number_; }
  const std::shared_ptr<ClientRecord>& client() const override { return client_; }
  std::shared_ptr<WorkLine> make_work_line() override;
  bool secure() const override { return socket_->secure(); }
  bool has_certificate() const override { return socket_->has_certificate(); }
  const std::optional<std::string>& certificate_user() const override { return certificate_user_; }
  bool was_blocked_since(int64_t ms) const override { return blocked_ || unblocked_ms_ >= ms; }
  void want_write() override { thread_.mark_dirty(*this); }
  void line_up() override { thread_.line_up(*this); }
  void give_up() override;
  void resume_reading() override;
  void on_timer() override;

  void wait_readable();
  void on_readable();
  // Whether the next bytes may begin a request of HTTP/1, and no other is under way.
  bool is_between_requests() const;
  // Reads a health check out of turn. Returns false, and reads nothing, if no health check has arrived.
  bool read_probe();
  void read_some();
  void write_some();
  void on_end_of_input();
  void receive_in_time(std::string_view bytes);
  void receive(std::string_view bytes);
  void start_session(bool http2, std::string_view first_bytes);
  void queue_up();
  void leave_queue();
  // Returns how many bytes the socket accepted; fewer than `size` when it is full for now, or broken.
  size_t write(const char* data, size_t size);
  void on_writable();
  void count_memory();
  void linger();
  void close();
  void free_session_soon();

  const std::shared_ptr<ServerCore> core_;
  IoThread& thread_;
  const uint64_t number_;
  const Origin origin_;
  const std::shared_ptr<ClientRecord> client_ = std::make_shared<ClientRecord>();
  const std::shared_ptr<TurnDebt> debt_ = std::make_shared<TurnDebt>();
  const std::unique_ptr<Socket> socket_;
  std::unique_ptr<Session> session_;
  State state_ = State::kSniffing;
  bool reading_ = false;    // a wait for readable is pending
  uint32_t read_wait_ = 0;  // the number of the last such wait; earlier ones are ignored
  bool blocked_ = false;    // a wait for writable is pending
  int64_t unblocked_ms_ = -1;
  bool is_http2_ = false;
  bool has_waited_ = false;  // in a line of its thread
  bool input_ended_ = false;
  bool draining_ = false;
  bool given_up_ = false;
  HostClass host_class_ = HostClass::kUnknown;  // when its TLS handshake began
  bool made_host_known_ = false;
  std::optional<ByOrigin<TurnMember*>::Place> handshaking_;  // our place among those
  std::optional<ByOrigin<TurnMember*>::Place> unheard_;      // likewise
  std::optional<std::string> certificate_user_;
  std::string sniffed_;
  std::string unread_;    // what was read from the socket, and had no time left
  std::string unsent_;    // what the socket did not accept
  MemoryAccount memory_;  // of these two, and of the socket
  size_t lingered_bytes_ = 0;
  int64_t lingers_since_ms_ = 0;
  const int64_t opened_ms_;
  int64_t last_moved_ms_;                             // when a byte was last received or sent
  int64_t making_since_ms_ = 0, making_seen_ms_ = 0;  // see slow_making_bytes()
  int64_t unsent_since_ms_ = 0;                       // when the socket last refused bytes
};

}  // namespace kv::api
