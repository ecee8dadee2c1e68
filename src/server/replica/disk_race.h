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

#include "raft/types.h"

namespace kv::server {

class DiskRace {
 public:
  // Entries up to `last` were handed to the log, in the write with this number.
  void handed_over(raft::Index last, uint64_t number, int64_t now_ms) {
    newest_ = {.index = last, .number = number, .began_ms = now_ms, .others_took_ms = std::nullopt};
    if (!timed_) timed_ = newest_;
  }

  // All writes up to this number are on disk.
  void written(uint64_t number) {
    if (newest_ && newest_->number <= number) newest_.reset();
    if (timed_ && timed_->number <= number) timed_ = newest_;
  }

  // Call it regularly: the time of the others ends at the first call that sees the entry committed.
  void committed(raft::Index commit, int64_t now_ms) {
    for (std::optional<Entry>* entry : {&timed_, &newest_})
      if (*entry && !(*entry)->others_took_ms && commit >= (*entry)->index)
        (*entry)->others_took_ms = now_ms - (*entry)->began_ms;
  }

  // Whether the others have committed an entry that this disk lacks, in less than half of `writing_ms`.
  bool is_lost_after(int64_t writing_ms) const {
    return timed_ && timed_->others_took_ms && writing_ms > 2 * *timed_->others_took_ms;
  }

 private:
  struct Entry {
    raft::Index index;
    uint64_t number;
    int64_t began_ms;
    std::optional<int64_t> others_took_ms;
  };

  // Neither is on this disk yet.
  std::optional<Entry> timed_;
  std::optional<Entry> newest_;
};

}  // namespace kv::server
