// Turns for writes that copy stored values: puts with ignore_value, and refreshes of /v2/keys.
//
// Such a write is a few bytes long and may add megabytes, and its size is known only when it is applied. Counting the
// worst case against the quota would raise false alarms. So only as many are under way as could not fill the space that
// is left. The others wait, and their connections take turns.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <unordered_map>
#include <utility>
#include <vector>

namespace kv::server {

// All methods: any thread.
class CopyTurns {
 public:
  // Ends when it is destroyed, whether it has begun or not. It must not outlive the CopyTurns.
  class Turn;
  using TurnPtr = std::shared_ptr<Turn>;

  // `room`: SpaceGuard::room_for_copies(). One turn is always possible.
  explicit CopyTurns(std::function<size_t(size_t copied_bytes)> room) : room_(std::move(room)) {}

  TurnPtr make(size_t most_bytes);
  // Calls `begin` when the turn has come: now, or on a thread that ends another one. It may end turns itself.
  void line_up(uint64_t connection, const TurnPtr& turn, absl::AnyInvocable<void()> begin);

  // For a write that has timed out, but may still be applied: its turn ends when `index` has been.
  void keep_until(TurnPtr turn, uint64_t index);
  void applied(uint64_t index);

 private:
  void begin_next();
  TurnPtr take_next();  // with the mutex held; null if it has ended

  const std::function<size_t(size_t)> room_;
  std::mutex mutex_;                                                       // guards all below, and the turns' fields
  std::unordered_map<uint64_t, std::deque<std::weak_ptr<Turn>>> waiting_;  // by connection, none of them empty
  std::deque<uint64_t> order_;                                             // those connections
  size_t copying_bytes_ = 0;
  size_t copied_bytes_ = 0;                         // since room_ was last asked
  bool beginning_ = false;                          // a thread is in begin_next()
  std::vector<std::pair<uint64_t, TurnPtr>> kept_;  // last, because ending them uses the others
};

}  // namespace kv::server
