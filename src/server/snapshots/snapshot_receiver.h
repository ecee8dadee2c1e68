// Fetches another member's state when the leader's log does not reach back far enough for this one, and opens it
// beside the state that is being served. Runs on a thread of its own, one snapshot at a time, so slow work never
// blocks the engine.
//
// It asks for as many pieces as the link carries (piece_window.h), and writes them in order. A request without an
// answer is repeated. A broken stream, or a restart of this member, costs only the pieces that were under way
// (incoming_snapshot.h). A sender that no longer has the copy is asked for another.
#pragma once

#include <condition_variable>
#include <functional>
#include <future>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>

#include "base/clock.h"
#include "kvdpb/peer.pb.h"
#include "raft/types.h"
#include "server/call/peer_calls.h"
#include "server/snapshots/incoming_snapshot.h"
#include "server/snapshots/piece_window.h"
#include "server/snapshots/snapshot_files.h"
#include "store/store.h"

namespace kv::server {

// A state that was fetched, put in place in the data directory, and opened.
struct FetchedState {
  raft::SnapshotMeta meta;
  std::unique_ptr<store::NextState> next;
};

class SnapshotReceiver {
 public:
  // All must outlive stop().
  struct Ports {
    PeerCalls* peers = nullptr;
    const store::Store* store = nullptr;
    const Clock* clock = nullptr;
    // The result of a fetch(). Unavailable: it may be tried again. DataLoss and others: the state is in place but can't
    // be opened, so the member can't go on. On the receiver's thread.
    std::function<void(Result<FetchedState>)> fetched;
    // The leader that this member knows now; 0: none.
    std::function<raft::NodeId()> leader;
    SnapshotStepHook hook;
  };
  struct Options {
    PieceWindow::Options window{};
    int64_t answer_ms = 5000;  // for an answer; a copy is made first, which may take longer
    int64_t open_ms = 60'000;
    int64_t retry_ms = 200;
    int64_t after_failure_ms = 1000;  // of a disk, here or at the sender
    // The fetch is given up after this long without an answer.
    int64_t give_up_ms = 10'000;
    int64_t min_free_bytes = -1;  // as in SpaceGuard::Options
  };

  SnapshotReceiver(SnapshotPaths paths, const Options& options) : paths_(std::move(paths)), options_(options) {}
  ~SnapshotReceiver() { stop(); }

  void start(Ports ports);
  // Fetches a state at least as new as `offered` from that member, then calls `fetched`. Not while another is being
  // fetched. Any thread; doesn't block.
  void fetch(const raft::SnapshotMeta& offered, raft::NodeId from);
  // Ends a running fetch without calling `fetched`, and joins. The peer calls must be closed before.
  void stop();

 private:
  struct Offer {
    raft::SnapshotMeta meta;
    raft::NodeId from;
  };
  struct Answer {
    Result<kvdpb::PeerResponse> response;
    int64_t arrived_ms;
  };

  void run();
  Result<FetchedState> work_off(const Offer& offer);
  Status receive(const Offer& offer, IncomingSnapshot& incoming);
  Status receive_pieces(raft::NodeId from, const kvdpb::SnapshotManifest& manifest, IncomingSnapshot& incoming);
  Status give_up_without_room(raft::NodeId from, uint64_t id, IncomingSnapshot& incoming);
  void close(raft::NodeId from, uint64_t id);
  // The call ends with its answer, its timeout, a broken stream, or when this member stops.
  std::future<Answer> call(raft::NodeId from, const kvdpb::PeerRequest& request, int64_t answer_ms);
  // Calls until there is an answer, and returns it, or Unavailable.
  Result<kvdpb::PeerResponse> ask(raft::NodeId from, const kvdpb::PeerRequest& request, int64_t answer_ms);
  // Ok when a failed call should be repeated now. An unreachable member is asked again only while there is no other
  // leader: a new leader offers a snapshot of its own, and may need this member for its quorum.
  Status wait_to_repeat(raft::NodeId from, const Status& failure, int64_t give_up_ms);
  bool pause(int64_t ms);  // false: stopped

  const SnapshotPaths paths_;
  const Options options_;
  Ports ports_;

  mutable std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  std::optional<Offer> offer_;
  bool stopped_ = false;
  std::thread thread_;
};

}  // namespace kv::server
