// One simulated member: the replica that a daemon runs (server/replica/replica.h), on a simulated disk and with a state
// machine. The replica's requests are carried out late, in pieces, or interrupted by a crash.
//
// The object outlives its process: crash() ends a run, start() begins the next from what the disk has kept.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/random.h"
#include "change_checker.h"
#include "change_service.h"
#include "checker.h"
#include "event_queue.h"
#include "history.h"
#include "machine.h"
#include "options.h"
#include "raft/core/core.h"
#include "raft/core/first_start.h"
#include "server/call/peer_calls.h"
#include "server/call/pending_calls.h"
#include "server/replica/replica.h"
#include "sim_clock.h"
#include "sim_disk.h"
#include "state_machine.h"
#include "trace.h"

namespace kv::sim {

class SimNode;

// Counts of what happened in a run, to see that runs are not empty.
struct Counters {
  uint64_t readys = 0;
  uint64_t entries_applied = 0;
  uint64_t crashes = 0;
  uint64_t writes_lost = 0;
  uint64_t pauses = 0;
  uint64_t partitions = 0;
  uint64_t compactions = 0;
  uint64_t snapshots_installed = 0;
  uint64_t snapshots_failed = 0;
  uint64_t installs_interrupted = 0;
  uint64_t writes_proposed_again = 0;
  uint64_t changes_proposed = 0;
  uint64_t changes_made_by_rules = 0;
  uint64_t configurations = 0;
  uint64_t joint_configurations = 0;
  uint64_t transfers = 0;
  uint64_t writes_expired = 0;
  uint64_t disks_emptied = 0;
  uint64_t refused_to_return = 0;
};

// What all members share. Outlives them.
struct Surroundings {
  const SimOptions* options = nullptr;
  const raft::SnapshotMeta* origin = nullptr;  // where the group's logs begin
  EventQueue* events = nullptr;
  Trace* trace = nullptr;
  Machine* machine = nullptr;
  Checker* checker = nullptr;
  History* history = nullptr;
  Counters* counters = nullptr;
  ChangeChecker* changes = nullptr;
  std::function<void(raft::Message)> send;
  // Requests between members and their answers; any may be lost.
  std::function<void(raft::NodeId from, raft::NodeId to, std::string payload)> send_payload;
  std::function<bool(raft::NodeId from, raft::NodeId to)> connected;
  // A moment at which a crash would hurt most; the nemesis takes one in about `n` of them.
  std::function<void(SimNode& node, uint64_t n)> weak_moment;
  // Fetches the state of `from` at or after `meta` and calls snapshot_arrived(), with nullptr when it failed.
  std::function<void(SimNode& to, raft::NodeId from, const raft::SnapshotMeta& meta)> fetch_snapshot;
  // The id of a new member at that address, and the address of a member. Whether its process has ever run.
  std::function<raft::NodeId(const std::string& url)> id_for;
  std::function<std::string(raft::NodeId)> url_of;
  std::function<bool(raft::NodeId)> has_started;
  // What `other` knows about a member that starts without data; nullopt when it can't be reached.
  std::function<std::optional<raft::FirstStart::Testimony>(const SimNode& asker, raft::NodeId other)> ask_about;
};

// The key that a member writes into the state when it first knows a leader is this plus its id.
inline constexpr uint32_t kIntroduction = 1'000'000;

class SimNode final : private server::Replica::Driver {
 public:
  // The member's disk holds `log` and its state machine `state`; it does not run yet.
  SimNode(raft::NodeId id, Surroundings* world, const LogImage& log, std::unique_ptr<StateMachine> state);

  raft::NodeId id() const { return id_; }
  bool running() const { return replica_ != nullptr; }
  bool paused() const { return paused_; }
  uint64_t run_number() const { return run_; }
  const raft::Core& core() const { return replica_->core(); }
  const StateMachine& state() const { return *state_; }
  StateMachine& state() { return *state_; }
  const SimDisk& disk() const { return disk_; }
  // The member's own clock, which continues from one process to the next.
  const SimClock& clock() const { return clock_; }
  int64_t now_ms() const { return static_cast<int64_t>(clock_.at(world_->events->now_us()) / 1000); }

  // ---- its process ----
  // Without data the process first asks the others whether it may take part; it runs only then.
  void start();
  void crash();
  // Only while it is down. The next start finds nothing.
  void lose_disk();
  bool asks() const { return first_start_.has_value(); }
  // The others said that it took part before. Its disk object stays as it was: promises were kept until then.
  bool refused() const { return refused_; }
  // What this member, whose process runs, knows about another.
  raft::FirstStart::Testimony testimony_about(raft::NodeId id) const;
  void pause();
  void resume();

  // ---- how it behaves ----
  void set_slowness(uint64_t times) { slowness_ = times; }
  void set_tick_us(uint64_t tick_us);
  // From now on: fast disk, fast state machine.
  void calm();

  // ---- inputs; while paused they wait, and a crash forgets them ----
  void receive(raft::Message message);
  uint64_t write(uint32_t key, size_t padding_bytes);  // the call's id in the history
  void read(uint32_t key);
  void transfer(raft::NodeId to);
  void campaign();
  void step_down();
  void unreachable(raft::NodeId peer);
  void snapshot_arrived(uint64_t run, std::shared_ptr<const StateImage> image);
  // Writes the state machine to disk, so that the log may be truncated up to there.
  void flush();
  // Not for a paused member: the answer is needed immediately.
  Result<raft::Index> propose_change(const raft::ConfigChange& change);
  void receive_payload(raft::NodeId from, std::string payload);
  // For changes that an operator requests, with the production rules; inside the process.
  ChangeService& changes() { return *changes_; }

  // The state as it would travel to another member.
  std::shared_ptr<const StateImage> checkpoint();

  // Writes of its clients that are not answered yet.
  size_t writes_waiting() const { return writes_.size(); }

  // ---- for what runs besides the log ----
  // Before the first start().
  void set_service(std::unique_ptr<Service> service) { service_ = std::move(service); }
  Service* service() const { return service_.get(); }
  // Runs an action inside the process after a delay: a crash cancels it, a pause delays it.
  void later(uint64_t delay_us, EventQueue::Action action);
  // Runs an action that comes from outside; after a pause, if there is one.
  void ask(EventQueue::Action action);
  // For actions of the process, which runs and is not paused.
  Result<raft::Index> propose(std::string data);
  // Calls `done` with ok when a quorum has confirmed the current commit index and the state machine has applied it;
  // never if the process ends before.
  void confirm(std::function<void(const Status&)> done);
  Result<raft::Index> propose_change(const server::MemberChanges::Proposal& change);
  void hand_over(raft::NodeId to);
  server::PeerCalls& peers() { return *peers_; }

 private:
  // Writes that the disk has received and the replica was not told of yet.
  struct Outstanding {
    server::Replica::Written done;
    uint64_t written;  // SimDisk's number of it
    bool must_sync;
  };

  struct OwnClock final : Clock {
    explicit OwnClock(const SimNode* n) : node(n) {}
    int64_t monotonic_ms() const override { return node->now_ms(); }
    int64_t wall_ms() const override { return node->now_ms(); }
    const SimNode* node;
  };

  void make_peer_calls();
  void input(EventQueue::Action action);
  void after_input();
  template <typename Line>
  void note(uint64_t digest, Line&& line);

  void ask_others();
  void run();
  void introduce_itself();
  void schedule_tick();
  void advance();
  void tell_who_leads();

  // ---- what the replica wants (Replica::Driver) ----
  void took(const raft::Ready& ready) override;
  void write(server::LogWrite&& write) override;
  void apply(std::vector<server::CommittedEntry>&& entries) override;
  void install(const raft::SnapshotMeta& meta) override;
  void send(std::vector<raft::Message>&& messages) override;
  raft::Forwards forwards_to(raft::NodeId leader) override;
  void fetch(const raft::SnapshotMeta& offered, raft::NodeId from) override;
  raft::Index durable_index() const override;
  std::optional<raft::Index> needed_after() const override { return std::nullopt; }
  void flush_state() override;
  void complete(size_t count, absl::AnyInvocable<void(size_t)> each) override;
  void show(const server::ReplicaView& view) override;
  void soft_state_changed(const raft::SoftState& soft, raft::Term term) override;
  void state_replaced(const raft::SnapshotMeta& meta) override;
  void failed(const Status& status) override;

  void complete_what_waits();
  void begin_log_after(const raft::SnapshotMeta& meta);
  void sync_if_needed();
  bool on_disk(const Outstanding& write) const;
  void acknowledge_disk();

  void apply_unpersisted();
  void schedule_apply();
  void apply_some();
  void apply_one(const server::CommittedEntry& committed, bool ends_batch);
  void note_change(const raft::Entry& entry, const raft::Configuration& configuration);
  void install_fetched();
  void write_state();

  void read_answered(uint64_t id, uint32_t key, bool ok);
  // Notes writes of this member's clients that are on their way into its log, or into the leader's.
  void note_departures(const raft::Ready& ready);
  void make_log_follow_state();

  raft::NodeId id_;
  Surroundings* world_;
  Random random_;
  NodeOptions options_;
  Break broken_;
  SimDisk disk_;
  std::unique_ptr<StateMachine> state_;
  std::unique_ptr<Service> service_;
  SimClock clock_;
  OwnClock own_clock_{this};
  bool clock_stands_in_pauses_;
  uint64_t slowness_ = 1;
  uint64_t tick_us_;

  // ---- of this run of the process ----
  uint64_t run_ = 0;
  std::unique_ptr<server::PendingCalls> calls_;
  std::unique_ptr<server::PeerCalls> peers_;
  std::unique_ptr<ChangeService> changes_;
  std::unique_ptr<server::Replica> replica_;
  bool paused_ = false;
  bool alone_ = false;  // leads, and is the only voter
  uint64_t paused_at_us_ = 0;
  std::deque<EventQueue::Action> inbox_;  // what arrived while it was paused
  bool advance_scheduled_ = false;
  std::optional<std::pair<raft::SoftState, raft::Term>> leader_news_;  // not told yet
  raft::Ready taken_;                                                  // the last one, until it is in the log
  std::deque<Outstanding> outstanding_;
  bool syncing_ = false;
  uint64_t acknowledged_ = 0;
  std::deque<server::CommittedEntry> to_apply_;
  bool apply_scheduled_ = false;
  bool install_due_ = false;  // after what is to be applied
  std::deque<absl::AnyInvocable<void()>> to_complete_;
  raft::Index last_commit_;
  raft::Index handed_out_;  // the last index that was to be applied
  // Of the writes that clients wait for, by id.
  struct Write {
    uint64_t call;
    std::string command;
    bool left = false;  // it was proposed, or forwarded
  };
  std::map<uint64_t, Write> writes_;

  // ---- before it runs ----
  std::optional<raft::FirstStart> first_start_;
  bool without_data_;  // the next start is the first, or finds an empty disk
  // As its disk has it.
  bool has_seen_cluster_ = false;
  bool refused_ = false;
  std::vector<std::unique_ptr<StateMachine>> lost_states_;  // the checker may still look at them

  // ---- on disk ----
  // Another member's state that the next start would begin from; the present one is served until it is installed.
  std::shared_ptr<const StateImage> placed_;
  std::shared_ptr<const StateImage> stale_image_;  // for Break::kInstallStale
};

template <typename Line>
void SimNode::note(uint64_t digest, Line&& line) {
  world_->trace->note(world_->events->now_us(), id_.value(), digest, std::forward<Line>(line));
}

}  // namespace kv::sim
