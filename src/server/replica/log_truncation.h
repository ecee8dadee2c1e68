// When and where the beginning of the raft log is cut off: a pure rule, driven by the engine.
//
// etcd's --snapshot-count and --snapshot-catchup-entries count entries, and so do ours. But one of our entries
// holds all the commands that waited for the log (server/replica/engine.h), a megabyte of them at most. Five
// thousand may be a second of a busy cluster or a day of a quiet one. So each count comes with a limit in bytes,
// and the smaller one wins.
//
// Three things hold a cut back:
//   - Entries that are not durable in the state can't be replayed from anywhere else. No exception; the state is
//     asked to flush.
//   - A follower that is only a little behind would need a whole snapshot instead of a few entries.
//   - So would a member that is fetching a snapshot and has to continue from there. These two hold a cut back only up
//     to a limit, to protect the disk.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "raft/types.h"

namespace kv::server {

class LogTruncation {
 public:
  struct Options {
    // The log is cut when it has this many entries more than are kept.
    uint64_t snapshot_count = 10'000;  // etcd's
    uint64_t catchup_entries = 5'000;  // etcd's; kept for members that were away for a moment
    // ... or when it has more than `max_bytes`. Then at most `catchup_bytes` are kept.
    uint64_t max_bytes = 256 << 20;
    uint64_t catchup_bytes = 128 << 20;
    // The most that is held back for followers, in all. A member whose fetch outlasts that needs the next snapshot, and
    // may never catch up. A busy leader appends some thousand entries a second. A start reads all of them.
    uint64_t held_entries = 5'000'000;
    uint64_t held_bytes = 1 << 30;
  };

  // Where things are at the time of the call.
  struct Place {
    raft::Index first;    // the log's first entry
    raft::Index applied;  // ... and the last that the state has
    raft::Index durable;  // ... and that it has on disk
    // Followers being served have everything up to here, and need the rest; nullopt: none needs anything.
    std::optional<raft::Index> needed_after;
  };

  // The log starts out with entries `first` to `last`, which take about `bytes` together.
  LogTruncation(const Options& options, raft::Index first, raft::Index last, uint64_t bytes);

  // Entries were appended, the last of them at `last`. They replace any earlier entries from `first` on.
  void appended(raft::Index first, raft::Index last, uint64_t bytes);
  // The log now begins after `index`, and ends there unless it reaches further.
  void began_after(raft::Index index);

  // True when the log is too long. Only then need cut() be called, which costs a look at the disk.
  bool due(raft::Index first, raft::Index applied) const;
  // What to drop: all up to this index, at most `applied` and `durable`. Nothing until it is worth a write.
  std::optional<raft::Index> cut(const Place& place) const;
  // True when the log can't be cut as it should because too little of the state is on disk.
  bool wants_flush(const Place& place) const;

  // True when so much of the log waits to be applied or flushed that this member must not ask for more: none of that
  // can be cut. Applying and flushing alone end that, since only committed entries count.
  bool is_backlogged(raft::Index durable, raft::Index applied, raft::Index commit) const;

  // The size of the entries after `index`; up to a megabyte too much.
  uint64_t bytes_after(raft::Index index) const;

 private:
  // The entries up to `index` take this many bytes, counted from where this object began.
  struct Mark {
    raft::Index index;
    uint64_t bytes;
  };

  raft::Index wanted(raft::Index base) const;
  // The smallest index after which there are at most this many bytes.
  raft::Index with_at_most(uint64_t bytes) const;

  const Options options_;
  std::deque<Mark> marks_;  // ascending; the first is where the log begins, the last its end
};

}  // namespace kv::server
