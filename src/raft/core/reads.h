// Linearizable reads (6.4): those that wait on the leader for a round of confirmation, and those that a follower has
// asked the leader about. Only bookkeeping: the state machine sends the messages.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "raft/types.h"

namespace kv::raft {

// On the leader. A read may be served at the commit index of the moment when it arrived, if this member was still the
// leader then. A quorum that answers a round of heartbeats begun after that moment proves it. One round runs at a time,
// and the next one confirms all reads that arrived meanwhile.
class ReadRounds {
 public:
  struct Read {
    uint64_t id;
    NodeId from;  // the follower that asks; 0: a read of this member
  };

  void add(Read read);
  size_t size() const { return waiting_.size() + confirming_.size(); }

  // The current round's number, which heartbeats carry; 0: there was no round yet.
  uint64_t round() const { return round_; }
  // A new number for the next heartbeats. Answers to it also confirm the current round, because they are later.
  void renumber() { ++round_; }
  bool under_way() const { return !confirming_.empty(); }
  bool wants_round() const { return !under_way() && !waiting_.empty(); }
  // Begins a round for all waiting reads, at `commit`. Only when wants_round().
  void begin(Index commit);
  // A quorum has answered the round. Returns its reads, which may be served at index().
  std::vector<Read> confirmed();
  Index index() const { return index_; }
  // Leadership has ended. Returns all reads, to be refused.
  std::vector<Read> abandon();
  // Returns all reads when nothing was confirmed for `limit` ticks: without check-quorum a leader may be cut off for a
  // long time, and its readers must ask elsewhere.
  std::vector<Read> tick(uint32_t limit);

 private:
  std::vector<Read> waiting_;
  std::vector<Read> confirming_;
  uint64_t round_ = 0;
  Index index_;         // of the current round
  uint32_t ticks_ = 0;  // since the last progress, while there are reads
};

// On a follower. Reads are sent to the leader in numbered batches. A few batches may be in flight. One that isn't
// answered within an election timeout is sent again, because the request or its answer may have been lost. It keeps its
// number, because the answer may also be on a slow link.
class ForwardedReads {
 public:
  static constexpr size_t kMaxBatches = 4;

  void add(uint64_t id) { waiting_.push_back(id); }
  size_t size() const { return size_ + waiting_.size(); }

  bool wants_batch() const { return !waiting_.empty() && batches_.size() < kMaxBatches; }
  // Puts all waiting reads into the batch `number`. Only when wants_batch().
  void begin(uint64_t number);
  // Ends that batch and returns its reads; none if it is unknown or was given up.
  std::vector<uint64_t> answered(uint64_t number);
  // Gives up the batches that have waited for `limit` ticks and returns their reads.
  std::vector<uint64_t> tick(uint32_t limit);
  // The numbers of the batches that have waited for a multiple of `ticks` now. After tick().
  std::vector<uint64_t> to_repeat(uint32_t ticks) const;
  // The leader is gone. Returns all reads, to be refused.
  std::vector<uint64_t> abandon();

 private:
  struct Batch {
    uint64_t number;
    uint32_t ticks;
    std::vector<uint64_t> ids;
  };
  std::vector<uint64_t> waiting_;
  std::deque<Batch> batches_;
  size_t size_ = 0;  // ids in batches_
};

}  // namespace kv::raft
