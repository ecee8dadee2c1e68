// The engine: the thread that drives one member's replica (server/replica/replica.h, which has the rules). The parts of
// a member's pipeline meet here: proposals and reads from the front ends, messages from peers, and the answers of the
// two stages that it feeds, the log (synced writes) and the applier.
//
//   front ends --propose--> [inbox] --> core --> log write (one sync for all that arrived while the last one ran)
//   peers      --deliver-->                  --> messages to peers (before the leader's own sync)
//   front ends --read----->                  --> apply --> calls answered
//
// The stages are objects with an inbox. Whether they run on the engine's own thread or on their own is decided at start
// (EngineOptions::pipeline_threads), not by the shape of the code.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "raft/core/core.h"
#include "raft/log/log_store.h"
#include "raft/transport/transport.h"
#include "server/apply/applier.h"
#include "server/call/call.h"
#include "server/call/caller_shares.h"
#include "server/call/pending_calls.h"
#include "server/replica/log_truncation.h"
#include "server/replica/read_queue.h"
#include "server/replica/replica.h"
#include "server/snapshots/snapshot_receiver.h"

namespace kv::server {

struct EngineOptions : ReplicaOptions {
  int pipeline_threads = 1;            // 1 or 3
  size_t max_waiting_reads = 1 << 15;  // each keeps its call of some 5 KiB, even if that was reset
};

class Engine {
 public:
  // What the engine needs from its environment.
  struct Ports {
    raft::LogStore* log;
    Applier* applier;
    PendingCalls* calls;
    const Clock* clock;
    // Sends to peers; must not block. Called on the engine's thread, or within deliver().
    std::function<void(std::vector<raft::Message>)> send;
    // The member can't go on (its disk failed, its state is damaged). Called once. Inputs have no effect afterwards.
    std::function<void(Status)> failed;
    // What happens to proposals that are forwarded to that leader now. Called like `send`, must not block.
    std::function<raft::Transport::Forwards(raft::NodeId leader)> forwards_to;
    // Role or leader changed. Called on the engine's thread.
    std::function<void(raft::SoftState, raft::Term)> soft_state_changed;
    // The leader's log does not reach back far enough for this member. Fetch a state of at least that index from that
    // member, and answer with snapshot_fetched(). Not called again before the answer. Called on the engine's thread,
    // must not block. Empty: this member can't fetch.
    std::function<void(const raft::SnapshotMeta& offered, raft::NodeId from)> fetch_snapshot;
    // A fetched state is now served, and its member list applies. Called on the engine's thread.
    std::function<void(const raft::SnapshotMeta&)> snapshot_installed;
    // The index after which members that fetch this member's state will continue in its log. Called on the engine's
    // thread. May be empty.
    std::function<std::optional<raft::Index>()> snapshots_need_after;
    // The log waits for a flush of the state: do it soon, on another thread. Called on the engine's thread, repeatedly
    // until it is done. Empty: it is left to the state.
    std::function<void()> flush_state;
  };

  Engine(const EngineOptions& options, Ports ports, std::atomic<uint64_t>& term);
  ~Engine();  // stops and joins
  Engine(const Engine&) = delete;
  Engine& operator=(const Engine&) = delete;

  void start();
  void stop();

  // ---- any thread ----
  // A serialized kvdpb::Command, and the number in Ports::calls under which a caller waits for it. The command waits
  // for a leader. If that leader is lost before the command is known to be in the log, it is proposed again
  // (proposal_queue.h), while its call keeps waiting. With 0 no caller waits, and the command is lost with its leader
  // or message. From `give_up_ms` on (on the clock) its client no longer waits, and a command that has not left for a
  // leader by then never does: a client that has decided anew must not be overtaken by its own old write. False: the
  // engine is stopped.
  [[nodiscard]] bool propose(std::string command, uint64_t call = 0, int64_t give_up_ms = INT64_MAX,
                             Order order = Order::kAny);
  // Calls `ready` when the state has reached what was committed when read() was called, as confirmed by a quorum
  // (thesis 6.4): ok, or Unavailable. The call may come on the engine's thread, within deliver(), or on the thread
  // of the Completer. Other reads wait for it, so it must not block. An error ("too many requests", "server stopped")
  // is returned at once, and `ready` is then untouched. `caller`: the client, if there is one. In a crowded queue it
  // gets no more places than are left for others. `ready` must keep the caller's call alive, and gets Canceled soon
  // after that call is cancelled. The queue has a reserve for reads without a caller: the member's own, and those for
  // health checks.
  using ReadReady = ReadQueue::Ready;
  Status read(ReadReady& ready, const std::optional<Caller>& caller = std::nullopt);
  // The same for a client's call. `next` keeps the call alive, gets errors too, and runs on the call's own thread: at
  // once, if this is that thread and no other member need be asked. A call that is cancelled meanwhile gets Canceled.
  // Calls without a thread of their own share one, so that other reads don't wait for them.
  // `must_wait`: a member that leads alone waits for its committed entries too, since clients may have seen parts of
  // them.
  void read_for(CallContext& call, ReadReady next, bool must_wait);
  // Like read(), for a health check. It is no barrier: see ReadQueue::serve_probes().
  Status probe(ReadReady& ready);
  // Whether this member leads and is the only one. Then no other can have committed anything, or have shown it to a
  // client. What is applied here is everything, and a read need not ask. Another member must first be added, and by the
  // time that is in this member's log this is false.
  bool leads_alone() const { return alone_.load(); }
  // May confirm reads on the calling thread, which must therefore hold no lock that `send` or a ReadReady takes.
  void deliver(std::vector<raft::Message>&& messages);
  void take_part();
  void unreachable(raft::NodeId peer);
  void stream_lost(raft::NodeId peer);
  void receiving(raft::NodeId peer);
  void set_window(raft::NodeId peer, size_t bytes);
  // What this member sends ahead as a leader, and so has room for as a follower.
  size_t window_bytes() const { return window_bytes_; }
  // The answer to fetch_snapshot. Unavailable: the leader may offer again; any other error: this member can't go on.
  void snapshot_fetched(Result<FetchedState> state);
  // Runs `work` on the engine's thread. Not called when the engine stops first.
  void run(absl::AnyInvocable<void(raft::Core&)> work);

  raft::SoftState soft_state() const;
  // See ReplicaView.
  bool expects_leader() const { return expects_leader_.load(); }
  uint64_t commit_index() const { return commit_.load(std::memory_order_relaxed); }
  uint64_t applied_index() const { return applied_.load(std::memory_order_relaxed); }
  // When the write of the log began that is under way, if one is.
  std::optional<int64_t> writes_since_ms() const {
    const int64_t since_ms = writes_since_ms_.load(std::memory_order_relaxed);
    return since_ms != 0 ? std::optional(since_ms) : std::nullopt;
  }

 private:
  class Loop;
  std::unique_ptr<Loop> loop_;
  std::atomic<uint64_t>& term_;
  const size_t window_bytes_;
  std::atomic<uint64_t> commit_{0};
  std::atomic<uint64_t> applied_{0};
  std::atomic<int64_t> writes_since_ms_{0};
  std::atomic<uint64_t> leader_{0};
  std::atomic<bool> expects_leader_{false};
  std::atomic<uint8_t> role_{0};
  std::atomic<bool> alone_{false};
};

}  // namespace kv::server
