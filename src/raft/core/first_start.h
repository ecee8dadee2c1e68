// Whether a member that holds no data may take part in its cluster under the id that its flags give it.
//
// An empty data directory means one of two things. The cluster is new, and this is the first start. Or the member took
// part before and its disk was emptied, replaced or not mounted. In the second case it has forgotten its votes and the
// entries that it acknowledged: if it voted again, members without those entries could elect a leader, and acknowledged
// writes would be lost (Protocol-aware recovery, FAST 2018). So it asks the other first members before it votes,
// acknowledges or answers anything. etcd asks too, but treats silence as a new cluster.
//
// Each member records itself in the replicated member list when it first knows a leader, and every member that has
// applied that entry knows that it took part. The rule, for a cluster of N first members:
//   - One other member that knows that this one took part, or was removed, is enough to refuse.
//   - This member begins when floor(N / 2) + 1 others, or all others, say that it did not take part. If it did, the
//     entry that says so is in the log of one of them. So an answer counts only once its sender has applied everything
//     that was in its log when it was first asked.
//   - With fewer answers it waits, unless all members that answered have no data either and form a quorum with this
//     one. Then the cluster is new as far as can be known, and it begins after `patience_ms`.
//   - A quorum of the first members may be a minority of a cluster that has grown. So members without data begin no
//     cluster while a member of one is connected.
//   - Once one of them has seen any cluster, they need the answers of all others. So a member that came late, and has
//     no data yet, is still a witness against one that was emptied.
//
// A member that was restored from a backup asks in the same way. The backup counts as no data.
//
// A disk that is emptied right after a member's first start, before that entry is committed, is not noticed.
//
// A pure state machine: no thread, no clock, no network. Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <vector>

#include "raft/types.h"

namespace kv::raft {

class FirstStart {
 public:
  // What another first member knows about this one.
  struct Testimony {
    bool listed = true;      // the cluster has this member
    bool took_part = false;  // and it has written itself into the list
    Index last_index;        // of the other's log; 0: it has no data itself
    Index applied_index;     // what it knows is as of this entry
    // See saw_cluster().
    bool has_seen_cluster = false;
  };
  enum class Verdict : uint8_t { kWait, kBegin, kTookPart, kWasRemoved };

  // `others` are the other first members. `patience_ms` counts from `now_ms`.
  FirstStart(std::vector<NodeId> others, int64_t now_ms, int64_t patience_ms);

  // Only the newest answer of a member counts. Answers from strangers are ignored.
  void answered(NodeId member, const Testimony& testimony);
  // Whether a member of this cluster is connected that has had a leader. It need not be a first member.
  void set_sees_cluster(bool sees);
  // There is, or was, a cluster that these members may have belonged to, or may be meant to join. An earlier start
  // may have found it.
  void saw_cluster() { has_seen_cluster_ = true; }
  bool has_seen_cluster() const { return has_seen_cluster_; }
  // Another member that has said so of itself in its newest answer, or 0.
  NodeId witness() const;
  Verdict verdict(int64_t now_ms) const;

  // The others whose answer does not count yet.
  std::vector<NodeId> silent() const;
  // How many answers are needed to begin at once.
  size_t needed() const;

 private:
  struct Other {
    enum class Answer : uint8_t { kNone, kNoData, kNotSeen, kTookPart, kWasRemoved };
    Answer answer = Answer::kNone;
    Index must_apply;  // the end of its log when it was first asked; 0: not asked yet, or its log was empty
    bool has_seen_cluster = false;
  };
  size_t answers() const;

  std::map<NodeId, Other> others_;
  const int64_t patient_until_ms_;
  bool sees_cluster_ = false;
  bool has_seen_cluster_ = false;
};

}  // namespace kv::raft
