// Keeps one user from taking all leases. The last quarter of their number is shared out, so others still get some.
//
// Leases have no owner in the state. But each member sees in the log whose command has made their number grow, and
// charges that user until the lease ends. A restart or a new state from another member forgets the charges.
//
// A member that lags does not know how many leases exist. So no user may have more than a share under way there.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <string_view>
#include <utility>

#include "base/keyed_hash.h"
#include "server/apply/applier.h"

namespace kv::server {

// Any thread. Must be owned by a shared_ptr.
class LeaseShares : public std::enable_shared_from_this<LeaseShares> {
 public:
  static constexpr size_t kShares = 64;  // a user's share is this part of all leases
  // A burst of grants may go to several members at once. So each one that is under way counts this many times.
  static constexpr size_t kMembers = 3;

  // A member lags unless it is known to have applied all that was committed this long ago.
  static constexpr int64_t kLagMs = 1000;

  // `max`: how many leases may exist. 0: no limit, and nothing is counted.
  explicit LeaseShares(size_t max) : max_(max) {}
  size_t max() const { return max_; }

  // A grant that is under way. Destroy it when its command has been applied, or has failed.
  class Grant {
   public:
    ~Grant();
    Grant(const Grant&) = delete;
    Grant& operator=(const Grant&) = delete;
    // The command has failed, but may take effect. It is under way until the member has applied this index.
    void keep_until(uint64_t index) { until_index_ = index; }

   private:
    friend class LeaseShares;
    Grant(std::shared_ptr<LeaseShares> shares, uint64_t user) : shares_(std::move(shares)), user_(user) {}

    const std::shared_ptr<LeaseShares> shares_;
    const uint64_t user_;
    uint64_t until_index_ = 0;
  };

  struct State {
    size_t leases;
    uint64_t applied_index;
    uint64_t commit_index;
    int64_t now_ms;
  };
  // Null if the user may not be granted a lease now.
  //
  // `replaces`: the command is expected to end another lease, as a refresh in /v2 does. It is admitted although the
  // share is full, or the user's keys would expire. Those that end none after all fill a second share.
  std::unique_ptr<Grant> admit(std::string_view user, const State& state, bool replaces = false);

  // `count`: how many leases exist after these events.
  void applied(const LeaseNews& news, size_t count);
  // Drops all charges.
  void forget();

 private:
  using Counts = absl::flat_hash_map<uint64_t, size_t>;  // by user; no entry is 0

  bool is_short(size_t count) const { return count >= max_ / 4 * 3; }
  // All below need the lock.
  bool lags(const State& state);
  void end_grant(uint64_t user);
  void charge(int64_t lease, uint64_t user);
  // Returns the user that was charged for the lease, or 0.
  uint64_t discharge(int64_t lease);

  const size_t max_;
  std::mutex mutex_;                                           // guards all below
  absl::flat_hash_map<int64_t, uint64_t, KeyedHash> charges_;  // the user of each lease added while they were short
  Counts charged_;
  Counts under_way_;
  std::deque<std::pair<uint64_t, uint64_t>> kept_;  // the index and the user, see Grant::keep_until()
  size_t all_under_way_ = 0;
  int64_t complete_ms_ = -kLagMs;  // all that was committed by then is applied
  uint64_t seen_commit_ = 0;       // once this index is applied, ...
  int64_t seen_ms_ = -kLagMs;      // ... the same holds for this time
};

}  // namespace kv::server
