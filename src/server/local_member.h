// The one implementation of Member, behind its interface. What a call does is in member_keys.cc, member_leases.cc,
// member_cluster.cc, member_maintenance.cc, member_guards.cc and member_auth.cc; what all writes pass in
// member_writes.cc; how the member is put together, started and stopped in member.cc, member_start.cc and
// member_history.cc. Included by these alone.
#pragma once

#include <algorithm>
#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/clock.h"
#include "base/log_limit.h"
#include "base/system/thread.h"
#include "kvdpb/command.pb.h"
#include "raft/transport/transport.h"
#include "server/apply/alarms.h"
#include "server/apply/commands.h"
#include "server/apply/slow_calls.h"
#include "server/auth/auth_room.h"
#include "server/auth/authorizer.h"
#include "server/auth/catch_up.h"
#include "server/auth/known_logins.h"
#include "server/auth/login_limit.h"
#include "server/auth/passwords.h"
#include "server/call/call_turns.h"
#include "server/call/errors.h"
#include "server/call/peer_calls.h"
#include "server/call/shared_pace.h"
#include "server/call/transfers.h"
#include "server/cluster/first_start_inquiry.h"
#include "server/cluster/member_changes_thread.h"
#include "server/data/backups.h"
#include "server/data/scheduled_backups.h"
#include "server/guards/auto_compaction.h"
#include "server/guards/corruption_check.h"
#include "server/guards/damage_check.h"
#include "server/guards/defragmenter.h"
#include "server/guards/long_keys.h"
#include "server/guards/quota_garbage.h"
#include "server/guards/space_guard.h"
#include "server/leases/lease_shares.h"
#include "server/leases/lease_thread.h"
#include "server/member.h"
#include "server/member_metrics.h"
#include "server/members/membership.h"
#include "server/members/peer_hosts.h"
#include "server/members/peer_table.h"
#include "server/members/quorum_report.h"
#include "server/reads/long_reads.h"
#include "server/reads/read_threads.h"
#include "server/reads/shared_reads.h"
#include "server/replica/engine.h"
#include "server/snapshots/snapshot_receiver.h"
#include "server/snapshots/snapshot_sender.h"
#include "store/auth/auth_rights.h"

namespace kv::server {

using namespace etcdserverpb;  // this header is private to the files named above

uint64_t random_number();

class LocalMember final : public Member, public MembershipObserver {
 public:
  LocalMember(const MemberOptions& options, std::function<void(Status)> failed);
  ~LocalMember() override { stop(0); }

  Status open();

  void stop(int64_t grace_ms) override;

  // ---- key space ----

  void range(CallPtr call, std::unique_ptr<RangeRequest> request, Done<RangeResponse> done) override;
  void range_stream(CallPtr call, std::unique_ptr<RangeRequest> request,
                    std::shared_ptr<Sink<RangeStreamResponse>> sink) override;
  void put(CallPtr call, std::unique_ptr<PutRequest> request, Done<PutResponse> done) override;
  void delete_range(CallPtr call, std::unique_ptr<DeleteRangeRequest> request, Done<DeleteRangeResponse> done) override;
  void txn(CallPtr call, std::unique_ptr<TxnRequest> request, Done<TxnResponse> done) override;
  void compact(CallPtr call, std::unique_ptr<CompactionRequest> request, Done<CompactionResponse> done) override;
  void list_changes(CallPtr call, std::unique_ptr<kvdpb::ChangesRequest> request,
                    Done<kvdpb::ChangesResponse> done) override;
  void node(CallPtr call, std::unique_ptr<kvdpb::NodeRequest> request, Done<kvdpb::NodeResponse> done) override;
  store::NodeAction node_action(int64_t revision) const override { return store_->node_action(revision); }

  // ---- leases ----

  void lease_grant(CallPtr call, std::unique_ptr<LeaseGrantRequest> request, Done<LeaseGrantResponse> done) override;
  void lease_revoke(CallPtr call, std::unique_ptr<LeaseRevokeRequest> request, Done<LeaseRevokeResponse> done) override;
  void lease_keep_alive(CallPtr call, std::unique_ptr<LeaseKeepAliveRequest> request,
                        Done<LeaseKeepAliveResponse> done) override;
  void lease_time_to_live(CallPtr call, std::unique_ptr<LeaseTimeToLiveRequest> request,
                          Done<LeaseTimeToLiveResponse> done) override;
  void lease_leases(CallPtr call, std::unique_ptr<LeaseLeasesRequest>, Done<LeaseLeasesResponse> done) override;

  std::unique_ptr<WatchStream> watch(CallPtr call, std::shared_ptr<WatchStream::Responses> sink) override;
  void list_watchers(CallPtr call, std::unique_ptr<kvdpb::WatchersRequest> request,
                     Done<kvdpb::WatchersResponse> done) override;

  // ---- cluster ----

  void member_list(CallPtr call, std::unique_ptr<MemberListRequest> request, Done<MemberListResponse> done) override;
  void member_add(CallPtr call, std::unique_ptr<MemberAddRequest> request, Done<MemberAddResponse> done) override;
  void member_remove(CallPtr call, std::unique_ptr<MemberRemoveRequest> request,
                     Done<MemberRemoveResponse> done) override;
  void member_update(CallPtr call, std::unique_ptr<MemberUpdateRequest> request,
                     Done<MemberUpdateResponse> done) override;
  void member_promote(CallPtr call, std::unique_ptr<MemberPromoteRequest> request,
                      Done<MemberPromoteResponse> done) override;

  // ---- maintenance ----

  void status(CallPtr, std::unique_ptr<StatusRequest>, Done<StatusResponse> done) override;
  void hash(CallPtr call, std::unique_ptr<HashRequest>, Done<HashResponse> done) override;
  void hash_kv(CallPtr, std::unique_ptr<HashKVRequest> request, Done<HashKVResponse> done) override;
  void alarm(CallPtr, std::unique_ptr<AlarmRequest> request, Done<AlarmResponse> done) override;
  void move_leader(CallPtr, std::unique_ptr<MoveLeaderRequest> request, Done<MoveLeaderResponse> done) override;
  void defragment(CallPtr call, std::unique_ptr<DefragmentRequest> request, Done<DefragmentResponse> done) override;
  void downgrade(CallPtr call, std::unique_ptr<DowngradeRequest> request, Done<DowngradeResponse> done) override;
  void snapshot(CallPtr call, std::unique_ptr<SnapshotRequest> request,
                std::shared_ptr<Sink<SnapshotResponse>> sink) override;

  // ---- users and roles ----

  void auth_status(CallPtr, std::unique_ptr<AuthStatusRequest>, Done<AuthStatusResponse> done) override;
  void auth_enable(CallPtr call, std::unique_ptr<AuthEnableRequest> request, Done<AuthEnableResponse> done) override;
  void auth_disable(CallPtr call, std::unique_ptr<AuthDisableRequest> request, Done<AuthDisableResponse> done) override;
  void authenticate(CallPtr call, std::unique_ptr<AuthenticateRequest> request,
                    Done<AuthenticateResponse> done) override;
  void user_add(CallPtr call, std::unique_ptr<AuthUserAddRequest> request, Done<AuthUserAddResponse> done) override;
  void user_get(CallPtr call, std::unique_ptr<AuthUserGetRequest> request, Done<AuthUserGetResponse> done) override;
  void user_list(CallPtr call, std::unique_ptr<AuthUserListRequest> request, Done<AuthUserListResponse> done) override;
  void user_delete(CallPtr call, std::unique_ptr<AuthUserDeleteRequest> request,
                   Done<AuthUserDeleteResponse> done) override;
  void user_change_password(CallPtr call, std::unique_ptr<AuthUserChangePasswordRequest> request,
                            Done<AuthUserChangePasswordResponse> done) override;
  void user_grant_role(CallPtr call, std::unique_ptr<AuthUserGrantRoleRequest> request,
                       Done<AuthUserGrantRoleResponse> done) override;
  void user_revoke_role(CallPtr call, std::unique_ptr<AuthUserRevokeRoleRequest> request,
                        Done<AuthUserRevokeRoleResponse> done) override;
  void role_add(CallPtr call, std::unique_ptr<AuthRoleAddRequest> request, Done<AuthRoleAddResponse> done) override;
  void role_get(CallPtr call, std::unique_ptr<AuthRoleGetRequest> request, Done<AuthRoleGetResponse> done) override;
  void role_list(CallPtr call, std::unique_ptr<AuthRoleListRequest> request, Done<AuthRoleListResponse> done) override;
  void role_delete(CallPtr call, std::unique_ptr<AuthRoleDeleteRequest> request,
                   Done<AuthRoleDeleteResponse> done) override;
  void role_grant_permission(CallPtr call, std::unique_ptr<AuthRoleGrantPermissionRequest> request,
                             Done<AuthRoleGrantPermissionResponse> done) override;
  void role_revoke_permission(CallPtr call, std::unique_ptr<AuthRoleRevokePermissionRequest> request,
                              Done<AuthRoleRevokePermissionResponse> done) override;

  Gate& gate() override { return *authorizer_; }

  // ---- facts ----

  uint64_t id() const override { return id_; }
  uint64_t cluster_id() const override { return cluster_id_; }
  int64_t election_timeout_ms() const override { return options_.election_timeout_ms; }
  uint64_t applied_index() const override { return store_->applied_index(); }
  void spare_memory(bool on) override {
    spares_memory_ = on;
    read_threads_.spare_memory(on);
  }
  size_t lent_bytes() const override { return store_->lease_count() * kLeaseMemoryBytes + backups_.memory_bytes(); }
  bool replays_log() const override { return catch_up_.replays_at(store_->applied_index()); }
  bool trusts_own_state() const override { return catch_up_.is_done_at(store_->applied_index()); }
  int64_t revision() const override { return store_->revision().value(); }
  bool is_ready() const override { return is_ready_; }
  Leaderless& leaderless() override { return leaderless_; }
  CallTurns& clean_up_turns() override { return clean_up_turns_; }
  uint64_t leader() const override { return engine_->soft_state().leader.value(); }
  bool expects_leader() const override { return engine_->expects_leader(); }
  std::string cluster_version() const override { return store_->record(kClusterVersionRecord).value_or("not_decided"); }

  Status require_leader(const CallContext& call) const override;
  void on_removal(std::function<void()> send_clients_away) override;
  std::string why_no_leader() const override;
  void check_health(bool serializable, std::stop_token stop, std::function<void(Status)> done) override;

  bool was_removed(uint64_t id) const override { return removed_members(*store_).contains(id); }
  MemberStats stats() const override;
  const store::NodeCounts& node_counts() const override { return store_->node_counts(); }

  std::vector<etcdserverpb::AlarmMember> alarms() const override { return alarms_.of_concern(); }
  bool is_damaged() const override { return damage_.damaged(); }
  bool has_lost_log() const override { return has_lost_log_; }
  std::vector<uint16_t> peer_ports() const override { return transport_->bound_ports(); }

 private:
  static constexpr size_t kTransportOverheadBytes = 512
                                                    << 10;  // etcd's: a response may be this much larger than a request
  static constexpr int64_t kDispatchTimeoutMs = 5000;       // etcd's: a request may take this long, and two elections

  // A removed member keeps its streams and goes on for this long, so that answers and the news still arrive.
  static constexpr int64_t kFarewellMs = 1000;

  static int64_t now_ms() { return Clock::system().monotonic_ms(); }

  int64_t request_timeout_ms() const { return kDispatchTimeoutMs + 2 * options_.election_timeout_ms; }

  // The steps of open().
  Status open_log();
  Status open_store();
  std::function<void(Status)> on_disk_failure();
  void describe_data_directory(const kvdpb::Bootstrap& bootstrap) const;
  Status find_whether_alone(const raft::Configuration& configuration);
  Status make_authorizer();
  void start_watches();
  void make_applier();
  Result<raft::Transport::Options> transport_options_for(const kvdpb::Bootstrap& bootstrap, bool is_new);
  Status make_transport(const raft::Transport::Options& options);
  Status start_background_work();
  void hasten_election(const raft::Configuration& configuration);
  void make_engine(const raft::Configuration& configuration, bool takes_part);

  // The first start without data: asks the other members before this one takes part (first_start.h).
  void begin_when_proven(kvdpb::Bootstrap bootstrap);
  Status saw_cluster();  // tells the other first members, and later starts

  PeerCalls::Ports peer_call_ports();

  static LeaseCalls::Options lease_options(const MemberOptions& options);

  void start_leases();

  // One and a half election timeouts, rounded up to seconds: no client could keep a shorter lease alive
  // across an election.
  int64_t min_lease_ttl_s() const;
  // Leases outlast their connections, so nothing else limits their memory.
  // The leases of /v2 may go a quarter beyond the limit: each write with a TTL takes a new one, also a refresh.
  // `node`: that write, or null. `grant` may be set. It must then be kept until the command has ended.
  bool has_room_for_lease(const CallContext& call, const kvdpb::NodeRequest* node,
                          std::unique_ptr<LeaseShares::Grant>* grant);
  // Whether the write will probably end the lease that its node has now.
  bool replaces_lease(const CallContext& call, const kvdpb::NodeRequest& request) const;

  // Updates the transport to the state's member list.
  void connect_peers();
  raft::Transport::Options peer_port_options() const;
  // --force-new-cluster, before any peer is heard. The result answers on the peer port, until it is destroyed.
  Result<std::unique_ptr<raft::Transport>> become_the_only_member(const raft::Configuration& configuration);
  // At every start, since that flag may have been given before a crash.
  Status find_forced_out(const raft::Configuration& configuration);
  // MembershipObserver. Also called at the start, and when another member's state was installed.
  void members_changed() override;
  void start_member_changes();
  PeerTable::Ports peer_table_ports();
  template <typename Response>
  void change_members(const CallContext& call, kvdpb::MembershipRequest request, Done<Response> done);
  // Answers a non-member's GET on the peer port, as etcd does: the member list and the version.
  std::string answer_http(std::string_view path);
  // See ClusterInfo::listed_index. It has the log searched if it does not know, and returns 0 meanwhile.
  raft::Index listed_index(raft::Index applied, raft::Index last);
  // Any thread.
  // `proven`: this member's own log says so.
  void was_removed(const std::string& how, bool proven);
  // Called by the worker. Stops the member once it was removed, does not lead and has had time to answer.
  void stop_if_removed();
  void fail(Status status);  // takes no more writes: an embedded member's process goes on

  // Asks each other member that the state or the log names for its list, and returns the first error of `judge`.
  using JudgeAnswer = std::function<Status(uint64_t member, const std::string& url, const ClusterInfo& answer)>;
  Status ask_others(const JudgeAnswer& judge) const;
  Result<std::unique_ptr<raft::Transport>> answer_while_starting(uint64_t forced_start) const;
  Status refuse_to_remove_the_living(uint64_t forced_start) const;
  Status refuse_older_copy(const raft::Configuration& configuration) const;
  raft::NodeId peer_with_history() const;
  Status doubt_founding(const kvdpb::Bootstrap& bootstrap, std::optional<int64_t> left_ms = {});
  Status resume_doubt(const kvdpb::Bootstrap& bootstrap);
  void was_disowned(raft::NodeId by);  // this and the next two: on the transport's thread
  void was_greeted(const raft::Greeting& greeting);
  void stop_if_founded_again(const raft::Greeting& greeting);
  void stop_if_gone_back();  // called by the worker

  Status start_scheduled_backups();
  void start_snapshots();
  // Any thread.
  void flush_soon();

  // On the engine's thread.
  void on_soft_state(raft::SoftState soft, raft::Term term);

  // Announces this member's name and client URLs to the cluster when the list says otherwise, and, as the leader, the
  // API level that is served. On the engine's thread, whenever a leader is known. A lost command is sent again with the
  // next leader, and retried by the worker until the list is right.
  void introduce_myself();

  void introduce_until_known();

  raft::NodeId successor(const raft::CoreStatus& status) const;
  void hand_over_leadership(int64_t grace_ms);

  // ---- guards: space, alarms, corruption ----

  StatusResponse own_status() const;
  void ask_status(uint64_t member, Done<StatusResponse> done);
  SpaceGuard::Ports space_ports();
  static CorruptionCheck::Options corruption_options(const MemberOptions& options);
  void start_corruption_check();
  // Before a write is refused for lack of space, the cluster is told, as in etcd. `then` is called in any case.
  void raise_no_space(SpaceGuard::Verdict why, absl::AnyInvocable<void()> then);
  // The worker's check: raises this member's alarm when space is short, and ends it when the disk has space again.
  void look_after_space();
  // What to do about a nearly full disk. If the others are a quorum without this member, it hands over leadership
  // and reports that its disk is short, and writes go on. If they are not, the cluster stops writing rather than
  // losing its quorum.
  void tell_of_short_disk();
  void tell_of_room();
  bool others_are_a_quorum() const;
  // Of those that are connected and have no alarm of their disk.
  bool sound_voters_are_a_quorum(bool with_this_one) const;
  std::set<uint64_t> connected_peers() const;
  // The leader decides whether the short disk of another member stops all writes. That member may be gone, apply
  // nothing, or reach fewer members.
  void judge_disk_alarms_of_others();
  void propose_disk_short(uint64_t member, bool raised);
  void propose_disk_alarm(uint64_t member, bool raised);
  void yield_leadership();
  // The worker's check. A leader with a damaged table can't send a snapshot, so it hands over to a sound member.
  void look_after_damage();
  void look_after_log_files();
  // The watchdog does the same for a leader that applies far later than another member: keep-alives, and soon all
  // writes, wait for it.
  void look_after_applying();
  // To one that has applied that index.
  void hand_over_to_sound_member(const char* reason, uint64_t applied_index);
  // The worker's checks: they log a lasting lack of a leader, and a jump of the wall clock.
  void look_after_quorum();
  // A member that can't write or apply its log, or can't reach its leader, may still hear that leader. But its watches
  // get nothing. So it counts as without a leader for clients that ask for one.
  void look_for_stall();
  int64_t applying_stands_since_ms(raft::NodeId leader);
  bool confirms_that_it_leads(raft::NodeId leader);
  void look_at_clock();
  QuotaGarbage::Ports garbage_ports();
  // Engine::read_for(), unless require_leader() refuses the call.
  void read_for(CallContext& call, Engine::ReadReady next);
  // Refuses reads while this member is known to be corrupt. Reads that do not ask the leader are also refused while it
  // has no state yet: it is joining, or does not know whether it took part before, and its store is empty.
  Status check_readable(bool from_own_state) const {
    if (from_own_state && begins_without_state_ && store_->applied_index() == 0) return errors::no_state();
    return is_disowned_ ? errors::stopped() : alarms_.refuses_reads();
  }

  // Whether a serializable read needs no read barrier. The member's own calls need no rights.
  bool may_read_at_once(const CallContext& call) const { return call.by_member || trusts_own_state(); }
  bool is_open_to_all() const { return trusts_own_state() && !store_->auth_enabled(); }
  // Asks for the read barrier that makes this member ready, unless it is. Any thread.
  void catch_up();
  // After a read barrier. Any thread.
  void become_ready();
  void read_for_health(const SharedReads::Done& done);

  // ---- how calls are served ----

  void fill(ResponseHeader* header) const;

  // Answers a range or a read-only transaction: at once when that is short and in memory, else by read_threads_.
  template <typename Request, typename Response>
  void serve_read(CallPtr call, std::unique_ptr<Request> request, Done<Response> done);
  // An attempt, as in ReadThreads::go_on().
  template <typename Request, typename Response>
  std::optional<Effort> try_read(const CallContext& call, const Request& request, store::AnswerRoom* room,
                                 Effort effort, Done<Response>& done);

  // The same for /v2/keys, with the remaining time of the leases in the answer.
  void read_node(CallPtr call, std::unique_ptr<kvdpb::NodeRequest> request, Done<kvdpb::NodeResponse> done);
  void write_node(CallPtr call, std::unique_ptr<kvdpb::NodeRequest> request, Effort effort,
                  Done<kvdpb::NodeResponse> done);
  void serve_node(CallPtr call, std::unique_ptr<kvdpb::NodeRequest> request, Done<kvdpb::NodeResponse> done);
  std::optional<Effort> try_node(const CallPtr& call, MemoryBudget* budget, const kvdpb::NodeRequest& request,
                                 store::AnswerRoom* room, Effort effort, Done<kvdpb::NodeResponse>& done);
  void add_ttls(CallPtr call, MemoryBudget* budget, kvdpb::NodeResponse&& response, Done<kvdpb::NodeResponse> done);
  // Gets the remaining seconds by lease. One that is not known now, for want of a leader for example, is left out.
  using TtlsDone = std::function<void(const std::map<int64_t, int64_t>&)>;
  // `leases` must not be empty.
  void ask_for_ttls(const CallPtr& call, std::vector<int64_t> leases, TtlsDone done);
  // For a leader of an earlier version, which answers for one lease at a time.
  void ask_for_each_ttl(const CallPtr& call, const std::vector<int64_t>& leases, const TtlsDone& done);

  // A transaction that only reads ranges needs no log entry.
  void read_txn(CallPtr call, std::unique_ptr<TxnRequest> request, Done<TxnResponse> done);

  // Calls `then` with the status of `check`, which reads the keys of a lease: at once, or on one of read_threads_.
  void check_lease(const CallPtr& call, const store::Identity& who, std::function<Status()> check,
                   absl::AnyInvocable<void(Status)> then, Effort effort = Effort::kMemory);
  void keep_alive_after_barrier(CallPtr call, int64_t id, Done<LeaseKeepAliveResponse> done);
  // `check`: the rights that permit it, unless they are known to be new enough.
  void keep_alive(CallPtr call, int64_t id, std::optional<kvdpb::RightsCheck> check, Done<LeaseKeepAliveResponse> done);
  // Adds this leader's verdict to the answer for a follower's keep-alive. That follower may lag for longer than a TTL.
  PeerCalls::Reply with_rights_check(const kvdpb::PeerRequest& request, PeerCalls::Reply reply);
  // Asks the leader, and checks no rights. The answer has no keys.
  void time_to_live(CallPtr call, int64_t id, Done<LeaseTimeToLiveResponse> done);
  // Adds the keys to what the leader has answered, and checks the caller's rights.
  void complete_time_to_live(CallPtr call, bool with_keys, LeaseTimeToLiveResponse of_leader,
                             Done<LeaseTimeToLiveResponse> done);
  // The response must not be used if `room` is full afterwards.
  Status add_lease_keys(const CallContext& call, store::AnswerRoom* room, LeaseTimeToLiveResponse* response);
  // `done` runs on the call's own thread, unless the question is a keep-alive.
  void ask_leader(CallPtr call, kvdpb::PeerRequest question, int64_t timeout_ms, LeaseThread::Done done);

  // A command that will be denied must not reach the log, where it costs every member time, nor raise an alarm. This
  // member's rights may be stale, so a denial holds only after a read barrier. Applying checks the rights in any case.
  struct Denial {
    Status status;
    std::shared_ptr<const store::AuthState> by;  // null: it depends on how many keys it compares
  };
  std::optional<Denial> find_denial(const CallContext& call, const kvdpb::Command& command) const;
  // The same, and counts those keys. That may take long.
  Status judge_again(const CallContext& call, const kvdpb::Command& command) const;
  // Goes on with a write that has waited. Gets an error, or Ok and the command.
  using Resume = absl::AnyInvocable<void(Status, kvdpb::Command*)>;
  // Resumes it with Ok if it is permitted after all.
  void confirm_denial(CallPtr call, const kvdpb::Command& command, Denial denial, Resume then);
  // Before its first read barrier, this member's rights may be far too old to keep any write out.
  void wait_until_ready(CallPtr call, const kvdpb::Command& command, Resume then);
  // For a command that has waited as bytes. The call's own thread serves many clients.
  void parse_on_worker(CallPtr call, std::string bytes, Resume then);

  // Whether the memory budget allows the keys that a command of `bytes` writes.
  Status check_long_keys(const kvdpb::Command& command, size_t bytes) const;
  // Defragments when long keys fill their memory. They may have come through another member.
  void look_after_long_keys();
  // Why a write of that cost must be refused. kRoom also for a short disk, if the other members go on without this one.
  SpaceGuard::Verdict ask_for_space(size_t cost) {
    const auto room = space_.ask(cost);
    return room == SpaceGuard::Verdict::kDisk && others_go_on_ ? SpaceGuard::Verdict::kRoom : room;
  }
  // Hands the command of the pending call `number` to the engine.
  void submit(std::string command, uint64_t number, int64_t deadline_ms, Order order = Order::kAny);
  void end_call(uint64_t number, const Status& why);
  // The leader and a quorum, as far as they are connected. See SharedPace::Ask.
  // `through_leader`: the leader may be asked to ask the others.
  void ask_others_to_catch_up(bool through_leader, const std::function<void(bool)>& then);
  void answer_when_caught_up(raft::NodeId asker, bool for_quorum, PeerCalls::Reply reply);
  // kLongWriteParts if it may take long. Otherwise the parts of a transaction, or 0.
  static size_t weight_by_parts(const kvdpb::Command& command);
  // The turn that a command needs, or null. `most_copied`: the bytes of stored values that it may copy. `completion`
  // keeps the turn until the command is applied.
  CallTurns::TurnPtr make_turn(const CallContext& call, const kvdpb::Command& command, size_t most_copied,
                               Completion& completion);
  void submit_in_turn(const CallTurns::TurnPtr& turn, size_t most_bytes, const CallContext& call, std::string command,
                      uint64_t number);
  // Narrows the windows of the user whose command was slow.
  void charge(const kvdpb::Command& command, WriteWindow::Duration time);
  // Ends the turns that are over, and the waiting writes whose clients have left.
  void look_after_turns();
  // Ends the waiting writes whose callers have left. Any thread.
  void drop_unwanted_turns();
  // How many bytes the writes under way may copy. `copied_bytes`: as for SpaceGuard.
  size_t room_for_copies(size_t copied_bytes);

  template <typename Response>
  void propose(const CallPtr& client, kvdpb::Command& command, Done<Response> done) {
    admit(client, command, [done = std::move(done)](Status status, google::protobuf::Message* response) mutable {
      auto* const own = static_cast<Response*>(response);
      done(std::move(status), own != nullptr ? std::move(*own) : Response());
    });
  }
  // Checks all that may keep a command out of the log, and then proposes it. `permitted`: confirm_denial() has said so.
  void admit(const CallPtr& client, kvdpb::Command& command, Completion completion, bool permitted = false);
  void propose_admitted(const CallPtr& client, kvdpb::Command& command, size_t bytes, Completion completion);

  // Adds the author and the time (--record-authors).
  static void sign(const CallContext& call, int64_t monotonic_ms, kvdpb::Command* command);

  // Proposes a command of the member itself. No caller waits for it, and it needs no right (commands.h).
  void propose_own(kvdpb::Command&& command) {
    command.set_origin(id_);
    command.set_by_member(true);
    (void)engine_->propose(command.SerializeAsString());
  }

  // Proposes a command that is this request and nothing else. `set` moves the request into it.
  template <typename Request, typename Response>
  void propose(const CallPtr& call, void (kvdpb::Command::*set)(Request*), std::unique_ptr<Request> request,
               Done<Response> done) {
    kvdpb::Command command;
    (command.*set)(request.release());
    propose(call, command, std::move(done));
  }

  Status defragment_state(std::atomic<bool>& cancel);
  // ---- rights (server/call/gate.h) ----

  // The rights as of what this member has applied. Both arguments must outlive the result.
  store::Rights rights_of(const store::AuthState& state, const store::Identity& who) const {
    return {state, who, *store_};
  }

  // Reads with `read` if `permitted`, which checks a store::Rights, allows it for this caller. It is checked before, so
  // that nothing is read without permission. It is checked again after, if rights have changed meanwhile: what was read
  // may be as new as the rights that forbid it.
  template <typename Permitted, typename Read>
  Status read_permitted(const CallContext& call, Permitted permitted, Read read) {
    const auto ask = [&](const store::AuthState& state) { return permitted(rights_of(state, call.identity)); };
    if (call.by_member) return read();
    if (!store_->auth_enabled()) {
      Status status = read();
      if (!store_->auth_enabled()) return status;
      const Status refused = ask(*store_->auth());
      return refused.ok() ? status : refused;
    }
    const auto before = store_->auth();
    KV_RETURN_IF_ERROR(ask(*before));
    Status status = read();
    const auto after = store_->auth();
    if (after != before) KV_RETURN_IF_ERROR(ask(*after));
    return status;
  }

  Status check_password(const std::string& password) const;
  // Checks the password, and proposes the request with the password's hash.
  template <typename Request, typename Response>
  void propose_hashed(CallPtr call, void (kvdpb::Command::*set)(Request*), std::unique_ptr<Request> request,
                      Secret password, Done<Response> done);
  // Checks a user's password. Returns the user's current identity, AuthFailed, or the error that prevented the check.
  using Proved = BasicLogins::Proved;
  void prove(CallPtr call, std::string user, Secret password, Proved done);
  struct Login;
  void compare(std::shared_ptr<Login> login);
  LoginLimit& login_limit_of(const store::AuthState& state, std::string_view user);
  void issue_token(const CallPtr& call, const store::Identity& identity, Done<AuthenticateResponse> done);
  // Answers with `answer`, from users and roles at least as new as everything committed before the call.
  template <typename Response, typename Answer>
  void read_auth(CallPtr call, Done<Response> done, Answer answer);

  void compact_when_due();
  // Any member may need this one's state, so its format is raised only when all can read the new one.
  void look_at_versions_of_peers();

  // The worker: does what takes long and must not hold up a front end or the engine.
  void work();
  // The watchdog: ends what has waited too long. It uses no file of the member: the worker may hang with its disk.
  void watch_the_time(const std::stop_token& stop);

  const MemberOptions options_;
  const std::function<void(Status)> failed_;
  uint64_t id_ = 0;
  uint64_t cluster_id_ = 0;
  // Joining, and so without state until it is sent one, or not sure yet that its id is new.
  std::atomic<bool> begins_without_state_{false};
  CatchUp catch_up_;
  std::atomic<uint64_t> term_{0};
  std::atomic<bool> stopped_{false};
  std::atomic<bool> may_raise_format_{false};

  AutoCompaction auto_compaction_;  // the worker's
  enum class CompactionEnd : uint8_t { kNone, kDone, kFailed };
  std::atomic<CompactionEnd> compaction_end_{CompactionEnd::kNone};  // of the one it asked for; the worker takes it
  SpaceGuard space_;
  AuthRoom auth_room_{options_.max_auth_bytes};
  static constexpr size_t kMaxLongWrites = 128;
  static constexpr size_t kLongWriteParts = 32;  // what one weighs, in parts of a short transaction
  // These outlive the calls, which hold their turns.
  CallTurns copy_turns_{[this](size_t copied) { return room_for_copies(copied); }, kMaxLongWrites};
  CallTurns long_turns_{kMaxLongWrites * kLongWriteParts};
  // See read_weight.h. Turns are taken by count, so light transactions would starve in one line with heavy ones.
  static constexpr size_t kMaxLightReads = 160;
  static constexpr size_t kMaxHeavyReads = 4096;
  CallTurns heavy_turns_{kMaxHeavyReads};
  SharedPace shared_pace_{kMaxLongWrites * kLongWriteParts,
                          [this](auto then) { ask_others_to_catch_up(/*through_leader=*/true, then); }};
  CallTurns clean_up_turns_{1};
  int64_t looked_after_turns_ms_ = now_ms();  // the worker's
  std::atomic<bool> spares_memory_{false};
  std::atomic<size_t> calls_since_drop_{0};  // see submit_in_turn()
  PendingCalls calls_;
  PeerCalls peer_calls_;
  SharedReads health_reads_{[this](const SharedReads::Done& done) { read_for_health(done); }};
  LeaseThread leases_;
  std::unique_ptr<MemberChangesThread> changes_;
  // How much the log may grow while this member has peers. Constant once started.
  uint64_t log_headroom_bytes_ = 0;
  size_t log_memtable_bytes_ = 0;  // the option, or less on a small disk. Constant once started.
  std::atomic<size_t> member_count_{1};
  std::atomic<bool> has_other_voters_{false};
  std::atomic<bool> ignores_a_peer_{false};  // that has another history; as the watchdog last saw
  std::atomic<bool> is_ready_{false};
  std::atomic<bool> has_had_leader_{false};  // since the start
  std::atomic<bool> has_lost_log_{false};
  int64_t had_wals_ms_ = now_ms();        // when the worker last saw all write-ahead logs
  std::atomic<bool> is_stalled_{false};   // see look_for_stall()
  std::atomic<bool> is_cut_off_{false};   // it is stalled, and gets no answers from a leader either
  int64_t reached_leader_ms_ = now_ms();  // the watchdog's own, as the next two
  int64_t kept_up_ms_ = now_ms();
  uint64_t seen_applied_ = 0;
  std::atomic<uint64_t> offered_index_{0};   // of the last snapshot that this member began to fetch
  std::atomic<uint64_t> others_applied_{0};  // the highest that a peer has told the watchdog
  std::atomic<uint64_t> others_term_{0};     // likewise
  std::atomic<int64_t> leader_confirmed_ms_{0};
  std::mutex peers_mutex_;  // held in connect_peers(), so that an older list does not replace a newer one
  PeerTable peer_table_;
  PeerHosts peer_hosts_{options_.data_dir};
  std::set<uint64_t> forced_out_;        // by --force-new-cluster or find_whether_alone(); constant once started
  raft::Index forced_until_;             // until this is applied, the state still shows those members
  // The end of a replay that leaves this member alone. The engine can say so only later, and no member is added before.
  std::optional<raft::Index> alone_until_;
  std::atomic<uint64_t> old_caller_{0};  // the last member that took this one for an earlier one, and when
  std::atomic<int64_t> old_caller_ms_{0};
  bool has_secret_incarnation_ = false;               // see stop_if_gone_back()
  std::atomic<int64_t> doubts_founding_until_ms_{0};  // see stop_if_founded_again()
  std::atomic<size_t> founders_{0};                   // the number of first members, while it doubts
  std::atomic<bool> is_disowned_{false};              // another member says that this one was removed
  std::atomic<bool> has_seen_cluster_{false};         // see saw_cluster()
  bool was_just_restored_ = false;                    // constant once started, as the next
  bool has_resumed_doubt_ = false;
  // The end of the log, when listed_index() last had it searched.
  struct Tail {
    raft::Index last;
    std::optional<raft::Term> term;
    raft::Index about_members;  // the last entry that may change the member list; 0: none was found
  };
  std::mutex tail_mutex_;  // guards the next two
  Tail tail_;
  bool searches_tail_ = false;
  std::mutex removal_mutex_;       // guards the five below
  std::optional<Status> removal_;  // this member was removed
  bool removal_proven_ = false;
  int64_t removed_ms_ = 0;  // since when it is known
  bool removal_told_ = false;
  std::function<void()> send_clients_away_;
  Transfers transfers_;
  Leaderless leaderless_;
  QuorumReport quorum_report_;
  std::optional<int64_t> clock_offset_ms_;  // wall clock minus monotonic clock; the worker's
  QuotaGarbage garbage_;
  Defragmenter defragmenter_;
  Backups backups_;
  ScheduledBackups scheduled_backups_;
  StatsKeeper stats_;
  LoginLimit login_limit_;    // of users who exist
  LoginLimit made_up_limit_;  // of others: made-up names must not push real ones out
  LogLimit refused_logins_log_;
  KnownLogins known_logins_;
  Passwords passwords_;
  LongReads long_reads_;
  ReadThreads read_threads_{long_reads_};
  Alarms alarms_;
  SlowCalls slow_calls_;
  CorruptionCheck corruption_;
  DamageCheck damage_{{}};
  std::atomic<int64_t> next_hand_over_ms_{0};  // to a sound member
  // The next three are the watchdog's.
  uint64_t slow_in_term_ = 0;
  int64_t next_slow_term_ms_ = 0;  // before that it hands over for slowness in no other term
  struct {
    uint64_t index = 0;  // was committed at that time
    int64_t since_ms = 0;
  } awaited_;
  std::atomic<bool> raising_no_space_{false};
  LongKeys long_keys_{options_.max_bound_bytes};
  bool disk_is_short_ = false;              // as last reported; the worker's
  std::atomic<bool> others_go_on_{false};   // others_are_a_quorum(), as of the worker's last look
  std::atomic<bool> knows_others_{false};   // they have had time to connect since the start
  std::optional<int64_t> first_leader_ms_;  // when the worker first saw one
  std::atomic<int> watcher_lists_{0};       // calls of list_watchers() that wait for the hub
  WatchStream::Parts watch_parts_;
  Inbox<absl::AnyInvocable<void()>> heavy_work_{1024};
  std::unique_ptr<raft::LogStore> log_;
  std::unique_ptr<store::Store> store_;
  std::jthread warmer_;
  std::unique_ptr<Authorizer> authorizer_;
  std::unique_ptr<Applier> applier_;
  std::unique_ptr<raft::Transport> transport_;
  std::unique_ptr<Engine> engine_;
  std::unique_ptr<FirstStartInquiry> first_start_;  // null: this member takes part from its start
  const SnapshotPaths snapshot_paths_{options_.data_dir};
  std::unique_ptr<SnapshotSender> snapshot_sender_;
  std::unique_ptr<SnapshotReceiver> snapshot_receiver_;
  std::atomic<bool> flushing_{false};
  std::thread worker_;
  std::jthread watchdog_;
  uint64_t last_leader_ = 0;  // as last counted; the engine's thread only, like the next
  std::pair<raft::NodeId, raft::Term> lost_leader_;
  std::unique_ptr<MemberMetrics> metrics_;  // reads nearly all of the above: destroyed first
};

}  // namespace kv::server
