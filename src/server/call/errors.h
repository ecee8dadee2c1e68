// The member's own errors, with etcd's exact texts, because clients compare them.
#pragma once

#include <cstdint>
#include <string>

#include "base/status.h"

namespace kv::server::errors {

// For a call that this version knows but does not serve.
inline Status not_served() { return {Code::kUnimplemented, "etcdserver: not capable"}; }
inline Status stopped() { return {Code::kUnavailable, "etcdserver: server stopped"}; }
inline Status canceled() { return {Code::kCanceled, "etcdserver: request canceled"}; }
inline Status timed_out() { return {Code::kUnavailable, "etcdserver: request timed out"}; }
inline Status timed_out_applying() {
  return {Code::kUnavailable, "etcdserver: request timed out, waiting for the applied index took too long"};
}
inline Status timed_out_connection() {
  return {Code::kUnavailable, "etcdserver: request timed out, possibly due to connection lost"};
}
inline Status timed_out_leader() {
  return {Code::kUnavailable, "etcdserver: request timed out, possibly due to previous leader failure"};
}
inline Status no_leader() { return {Code::kUnavailable, "etcdserver: no leader"}; }
// etcd accepts no client before it has joined its cluster, so Go's client must not take this for the loss of a leader.
inline Status no_leader_yet() { return {Code::kUnavailable, "etcdserver: no leader yet"}; }
inline Status damaged_state() { return {Code::kDataLoss, "etcdserver: this member's state is damaged"}; }
inline Status deleted_log() { return {Code::kDataLoss, "etcdserver: this member's raft log was deleted"}; }
inline Status two_histories() { return {Code::kDataLoss, "etcdserver: a peer has another history"}; }
inline Status no_state() { return {Code::kUnavailable, "etcdserver: this member has not received any data yet"}; }
inline Status leader_changed() { return {Code::kUnavailable, "etcdserver: leader changed"}; }
inline Status state_replaced() {
  return {Code::kUnavailable, "etcdserver: this member has installed a snapshot of the leader's state meanwhile"};
}
inline Status too_many_requests() { return {Code::kResourceExhausted, "etcdserver: too many requests"}; }
// Only for kvd's own clients, whose other watches on the stream are in the way.
inline Status too_many_watches_on_stream() {
  return {Code::kResourceExhausted, "watch: this stream holds too much: " + too_many_requests().text()};
}
// Why a watch is refused, as Go's gRPC prints an error. etcd's clients of 3.5 and before compare the whole text to
// decide whether to log in again.
inline std::string watch_refusal(const Status& why) {
  return "rpc error: code = " + std::string(code_name(why.code())) + " desc = " + why.text();
}
// Not one of etcd's errors: etcd has no such limit.
inline Status no_memory_for_answer() {
  return {Code::kResourceExhausted,
          "etcdserver: too much memory is held for clients to make this answer: ask for fewer keys at a time"};
}
inline Status read_holds_disk() {
  return {Code::kResourceExhausted,
          "etcdserver: the read takes too long while this member's disk is nearly full; ask for fewer keys at a time"};
}
inline Status connection_full() {
  return {Code::kResourceExhausted, "grpc: too many unfinished requests on this connection"};
}
inline Status too_many_leases() {
  return {Code::kResourceExhausted, "etcdserver: too many leases: revoke some, or raise --memory-budget"};
}
inline Status too_large() { return {Code::kInvalidArgument, "etcdserver: request is too large"}; }
inline Status key_too_long(size_t max_bytes) {
  return {Code::kInvalidArgument,
          too_large().text() + ": --memory-budget allows keys of up to " + std::to_string(max_bytes) + " bytes"};
}
// The write has taken effect, so the client must not retry it. Many clients retry on ResourceExhausted, but none
// on this code.
inline Status answer_too_large(int64_t revision) {
  return {Code::kOutOfRange, "etcdserver: response too large: the request was carried out, the revision is " +
                                 std::to_string(revision) + ", but what it was to return is left out"};
}
inline Status no_space() { return {Code::kResourceExhausted, "etcdserver: mvcc: database space exceeded"}; }
inline Status corrupt() { return {Code::kDataLoss, "etcdserver: corrupt cluster"}; }
// Not etcd's either: see server/apply/alarms.h.
inline Status following() {
  return {Code::kUnavailable,
          "etcdserver: this cluster follows another one, and can't be written to until it takes over"};
}
inline Status moved() { return {Code::kUnavailable, "etcdserver: this cluster has moved, and keeps no lease alive"}; }
inline Status not_following() {
  return {Code::kFailedPrecondition, "etcdserver: this cluster does not follow another one"};
}
inline Status at_other_revision(int64_t revision) {
  return {Code::kAborted, "etcdserver: the revision is " + std::to_string(revision)};
}
inline Status not_leader() { return {Code::kFailedPrecondition, "etcdserver: not leader"}; }
inline Status bad_transferee() { return {Code::kFailedPrecondition, "etcdserver: bad leader transferee"}; }
inline Status bad_member_urls() { return {Code::kInvalidArgument, "etcdserver: given member URLs are invalid"}; }
inline Status peer_urls_exist() { return {Code::kFailedPrecondition, "etcdserver: Peer URLs already exists"}; }
inline Status too_many_learners() {
  return {Code::kFailedPrecondition, "etcdserver: too many learner members in cluster"};
}
inline Status member_not_learner() {
  return {Code::kFailedPrecondition, "etcdserver: can only promote a learner member"};
}
inline Status learner_not_ready() {
  return {Code::kFailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader"};
}
inline Status not_enough_started() {
  return {Code::kFailedPrecondition, "etcdserver: re-configuration failed due to not enough started members"};
}
inline Status unhealthy() { return {Code::kUnavailable, "etcdserver: unhealthy cluster"}; }
inline Status member_not_found() { return {Code::kNotFound, "etcdserver: member not found"}; }

}  // namespace kv::server::errors
