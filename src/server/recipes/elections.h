// v3electionpb.Election: contenders for a name, of which one at a time leads and publishes a value. Any client may ask
// for the leader, or observe. The keys are those of server/recipes/turn.h, so a contender that uses Go's concurrency
// package or the client library takes part in the same election.
#pragma once

#include "server/call/call.h"
#include "server/member.h"
#include "server/recipes/turn.h"
#include "v3electionpb/v3election.pb.h"

namespace kv::server {

// Errors of its own are Unknown with etcd's texts: "election: no leader", "election: not leader",
// "\"leader\" field must be provided". `member` must outlive it, its calls and its streams.
class Elections {
 public:
  explicit Elections(Member& member) : member_(member) {}

  // Answers once the lease leads, with the key and the revision to continue with. lease 0: one of 60 s is granted. A
  // contender that already waits or leads can campaign again to publish a new value.
  void campaign(CallPtr call, std::unique_ptr<v3electionpb::CampaignRequest> request,
                Done<v3electionpb::CampaignResponse> done);
  // Publishes a new value without another election, but only if the key of `leader` still exists.
  void proclaim(CallPtr call, std::unique_ptr<v3electionpb::ProclaimRequest> request,
                Done<v3electionpb::ProclaimResponse> done);
  void leader(CallPtr call, std::unique_ptr<v3electionpb::LeaderRequest> request,
              Done<v3electionpb::LeaderResponse> done);
  // A missing key is not an error, as with etcd.
  void resign(CallPtr call, std::unique_ptr<v3electionpb::ResignRequest> request,
              Done<v3electionpb::ResignResponse> done);

  // Every leader and each of its values, in order, from now on. A slow client may miss some, but never the last. Ends
  // when `call` is cancelled, or with the error that ended the watch.
  void observe(CallPtr call, const v3electionpb::LeaderRequest& request,
               std::shared_ptr<Sink<v3electionpb::LeaderResponse>> sink);

 private:
  Member& member_;
};

}  // namespace kv::server
