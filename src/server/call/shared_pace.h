// Keeps a member from letting long writes into the log faster than the other members apply them.
//
// A turn (call_turns.h) ends when this member has applied its write. But the same write may take a hundred times as
// long elsewhere: a reader's snapshot there keeps deleted rows from being merged away. So the others are asked from
// time to time whether they keep up. Once too much is unconfirmed, turns end only with their answer.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "server/call/call_turns.h"

namespace kv::server {

// All methods: any thread. It must not outlive the CallTurns.
class SharedPace {
 public:
  // Calls back once, now or from any thread: whether the others have applied all that is committed now.
  using Ask = std::function<void(std::function<void(bool keep_up)>)>;
  // `most_weight` may be unconfirmed. It asks at half of that, so that turns are rarely kept.
  SharedPace(size_t most_weight, Ask ask) : most_weight_(most_weight), ask_(std::move(ask)) {}

  // The write of a turn has ended at this member.
  void add(CallTurns::TurnPtr turn, size_t weight);
  // Repeats a question that has failed. Call it now and then.
  void ask_again();

 private:
  void ask_if_due(std::unique_lock<std::mutex> lock);
  void answered(size_t weight, bool keep_up);

  const size_t most_weight_;
  const Ask ask_;
  std::mutex mutex_;        // guards all below
  size_t unconfirmed_ = 0;  // weight, with that of the kept turns
  std::deque<std::pair<CallTurns::TurnPtr, size_t>> kept_;
  size_t kept_weight_ = 0;
  bool is_asking_ = false;
  bool has_failed_ = false;
};

// Counts the answers to one question. Any thread.
class CatchUpPoll {
 public:
  // `needed` of those `asked` must keep up, and the leader if it is among them.
  CatchUpPoll(const std::vector<uint64_t>& asked, size_t needed, uint64_t leader);
  // Returns the result once, as soon as it is known.
  std::optional<bool> count(uint64_t member, bool keeps_up);

 private:
  std::mutex mutex_;  // guards all below
  size_t unanswered_;
  size_t needed_;
  uint64_t awaited_leader_;  // 0: none
  bool is_over_ = false;
};

}  // namespace kv::server
