// The leader's clock for leases: which have expired, how much time the others have left, and which keep-alives may be
// answered. It decides and proposes. Only the log revokes (etcd 13205, 12528, 15247).
//
// Pure bookkeeping, without thread, lock or clock. Times are milliseconds of the caller's monotonic clock, passed in,
// so a simulator drives it as the daemon does (lease_calls.h). Its owner
//
//   - calls lead() when it has applied an entry of its own term as the leader of that term, with the state's leases at
//     that moment, and resign() as soon as it no longer leads;
//   - reports everything that applied commands did (granted, revoked, checkpointed, resolved), in their order;
//   - proposes what due() and clear() hand out in the order in which they handed it out, in its own term and as the
//     leader itself, or drops it. Never later, never through another member.
//
// A proposal carries the term in which it was decided, and has no effect in an entry of another term. So what this
// leader knew can't end a lease, or shorten its remaining time, under another leader. A proposal also names the grant:
// a client may end a lease and have its id granted again while a proposal about the old one is on its way.
//
// Why no lease ends early: between a grant or an answered keep-alive and the lease's end, the clocks of the leaders
// have together counted its TTL. Within a term it is one clock. A new leader starts at the full TTL, or at the
// remaining time that an earlier leader recorded in the state (a checkpoint) after counting down to it. A keep-alive is
// answered only when no remaining time recorded before it is in the state, or can still get there. It is first cleared
// through the log.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "kvdpb/command.pb.h"
#include "raft/types.h"
#include "store/store.h"

namespace kv::server {

class Lessor {
 public:
  struct Options {
    bool checkpoints = true;
    int64_t checkpoint_interval_ms = 300'000;  // etcd's five minutes
    int64_t retry_ms = 3000;                   // a proposal without visible effect is repeated after this
    // Limits of one round, and of one command. An expiry that has been applied no longer counts.
    int64_t round_ms = 500;
    size_t expiries_per_round = 500;
    size_t checkpoints_per_round = 10'000;
    size_t leases_per_command = 1000;
    // After an election, millions of leases can come up for a check at once. Each takes a microsecond, and other inputs
    // wait meanwhile. So only this many that are not due are put off in one slice of time.
    size_t checks_per_slice = 4096;
    int64_t slice_ms = 10;
  };
  static constexpr int64_t kNever = INT64_MAX;

  explicit Lessor(const Options& options) : options_(options) {}
  Lessor(Lessor&&) = default;
  Lessor& operator=(Lessor&&) = default;

  // ---- who leads ----

  // From now on, every lease has its TTL left, or the remaining time that the state has for it.
  void lead(raft::Term term, const std::vector<store::Lease>& leases, int64_t now_ms);
  // Directly after lead(): as if that had been called this much later. Linear too, but far quicker.
  void begin_later(int64_t by_ms);
  void resign();
  // The term that it leads; 0: none. Without a term, none of the following has any effect.
  raft::Term term() const { return term_; }
  // Leases that still ran at `from_ms` get that much more time. Linear in their number.
  void stood_still(int64_t from_ms, int64_t for_ms);

  // ---- what the log did ----

  void granted(const store::Lease& lease, int64_t now_ms);
  void revoked(int64_t id);
  void checkpointed(int64_t id, int64_t remaining_s);
  // This leader's command of that number has been applied, in its own term. Earlier ones have been applied too, or
  // never will be.
  void resolved(uint64_t number);

  // ---- keep-alives that wait for their round ----

  // A round lasts until earlier writes are applied, and another client can make those slow. So a lease does not expire
  // between these two calls. If the round has failed, its client gets the TTL to try again. Nothing is promised by
  // that: only renew() may be reported.
  void keep_alive_waits(int64_t id);
  void keep_alive_waited(int64_t id, bool failed, int64_t now_ms);

  // ---- what clients ask. A round that began after the call must have confirmed leadership ----

  enum class Renewal : uint8_t {
    kRenewed,    // the TTL counts from now
    kUnknown,    // no such lease
    kMustClear,  // a clear() must be applied first; then ask again
    kExpiring,   // its end is proposed: ask again when it is gone, or after a while
  };
  Renewal renew(int64_t id, int64_t now_ms);

  struct Remaining {
    int64_t ms = 0;  // not below 0
    int64_t ttl_s = 0;
  };
  std::optional<Remaining> remaining(int64_t id, int64_t now_ms) const;

  // ---- what to propose ----

  // True when due() has something. The time of next_ms() may turn out to be too early; then this is false. So it is
  // when finding out would take long: see Options::checks_per_slice.
  bool is_due(int64_t now_ms);
  // When to ask is_due() again.
  int64_t next_ms() const;
  // Expired leases, and remaining times to be recorded. Each round has a limit for both.
  std::vector<kvdpb::Command> due(int64_t now_ms);
  // Clears recorded remaining times, except where that is already under way.
  std::vector<kvdpb::Command> clear(const std::vector<int64_t>& ids, int64_t now_ms);

  size_t size() const { return leases_.size(); }

 private:
  struct Lease {
    int64_t id = 0;
    int64_t ttl_s = 0;
    int64_t remaining_s = 0;  // as the state has it
    uint64_t grant = 0;       // likewise
    int64_t expiry_ms = 0;
    int64_t retry_ms = 0;            // while its end is proposed: when to propose it again
    int64_t checkpoint_ms = kNever;  // when its remaining time is to be recorded
    uint64_t expiry_number = 0;      // of the command that proposes its end
    uint64_t checkpoint_number = 0;  // of the last one that records a remaining time
    uint64_t clear_number = 0;       // of the last one that clears it
    int64_t clear_again_ms = 0;
    uint32_t keep_alives = 0;  // that wait for their round
    // Its place in the heap. The key is the time of its next check, which may be too early: a keep-alive moves the
    // expiry and leaves the heap alone.
    int64_t key_ms = 0;
    size_t place = 0;
  };

  bool rest_may_be_noted(const Lease& lease) const {
    return lease.remaining_s > 0 || lease.checkpoint_number > resolved_;
  }
  bool is_expiring(const Lease& lease) const { return lease.expiry_number > resolved_; }
  static int64_t due_ms(const Lease& lease);
  void start(Lease& lease, int64_t seconds, int64_t now_ms);
  void start_again(Lease& lease, int64_t now_ms);
  void begin_round(int64_t now_ms);

  void place(Lease* lease, size_t at);
  void sift_up(size_t at);
  void sift_down(size_t at);
  void set_key(Lease& lease, int64_t key_ms);
  void push(Lease& lease);
  void erase(Lease& lease);

  Options options_;
  raft::Term term_;
  uint64_t number_ = 0;              // of the last command handed out in this term
  uint64_t resolved_ = 0;            // of the last one whose outcome is known
  std::map<int64_t, Lease> leases_;  // no hash table: clients choose ids, and could choose ones that collide
  std::vector<Lease*> heap_;         // by key_ms, the smallest first
  int64_t round_end_ms_ = 0;
  size_t expiries_left_ = 0;
  size_t checkpoints_left_ = 0;
  size_t postponed_ = 0;  // checkpoints, in this round
  int64_t slice_end_ms_ = 0;
  size_t checks_left_ = 0;
};

}  // namespace kv::server
