// The complete Raft state machine, free of side effects: no thread, no clock, no I/O, no global; its randomness comes
// from a seed. The same seed and the same calls give the same outputs, byte for byte, so a failed simulation can be
// replayed. One Core is one member of one group.
//
// How it is driven (raft/node does it for real, tests/sim under a simulated disk and network):
//
//   core.step(message) / core.propose(...) / core.tick() ...       any number of inputs
//   while (core.has_ready()) {
//     Ready ready = core.take_ready();
//     send(ready.messages);                         // may leave before anything is on disk (10.2.1)
//     log.write(ready.hard_state, ready.entries);   // one synced batch, when ready.must_sync
//     core.persisted(ready.number);                 // ... now or later, in order
//     send(ready.messages_after_persist);           // promises: only once the disk has answered
//     apply(ready.committed); core.applied(last);
//   }
//
// Several Readys may be outstanding: the write of one may finish after the next was taken. Entries are handed out in
// `committed` only after they are committed AND persisted here, so the state machine never gets ahead of its own log.
// Writes reach the disk in the order of the Readys, and messages_after_persist wait for their own Ready and all before
// it, even if that Ready itself has nothing to write.
//
// Not thread-safe. A broken precondition aborts (KV_CHECK); no message from a peer can cause that.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/status.h"
#include "raft/types.h"

namespace kv::raft {

// The log as the core sees it: what is persisted, or at least handed out to be persisted. Calls must be deterministic
// and fast; the core asks only for entries that its own tail in memory no longer holds (a follower far behind).
class LogReader {
 public:
  virtual ~LogReader() = default;
  // The first index still held; entries below are covered by a snapshot. An empty log that begins after a
  // snapshot at index i answers i + 1 and i.
  virtual Index first_index() const = 0;
  virtual Index last_index() const = 0;
  // The term of first_index() - 1 (the snapshot's) up to last_index(); nullopt outside.
  virtual std::optional<Term> term(Index index) const = 0;
  // Entries [from, to), cut before the total exceeds max_bytes. to <= last_index() + 1. Empty when from < to only if
  // `from` is below first_index(): the log may be cut between that call and this one.
  virtual std::vector<Entry> entries(Index from, Index to, size_t max_bytes) const = 0;
};

struct CoreOptions {
  NodeId id;
  // A follower stands for election after a random number of ticks in [election_ticks, 2 * election_ticks).
  // From the second term in a row without a leader, each term doubles that time, up to eight times as long.
  uint32_t election_ticks = 10;
  uint32_t heartbeat_ticks = 1;
  bool pre_vote = true;      // 9.6
  bool check_quorum = true;  // 6.2: a leader that hears from no quorum for election_ticks steps down
  // Must be different for every member and every start: election timeouts must differ, and a restarted member must not
  // accept an answer that was meant for its previous process.
  uint64_t seed = 1;

  size_t max_append_bytes = 1 << 20;         // entries in one AppendRequest
  size_t max_inflight_appends = 256;         // unanswered AppendRequests per follower
  size_t max_inflight_bytes = 64 << 20;      // ... and their bytes
  size_t max_uncommitted_bytes = 256 << 20;  // proposals above it are refused (never a single one)
  size_t max_committed_bytes = 16 << 20;     // entries in one Ready::committed
  size_t max_cached_bytes = 64 << 20;        // persisted and applied tail kept in memory for slow followers
  size_t max_pending_reads = 1 << 16;        // reads that wait for a round or for the term's first commit
};

// The member's state when it starts.
struct InitialState {
  HardState hard_state;
  // As of `applied`; entries after it are applied again. Empty, with an empty log: a member that joins. It has no
  // configuration that the changes in the log could apply to, so it refuses entries until it has installed a snapshot.
  Configuration configuration;
  Index applied;
};

enum class Role : uint8_t { kFollower, kPreCandidate, kCandidate, kLeader };
std::string_view role_name(Role role);

// The member's current role and leader. Not persisted.
struct SoftState {
  Role role = Role::kFollower;
  NodeId leader;  // 0: none known
  bool operator==(const SoftState&) const = default;
};

struct ReadState {
  uint64_t id = 0;
  Index index;  // serve the read once this index is applied; 0: refused, try again
  bool operator==(const ReadState&) const = default;
};

// A leader's log differs from what is committed here, which Raft excludes (3.6.3, Leader Completeness). So other
// members have lost entries that they had acknowledged: a disk was emptied, or replaced by an old copy of it.
struct Contradiction {
  NodeId leader;
  Index index;  // committed here; the leader has another entry there
  Term leader_term;
};

struct Ready {
  uint64_t number = 0;                  // for Core::persisted; ascending
  std::optional<SoftState> soft_state;  // when it changed
  std::optional<HardState> hard_state;  // when it changed; persist it with the entries
  std::vector<Entry> entries;           // append; an entry at an index that exists replaces it and all after it
  bool must_sync = false;               // false: only the commit index moved, no sync needed
  std::vector<Message> messages;
  std::vector<Message> messages_after_persist;
  std::vector<Entry> committed;  // consecutive from the last handed out; apply, then applied(last)
  std::vector<ReadState> reads;
  // Fetch this state from `snapshot_from`, install it, then snapshot_installed(meta) or snapshot_failed(). No second
  // one is handed out until then.
  std::optional<SnapshotMeta> snapshot_to_install;
  NodeId snapshot_from;
  // This member must stop before its entries are replaced: it may hold the only copy.
  std::optional<Contradiction> contradiction;
};

enum class ProgressState : uint8_t { kProbe, kReplicate, kSnapshot };

struct PeerStatus {
  NodeId id;
  Index match;
  Index next;
  ProgressState state = ProgressState::kProbe;
  bool learner = false;
  // Answered within the last election timeout. May stay true for up to two election timeouts after the last answer.
  bool recently_active = false;
  // How often it has lost entries that it had acknowledged to this leader, which then sends them again.
  uint32_t losses = 0;
};

struct CoreStatus {
  NodeId id;
  SoftState soft_state;
  Term term;
  NodeId vote;
  Index commit;
  Index applied;
  Index last_index;
  NodeId transferee;  // leader transfer under way to this node; 0: none
  Configuration configuration;
  std::vector<PeerStatus> peers;  // on a leader; all members but itself

  // The best successor to this leader: the voter that answers, has most of the log and is not `unfit`; 0: none.
  template <typename Unfit>
  NodeId successor(Unfit unfit) const {
    const PeerStatus* best = nullptr;
    for (const PeerStatus& peer : peers) {
      if (peer.learner || !peer.recently_active || unfit(peer.id)) continue;
      if (!best || peer.match > best->match) best = &peer;
    }
    return best ? best->id : NodeId(0);
  }
};

class Core {
 public:
  // `log` must outlive the core. Aborts when options or state contradict each other.
  Core(const CoreOptions& options, const InitialState& state, const LogReader& log);
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  // ---- inputs ----
  void tick();
  // A message from a peer. It may be stale, duplicated or from a stranger; invalid messages are dropped.
  void step(Message message);

  // On the leader: appends and returns the index (ok does not mean committed). On a follower that knows a
  // leader: forwards it and returns index 0. Errors: Unavailable "etcdserver: no leader"; ResourceExhausted
  // "etcdserver: too many requests" above max_uncommitted_bytes; Unavailable "etcdserver: leader changed" while
  // leadership is being handed over.
  Result<Index> propose(Payload data);
  // FailedPrecondition while another change is not applied yet, before the leader has committed an entry of its term
  // (raft-dev 2015), or when the change is not valid for the current configuration. Leader only: elsewhere
  // FailedPrecondition "etcdserver: not leader".
  Result<Index> propose_change(const ConfigChange& change);
  // Linearizable read (6.4): answered through Ready::reads with the same id, once, unless the core is destroyed. The
  // round that confirms it starts after this call. `id` must be unique among the waiting reads.
  void read_index(uint64_t id);
  // 3.10. Nothing happens unless this is the leader and `to` is a voter. Given up after election_ticks.
  void transfer_leadership(NodeId to);
  // Stand for election now, whatever the timer says (a single member at start; tests).
  void campaign();
  // The member gives up leadership, if it has it, and does not stand for election for one election timeout.
  void step_down();
  // The next Ready has the hard state and must be synced, even if nothing has changed.
  void sync_hard_state();

  // ---- acknowledgements ----
  void persisted(uint64_t ready_number);  // that Ready and all before it are on disk
  // All committed entries up to `index` are applied. Needed for progress: at most max_committed_bytes may be handed
  // out and not yet applied.
  void applied(Index index);
  // Applies a committed kConfigChange entry; must be called before applied() of its index. A change that is no longer
  // valid changes nothing. Returns the configuration now in force.
  Configuration apply_change(const ConfigChange& change);
  // Log and state now begin at meta.index: that of the snapshot in Ready, or of a later one from the same leader.
  // Between the Ready and this call the log does not change: no entries are accepted or handed out as committed. The
  // order is: the writes of that Ready and all before it; replacing the LogReader's log; this call.
  void snapshot_installed(const SnapshotMeta& meta);
  void snapshot_failed();
  // The member's own log was truncated: a snapshot exists at `meta`, entries up to it may be gone from the LogReader.
  void log_compacted(const SnapshotMeta& meta);
  // The transport could not deliver to `peer`: go back to probing it.
  void unreachable(NodeId peer);
  // The stream to `peer` has ended, for example because its process died. A follower that loses its leader this way
  // stands for election soon instead of waiting for the election timeout. Only with pre-vote: if just this follower has
  // lost the leader, the others still hear from it and refuse, so the leader is not disturbed (9.6).
  void stream_lost(NodeId peer);
  // More bytes of a long message from `peer` have arrived. Heartbeats, or their answers, wait behind that message. So
  // this counts as a sign of life between a leader and its follower. It only delays elections, and confirms no read.
  void receiving(NodeId peer);
  // `peer` has room for only this many bytes of unanswered AppendRequests. It holds for later terms too. 0, or more
  // than max_inflight_bytes, means max_inflight_bytes.
  void set_window(NodeId peer, size_t bytes);

  // ---- outputs ----
  bool has_ready() const;
  Ready take_ready();

  CoreStatus status() const;
  bool is_leader() const;
  NodeId leader() const;
  Term term() const;
  Index commit() const;

 private:
  class State;
  std::unique_ptr<State> state_;
};

}  // namespace kv::raft
