// The apply stage: committed entries go in, the store's answers come out. It turns entries back into commands, applies
// everything it is given as one atomic batch, and completes the calls of this member's clients that wait for them.
//
// Owned by one thread (the engine's own, or the apply thread). Deterministic: its effect on the store depends on the
// entries alone. Only which calls get an answer depends on the member.
//
// With a Pipeline, other threads may commit and answer a batch while the next one is applied. Observers are still
// called one at a time and in the order of the log, but then on the thread that commits.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "base/keyed_hash.h"
#include "base/status.h"
#include "raft/types.h"
#include "server/apply/alarms.h"
#include "server/call/pending_calls.h"
#include "store/store.h"

namespace kv::server {

// How far a partly applied entry was applied: its index, and the number of commands.
inline constexpr const char* kPartRecord = "applied/part";
// The timeline of the cluster's backups (archive/timeline.h). It is proposed as the name of the member kWholeCluster.
// Older versions ignore that command; a new kind of command would stop them.
inline constexpr const char* kTimelineRecord = "timeline";
inline constexpr uint64_t kWholeCluster = 0;

// Parses the data of an entry of commands. False: it is not valid.
bool parse_batch(const std::string& bytes, kvdpb::Batch* out);

// A committed entry. A configuration change also has the configuration that raft has switched to.
struct CommittedEntry {
  raft::Entry entry;
  std::optional<raft::Configuration> configuration;
};

// What applied commands did to leases, for the leader's lease clock.
struct LeaseEvent {
  enum class Kind : uint8_t { kGranted, kRevoked, kExpired, kCheckpointed } kind;
  store::Lease lease;  // kRevoked, kExpired: the id only; kCheckpointed: id and remaining_s
  // Only for kGranted: whose command it was, and the lease that this command has ended. 0: none.
  uint64_t user = 0;
  int64_t replaced = 0;

  // Valid within this process. Only the empty name has 0.
  static uint64_t number_of(std::string_view user) { return user.empty() ? 0 : keyed_hash(user) | 1; }
};
struct LeaseNews {
  raft::Term term;                 // of the last entry applied
  std::vector<LeaseEvent> events;  // in the order of the commands
  uint64_t resolved = 0;           // number of the last LeaseExpiry or LeaseCheckpoints in an entry of that term
};

class LeaseObserver {
 public:
  virtual ~LeaseObserver() = default;
  // Called after each batch, once the store shows it and before its calls are answered. On the thread that applies.
  virtual void applied(const LeaseNews& news) = 0;
  // The state was replaced by a later one. The events in between are not reported.
  virtual void installed() {}
};

class TokenObserver {
 public:
  virtual ~TokenObserver() = default;
  // `identity` holds this token from now on. Called before the store shows the entry as applied, so a reader that sees
  // the entry applied but does not find the token knows that the token is not valid. On the thread that applies.
  virtual void assigned(const std::string& token, store::Identity identity) = 0;
};

// Asked for the time before a batch, and notified after it.
class ApplyTimer {
 public:
  virtual ~ApplyTimer() = default;
  virtual int64_t now_ms() const = 0;
  virtual void applied(int64_t began_ms, const CommittedEntry* first, const CommittedEntry* last) = 0;
};

// Notified when the member list or raft's configuration has changed.
class MembershipObserver {
 public:
  virtual ~MembershipObserver() = default;
  // Called once the store shows the change and before its calls are answered. On the thread that applies.
  virtual void members_changed() = 0;
};

struct Round;

// Every call that changes members completes with a kvdpb::MembershipResponse.
class Applier {
 public:
  // A batch whose commands are applied, and whose calls are not answered yet.
  struct Batch;
  struct DeleteBatch {
    void operator()(Batch* batch) const;
  };
  using BatchPtr = std::unique_ptr<Batch, DeleteBatch>;

  // Finishes batches on other threads. Called on the thread that applies.
  class Pipeline {
   public:
    // Must call commit() for each batch in order, and then answer() unless that has failed. The entries that were
    // passed to apply() must live until then. Returns the error of an earlier batch, if one has failed.
    virtual Status hand_over(BatchPtr batch) = 0;
    // Returns when that is done for all batches.
    virtual void drain() = 0;

   protected:
    ~Pipeline() = default;
  };
  // A batch with fewer commands is not worth waking two threads.
  static constexpr size_t kLeastHandedOver = 32;

  // All arguments must outlive the applier. `term`: the member's current raft term, for response headers. `leases`,
  // `tokens` and `alarms` may be null. Without `alarms` nothing is refused.
  Applier(store::Store& store, PendingCalls& calls, uint64_t member_id, uint64_t cluster_id,
          const std::atomic<uint64_t>& term, LeaseObserver* leases = nullptr, TokenObserver* tokens = nullptr,
          Alarms* alarms = nullptr, MembershipObserver* members = nullptr);

  // Call time_by(), flush_by(), charge_by() and the two limits before the first apply(). `timer` may be null. With one,
  // a batch ends after about a second.
  void time_by(ApplyTimer* timer) { timer_ = timer; }
  // After a crash, all entries since the last flush are applied again. Short ones can take long and write nothing. So
  // `flush_soon` is called when they have taken some seconds, on the thread that applies. It needs a timer.
  void flush_by(std::function<void()> flush_soon) { flush_soon_ = std::move(flush_soon); }
  // `charge` is told of each command of a user that took a millisecond of CPU time or more, except plain puts. It is
  // called before the command is answered, on the thread that applies.
  using Charge = std::function<void(const kvdpb::Command&, std::chrono::microseconds)>;
  void charge_by(Charge charge) { charge_ = std::move(charge); }
  // Limits the stored data in the answers to one batch, all together. A call whose answer does not fit is told only
  // that it has taken effect.
  void limit_answers(size_t max_bytes) { max_answer_bytes_ = max_bytes; }
  // Limits what a batch writes before it is committed, if necessary in the middle of an entry. An entry joins the
  // commands of many callers, and a command of a few bytes can rewrite a stored megabyte.
  void limit_writes(size_t max_bytes) { max_written_bytes_ = max_bytes; }

  // For a restore. Once `stop` returns true, neither that command nor a later one is applied. It also gets the revision
  // before the command.
  void stop_before(std::function<bool(const kvdpb::Command&, int64_t)> stop) { stop_before_ = std::move(stop); }
  bool stopped() const { return stopped_; }
  // How many commands of the entry after the store's applied index are applied.
  uint64_t commands_of_next() const { return static_cast<uint64_t>(part_.commands); }

  // Applies consecutive entries. Entries at or below the store's applied index are skipped, so replay after a restart
  // is harmless. An error means that the store failed, and the member must stop.
  // Batches that were handed over must be committed before a call without `pipeline`, and before install().
  Status apply(const std::vector<CommittedEntry>& entries, Pipeline* pipeline = nullptr);
  // The same without a pipeline, for a thread that has other duties. It stops between two commands or two answers
  // when `time` is over, and before answers with many stored bytes. It returns false then, and apply() with the same
  // entries must do the rest. `entries` must not be empty.
  Result<bool> apply_briefly(const std::vector<CommittedEntry>& entries, std::chrono::nanoseconds time);
  // The member stops. A second from now on, apply() fails with Unavailable after a batch, and leaves the rest to the
  // next start. It needs a timer. Any thread.
  void give_up_long_work();
  // For a Pipeline. Any thread.
  Status commit(const Batch& batch);
  void answer(Batch& batch) { (void)answer_until(batch, std::nullopt); }

  // Replaces the state with a later one from another member, in order with the entries. Calls that wait for entries in
  // the new state are not answered. They time out, as when an answer is lost.
  void install(std::unique_ptr<store::NextState> next);

  // The last index that the state has on disk (Store::durable_index). Any thread.
  raft::Index durable_index() const { return raft::Index(store_.durable_index()); }
  // Any thread.
  size_t lease_count() const { return store_.lease_count(); }
  bool may_be_throttled() const { return store_.throttles_writes(); }

 private:
  using Deadline = std::optional<std::chrono::steady_clock::time_point>;

  // An entry of which only the first commands are applied. Index 0: none.
  struct Part {
    uint64_t index = 0;
    int commands = 0;
  };

  // Applies as many entries from `next` on as one store batch may hold, and advances `next` past them.
  Status apply_batch(const CommittedEntry** next, const CommittedEntry* end, Pipeline* pipeline);
  // Applies the commands of `entry` that are not applied yet. `*part` is set if the batch takes only some of them.
  Status apply_commands(const raft::Entry& entry, Round& round, Batch& batch, Part* part);
  // Tells the observers that the store shows the batch.
  void announce(const Batch& batch);
  // False: some answers are left.
  bool answer_until(Batch& batch, Deadline deadline);
  void answer_what_is_left();
  uint64_t applied_index() const { return std::max(store_.applied_index(), handed_over_index_); }
  bool is_late() const { return time_ends_ && std::chrono::steady_clock::now() >= *time_ends_; }
  void load_part();
  void bound_replay(int64_t took_ms);

  store::Store& store_;
  PendingCalls& calls_;
  const uint64_t member_id_;
  const uint64_t cluster_id_;
  const std::atomic<uint64_t>& term_;
  LeaseObserver* const leases_;
  TokenObserver* const tokens_;
  Alarms* const alarms_;
  MembershipObserver* const members_;
  ApplyTimer* timer_ = nullptr;
  std::function<void()> flush_soon_;
  Charge charge_;
  int64_t period_took_ms_ = 0;  // for applying, since the state was at the next index
  uint64_t period_began_at_ = 0;
  std::atomic<int64_t> gives_up_ms_{INT64_MAX};  // by the timer
  size_t max_answer_bytes_ = 128 << 20;
  size_t max_written_bytes_ = 16 << 20;
  Part part_;
  uint64_t handed_over_index_ = 0;
  std::function<bool(const kvdpb::Command&, int64_t)> stop_before_;
  bool stopped_ = false;
  Deadline time_ends_;   // during apply_briefly()
  BatchPtr unanswered_;  // by apply_briefly()
};

}  // namespace kv::server
