// Runs the completions of calls for a thread that has other duties. Clients decide how many there are, and what they
// cost. So that thread runs them only for a short time in each turn, and a thread of their own does the rest.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "server/replica/stages.h"

namespace kv::server {

// One thread at a time; waiting() from any. Completions run in the order in which they are given, one at a time.
class Completer {
 public:
  using Each = absl::AnyInvocable<void(size_t)>;

  Completer(std::string thread_name, std::chrono::nanoseconds time_per_turn)
      : time_per_turn_(time_per_turn),
        left_(time_per_turn),
        stage_(std::move(thread_name), [this](std::vector<Rest>&& rests) { run_rests(std::move(rests)); }) {}

  void begin_turn() { left_ = time_per_turn_; }

  // Calls `each` with 0 to `count` - 1. A completion that has begun is not interrupted.
  void run(size_t count, Each each) {
    size_t next = 0;
    if (waiting() == 0) {
      const auto ends = Clock::now() + left_;
      for (; next < count && left_.count() > 0; left_ = ends - Clock::now()) each(next++);
    }
    if (next == count) return;
    waiting_ += count - next;
    stage_.push({std::move(each), next, count});
  }

  // Those that were left to the other thread and have not ended.
  size_t waiting() const { return waiting_.load(); }

  // Returns when all have ended. Nothing may be run afterwards.
  void finish() { stage_.finish(); }

 private:
  using Clock = std::chrono::steady_clock;
  struct Rest {
    Each each;
    size_t next;
    size_t count;
  };

  void run_rests(std::vector<Rest>&& rests) {
    for (Rest& waited : rests) {
      Rest rest = std::move(waited);
      for (; rest.next < rest.count; --waiting_) rest.each(rest.next++);
    }
  }

  const std::chrono::nanoseconds time_per_turn_;
  std::chrono::nanoseconds left_;
  std::atomic<size_t> waiting_{0};
  Stage<Rest> stage_;
};

}  // namespace kv::server
