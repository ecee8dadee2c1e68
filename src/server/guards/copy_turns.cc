#include "server/guards/copy_turns.h"

#include <algorithm>
#include <iterator>

namespace kv::server {

class CopyTurns::Turn {
 public:
  Turn(CopyTurns& all, size_t bytes) : turns(all), most_bytes(bytes) {}
  ~Turn() {
    if (!begun) return;
    {
      const std::lock_guard lock(turns.mutex_);
      turns.copying_bytes_ -= most_bytes;
      turns.copied_bytes_ += most_bytes;
    }
    turns.begin_next();
  }

  CopyTurns& turns;
  const size_t most_bytes;
  absl::AnyInvocable<void()> begin;
  bool begun = false;
};

CopyTurns::TurnPtr CopyTurns::make(size_t most_bytes) { return std::make_shared<Turn>(*this, most_bytes); }

void CopyTurns::line_up(uint64_t connection, const TurnPtr& turn, absl::AnyInvocable<void()> begin) {
  {
    const std::lock_guard lock(mutex_);
    turn->begin = std::move(begin);
    auto& line = waiting_[connection];
    if (line.empty()) order_.push_back(connection);
    line.push_back(turn);
  }
  begin_next();
}

CopyTurns::TurnPtr CopyTurns::take_next() {
  const auto line = waiting_.find(order_.front());
  order_.pop_front();
  TurnPtr turn = line->second.front().lock();
  line->second.pop_front();
  line->second.empty() ? (void)waiting_.erase(line) : order_.push_back(line->first);
  return turn;
}

// One thread at a time, in a loop: a turn that ends at once must not begin the next one by recursion.
void CopyTurns::begin_next() {
  std::unique_lock lock(mutex_);
  if (std::exchange(beginning_, true)) return;
  while (!waiting_.empty()) {
    const size_t copied = std::exchange(copied_bytes_, 0);
    lock.unlock();
    const size_t room = room_(copied);
    lock.lock();
    if (copying_bytes_ > 0 && copying_bytes_ >= room) break;
    TurnPtr turn = take_next();
    if (!turn) continue;
    turn->begun = true;
    copying_bytes_ += turn->most_bytes;
    lock.unlock();
    std::exchange(turn->begin, nullptr)();
    turn.reset();
    lock.lock();
  }
  beginning_ = false;
}

void CopyTurns::keep_until(TurnPtr turn, uint64_t index) {
  const std::lock_guard lock(mutex_);
  if (turn->begun) kept_.emplace_back(index, std::move(turn));
}

void CopyTurns::applied(uint64_t index) {
  decltype(kept_) ended;  // destroyed without the lock
  const std::lock_guard lock(mutex_);
  const auto others = std::partition(kept_.begin(), kept_.end(), [&](const auto& one) { return one.first > index; });
  std::move(others, kept_.end(), std::back_inserter(ended));
  kept_.erase(others, kept_.end());
}

}  // namespace kv::server
