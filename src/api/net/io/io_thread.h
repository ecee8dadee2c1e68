// One I/O thread: an io_context, its timers, the connections that live on it, and the inbox through which other threads
// reach them. It works in turns: run what is ready, take the whole inbox, then let every connection that has something
// to send write once. So a burst of a thousand finished calls costs one wake-up, and all answers of a turn leave a
// connection in one write. Connections that have much to do go on after all others have written.
#pragma once

#include <absl/functional/any_invocable.h>
#include <absl/functional/function_ref.h>

#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "accept/by_origin.h"
#include "accept/host_class.h"
#include "api/net/io/places.h"
#include "api/net/io/regulars.h"
#include "api/net/io/timer_wheel.h"
#include "api/net/io/turn_member.h"
#include "base/system/waker.h"

namespace kv::api {

class IoThread : public std::enable_shared_from_this<IoThread> {
 public:
  using Work = absl::AnyInvocable<void()>;
  static constexpr size_t kReadBytes = 256 << 10;
  static constexpr size_t kWriteBytes = 256 << 10;

  // Calls keep their thread alive by a shared_ptr, because they may end after the server is destroyed. The thread keeps
  // `kept` alive, which holds whatever else they need.
  IoThread(std::string name, std::shared_ptr<const void> kept);
  ~IoThread();

  void start();
  // Closes all members and joins the thread. Work that is posted later is dropped.
  void stop();

  // Runs `work` on this thread in its next turn. Any thread.
  // `uses`: memory that the work will use, and that is prefetched shortly before its turn.
  void post(Work work, std::span<const std::byte> uses = {});

  // Its members, and the connections that are on their way to it. Any thread.
  size_t load() const { return load_.load(std::memory_order_relaxed); }
  void add_load(ptrdiff_t connections) { load_.fetch_add(static_cast<size_t>(connections), std::memory_order_relaxed); }

  // From how many hosts TLS handshakes wait for their next step. Any thread.
  size_t hosts_in_handshake(HostClass host_class) const {
    return hosts_in_handshake_[host_class].load(std::memory_order_relaxed);
  }

  // All below: on this thread, or before start().
  bool is_current() const { return current_ == this; }
  boost::asio::io_context& context() { return context_; }
  TimerWheel& timers() { return timers_; }
  // The time of the last refresh_now(), so that a call need not read the clock for every timer.
  int64_t now_ms() const { return now_ms_; }
  // Handlers that Asio runs must call it first: the thread may have slept since the last turn.
  void refresh_now();

  // Keeps `member` alive until release(), and then until the turn ends. A released member leaves its line for good:
  // its next turn may be minutes away, and its memory no longer counts.
  void adopt(std::shared_ptr<TurnMember> member);
  void release(TurnMember* member);
  size_t members() const { return places_.size() + priority_places_.size(); }
  // Calls `visit` for each member; it may release what it is given.
  void for_each_member(const std::function<void(TurnMember&)>& visit);
  void mark_dirty(TurnMember& member);
  // `work` runs in every turn from now on, before the members write.
  void in_each_turn(Work work) { in_each_turn_ = std::move(work); }
  // The same for the turns in which more sockets were ready than it has served. Beside a crowd it runs several times.
  void when_behind(Work work) { when_behind_ = std::move(work); }
  // Work for one member is done in slices of time, which end when the work itself finds that they are over. A slice
  // begins when a member reads or writes, and for the whole inbox.
  void begin_slice(std::chrono::nanoseconds length) { slice_end_ = std::chrono::steady_clock::now() + length; }
  bool has_time() const { return std::chrono::steady_clock::now() < slice_end_; }
  // Whether the slice has ended long ago. Work that is optional, such as compressing, must then be left out.
  bool is_overdue() const { return std::chrono::steady_clock::now() > slice_end_ + std::chrono::milliseconds(20); }
  // Whether the others have waited long enough for this turn to end, as of the last refresh_now(). Further work belongs
  // in the line.
  bool turn_is_spent() const;
  bool has_line() const { return hosts_in_line() > 0; }
  // Whether dozens of hosts wait in the lines.
  bool has_crowd() const;
  // `regulars` must outlive the thread.
  void prefer(const Regulars& regulars) { regulars_ = &regulars; }
  // Whether the lines stand still, because the process must not grow (base/system/memory_brake.h).
  bool is_braked() const { return is_braked_; }
  // For a member that has more to do than the others should wait for. Members in this line go on when the others have
  // been served, for a few milliseconds in each turn, and their networks take turns. So a member that has little to do
  // never waits for long, however many others have much. Users have a line of their own, because a stranger may have
  // thousands of networks. So have priority clients and, beside a crowd, the regulars and the server's own machine.
  // Within a line, each user counts as a site (accept/by_origin.h), and the light members of a host as a further host.
  void line_up(TurnMember& member);
  // Runs work of `member` that has not waited in a line, and charges it like a turn.
  void charge(TurnMember& member, absl::FunctionRef<void()> turn);
  // For the work of calls whose client has left. They have no connection to wait in line with, and thousands may be
  // woken together. The work runs now if the slice has time left, and otherwise for a millisecond in each turn.
  void run_when_free(Work work);
  void leave_over(Work work) { leftovers_.push_back(std::move(work)); }  // the same, but never now
  // The same as line_up() for a step of a TLS handshake. These have a line of their own, which rests after long steps.
  // The classes of hosts take turns.
  void line_up_handshake(TurnMember& member, HostClass host_class);
  // Abandons a member so that a new one can take its place. False: no member has to give way. Priority clients get and
  // keep up to three quarters of the places.
  bool make_place(const Places::Wanted& wanted, bool has_priority = false);
  // Connections on this thread that have not sent anything inside TLS yet. They add and remove themselves.
  ByOrigin<TurnMember*>& handshaking(HostClass host_class) { return handshaking_[host_class]; }
  // Abandons the oldest of those hosts that have the most, since honest clients are quick.
  void cut_handshakes_to(size_t most, const Origin& newcomer = {});
  // Connections without TLS that have no session yet. They add and remove themselves.
  ByOrigin<TurnMember*>& unheard(bool have_priority) { return unheard_[have_priority]; }

  // Scratch memory that connections share: its content is lost when the function that uses it returns.
  char* read_buffer() { return read_buffer_.get(); }
  char* write_buffer() { return write_buffer_.get(); }

 private:
  void run();
  struct Posted {
    Work work;
    std::span<const std::byte> uses;
  };
  Places& places_of(const TurnMember& member) { return member.has_priority() ? priority_places_ : places_; }
  void run_inbox();
  void wake_for_inbox();
  using Line = TurnMember::Line;
  static void join(Line& line, TurnMember& member, const Origin& origin);
  static void give_turn(const std::shared_ptr<TurnMember>& member);  // that was taken from its line
  std::chrono::milliseconds time_for_each_line(int64_t turn_ms) const;
  void serve_lines(int64_t turn_ms);  // how long this turn has taken so far
  enum Lane : uint8_t { kPriority, kLocal, kUsers, kRegulars, kOthers, kLanes };
  Lane lane_of(const TurnMember& member) const;
  size_t hosts_in_line() const;
  void serve(Line& line, std::chrono::milliseconds time, bool& longest_waiting_is_next);
  bool has_handshakes() const { return handshake_lines_.items() > 0; }
  void serve_handshakes();
  void count_hosts_in_handshake();
  void serve_leftovers();
  bool run_ready_handlers();
  void line_up_the_ready(int64_t until_ms);
  void look_at_priority_clients();
  void end_turn();
  void arm_timer();

  static thread_local IoThread* current_;

  const std::string name_;
  const std::shared_ptr<const void> kept_;
  boost::asio::io_context context_{1};
  boost::asio::steady_timer timer_{context_};
  TimerWheel timers_;
  int64_t armed_ms_ = TimerWheel::kNever;
  int64_t now_ms_;
  int64_t turn_began_ms_ = TimerWheel::kNever;  // until the turn's first refresh_now()
  Places places_;
  Places priority_places_;
  std::vector<std::weak_ptr<TurnMember>> to_look_at_;  // of those, the rest of this round
  ByHostClass<ByOrigin<TurnMember*>> handshaking_;
  std::array<ByOrigin<TurnMember*>, 2> unheard_;
  std::array<Line, kLanes> lines_;
  std::array<bool, kLanes> longest_waiting_is_next_{};
  const Regulars* regulars_ = nullptr;
  ByHostClass<Line> handshake_lines_;
  HostClass handshake_turn_ = HostClass::kUnknown;     // the last one
  std::deque<Work> leftovers_;                         // of run_when_free()
  int64_t handshakes_due_ms_ = 0;                      // the end of their rest
  std::vector<std::shared_ptr<TurnMember>> released_;  // until the turn ends: their functions may be on the stack
  std::vector<std::shared_ptr<TurnMember>> dirty_;
  std::vector<std::shared_ptr<TurnMember>> writing_;
  std::vector<Posted> taken_;
  Work in_each_turn_;
  Work when_behind_;
  std::unique_ptr<char[]> read_buffer_;
  std::unique_ptr<char[]> write_buffer_;
  std::chrono::steady_clock::time_point slice_end_;
  bool is_braked_ = false;
  int64_t unbraked_ms_ = 0;  // when the lines were last served
  bool stopping_ = false;

  std::atomic<size_t> load_{0};
  ByHostClass<std::atomic<size_t>> hosts_in_handshake_{};
  std::mutex mutex_;           // guards the three below
  std::vector<Posted> inbox_;  // its bound is the number of open calls, which the sessions limit
  bool woken_ = false;         // a wake-up is posted, or the thread is about to look
  bool closed_ = false;

  std::thread thread_;

  const Waker waker_{[this] { wake_for_inbox(); }};  // last, so that it ends before what it uses
};

}  // namespace kv::api
