// Turns for calls that are a few bytes long, and whose cost is known only afterwards. Only a limited weight of them is
// under way. The others wait, where they can still be dropped. Their callers take turns, and so do the connections of
// each caller. A member uses turns for three kinds of writes.
//
// Writes that copy stored values (puts with ignore_value, refreshes of /v2/keys) may add megabytes. Counting the worst
// case against the quota would raise false alarms. So only as many go as could not fill the space that is left.
//
// Writes that may take long (apply/long_commands.h) can't be dropped once they are in the log. A burst of them would
// keep every member busy for minutes. So only a fixed number go. Any transaction may read a large value with each of
// its parts, so the short ones weigh a little, too.
//
// Transactions that read very much (read_weight.h) have a line of their own, in which only a few go at once.
//
// In each line, a user without the root role has only as many under way as its window allows (write_window.h).
#pragma once

#include <absl/functional/any_invocable.h>
#include <absl/functional/function_ref.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include <string>
#include <unordered_map>
#include "accept/by_origin.h"
#include "base/keyed_hash.h"
#include "server/call/call.h"
#include "server/call/write_window.h"

namespace kv::server {

// All methods: any thread.
class CallTurns {
 public:
  // Ends when it is destroyed, whether it has begun or not. It must not outlive the CallTurns.
  class Turn;
  using TurnPtr = std::shared_ptr<Turn>;

  // `room` tells how much weight may be under way, and is told how much has ended since. One turn is always possible,
  // and never more than `max_turns`.
  explicit CallTurns(std::function<size_t(size_t ended)> room, size_t max_turns = SIZE_MAX)
      : room_(std::move(room)), max_turns_(max_turns) {}
  // The same with a room that never changes. A turn that need not wait then costs less.
  explicit CallTurns(size_t room) : room_([room](size_t) { return room; }), fixed_room_(room) {}

  // Which of its user's windows a turn must fit. There are two, so that slow deletions of ranges don't hold back the
  // user's ordinary transactions.
  enum class Window : uint8_t { kNone, kShortWrites, kLongWrites };

  TurnPtr make(size_t weight, Window window = Window::kNone);
  static CallTurns& of(const Turn& turn);
  // Calls `begin` when the turn has come: now, or on a thread that ends another one. It may end turns itself. The
  // caller is the call's user, or its network if it has none. `number`: for take_unwanted(); 0 is never taken.
  void line_up(const CallContext& call, const TurnPtr& turn, absl::AnyInvocable<void()> begin, uint64_t number = 0);
  // The numbers of the waiting turns for which `is_wanted` returns false. These never begin. Their calls must be ended,
  // because no connection counts their memory any more. `is_wanted` must not use this object.
  std::vector<uint64_t> take_unwanted(absl::FunctionRef<bool(uint64_t)> is_wanted);
  bool has_begun(const Turn& turn);
  // How many turns of the call's caller wait.
  size_t waiting_of(const CallContext& call);

  // For a write that has timed out, but may still be applied: its turn ends when `index` has been.
  void keep_until(TurnPtr turn, uint64_t index);
  void applied(uint64_t index);

  // See WriteWindow::charge() and pass().
  void charge(const std::string& user, Window window, WriteWindow::Duration time);
  void pass(WriteWindow::Duration time);

 private:
  struct Waiting {
    std::weak_ptr<Turn> turn;
    uint64_t number;
  };

  static constexpr size_t kLeastSweep = 64;

  // A caller has one lane for each window. Lanes take turns.
  static uint64_t lane_of(uint64_t caller, Window window) { return caller + static_cast<uint64_t>(window); }
  // These three: with the mutex held.
  WriteWindow& window_of(uint64_t lane, Window window);
  bool has_room(uint64_t lane) const;
  void count_as_begun(Turn& turn);
  void begin_next();

  const std::function<size_t(size_t)> room_;
  const size_t max_turns_ = SIZE_MAX;
  const size_t fixed_room_ = 0;
  std::mutex mutex_;               // guards all below, and the turns' fields
  ByOrigin<Waiting> waiting_;      // a lane stands for a network there, and a connection for a host
  size_t sweep_at_ = kLeastSweep;  // at this many, those that have ended are removed
  std::unordered_map<uint64_t, WriteWindow, KeyedHash> windows_;  // by lane
  size_t turns_under_way_ = 0;
  size_t under_way_ = 0;                            // their weight
  size_t ended_ = 0;                                // since room_ was last asked
  bool beginning_ = false;                          // a thread is in begin_next()
  std::vector<std::pair<uint64_t, TurnPtr>> kept_;  // last, because ending them uses the others
};

}  // namespace kv::server
