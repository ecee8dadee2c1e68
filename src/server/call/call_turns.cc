#include "server/call/call_turns.h"

#include <algorithm>
#include <iterator>

#include "server/call/caller_shares.h"

namespace kv::server {

class CallTurns::Turn {
 public:
  Turn(CallTurns& all, size_t its_weight, Window its_window) : turns(all), weight(its_weight), window(its_window) {}
  ~Turn() {
    if (!begun) return;
    {
      const std::lock_guard lock(turns.mutex_);
      --turns.turns_under_way_;
      turns.under_way_ -= weight;
      turns.ended_ += weight;
      if (window != Window::kNone) turns.window_of(lane, window).end();
      if (turns.waiting_.empty()) return;
    }
    turns.begin_next();
  }

  CallTurns& turns;
  const size_t weight;
  const Window window;
  uint64_t lane = 0;  // set by line_up(), if it is needed
  absl::AnyInvocable<void()> begin;
  bool begun = false;
};

CallTurns::TurnPtr CallTurns::make(size_t weight, Window window) {
  return std::make_shared<Turn>(*this, weight, window);
}

CallTurns& CallTurns::of(const Turn& turn) { return turn.turns; }

void CallTurns::line_up(const CallContext& call, const TurnPtr& turn, absl::AnyInvocable<void()> begin,
                        uint64_t number) {
  std::unique_lock lock(mutex_);
  const bool is_free = under_way_ < fixed_room_ && waiting_.empty() && !beginning_;
  const bool has_window = turn->window != Window::kNone;
  if (has_window || !is_free) turn->lane = lane_of(Caller(call).number(), turn->window);
  if (is_free && (!has_window || has_room(turn->lane))) {
    count_as_begun(*turn);
    lock.unlock();
    return begin();
  }
  turn->begin = std::move(begin);
  // Callers may give up much faster than turns end.
  if (waiting_.size() >= sweep_at_) {
    waiting_.remove_if([](const Waiting& one) { return one.turn.expired(); });
    sweep_at_ = std::max(kLeastSweep, 2 * waiting_.size());
  }
  waiting_.add({.network = turn->lane, .host = call.connection}, {turn, number});
  lock.unlock();
  begin_next();
}

std::vector<uint64_t> CallTurns::take_unwanted(absl::FunctionRef<bool(uint64_t)> is_wanted) {
  std::vector<uint64_t> numbers;
  const std::lock_guard lock(mutex_);
  waiting_.remove_if([&](const Waiting& one) {
    if (one.number == 0 || is_wanted(one.number)) return false;
    numbers.push_back(one.number);
    return true;
  });
  return numbers;
}

bool CallTurns::has_begun(const Turn& turn) {
  const std::lock_guard lock(mutex_);
  return turn.begun;
}

size_t CallTurns::waiting_of(const CallContext& call) {
  const uint64_t caller = Caller(call).number();
  const std::lock_guard lock(mutex_);
  size_t waiting = 0;
  for (const Window window : {Window::kNone, Window::kShortWrites, Window::kLongWrites})
    waiting += waiting_.size_of(lane_of(caller, window));
  return waiting;
}

void CallTurns::charge(const std::string& user, Window window, WriteWindow::Duration time) {
  const uint64_t lane = lane_of(Caller::user(user).number(), window);
  const std::lock_guard lock(mutex_);
  window_of(lane, window).charge(time);
}

void CallTurns::pass(WriteWindow::Duration time) {
  const std::lock_guard lock(mutex_);
  for (auto& [lane, window] : windows_) window.pass(time);
  std::erase_if(windows_, [](const auto& one) { return one.second.has_expired(); });
}

WriteWindow& CallTurns::window_of(uint64_t lane, Window window) {
  constexpr size_t kFirstShortWrites = 64, kFirstLongWrites = WriteWindow::kLeastSize;
  return windows_.try_emplace(lane, window == Window::kLongWrites ? kFirstLongWrites : kFirstShortWrites).first->second;
}

bool CallTurns::has_room(uint64_t lane) const {
  const auto found = windows_.find(lane);
  return found == windows_.end() || found->second.has_room();
}

void CallTurns::count_as_begun(Turn& turn) {
  turn.begun = true;
  ++turns_under_way_;
  under_way_ += turn.weight;
  if (turn.window != Window::kNone) window_of(turn.lane, turn.window).begin();
}

// One thread at a time, in a loop: a turn that ends at once must not begin the next one by recursion.
void CallTurns::begin_next() {
  std::unique_lock lock(mutex_);
  if (std::exchange(beginning_, true)) return;
  while (!waiting_.empty()) {
    const size_t ended = std::exchange(ended_, 0);
    lock.unlock();
    const size_t room = room_(ended);
    lock.lock();
    if (waiting_.empty()) break;  // take_unwanted() has come in between
    if (turns_under_way_ >= max_turns_ || (under_way_ > 0 && under_way_ >= room)) break;
    const auto next = waiting_.take_next_if([this](uint64_t lane) { return has_room(lane); });
    if (!next) break;
    TurnPtr turn = next->turn.lock();
    if (!turn) continue;
    count_as_begun(*turn);
    lock.unlock();
    std::exchange(turn->begin, nullptr)();
    turn.reset();
    lock.lock();
  }
  beginning_ = false;
}

void CallTurns::keep_until(TurnPtr turn, uint64_t index) {
  const std::lock_guard lock(mutex_);
  if (turn->begun) kept_.emplace_back(index, std::move(turn));
}

void CallTurns::applied(uint64_t index) {
  decltype(kept_) ended;  // destroyed without the lock
  const std::lock_guard lock(mutex_);
  const auto others = std::partition(kept_.begin(), kept_.end(), [&](const auto& one) { return one.first > index; });
  std::move(others, kept_.end(), std::back_inserter(ended));
  kept_.erase(others, kept_.end());
}

}  // namespace kv::server
