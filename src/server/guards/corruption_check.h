// Checks that members that should have the same state do: at start (--experimental-initial-corrupt-check), before this
// member serves any client, and every --corrupt-check-time by the leader. After a takeover from etcd, each member
// does so once. It compares the store's hash of one revision, among members whose history begins at the same compact
// revision.
//
// A majority that agrees is right, and members that differ are named. A member also differs when it has applied as much
// of the log as the requesting member but does not reach the revision: it has lost changes. A missing answer, or one
// that can't be compared, says nothing, and never raises an alarm.
//
// Hashes are sums over the whole state. They are made on a separate thread, and at a bounded rate when no member
// waits for them.
#pragma once

#include <absl/functional/any_invocable.h>
#include <absl/functional/function_ref.h>

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <vector>

#include "base/clock.h"
#include "base/metrics.h"
#include "base/status.h"
#include "base/system/thread.h"
#include "kvdpb/peer.pb.h"
#include "server/call/peer_calls.h"
#include "store/store.h"

namespace kv::server {

// One member's answer, when it can be compared.
struct MemberHash {
  uint64_t member = 0;
  std::optional<uint32_t> hash;  // nullopt: it does not reach the revision
};

// Members that differ from the majority of `members`; {0} if some differ without a majority, empty if all agree.
std::vector<uint64_t> who_differs(const std::vector<MemberHash>& answers, size_t members);

class CorruptionCheck {
 public:
  struct Options {
    int64_t interval_ms = 0;             // of the leader's check; 0: none
    int64_t compacted_interval_ms = 0;   // of its look whether history was compacted since the last check; 0: none
    size_t bytes_per_s = 64 << 20;       // read by checks
    int64_t answer_timeout_ms = 600000;  // a member may take this long for its hash
    int64_t behind_ms = 5000;            // how long a member that is behind is asked again
    size_t max_jobs = 256;               // hashes that wait; beyond: "etcdserver: too many requests"
  };
  struct Ports {
    const store::Store* store = nullptr;
    PeerCalls* peers = nullptr;
    const Clock* clock = nullptr;
    raft::NodeId self;
    std::function<std::vector<raft::NodeId>()> others;  // all members but this one
    std::function<bool()> leads;
    std::function<void(uint64_t member)> corrupt;  // called once for each member that differs, in a check
    // If set, checks begin as soon as `caught_up` says so. It is called when one has been conclusive.
    std::function<void()> first_check_done;
    std::function<bool()> caught_up;
  };

  explicit CorruptionCheck(const Options& options);
  ~CorruptionCheck() { stop(); }

  // `ports` must outlive stop().
  void start(Ports ports);
  // Ends all waiting calls with "etcdserver: server stopped", and joins.
  void stop();

  // The store's hash, made on another thread at full speed. Any thread. The answers for the ten highest revisions
  // that were asked for are repeated once history is compacted to exactly that revision, as in etcd.
  using Hashed = absl::AnyInvocable<void(Result<store::HashResult>)>;
  void hash(int64_t revision, Hashed done);
  void hash_all(Hashed done);
  // Answers a peer's request. Any thread.
  void serve(const kvdpb::StateHashRequest& request, PeerCalls::Reply reply);

  // Compares with all other members that answer until `patience_ms` after its own hash is done; blocks. DataLoss, with
  // a human-readable text, when some differ and no majority has this member's state. The store must not change
  // meanwhile.
  Status check_at_start(int64_t patience_ms);
  // Whether that call is under way. Any thread.
  bool checks_at_start() const { return checks_at_start_; }

  // Runs one of the leader's checks now; blocks. Reports to Ports::corrupt. True if it was conclusive: it has
  // found a difference, or compared all members.
  bool check();

 private:
  using Job = absl::AnyInvocable<void(bool stopped)>;
  // The members that were asked, and their answers.
  struct Asked;
  struct Served {
    store::HashResult hash;
    int64_t done_ms = 0;
  };

  bool push(Job job);
  void hash(int64_t revision, Histogram& seconds, Hashed done);
  // The store's hash, timed.
  Result<store::HashResult> hash_now(int64_t revision, const store::HashPace& pace, Histogram& seconds) const;
  Result<store::HashResult> hash_for_peer(int64_t revision, int64_t asked_ms);
  store::HashResult as_before_compaction(int64_t asked, const store::HashResult& now);
  void work();
  void watch();
  void check_first();
  // Lets a hash continue at the bounded rate; false once it must stop.
  store::HashPace pace();
  // Asks the others for the hash comparable to `own`; those unreachable or behind, until `deadline_ms()`. When that
  // returns nullopt, no answer is needed any more. INT64_MAX: the deadline is not known yet.
  using Deadline = absl::FunctionRef<std::optional<int64_t>()>;
  std::vector<MemberHash> ask(const std::vector<raft::NodeId>& others, const store::HashResult& own,
                              Deadline deadline_ms, bool urgent);
  // False once it must stop.
  bool sleep(int64_t ms);

  const Options options_;
  Ports ports_;
  // Each job that a client or a starting member waits for has a copy. No hash is slowed down meanwhile.
  const std::shared_ptr<const bool> urgent_ = std::make_shared<const bool>();
  Inbox<Job> jobs_;
  std::map<int64_t, store::HashResult> answered_;  // by revision; the worker's own
  std::map<int64_t, Served> served_;               // likewise
  std::atomic<bool> checks_at_start_{false};
  std::thread worker_;
  std::thread watcher_;
  std::thread first_checker_;
  std::mutex mutex_;  // guards stopping_
  std::condition_variable changed_;
  bool stopping_ = false;
};

}  // namespace kv::server
