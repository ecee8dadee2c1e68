// Whether a member's own state may decide who reads it. A state from before `auth enable` lets everyone in, so a member
// must not trust its state while it has reason to think that the state is that old:
//
// - The member is new. It trusts its state once it has applied all that a leader has confirmed as committed. A file in
//   the data directory remembers until then that it is new, because it may restart on the way.
// - Its own log turns authentication on after what the state has applied. That happens after a crash, because the state
//   has no WAL. It trusts its state from that entry on, and needs no quorum for that.
// - It replays its log. Its state is then older than what it has served before, and may even be empty. It trusts its
//   state once it has applied all that it knows to be committed, and needs no quorum for that either.
//
// Any other member trusts its state from the start, since it must serve serializable reads without a quorum.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "base/status.h"
#include "raft/log/log_store.h"

namespace kv::server {

class CatchUp {
 public:
  // Before the log gets new entries. `committed`: as known_commit() gives it. `founds_alone`: the member began as the
  // only one of its cluster.
  Status open(const std::string& data_dir, const raft::LogStore& log, uint64_t applied_index, raft::Index committed,
              bool founds_alone);

  // ---- any thread ----
  bool is_done_at(uint64_t applied_index) const { return applied_index >= needed_index_ && !replays_at(applied_index); }
  bool replays_at(uint64_t applied_index) const { return applied_index < committed_at_start_; }
  // Whether the entries to replay at the start turn authentication on.
  bool replays_auth_enable() const { return replays_auth_enable_; }
  // A linearizable read could be served.
  void confirmed() { needed_index_ = 0; }

  // Removes the file once the member is no longer new. One thread, which may wait for the disk.
  void record();

 private:
  std::atomic<uint64_t> needed_index_{UINT64_MAX};
  uint64_t committed_at_start_ = 0;
  bool replays_auth_enable_ = false;
  std::string mark_;  // the path of the file; empty once the member is not new
};

}  // namespace kv::server
