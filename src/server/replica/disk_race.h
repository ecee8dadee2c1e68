// Tells whether a leader's disk is far slower than those of its followers. Only then does another leader help: if all
// disks are slow, an election just adds a pause.
//
// The leader and its followers write each entry at the same time. One entry at a time is timed: how long the others
// take to commit it, and how long the leader's current write has been under way.
//
// Has no clock of its own. One thread at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <utility>

#include "raft/types.h"

namespace kv::server {

class DiskRace {
 public:
  // Entries up to `last` were handed to the log, in the write with this number.
  void handed_over(raft::Index last, uint64_t number, int64_t now_ms) {
    const bool takes_over = !timed_ || last <= timed_->index;  // the second: that entry was replaced
    next_.reset();
    (takes_over ? timed_ : next_) = Entry{last, number, now_ms};
  }

  // All writes up to this number are on disk.
  void written(uint64_t number) { written_ = number; }

  // Call it regularly: the time of the others ends at the first call that sees the entry committed.
  void committed(raft::Index commit, int64_t now_ms) {
    for (; timed_ && commit >= timed_->index; timed_ = std::exchange(next_, std::nullopt)) {
      committed_ = timed_->number;
      others_took_ms_ = now_ms - timed_->began_ms;
    }
  }

  // Whether the others have committed an entry that this disk lacks, in less than half of `writing_ms`.
  bool is_lost_after(int64_t writing_ms) const { return committed_ > written_ && writing_ms > 2 * others_took_ms_; }

 private:
  struct Entry {
    raft::Index index;
    uint64_t number;
    int64_t began_ms;
  };

  std::optional<Entry> timed_;
  std::optional<Entry> next_;  // the newest, unless that is timed
  uint64_t written_ = 0;
  uint64_t committed_ = 0;  // the write of the entry that was timed last
  int64_t others_took_ms_ = 0;
};

}  // namespace kv::server
