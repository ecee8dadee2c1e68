// How a new member joins a running cluster (--initial-cluster-state=existing). It asks the members in --initial-cluster
// for the member list, and takes the id that the cluster gave to its URLs when it was added.
#pragma once

#include <map>
#include <string>

#include "base/status.h"
#include "kvdpb/command.pb.h"
#include "server/cluster/options.h"
#include "server/cluster/peer_http.h"

namespace kv::server {

// This member's place in `cluster`, with etcd's checks of `options`: --initial-cluster must list the peer URLs of every
// member and no others. InvalidArgument says what does not match and what to do.
//
// Stricter than etcd: a member that has already started (it has announced its client URLs) is refused, because one that
// starts again under its id has lost its promises (Protocol-aware recovery, FAST 2018).
Result<kvdpb::Bootstrap> place_in(const ClusterInfo& cluster, const MemberOptions& options);

// What the other members' answers say together. One that lags, or replays its log, may not know yet that this member
// took part. With its help, a member that lost its data could elect a leader that lacks acknowledged writes.
//
// So the newest answer decides, and enough voters must have answered that each quorum has one of them. A voter counts
// once it has applied all that its log had when it was first asked: a crash makes it forget what was committed last.
// It may need this member for that. So it also counts if it has looked through the rest, and found nothing about
// members. For the only other voter, what it knows as committed is enough. It has every write.
class JoinAnswers {
 public:
  void add(const std::string& url, ClusterInfo answer);

  // As place_in(). Unavailable: too few voters count yet. There must be an answer.
  Result<kvdpb::Bootstrap> place(const MemberOptions& options) const;

 private:
  struct Answer {
    ClusterInfo cluster;
    raft::Index first_last_index, first_commit_index;
  };
  Status check_enough(const ClusterInfo& newest, uint64_t self) const;

  std::map<std::string, Answer> by_url_;
};

// Asks one member after the other, repeatedly for `patience_ms`, since one that lags does not know the new member yet.
// A URL of the flags may have another name or address of the same host. `tls` is for https, and may be null.
// Unavailable when too few members answer. `*has_met_cluster` is set if one answers whose cluster has begun.
Result<kvdpb::Bootstrap> join_cluster(const MemberOptions& options, const std::shared_ptr<tls::Context>& tls,
                                      int64_t patience_ms, bool* has_met_cluster = nullptr);

}  // namespace kv::server
