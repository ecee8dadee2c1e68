#include "api/services/services.h"

#include "api/outcome.h"
#include "api/services/fresh_rights.h"
#include "api/services/stream_sink.h"
#include "base/clock.h"

namespace kv::api {

using server::Member;

namespace {

constexpr std::string_view kSnapshotPath = "/etcdserverpb.Maintenance/Snapshot";

// A member that has just started knows no leader yet, though there may be one. It expects one for this long.
constexpr int64_t kExpectsLeaderMs = 10'000;

// A backup's checkpoint may be newer than the state that admitted the caller. And the caller may lose the root role
// while the backup is sent. So the caller is judged again before each piece.
class BackupSink final : public Sink<etcdserverpb::SnapshotResponse> {
 public:
  BackupSink(Gate& gate, std::shared_ptr<ServerStream> stream) : gate_(gate), stream_(std::move(stream)) {}

  bool write(const etcdserverpb::SnapshotResponse& response) override {
    if (Status refused = check_still_root(gate_, *stream_->call()); !refused.ok()) {
      finish(std::move(refused));
      return false;
    }
    return stream_->write(response);
  }
  void finish(Status status) override {
    log_denied(kSnapshotPath, *stream_->call(), status);
    stream_->finish(std::move(status));
  }
  size_t queued_bytes() const override { return stream_->queued_bytes(); }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override {
    stream_->on_drained(below_bytes, std::move(ready));
  }

 private:
  Gate& gate_;
  const std::shared_ptr<ServerStream> stream_;
};

void serve_snapshot(Member& member, int64_t started_ms, const std::shared_ptr<ServerStream>& stream) {
  // A backup must be possible without a quorum.
  const bool expects_leader = member.expects_leader() || Clock::system().monotonic_ms() < started_ms + kExpectsLeaderMs;
  judge_root_stream(member, stream->call(), expects_leader ? Freshness::kIfQuorum : Freshness::kAnyState,
                    [&member, stream](Status judged) {
                      stream->call()->described.store(true, std::memory_order_release);
                      auto sink = std::make_shared<BackupSink>(member.gate(), stream);
                      if (!judged.ok()) return sink->finish(std::move(judged));
                      member.snapshot(stream->call(), std::make_unique<etcdserverpb::SnapshotRequest>(),
                                      std::move(sink));
                    });
}

}  // namespace

void add_kv(CallTable& table, Member& member) {
  table.add(read_row("/etcdserverpb.KV/Range", Right::kKeys, member, &Member::range));
  table.add(stream_row<etcdserverpb::RangeRequest, etcdserverpb::RangeStreamResponse>(
      "/etcdserverpb.KV/RangeStream", Kind::kServerStream, Right::kKeys,
      [&member](std::shared_ptr<ServerStream> stream) {
        ServerStream& in = *stream;
        in.on_request = [&member, stream = std::move(stream)](MessagePtr request) {
          const Describe describe = describe_for(*request);
          describe(*request, /*whole=*/false, &stream->call()->subject);
          stream->call()->described.store(true, std::memory_order_release);
          member.range_stream(
              stream->call(),
              std::unique_ptr<etcdserverpb::RangeRequest>(static_cast<etcdserverpb::RangeRequest*>(request.release())),
              std::make_shared<StreamSink<etcdserverpb::RangeStreamResponse>>(stream));
        };
      }));
  table.add(member_row("/etcdserverpb.KV/Put", Right::kKeys, member, &Member::put));
  table.add(member_row("/etcdserverpb.KV/DeleteRange", Right::kKeys, member, &Member::delete_range));
  table.add(member_row("/etcdserverpb.KV/Txn", Right::kKeys, member, &Member::txn));
  table.add(member_row("/etcdserverpb.KV/Compact", Right::kRoot, member, &Member::compact));
  table.add(read_row("/kvdpb.History/Changes", Right::kKeys, member, &Member::list_changes));
}

void add_cluster(CallTable& table, Member& member) {
  table.add(read_row("/etcdserverpb.Cluster/MemberList", Right::kUser, member, &Member::member_list));
  table.add(member_row("/etcdserverpb.Cluster/MemberAdd", Right::kRoot, member, &Member::member_add));
  table.add(member_row("/etcdserverpb.Cluster/MemberRemove", Right::kRoot, member, &Member::member_remove));
  table.add(member_row("/etcdserverpb.Cluster/MemberUpdate", Right::kRoot, member, &Member::member_update));
  table.add(member_row("/etcdserverpb.Cluster/MemberPromote", Right::kRoot, member, &Member::member_promote));
}

void add_maintenance(CallTable& table, Member& member) {
  // Every user may list alarms, but only root may raise and disarm them.
  Row alarm = member_row("/etcdserverpb.Maintenance/Alarm", Right::kRoot, member, &Member::alarm);
  alarm.right_for = [](const google::protobuf::Message& request) {
    const auto& asked = static_cast<const etcdserverpb::AlarmRequest&>(request);
    return asked.action() == etcdserverpb::AlarmRequest::GET ? Right::kUser : Right::kRoot;
  };
  table.add(std::move(alarm));
  table.add(read_row("/etcdserverpb.Maintenance/Status", Right::kUser, member, &Member::status));
  table.add(read_row("/etcdserverpb.Maintenance/Hash", Right::kRoot, member, &Member::hash));
  table.add(read_row("/etcdserverpb.Maintenance/HashKV", Right::kRoot, member, &Member::hash_kv));
  table.add(member_row("/etcdserverpb.Maintenance/Defragment", Right::kRoot, member, &Member::defragment));
  table.add(stream_row<etcdserverpb::SnapshotRequest, etcdserverpb::SnapshotResponse>(
      std::string(kSnapshotPath), Kind::kServerStream, Right::kRoot,
      [&member, started_ms = Clock::system().monotonic_ms()](std::shared_ptr<ServerStream> stream) {
        ServerStream& in = *stream;
        in.on_request = [&member, started_ms, stream = std::move(stream)](MessagePtr) {
          serve_snapshot(member, started_ms, stream);
        };
      }));
  table.add(member_row("/etcdserverpb.Maintenance/MoveLeader", Right::kRoot, member, &Member::move_leader));
  table.add(member_row("/etcdserverpb.Maintenance/Downgrade", Right::kRoot, member, &Member::downgrade));
}

void add_auth(CallTable& table, Member& member) {
  table.add(read_row("/etcdserverpb.Auth/AuthStatus", Right::kOpen, member, &Member::auth_status));
  table.add(member_row("/etcdserverpb.Auth/Authenticate", Right::kOpen, member, &Member::authenticate));
  table.add(member_row("/etcdserverpb.Auth/AuthEnable", Right::kRoot, member, &Member::auth_enable));
  table.add(member_row("/etcdserverpb.Auth/AuthDisable", Right::kRoot, member, &Member::auth_disable));
  table.add(member_row("/etcdserverpb.Auth/UserAdd", Right::kRoot, member, &Member::user_add));
  table.add(read_row("/etcdserverpb.Auth/UserGet", Right::kSelf, member, &Member::user_get));
  table.add(read_row("/etcdserverpb.Auth/UserList", Right::kRoot, member, &Member::user_list));
  table.add(member_row("/etcdserverpb.Auth/UserDelete", Right::kRoot, member, &Member::user_delete));
  table.add(member_row("/etcdserverpb.Auth/UserChangePassword", Right::kRoot, member, &Member::user_change_password));
  table.add(member_row("/etcdserverpb.Auth/UserGrantRole", Right::kRoot, member, &Member::user_grant_role));
  table.add(member_row("/etcdserverpb.Auth/UserRevokeRole", Right::kRoot, member, &Member::user_revoke_role));
  table.add(member_row("/etcdserverpb.Auth/RoleAdd", Right::kRoot, member, &Member::role_add));
  table.add(read_row("/etcdserverpb.Auth/RoleGet", Right::kSelf, member, &Member::role_get));
  table.add(read_row("/etcdserverpb.Auth/RoleList", Right::kRoot, member, &Member::role_list));
  table.add(member_row("/etcdserverpb.Auth/RoleDelete", Right::kRoot, member, &Member::role_delete));
  table.add(member_row("/etcdserverpb.Auth/RoleGrantPermission", Right::kRoot, member, &Member::role_grant_permission));
  table.add(
      member_row("/etcdserverpb.Auth/RoleRevokePermission", Right::kRoot, member, &Member::role_revoke_permission));
}

}  // namespace kv::api
