// Gives other members copies of this member's state, piece by piece, on request. All reading and copying runs on a
// thread of its own, one request at a time, so memory holds at most one window per requesting member.
//
// Several members may fetch the same copy. One that has not been requested for a while is removed, and so are all at a
// start. The files are hard links, so a copy costs disk space only where the state has changed since.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "base/clock.h"
#include "base/log_limit.h"
#include "base/system/thread.h"
#include "kvdpb/peer.pb.h"
#include "raft/types.h"
#include "server/call/peer_calls.h"
#include "server/snapshots/snapshot_files.h"
#include "server/snapshots/snapshot_metrics.h"
#include "store/store.h"

namespace kv::server {

class SnapshotSender {
 public:
  struct Options {
    int64_t idle_ms = 60'000;  // a copy is kept for this long after the last request for it
    // For this long after fetching everything, while a member opens its copy, the log still holds what comes next.
    int64_t hold_after_close_ms = 30'000;
    // It checks all files again, so a large copy gets more time: as much as a disk of this speed needs.
    uint64_t checked_bytes_per_second = 20 << 20;
    size_t max_copies = 3;
    size_t max_questions = 256;  // that wait
    size_t max_piece_bytes = 1 << 20;
  };

  // `store` and `clock` must outlive it.
  SnapshotSender(SnapshotPaths paths, store::Store& store, const Clock& clock, const Options& options);
  ~SnapshotSender() { stop(); }

  // Handles a member's snapshot_open, _read or _close. Any thread; doesn't block.
  void serve(raft::NodeId from, kvdpb::PeerRequest request, PeerCalls::Reply reply);
  // Removes unused copies. Call it now and then, from any thread.
  void expire();
  // The lowest index from which a member that is fetching, or has just fetched, a copy will continue. Any thread.
  std::optional<raft::Index> needed_after() const;
  void stop();

 private:
  struct Copy {
    kvdpb::SnapshotManifest manifest;
    std::map<std::string, uint64_t> checksums;  // of whole files, as far as they were needed
    // The members that fetch it.
    std::map<raft::NodeId, std::unique_ptr<SnapshotTransfer>> users;
    int64_t last_used_ms = 0;
  };
  using Job = std::function<void()>;

  kvdpb::PeerResponse answer(raft::NodeId from, const kvdpb::PeerRequest& request);
  Result<kvdpb::SnapshotManifest> open(raft::NodeId from, const kvdpb::SnapshotOpen& request);
  Result<kvdpb::SnapshotPiece> read(raft::NodeId from, const kvdpb::SnapshotRead& request);
  void close(raft::NodeId from, uint64_t id);
  // Notes a request from a member that fetches the copy, or begins to.
  void asked(Copy& copy, raft::NodeId from);
  Result<Copy*> make_copy();
  void remove(uint64_t id);
  void remove_idle();
  void hold(raft::Index index, int64_t until_ms);
  void publish();
  void run();

  const SnapshotPaths paths_;
  store::Store& store_;
  const Clock& clock_;
  const Options options_;
  LogLimit failed_log_;

  std::map<uint64_t, Copy> copies_;  // the thread's own

  mutable std::mutex mutex_;                      // guards all below
  std::optional<raft::Index> copied_;             // the lowest index of a copy
  std::map<raft::Index, int64_t> held_until_ms_;  // after a close

  Inbox<Job> jobs_;
  std::thread thread_;
};

}  // namespace kv::server
