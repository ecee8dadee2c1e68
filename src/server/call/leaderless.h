// Tells streams that asked for it (metadata `hasleader`) when there has been no leader for a while, as in etcd. The
// client of a cut-off member then goes to another one. For watches, keep-alives and other long calls.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>

namespace kv::server {

class Leaderless {
 public:
  // `patience_ms`: how long a missing leader is tolerated. In etcd: three election timeouts.
  explicit Leaderless(int64_t patience_ms) : patience_ms_(patience_ms) {}

  // Ends when destroyed or reset. A call of `lost` may still be running then, but none begins afterwards.
  using Registration = std::shared_ptr<void>;
  // A watch needs this member's own log. A keep-alive only needs a way to the leader.
  enum class Needs : uint8_t { kLeader, kLeaderAndLog };
  // `lost` is called once, from any thread, when there has been no leader for long enough. Any thread.
  [[nodiscard]] Registration when_lost(std::function<void()> lost, Needs needs = Needs::kLeaderAndLog);

  // Reports whether a leader is known. Any thread.
  void leader_known(bool known, int64_t now_ms);
  // Checks the time. Call it a few times per patience. Any thread.
  void expire(int64_t now_ms);
  // Acts as if the patience were over. Any thread.
  void tell_all();
  // The same only for those that need the log.
  void tell_log_stands_still();

 private:
  static constexpr int64_t kNever = INT64_MAX;

  void tell(Needs needs);

  struct Waiters {
    std::mutex mutex;  // guards all below
    std::map<Needs, std::map<uint64_t, std::function<void()>>> lost;
    uint64_t next = 0;
    int64_t since_ms = kNever;  // there has been no leader since
  };

  const int64_t patience_ms_;
  const std::shared_ptr<Waiters> waiters_ = std::make_shared<Waiters>();
};

}  // namespace kv::server
