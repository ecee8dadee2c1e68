// One member's part in its group: it owns the raft core and drives it. It decides what is proposed, and when it is
// proposed again; what is written before what is applied; when the log is cut; and how a fetched state replaces
// the current one.
//
// A machine without thread, lock or clock. It is told what has happened, and says through its Driver what is to be
// done. The driver answers at once or later. server/replica/engine.h drives it in a daemon, tests/sim under a simulated
// clock, disk and network: the simulation runs this same code.
//
//   replica.set_time(now); replica.step(message) / propose(...) / read(...) / tick() ...    any number of inputs
//   replica.advance();                                                                       processes them
//
// All calls from one thread at a time. The driver may call written(), applied() and installed() from within
// its own functions.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "raft/core/core.h"
#include "server/apply/applier.h"
#include "server/call/pending_calls.h"
#include "server/replica/disk_race.h"
#include "server/replica/log_truncation.h"
#include "server/replica/log_write.h"
#include "server/replica/paced_proposals.h"
#include "server/replica/read_queue.h"

namespace kv::server {

struct ReplicaOptions {
  raft::CoreOptions core;
  raft::InitialState initial;
  int64_t tick_ms = 100;             // between two calls of tick()
  size_t max_entry_bytes = 1 << 20;  // commands joined into one log entry; a single larger one goes alone
  // Further commands wait while this much of the member's own is proposed and not applied. Each member holds several
  // copies of what all members have under way, and only the one that a client asked has it in its budget. The window
  // is smaller while the cluster is slow (paced_proposals.h).
  size_t max_bytes_under_way = 16 << 20;
  size_t min_bytes_under_way = 256 << 10;
  int64_t request_timeout_ms = 7000;  // of proposals and reads that find no leader
  bool takes_part = true;             // see Replica::take_part()
  LogTruncation::Options truncation;
  uint64_t log_bytes = 0;  // of the entries that the log has
};

// A replica's status for others to read.
struct ReplicaView {
  raft::SoftState soft;
  raft::Term term;
  raft::Index commit;
  // This member leads and is the only one, and everything that earlier leaders committed is applied here.
  bool leads_alone = false;
  // A leader is known, or was just lost and will probably have a successor soon. That holds for one election timeout
  // after the connection to it broke, and for three if a new term has begun. So it covers a hand-over and a crash.
  bool expects_leader = false;
};

class Replica {
 public:
  // The result of a write to the log.
  struct Written {
    uint64_t number = 0;
    std::vector<raft::Message> then_send;
    Status status;
    std::optional<raft::Index> begun_after;
  };

  // None of these may block for long, except write() and apply() where the driver has no other thread for them.
  class Driver {
   public:
    virtual ~Driver() = default;
    // Writes reach the disk in this order. Each is answered by written(), or several by one call with the
    // last one's number.
    virtual void write(LogWrite&& write) = 0;
    // Answered by applied() with the last one's index, in order.
    virtual void apply(std::vector<CommittedEntry>&& entries) = 0;
    // Once everything handed out before is applied, the fetched state replaces the current one: installed().
    virtual void install(const raft::SnapshotMeta& meta) = 0;
    virtual void send(std::vector<raft::Message>&& messages) = 0;
    // What happens to proposals that are forwarded to that leader now.
    virtual raft::Forwards forwards_to(raft::NodeId leader) = 0;
    // The leader's log does not reach back far enough. Fetch a state of at least that index from that member, put it
    // where the next start will find it, and answer with fetched(). Not called again before the answer.
    virtual void fetch(const raft::SnapshotMeta& offered, raft::NodeId from) = 0;
    // The last entry that the state has on disk.
    virtual raft::Index durable_index() const = 0;
    // The index after which members that fetch this member's state will continue in its log.
    virtual std::optional<raft::Index> needed_after() const = 0;
    // The log waits for a flush of the state. Called repeatedly until it is done.
    virtual void flush_state() = 0;
    // Ends calls: runs `each` with 0 to `count` - 1, after those of earlier calls of this function. That is clients'
    // work, and may take long. So it may be done later, and on another thread.
    virtual void complete(size_t count, absl::AnyInvocable<void(size_t)> each) = 0;
    // The view has changed. Called before any message leaves that goes with the change.
    virtual void show(const ReplicaView& view) = 0;
    virtual void soft_state_changed(const raft::SoftState& soft, raft::Term term) = 0;
    // A fetched state is now served, and its member list applies.
    virtual void state_replaced(const raft::SnapshotMeta& meta) = 0;
    // The member can't go on: its disk failed, or its state is damaged. Called once. Inputs have no effect afterwards.
    virtual void failed(const Status& status) = 0;
    // What the core hands out, before anything is done with it: for checks and traces.
    virtual void took(const raft::Ready&) {}
  };

  // All must outlive the replica.
  Replica(const ReplicaOptions& options, const raft::LogReader& log, PendingCalls& calls, Driver& driver);
  Replica(const Replica&) = delete;
  Replica& operator=(const Replica&) = delete;

  // ---- inputs; advance() processes them ----
  // The time of all inputs that follow. Never goes back.
  void set_time(int64_t now_ms) { now_ms_ = now_ms; }
  void tick();
  void step(raft::Message&& message);
  // See Engine::propose().
  void propose(std::string&& command, uint64_t call, int64_t give_up_ms, Order order = Order::kAny);
  // Reads that arrived together. Each ends once: ok when the state has everything that was committed when they arrived,
  // as a quorum has confirmed (thesis 6.4); or Unavailable.
  void read(std::vector<ReadQueue::Read>&& reads);
  // From now on the member votes and acknowledges entries.
  void take_part() { takes_part_ = true; }
  // With the meta of the fetched state. Unavailable: the leader may offer again; any other error: this member
  // can't go on.
  void fetched(Result<raft::SnapshotMeta>&& state);

  // ---- the driver's answers ----
  void written(Written&& done);
  void applied(raft::Index index, const Status& status);
  void installed(raft::Index index);

  void advance();
  // Calls Driver::show() with the current view; advance() does that by itself.
  void show();
  // The member stops: ends all reads.
  void end_reads(const Status& status) { reads_.end(status); }

  // For what this class does not handle: leadership transfer, membership changes, unreachable peers.
  // Call advance() afterwards.
  raft::Core& core() { return core_; }
  const raft::Core& core() const { return core_; }
  raft::Index applied_index() const { return applied_; }
  size_t reads_waiting() const { return reads_.size(); }  // any thread

 private:
  // ---- ends of calls ----
  void complete(std::vector<ReadQueue::Read>&& reads, const Status& status);
  void complete(PendingCalls::Ended&& ended);
  void end_calls(const std::vector<uint64_t>& numbers, const Status& status);

  // ---- proposals ----
  void propose_what_waits();
  void forget_forwarded_of_another_term();

  // ---- what the core hands out ----
  void work_off_readys();
  void hand_to_log(raft::Ready& ready);
  void sync_commit_when_idle();
  void hand_to_apply(std::vector<raft::Entry>&& entries);
  void note_new_term(const std::vector<CommittedEntry>& committed);
  void contradicted(const raft::Contradiction& found);
  void fail(const Status& status);

  // ---- who leads ----
  void note_soft_state(const raft::SoftState& soft);
  bool awaits_election() const;
  void note_voters(const raft::Configuration& now);
  void step_down_if_disk_hangs();
  void look_for_lost_entries();
  void ask_again();

  // ---- the log's beginning ----
  void truncate_log();
  std::optional<raft::Index> needed_after() const;
  void log_begun(raft::Index index);

  const ReplicaOptions options_;
  const raft::LogReader& log_;
  PendingCalls& calls_;
  Driver& driver_;

  raft::Core core_;
  raft::Index applied_;
  raft::Index durable_;  // kept up to date only while the log is due for a cut
  bool takes_part_;
  bool failed_ = false;
  int64_t now_ms_ = 0;
  int64_t ticked_ms_ = 0;
  ReplicaView view_;
  struct LostLeader {
    int64_t at_ms = 0;
    raft::Term term;
    bool was_sudden = false;  // as when its connection broke: this member did not stand or step down
  };
  std::optional<LostLeader> lost_leader_;  // the last one
  bool several_voters_ = false;
  bool only_member_ = false;  // there is no other member
  raft::Index others_know_;   // members that have left may have applied up to here

  // Since when the log has been busy with the oldest write that it was handed; 0: it has none.
  int64_t write_under_way_since_ms_ = 0;
  uint64_t last_write_ = 0;
  size_t bytes_behind_write_ = 0;  // handed to the log since it last finished a write
  DiskRace disk_race_;
  std::optional<int64_t> giving_up_since_ms_;  // its leadership, for a slow disk
  raft::Term giving_up_term_;                  // it may lead again by the next tick
  int64_t patience_ = 1;                       // with such a disk, in election timeouts
  int64_t patient_until_ms_ = INT64_MIN;
  std::optional<raft::HardState> hard_state_;  // the last that the core has handed out
  std::optional<int64_t> commit_unsynced_since_ms_;

  PacedProposals proposals_;
  bool propose_again_ = false;
  bool held_back_ = true;  // the waiting proposals had no leader to go to
  // Proposals that followers forwarded in forwarded_term_, which this member leads, and when they expire.
  std::deque<std::pair<raft::Payload, int64_t>> forwarded_;
  size_t forwarded_bytes_ = 0;
  raft::Term forwarded_term_;
  raft::Term last_term_;                                        // of the last entry handed out to be applied
  std::optional<std::pair<raft::Index, raft::Term>> new_term_;  // where it began, until that is applied

  ReadQueue reads_;
  LogTruncation truncation_;
  bool truncating_ = false;           // the log has been told to
  std::map<raft::NodeId, uint32_t> told_losses_;  // PeerStatus::losses, as far as they have been logged
  // Configurations, and the entry from which each was in force: needed to name the one of any later entry.
  std::deque<std::pair<raft::Index, raft::Configuration>> configurations_;
  std::optional<raft::SnapshotMeta> fetched_;  // being installed
};

}  // namespace kv::server
