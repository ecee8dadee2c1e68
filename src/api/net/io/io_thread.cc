#include "api/net/io/io_thread.h"

#include <algorithm>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/post.hpp>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "base/stopwatch.h"
#include "base/system/memory_brake.h"
#include "base/system/prefetch.h"
#include "base/system/thread.h"

namespace kv::api {
namespace asio = boost::asio;

namespace {
// Handlers that may run before the answers of a turn are written.
constexpr int kHandlersPerTurn = 64;
constexpr auto kHandlersTime = std::chrono::milliseconds(100);
constexpr int64_t kLongestBacklogMs = 250;                // see line_up_the_ready()
constexpr auto kLineTime = std::chrono::milliseconds(4);  // of each turn, for members with much to do
constexpr int64_t kLongestLinesMs = 100;                  // see time_for_each_line()
// A crowd makes the turns long. A probe must then not wait for many of them, in the kernel's queue or in Asio's.
constexpr size_t kHostsOfCrowd = 64;
constexpr int64_t kLineUpCrowdMs = 8;  // of each turn
constexpr int kCatchUpsBesideCrowd = 4;
// A network keeps its turn for this long. Or its many cheap members would each wait for a whole slice of the others.
constexpr auto kNetworkTime = std::chrono::microseconds(500);
// A made-up certificate chain costs 30 ms. When the handshakes of a turn take longer than this, they rest for as long.
constexpr int64_t kLongHandshakesMs = 12;
constexpr int64_t kLongestRestMs = 1000;  // the process may have been paused
constexpr size_t kPriorityPlacesPerOrdinary = 3;
}  // namespace

thread_local IoThread* IoThread::current_ = nullptr;

IoThread::IoThread(std::string name, std::shared_ptr<const void> kept)
    : name_(std::move(name)),
      kept_(std::move(kept)),
      now_ms_(Clock::system().monotonic_ms()),
      read_buffer_(std::make_unique_for_overwrite<char[]>(kReadBytes)),
      write_buffer_(std::make_unique_for_overwrite<char[]>(kWriteBytes)) {}

IoThread::~IoThread() { KV_CHECK(!thread_.joinable(), "an I/O thread must be stopped before it is destroyed"); }

void IoThread::start() {
  thread_ = std::thread([this] { run(); });
}

void IoThread::stop() {
  if (thread_.joinable()) {
    post([this] { stopping_ = true; });
    thread_.join();
  }
  std::vector<Posted> dropped;
  {
    const std::lock_guard lock(mutex_);
    closed_ = true;
    dropped.swap(inbox_);
  }
}

void IoThread::post(Work work, std::span<const std::byte> uses) {
  {
    const std::lock_guard lock(mutex_);
    if (closed_) return;
    inbox_.push_back({std::move(work), uses});
    if (woken_) return;
  }
  waker_.wake();
}

void IoThread::wake_for_inbox() {
  {
    const std::lock_guard lock(mutex_);
    if (inbox_.empty() || std::exchange(woken_, true)) return;
  }
  // The handler itself does nothing: run() looks into the inbox after whatever it ran.
  asio::post(context_, [] {});
}

void IoThread::refresh_now() {
  now_ms_ = Clock::system().monotonic_ms();
  turn_began_ms_ = std::min(turn_began_ms_, now_ms_);
}

bool IoThread::turn_is_spent() const { return is_braked_ || now_ms_ - turn_began_ms_ > kLineTime.count(); }

void IoThread::adopt(std::shared_ptr<TurnMember> member) {
  Places& places = places_of(*member);
  places.add(std::move(member));
  add_load(1);
}

void IoThread::release(TurnMember* member) {
  std::shared_ptr<TurnMember> removed = places_of(*member).remove(member);
  if (!removed) return;
  member->released_ = true;
  if (Line* const line = std::exchange(member->line_, nullptr)) {
    line->remove(member->place_);
    count_hosts_in_handshake();
  }
  released_.push_back(std::move(removed));
  add_load(-1);
}

void IoThread::for_each_member(const std::function<void(TurnMember&)>& visit) {
  std::vector<std::shared_ptr<TurnMember>> all;
  all.reserve(members());
  places_.append_to(all);
  priority_places_.append_to(all);
  for (const auto& member : all) visit(*member);
}

// Each kind of client can claim its part of the places, and may use what the other kind leaves.
bool IoThread::make_place(const Places::Wanted& wanted, bool has_priority) {
  // The server counts closed connections until the end of this turn. If those are a flood's, a probe is the oldest.
  if (members() < wanted.short_call_places) return true;
  const bool priority_gives_way = priority_places_.size() > kPriorityPlacesPerOrdinary * places_.size();
  Places& from = priority_gives_way ? priority_places_ : places_;
  TurnMember* const goes = priority_gives_way == has_priority ? from.choose(wanted) : from.choose_any(wanted);
  if (goes != nullptr) goes->abandon();
  return goes != nullptr;
}

void IoThread::cut_handshakes_to(size_t most, const Origin& newcomer) {
  while (handshaking_.items() > most)
    std::ranges::max_element(handshaking_.all, {}, &ByOrigin<TurnMember*>::size)->first_to_go(newcomer)->abandon();
}

void IoThread::mark_dirty(TurnMember& member) {
  if (std::exchange(member.dirty_, true)) return;
  dirty_.push_back(member.shared_from_this());
}

void IoThread::join(Line& line, TurnMember& member, const Origin& origin) {
  if (member.line_ != nullptr || member.released_) return;
  member.line_ = &line;
  member.origin_in_line_ = origin;
  member.place_ = line.add(member.origin_in_line_, member.shared_from_this());
}

void IoThread::give_turn(const std::shared_ptr<TurnMember>& member) {
  member->line_ = nullptr;
  member->go_on();
}

size_t IoThread::hosts_in_line() const {
  size_t hosts = 0;
  for (const Line& line : lines_) hosts += line.hosts();
  return hosts;
}

bool IoThread::has_crowd() const { return hosts_in_line() >= kHostsOfCrowd; }

IoThread::Lane IoThread::lane_of(const TurnMember& member) const {
  if (member.has_priority()) return kPriority;
  const Lane usual = member.has_user() || member.is_vouched() ? kUsers : kOthers;
  const size_t hosts = lines_[usual].hosts();
  if (hosts < kHostsOfCrowd) return usual;
  if (member.origin().is_local()) return kLocal;
  const bool is_shorter = lines_[kRegulars].hosts() < hosts;  // the crowd may consist of regulars
  return is_shorter && regulars_ != nullptr && regulars_->contains(member.origin()) ? kRegulars : usual;
}

void IoThread::line_up(TurnMember& member) {
  if (member.in_line()) return;
  Origin origin = origin_of_user(member.user(), member.origin());
  if (const TurnDebt* const debt = member.debt(); debt != nullptr && debt->is_light()) origin.host = ~origin.host;
  join(lines_[lane_of(member)], member, origin);
}

// The clock would blame the member for the machine's load. CPU time costs system calls, so it needs a reason.
void IoThread::charge(TurnMember& member, absl::FunctionRef<void()> turn) {
  TurnDebt* const debt = member.debt();
  if (debt == nullptr) return turn();
  const bool is_measured = has_line();
  const auto began = is_measured ? thread_cpu_time() : TurnDebt::Duration();
  turn();
  debt->charge(is_measured ? thread_cpu_time() - began : TurnDebt::Duration());
}

void IoThread::line_up_handshake(TurnMember& member, HostClass host_class) {
  join(handshake_lines_[host_class], member, member.origin());
  count_hosts_in_handshake();
}

void IoThread::count_hosts_in_handshake() {
  for (size_t i = 0; i < kHostClasses; ++i)
    hosts_in_handshake_.all[i].store(handshake_lines_.all[i].hosts(), std::memory_order_relaxed);
}

void IoThread::run_when_free(Work work) {
  if (leftovers_.empty() && has_time()) return work();
  leftovers_.push_back(std::move(work));
}

void IoThread::serve_leftovers() {
  if (leftovers_.empty()) return;
  begin_slice(std::chrono::milliseconds(1));
  do {
    std::exchange(leftovers_.front(), nullptr)();
    leftovers_.pop_front();
  } while (!leftovers_.empty() && has_time());
}

void IoThread::serve_handshakes() {
  if (!has_handshakes() || now_ms_ < handshakes_due_ms_) return;
  refresh_now();
  const int64_t began_ms = now_ms_;
  const auto end = std::chrono::steady_clock::now() + kLineTime;
  do {
    do handshake_turn_ = next_class(handshake_turn_);
    while (handshake_lines_[handshake_turn_].empty());
    give_turn(handshake_lines_[handshake_turn_].take_next());
  } while (has_handshakes() && std::chrono::steady_clock::now() < end);
  count_hosts_in_handshake();
  refresh_now();
  const int64_t took_ms = now_ms_ - began_ms;
  if (took_ms > kLongHandshakesMs) handshakes_due_ms_ = now_ms_ + std::min(took_ms, kLongestRestMs);
}

// A host waits for the other hosts of its network, and before each of them for all other networks. So that these do not
// multiply, a long turn of a network is followed by one for the host that has waited longest.
void IoThread::serve(Line& line, std::chrono::milliseconds time, bool& longest_waiting_is_next) {
  if (line.empty()) return;
  auto now = std::chrono::steady_clock::now();
  const auto end = now + time;
  do {
    const auto network_end = now + kNetworkTime;
    std::optional member = longest_waiting_is_next ? line.take_of_longest_waiting_host() : line.take_next();
    while (member) {
      const Origin origin = (*member)->origin_in_line_;
      charge(**member, [&] { give_turn(*member); });
      now = std::chrono::steady_clock::now();
      member = now < network_end ? line.take_more_of(origin) : std::nullopt;
    }
    longest_waiting_is_next = !longest_waiting_is_next && now >= network_end;
  } while (!line.empty() && now < end);
}

// In a flood of connections, accepting makes a turn last a quarter of a second. With a fixed time for the lines, the
// thread would do nothing else: the receive livelock of Mogul and Ramakrishnan (1997).
std::chrono::milliseconds IoThread::time_for_each_line(int64_t turn_ms) const {
  const int64_t lines = std::ranges::count(lines_, false, &Line::empty);
  return std::max(kLineTime, std::chrono::milliseconds(std::min(turn_ms / 2, kLongestLinesMs) / std::max(lines, 1L)));
}

void IoThread::serve_lines(int64_t turn_ms) {
  // Other threads may keep the brake on.
  is_braked_ = MemoryBrake::global().is_on() && now_ms_ - unbraked_ms_ < MemoryBrake::kLongestPause.count();
  if (is_braked_) return;
  unbraked_ms_ = now_ms_;
  const auto time = time_for_each_line(turn_ms);
  for (size_t lane = 0; lane < kLanes; ++lane) serve(lines_[lane], time, longest_waiting_is_next_[lane]);
  serve_handshakes();
}

void IoThread::run_inbox() {
  {
    const std::lock_guard lock(mutex_);
    woken_ = false;
    if (inbox_.empty()) return;
    taken_.swap(inbox_);
  }
  begin_slice(is_braked_ ? std::chrono::milliseconds(0) : kLineTime);
  constexpr size_t kAhead = 2;
  for (size_t i = 0; i < taken_.size(); ++i) {
    if (i + kAhead < taken_.size()) prefetch(taken_[i + kAhead].uses);
    std::exchange(taken_[i].work, nullptr)();
  }
  taken_.clear();
}

void IoThread::end_turn() {
  writing_.swap(dirty_);
  const auto end = std::chrono::steady_clock::now() + kLineTime;
  for (const auto& member : writing_) {
    member->dirty_ = false;
    // Thousands may be woken together, by their deadlines for example, and each may use a whole slice.
    std::chrono::steady_clock::now() < end || member->is_probing() ? member->end_of_turn() : line_up(*member);
  }
  writing_.clear();
}

void IoThread::arm_timer() {
  const int64_t lines_due_ms = is_braked_ ? now_ms_ + 1 : has_handshakes() ? handshakes_due_ms_ : TimerWheel::kNever;
  const int64_t next = std::min(timers_.next_ms(), lines_due_ms);
  if (next >= armed_ms_) return;  // the armed timer fires first, and arms the next
  armed_ms_ = next;
  timer_.expires_at(std::chrono::steady_clock::time_point(std::chrono::milliseconds(next)));
  timer_.async_wait([this](const boost::system::error_code& error) {
    if (!error) armed_ms_ = TimerWheel::kNever;
  });
}

// Asio hands out ready sockets in the order of their arrival. Behind thousands of one host's, another's would wait for
// hundreds of turns, and each turn is long while there is a line. In the line, networks take turns. This is a
// last resort, because a client that shares its host with the crowd waits longer in the line than with Asio.
void IoThread::line_up_the_ready(int64_t until_ms) {
  turn_began_ms_ = now_ms_ - kLongestRestMs;  // the turn is spent, so the handlers only line up
  for (size_t left = members(); left > 0 && now_ms_ < until_ms && context_.poll_one() != 0; --left) refresh_now();
}

// They must not wait for their place in Asio's order at all. Each look is a system call, so a turn has only some.
void IoThread::look_at_priority_clients() {
  constexpr int kLooksPerTurn = 128;
  if (to_look_at_.empty()) {
    std::vector<std::shared_ptr<TurnMember>> all;
    priority_places_.append_to(all);
    to_look_at_.assign(all.begin(), all.end());
  }
  for (int i = 0; i < kLooksPerTurn && !to_look_at_.empty(); ++i, to_look_at_.pop_back())
    if (const auto member = to_look_at_.back().lock()) member->look_for_input();
}

// True if more may be ready. Their number alone is no limit: in a flood, an acceptor is both slow and always ready.
bool IoThread::run_ready_handlers() {
  const auto end = std::chrono::steady_clock::now() + kHandlersTime;
  for (int handlers = 1; handlers < kHandlersPerTurn; ++handlers) {
    if (context_.poll_one() == 0) return false;
    if (std::chrono::steady_clock::now() > end) break;
  }
  return true;
}

void IoThread::run() {
  name_this_thread(name_);
  current_ = this;
  const auto guard = asio::make_work_guard(context_);
  int64_t kept_up_ms = now_ms_;  // when Asio last had no backlog, or the turns were short
  while (!stopping_) {
    int64_t woke_ms = 0;
    {
      // No wake-up is held back while this thread sleeps: it sleeps only before the first handler.
      const Waker::Burst burst;
      turn_began_ms_ = TimerWheel::kNever;
      context_.run_one();
      refresh_now();
      woke_ms = now_ms_;
      const bool is_behind = run_ready_handlers();
      refresh_now();
      if (!is_behind || !has_line()) kept_up_ms = now_ms_;
      const bool has_crowd = this->has_crowd();
      if (now_ms_ - kept_up_ms > kLongestBacklogMs || (has_crowd && is_behind)) {
        line_up_the_ready(now_ms_ + (has_crowd ? kLineUpCrowdMs : kLongestBacklogMs));
        kept_up_ms = now_ms_;
      }
      const int catch_ups = has_crowd ? kCatchUpsBesideCrowd : is_behind ? 1 : 0;
      for (int i = 0; i < catch_ups && when_behind_; ++i) when_behind_();
      run_inbox();
      if (is_behind) look_at_priority_clients();
      timers_.fire(now_ms_);
    }
    // Short calls need not wait for the lines: neither their answers, nor the threads that they wake.
    if (has_line()) end_turn();
    {
      const Waker::Burst burst;
      serve_lines(has_line() ? Clock::system().monotonic_ms() - woke_ms : 0);
      serve_leftovers();
      if (in_each_turn_) in_each_turn_();
    }
    end_turn();
    if (!dirty_.empty() || (has_line() && !is_braked_) || !leftovers_.empty()) asio::post(context_, [] {});
    released_.clear();
    arm_timer();
  }
  for_each_member([this](TurnMember& member) {
    member.abandon();
    release(&member);
  });
  // A handler that was told of the end may have posted work that holds a call.
  std::vector<Posted> dropped;
  {
    const std::lock_guard lock(mutex_);
    closed_ = true;
    dropped.swap(inbox_);
  }
  dropped.clear();
  leftovers_.clear();
  dirty_.clear();
  lines_ = {};
  released_.clear();
  timer_.cancel();
  // The cancelled waits still hold their connections.
  while (context_.poll() != 0) {
  }
  current_ = nullptr;
}

}  // namespace kv::api
