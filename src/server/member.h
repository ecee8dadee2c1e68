// One member put together: log, state, transport, engine. Front ends talk to it, and an embedder starts and stops it
// like any object.
//
// A write is encoded as a command, proposed, committed by a quorum, applied here, and answered. Nothing is acknowledged
// before a quorum has it on disk. For a linearizable read, a quorum round confirms the commit index (shared by all
// waiting reads), the state reaches it, and the store is read on the front end's own thread.
#pragma once

#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "kvdpb/command.pb.h"
#include "kvdpb/rpc.pb.h"
#include "server/call/call.h"
#include "server/call/gate.h"
#include "server/call/versions.h"
#include "server/cluster/options.h"
#include "server/member_stats.h"
#include "server/streams/watch_stream.h"
#include "store/nodes/node_actions.h"
#include "store/nodes/node_counts.h"

namespace kv::server {

class CallTurns;

class Member {
 public:
  // Opens or creates the data directory, joins its cluster, and begins to serve. `failed` is called once, from any
  // thread, when the member can't go on (a disk that fails, damaged state): the process should end.
  // FailedPrecondition, from both: the member was removed from its cluster, and can't start again.
  // InvalidArgument for options that contradict each other or the data directory, DataLoss for damage, Unavailable for
  // an address or directory in use, with a human-readable text.
  static Result<std::unique_ptr<Member>> start(const MemberOptions& options, std::function<void(Status)> failed);
  virtual ~Member() = default;

  // Hands leadership over if it leads, then stops. Waiting calls end with "etcdserver: server stopped". Blocks for at
  // most `grace_ms`, then stops anyway.
  virtual void stop(int64_t grace_ms) = 0;

  // `send_clients_away` is called once when this member learns that it was removed, about a second before `failed`.
  // It runs on the member's worker, and may block for a moment. A removal that is known already is not told.
  virtual void on_removal(std::function<void()> send_clients_away) = 0;

  // ---- calls: any thread; `done` is called exactly once, from any thread ----
  template <typename Request, typename Response>
  using Call = void(CallPtr, std::unique_ptr<Request>, Done<Response>);

  virtual Call<etcdserverpb::RangeRequest, etcdserverpb::RangeResponse> range = 0;
  // A Range in pieces, all of one state. The last has the header, `more` and `count`. `sink` is finished exactly once.
  virtual void range_stream(CallPtr call, std::unique_ptr<etcdserverpb::RangeRequest> request,
                            std::shared_ptr<Sink<etcdserverpb::RangeStreamResponse>> sink) = 0;
  virtual Call<etcdserverpb::PutRequest, etcdserverpb::PutResponse> put = 0;
  virtual Call<etcdserverpb::DeleteRangeRequest, etcdserverpb::DeleteRangeResponse> delete_range = 0;
  virtual Call<etcdserverpb::TxnRequest, etcdserverpb::TxnResponse> txn = 0;
  virtual Call<etcdserverpb::CompactionRequest, etcdserverpb::CompactionResponse> compact = 0;
  // The changes of a key or range, with their authors where these are recorded.
  virtual Call<kvdpb::ChangesRequest, kvdpb::ChangesResponse> list_changes = 0;
  // A call of /v2/keys. Where etcd 2 answers with an error code, the status is Ok and the response has the code.
  virtual Call<kvdpb::NodeRequest, kvdpb::NodeResponse> node = 0;
  // As Store::node_action().
  virtual store::NodeAction node_action(int64_t revision) const = 0;

  virtual Call<etcdserverpb::LeaseGrantRequest, etcdserverpb::LeaseGrantResponse> lease_grant = 0;
  virtual Call<etcdserverpb::LeaseRevokeRequest, etcdserverpb::LeaseRevokeResponse> lease_revoke = 0;
  // One keep-alive of a stream. TTL 0: there is no such lease (any more).
  virtual Call<etcdserverpb::LeaseKeepAliveRequest, etcdserverpb::LeaseKeepAliveResponse> lease_keep_alive = 0;
  virtual Call<etcdserverpb::LeaseTimeToLiveRequest, etcdserverpb::LeaseTimeToLiveResponse> lease_time_to_live = 0;
  virtual Call<etcdserverpb::LeaseLeasesRequest, etcdserverpb::LeaseLeasesResponse> lease_leases = 0;
  // A stream of watches, answered from this member's own state whether or not there is a quorum. Null when it is
  // refused, which the sink is then told (see has_leader). Must be destroyed before the member.
  virtual std::unique_ptr<WatchStream> watch(CallPtr call, std::shared_ptr<WatchStream::Responses> sink) = 0;
  // The watches of all such streams.
  virtual Call<kvdpb::WatchersRequest, kvdpb::WatchersResponse> list_watchers = 0;

  virtual Call<etcdserverpb::MemberListRequest, etcdserverpb::MemberListResponse> member_list = 0;
  virtual Call<etcdserverpb::MemberAddRequest, etcdserverpb::MemberAddResponse> member_add = 0;
  virtual Call<etcdserverpb::MemberRemoveRequest, etcdserverpb::MemberRemoveResponse> member_remove = 0;
  virtual Call<etcdserverpb::MemberUpdateRequest, etcdserverpb::MemberUpdateResponse> member_update = 0;
  virtual Call<etcdserverpb::MemberPromoteRequest, etcdserverpb::MemberPromoteResponse> member_promote = 0;

  virtual Call<etcdserverpb::StatusRequest, etcdserverpb::StatusResponse> status = 0;
  virtual Call<etcdserverpb::HashRequest, etcdserverpb::HashResponse> hash = 0;
  virtual Call<etcdserverpb::HashKVRequest, etcdserverpb::HashKVResponse> hash_kv = 0;
  virtual Call<etcdserverpb::AlarmRequest, etcdserverpb::AlarmResponse> alarm = 0;
  virtual Call<etcdserverpb::MoveLeaderRequest, etcdserverpb::MoveLeaderResponse> move_leader = 0;
  virtual Call<etcdserverpb::DefragmentRequest, etcdserverpb::DefragmentResponse> defragment = 0;
  virtual Call<etcdserverpb::DowngradeRequest, etcdserverpb::DowngradeResponse> downgrade = 0;
  // A backup in pieces. `sink` is finished exactly once.
  virtual void snapshot(CallPtr call, std::unique_ptr<etcdserverpb::SnapshotRequest> request,
                        std::shared_ptr<Sink<etcdserverpb::SnapshotResponse>> sink) = 0;

  virtual Call<etcdserverpb::AuthStatusRequest, etcdserverpb::AuthStatusResponse> auth_status = 0;
  virtual Call<etcdserverpb::AuthEnableRequest, etcdserverpb::AuthEnableResponse> auth_enable = 0;
  virtual Call<etcdserverpb::AuthDisableRequest, etcdserverpb::AuthDisableResponse> auth_disable = 0;
  virtual Call<etcdserverpb::AuthenticateRequest, etcdserverpb::AuthenticateResponse> authenticate = 0;
  virtual Call<etcdserverpb::AuthUserAddRequest, etcdserverpb::AuthUserAddResponse> user_add = 0;
  virtual Call<etcdserverpb::AuthUserGetRequest, etcdserverpb::AuthUserGetResponse> user_get = 0;
  virtual Call<etcdserverpb::AuthUserListRequest, etcdserverpb::AuthUserListResponse> user_list = 0;
  virtual Call<etcdserverpb::AuthUserDeleteRequest, etcdserverpb::AuthUserDeleteResponse> user_delete = 0;
  virtual Call<etcdserverpb::AuthUserChangePasswordRequest, etcdserverpb::AuthUserChangePasswordResponse>
      user_change_password = 0;
  virtual Call<etcdserverpb::AuthUserGrantRoleRequest, etcdserverpb::AuthUserGrantRoleResponse> user_grant_role = 0;
  virtual Call<etcdserverpb::AuthUserRevokeRoleRequest, etcdserverpb::AuthUserRevokeRoleResponse> user_revoke_role = 0;
  virtual Call<etcdserverpb::AuthRoleAddRequest, etcdserverpb::AuthRoleAddResponse> role_add = 0;
  virtual Call<etcdserverpb::AuthRoleGetRequest, etcdserverpb::AuthRoleGetResponse> role_get = 0;
  virtual Call<etcdserverpb::AuthRoleListRequest, etcdserverpb::AuthRoleListResponse> role_list = 0;
  virtual Call<etcdserverpb::AuthRoleDeleteRequest, etcdserverpb::AuthRoleDeleteResponse> role_delete = 0;
  virtual Call<etcdserverpb::AuthRoleGrantPermissionRequest, etcdserverpb::AuthRoleGrantPermissionResponse>
      role_grant_permission = 0;
  virtual Call<etcdserverpb::AuthRoleRevokePermissionRequest, etcdserverpb::AuthRoleRevokePermissionResponse>
      role_revoke_permission = 0;

  // Decides who may make which call. For the call table. Calls that reach the member in other ways have no user, and
  // are refused where rights are needed.
  virtual Gate& gate() = 0;

  // ---- facts: any thread ----
  virtual uint64_t id() const = 0;
  virtual uint64_t cluster_id() const = 0;
  virtual int64_t election_timeout_ms() const = 0;
  virtual uint64_t leader() const = 0;         // 0: none known
  virtual uint64_t applied_index() const = 0;  // of the last entry of the log that it has applied
  virtual int64_t revision() const = 0;        // of its own state, which may be behind
  // It knows a leader, or expects one at any moment, as during a hand-over or just after a crash of the last one. Calls
  // that need a leader wait then.
  virtual bool expects_leader() const = 0;
  // True after a crash, until its state has again what its log knows to be committed.
  virtual bool replays_log() const = 0;
  // False meanwhile, and while its state is missing, or may be from before `auth enable` (server/auth/catch_up.h).
  // Until then the state judges a caller only after a linearizable read.
  virtual bool trusts_own_state() const = 0;
  // Whether it has caught up with a leader since its start. It stays true.
  virtual bool is_ready() const = 0;
  // Unavailable "etcdserver: no leader" if the call asks for a leader, and the member expects none or has stalled.
  virtual Status require_leader(const CallContext& call) const = 0;
  // For streams that ask for a leader (CallContext::has_leader): tells when there has been none for a while.
  virtual Leaderless& leaderless() = 0;
  // For costly writes after a client has left, which it can't cancel any more. They go one at a time. A turn that
  // is kept until index 0 ends within half a second.
  virtual CallTurns& clean_up_turns() = 0;
  // For people, while leader() is 0: which members are missing, and which is ahead.
  virtual std::string why_no_leader() const = 0;
  virtual std::string cluster_version() const = 0;
  // Ok when it answers linearizable reads, for which it asks a quorum. The first Ok means that it has caught up. With
  // `serializable`: when it has read from its own state, whether or not there is a leader. `stop`: the caller has left.
  virtual void check_health(bool serializable, std::stop_token stop, std::function<void(Status)> done) = 0;
  // The cluster's alarms as this member knows them, but only those that restrict this member or the cluster.
  virtual std::vector<etcdserverpb::AlarmMember> alarms() const = 0;
  // Whether a table of its state is known to be damaged (guards/damage_check.h). It still serves what it can read.
  virtual bool is_damaged() const = 0;
  // Whether its raft log was deleted while it runs. It goes on, so that its data can be saved, but can't start again.
  virtual bool has_lost_log() const = 0;
  virtual std::vector<uint16_t> peer_ports() const = 0;
  // Whether it was once a member of this cluster, and so can't be one again.
  virtual bool was_removed(uint64_t id) const = 0;
  virtual MemberStats stats() const = 0;
  // An estimate of the memory that clients take outside of their connections: leases, and backups under way.
  virtual size_t lent_bytes() const = 0;
  // See LongReads::spare_memory().
  virtual void spare_memory(bool on) = 0;
  virtual const store::NodeCounts& node_counts() const = 0;
};

}  // namespace kv::server
