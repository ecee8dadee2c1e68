#include "server/apply/commands.h"

#include <algorithm>

#include "base/utf8.h"
#include "kvdpb/peer.pb.h"
#include "server/apply/request_shape.h"
#include "server/call/errors.h"
#include "store/auth/auth_changes.h"
#include "store/auth/auth_errors.h"
#include "store/nodes/node_tree.h"

namespace kv::server {
namespace {

namespace pb = etcdserverpb;
using kvdpb::Command;
using Needs = CommandRow::Needs;

// Makes the command's response, and lets `apply` fill it.
template <typename Response, typename Apply>
Status respond(Round& round, Apply apply) {
  auto* response = google::protobuf::Arena::CreateMessage<Response>(round.arena);
  round.response = response;
  Status status = apply(response);
  auto* header = response->mutable_header();
  header->set_cluster_id(round.cluster_id);
  header->set_member_id(round.member_id);
  header->set_raft_term(round.term);
  return status;
}

void note(Round& round, LeaseEvent::Kind kind, const store::Lease& lease) {
  round.lease_news.events.push_back({kind, lease});
}

void note_grant(Round& round, const Command& command, const store::Lease& lease, int64_t replaced = 0) {
  const uint64_t user = LeaseEvent::number_of(command.user());
  round.lease_news.events.push_back({LeaseEvent::Kind::kGranted, lease, user, replaced});
}

// ---- keys ----

// etcd's estimates of the overhead of a key with its value, and of a lease.
constexpr size_t kKeyOverheadBytes = 256;
constexpr size_t kLeaseBytes = 64;

size_t cost_of(const pb::PutRequest& put) { return kKeyOverheadBytes + put.key().size() + put.value().size(); }

size_t cost_of(const pb::TxnRequest& txn) {
  const auto branch = [](const auto& ops) {
    size_t cost = 0;
    for (const pb::RequestOp& op : ops) {
      if (op.has_request_put()) cost += cost_of(op.request_put());
      if (op.has_request_txn()) cost += cost_of(op.request_txn());
    }
    return cost;
  };
  return std::max(branch(txn.success()), branch(txn.failure()));
}

size_t copies_of(const pb::TxnRequest& txn) {
  const auto branch = [](const auto& ops) {
    size_t copies = 0;
    for (const pb::RequestOp& op : ops)
      copies += op.has_request_txn() ? copies_of(op.request_txn()) : size_t{op.request_put().ignore_value()};
    return copies;
  };
  return std::max(branch(txn.success()), branch(txn.failure()));
}

// Every member reads these ranges to the end, while all other writes wait. An empty one can take milliseconds, beside
// the large blocks of long keys.
constexpr size_t kMaxUserNestedRanges = 256;

// The ranges that are compared or deleted, in both branches.
size_t nested_ranges_of(const pb::TxnRequest& txn, bool is_nested = false) {
  size_t ranges = 0;
  for (const pb::Compare& compare : txn.compare()) ranges += is_nested && !compare.range_end().empty();
  for (const auto* ops : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& op : *ops) {
      if (op.has_request_txn()) ranges += nested_ranges_of(op.request_txn(), true);
      ranges += is_nested && !op.request_delete_range().range_end().empty();
    }
  }
  return ranges;
}

size_t longest_key_of(const pb::TxnRequest& txn) {
  size_t longest = 0;
  for (const auto* ops : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& op : *ops)
      longest =
          std::max(longest, op.has_request_txn() ? longest_key_of(op.request_txn()) : op.request_put().key().size());
  }
  return longest;
}

size_t longest_key_of(const kvdpb::NodeRequest& node) {
  if (node.method() == kvdpb::NodeRequest::DELETE) return 0;
  return node.path().size() + (node.method() == kvdpb::NodeRequest::POST ? 1 + store::kOrderDigits : 0);
}

size_t cost_of(const kvdpb::NodeRequest& node) {
  if (node.method() == kvdpb::NodeRequest::DELETE) return 0;
  return kKeyOverheadBytes + node.path().size() + node.value().size() + store::parent_bytes(node);
}

Status apply_put(const Command& command, Round& round) {
  return respond<pb::PutResponse>(round, [&](auto* r) { return round.batch.put(command.put(), r); });
}

Status apply_delete_range(const Command& command, Round& round) {
  return respond<pb::DeleteRangeResponse>(round,
                                          [&](auto* r) { return round.batch.delete_range(command.delete_range(), r); });
}

Status apply_txn(const Command& command, Round& round) {
  return respond<pb::TxnResponse>(round, [&](auto* r) { return round.batch.txn(command.txn(), r); });
}

Status apply_compact(const Command& command, Round& round) {
  return respond<pb::CompactionResponse>(round, [&](auto* r) { return round.batch.compact(command.compact(), r); });
}

Status apply_node(const Command& command, Round& round) {
  return respond<kvdpb::NodeResponse>(round, [&](auto* r) -> Status {
    KV_RETURN_IF_ERROR(round.batch.node(command.node(), r));
    r->set_raft_index(static_cast<int64_t>(round.entry->index.value()));
    if (const auto lease = round.batch.lease(command.node().lease()); lease && r->error_code() == 0)
      note_grant(round, command, *lease, r->revoked_leases().empty() ? 0 : r->revoked_leases(0));
    for (const int64_t id : r->revoked_leases()) note(round, LeaseEvent::Kind::kRevoked, {id, 0, 0});
    return {};
  });
}

// ---- leases ----

Status apply_lease_grant(const Command& command, Round& round) {
  return respond<pb::LeaseGrantResponse>(round, [&](auto* r) {
    // etcd keeps no count of grants, so a count would depend on the entry at which this member left etcd.
    Status status = command.from_etcd() ? round.batch.lease_grant_uncounted(command.lease_grant(), r)
                                        : round.batch.lease_grant(command.lease_grant(), r);
    if (status.ok()) note_grant(round, command, *round.batch.lease(r->id()));
    return status;
  });
}

Status apply_lease_revoke(const Command& command, Round& round) {
  return respond<pb::LeaseRevokeResponse>(round, [&](auto* r) {
    Status status = round.batch.lease_revoke(command.lease_revoke(), r);
    if (status.ok()) note(round, LeaseEvent::Kind::kRevoked, {command.lease_revoke().id(), 0, 0});
    return status;
  });
}

// Tells the leader that its command is no longer under way. False when the command must have no effect: it was decided
// in another term, and the next leader may have answered keep-alives since (etcd 12528, 15247).
template <typename Decision>
bool resolve(const Decision& decision, Round& round) {
  if (decision.term() != round.entry->term.value()) return false;
  round.lease_news.resolved = decision.number();
  return true;
}

// A client may have revoked the lease meanwhile, and may even have been granted its id again.
template <typename Decision>
bool is_same_grant(const Decision& decision, int i, int64_t id, const Round& round) {
  const std::optional<store::Lease> lease = round.batch.lease(id);
  return lease && i < decision.grants_size() && lease->grant == decision.grants(i);
}

Status apply_lease_expiry(const Command& command, Round& round) {
  const kvdpb::LeaseExpiry& expiry = command.lease_expiry();
  if (!resolve(expiry, round)) return {};
  for (int i = 0; i < expiry.ids_size(); ++i) {
    if (!is_same_grant(expiry, i, expiry.ids(i), round)) continue;
    pb::LeaseRevokeRequest request;
    request.set_id(expiry.ids(i));
    pb::LeaseRevokeResponse response;
    if (round.batch.lease_revoke(request, &response).ok())
      note(round, LeaseEvent::Kind::kExpired, {request.id(), 0, 0});
  }
  return {};
}

Status apply_lease_checkpoints(const Command& command, Round& round) {
  const kvdpb::LeaseCheckpoints& all = command.lease_checkpoints();
  if (!resolve(all, round)) return {};
  pb::LeaseCheckpointRequest request;
  for (int i = 0; i < all.checkpoints_size(); ++i)
    if (is_same_grant(all, i, all.checkpoints(i).id(), round)) *request.add_checkpoints() = all.checkpoints(i);
  pb::LeaseCheckpointResponse response;
  KV_RETURN_IF_ERROR(round.batch.lease_checkpoint(request, &response));
  for (const auto& c : request.checkpoints())
    note(round, LeaseEvent::Kind::kCheckpointed, {c.id(), 0, c.remaining_ttl()});
  return {};
}

// ---- the cluster ----

Status apply_member_attributes(const Command& command, Round& round) {
  const kvdpb::MemberAttributes& attributes = command.member_attributes();
  if (attributes.id() == kWholeCluster) {
    round.batch.put_record(kTimelineRecord, attributes.name());
    return {};
  }
  auto member = round.members.find(attributes.id());
  // A member that was removed in the meantime stays removed.
  if (!member) return {};
  // Earlier versions proposed whatever their flags said.
  member->set_name(valid_utf8(attributes.name()));
  member->clear_clienturls();
  for (const std::string& url : attributes.client_urls()) member->add_clienturls(valid_utf8(url));
  round.members.put(*member);
  return {};
}

Status apply_member_update(const Command& command, Round& round) {
  round.response = google::protobuf::Arena::CreateMessage<kvdpb::MembershipResponse>(round.arena);
  auto member = round.members.find(command.member_update().id());
  if (!member) return errors::member_not_found();
  *member->mutable_peerurls() = command.member_update().peerurls();
  round.members.put(*member);
  return {};
}

Status apply_cluster_version(const Command& command, Round& round) {
  round.batch.put_record(kClusterVersionRecord, command.cluster_version().version());
  return {};
}

Status apply_downgrade_target(const Command& command, Round& round) {
  const std::string& version = command.downgrade_target().version();
  version.empty() ? round.batch.delete_record(kDowngradeRecord) : round.batch.put_record(kDowngradeRecord, version);
  return respond<pb::DowngradeResponse>(round, [](auto*) { return Status(); });
}

Status apply_alarm(const Command& command, Round& round) {
  return respond<pb::AlarmResponse>(round, [&](auto* r) {
    if (round.alarms == nullptr) return Status();
    const bool followed = round.alarms->following();
    Status status = round.alarms->apply(command.alarm(), round.batch, r);
    if (!followed || round.alarms->following()) return status;
    // A cluster that no longer follows another one now counts the time of its leases itself. They become new grants, so
    // that no expiry has an effect that the leader proposed before.
    for (const store::Lease& lease : round.batch.grant_anew()) {
      note(round, LeaseEvent::Kind::kRevoked, lease);
      note(round, LeaseEvent::Kind::kGranted, lease);
    }
    return status;
  });
}

Status apply_disk_alarm(const Command& command, Round& round) {
  if (round.alarms != nullptr) round.alarms->apply(command.disk_alarm(), round.batch);
  return {};
}

// ---- users and roles ----

// What the member saw when it compared the password must still be true.
Status apply_auth_token(const Command& command, Round& round) {
  return respond<pb::AuthenticateResponse>(round, [&](auto* r) -> Status {
    const store::AuthState& state = round.batch.auth().now();
    if (!state.enabled()) return store::auth_not_enabled_error();
    store::Identity identity{command.auth_token().user(), command.auth_revision()};
    KV_RETURN_IF_ERROR(state.permit_user(identity));
    r->mutable_header()->set_revision(round.batch.revision());
    r->set_token(command.auth_token().prefix() + "." + to_string(round.entry->index));
    round.tokens.emplace_back(r->token(), std::move(identity));
    return {};
  });
}

template <auto kRequest, typename Response>
Status apply_auth_change(const Command& command, Round& round) {
  return respond<Response>(round, [&](Response* r) {
    r->mutable_header()->set_revision(round.batch.revision());
    Status status = round.batch.auth().apply((command.*kRequest)());
    if (status.ok() && command.from_etcd()) round.batch.auth().end_earlier_proofs();
    return status;
  });
}

template <auto kRequest, typename Response>
constexpr CommandRow auth_row(Command::RequestCase request) {
  return {request, Needs::kRoot, CommandRow::kFollowing, apply_auth_change<kRequest, Response>};
}

// ---- the table ----

constexpr uint8_t kNoAlarm = 0;
constexpr uint8_t kBothAlarms = CommandRow::kCorrupt | CommandRow::kFollowing;

constexpr CommandRow kCommandRows[] = {
    {.request = Command::kPut,
     .needs = Needs::kKeys,
     .refused_by = kBothAlarms,
     .apply = apply_put,
     .permit = [](auto& c, auto& rights) { return rights.permit(c.put()); },
     .cost = [](auto& c) { return cost_of(c.put()); },
     .copies = [](auto& c) { return size_t{c.put().ignore_value()}; },
     .longest_key = [](auto& c) { return c.put().key().size(); },
     .returns_values = [](auto& c) { return c.put().prev_kv(); },
     .shape = [](auto& c) { return "put:<" + shape_of(c.put()) + ">"; }},
    {.request = Command::kDeleteRange,
     .needs = Needs::kKeys,
     .refused_by = kBothAlarms,
     .apply = apply_delete_range,
     .permit = [](auto& c, auto& rights) { return rights.permit(c.delete_range()); },
     .returns_values = [](auto& c) { return c.delete_range().prev_kv(); },
     .shape = [](auto& c) { return "delete_range:<" + shape_of(c.delete_range()) + ">"; }},
    {.request = Command::kTxn,
     .needs = Needs::kKeys,
     .refused_by = kBothAlarms,
     .apply = apply_txn,
     .permit = [](auto& c, auto& rights) { return rights.permit(c.txn()); },
     .cost = [](auto& c) { return cost_of(c.txn()); },
     .copies = [](auto& c) { return copies_of(c.txn()); },
     .longest_key = [](auto& c) { return longest_key_of(c.txn()); },
     .returns_values = [](auto&) { return true; },
     .shape = [](auto& c) { return "txn:<" + shape_of(c.txn()) + ">"; }},
    {.request = Command::kNode,
     .needs = Needs::kKeys,
     .refused_by = kBothAlarms,
     .apply = apply_node,
     .permit = [](auto& c, auto& rights) { return rights.permit(c.node()); },
     .cost = [](auto& c) { return cost_of(c.node()); },
     .copies = [](auto& c) { return size_t{c.node().refresh()}; },
     .longest_key = [](auto& c) { return longest_key_of(c.node()); },
     .returns_values = [](auto&) { return true; }},
    {.request = Command::kCompact,
     .needs = Needs::kRoot,
     .refused_by = CommandRow::kCorrupt,
     .apply = apply_compact,
     .shape = [](auto& c) { return "compaction:<revision:" + std::to_string(c.compact().revision()) + " >"; }},

    {.request = Command::kLeaseGrant,
     .needs = Needs::kUser,
     .refused_by = kBothAlarms,
     .apply = apply_lease_grant,
     .cost = [](auto&) { return kLeaseBytes; },
     .shape = [](auto& c) { return "lease_grant:<ID:" + std::to_string(c.lease_grant().id()) + " >"; }},
    {.request = Command::kLeaseRevoke,
     .needs = Needs::kKeys,
     .refused_by = kBothAlarms,
     .apply = apply_lease_revoke,
     .permit = [](auto& c, auto& rights) { return rights.permit_to_write_lease(c.lease_revoke().id()); },
     .shape = [](auto& c) { return "lease_revoke:<ID:" + std::to_string(c.lease_revoke().id()) + " >"; }},
    {.request = Command::kLeaseExpiry,
     .needs = Needs::kNothing,
     .refused_by = kBothAlarms,
     .apply = apply_lease_expiry,
     .shape = [](auto& c) { return "lease_expiry:<leases:" + std::to_string(c.lease_expiry().ids_size()) + " >"; },
     .refused = [](auto& c, Round& round) { resolve(c.lease_expiry(), round); }},
    {.request = Command::kLeaseCheckpoints,
     .needs = Needs::kNothing,
     .refused_by = CommandRow::kFollowing,
     .apply = apply_lease_checkpoints,
     .refused = [](auto& c, Round& round) { resolve(c.lease_checkpoints(), round); }},

    {Command::kMemberAttributes, Needs::kNothing, kNoAlarm, apply_member_attributes},
    {Command::kMemberUpdate, Needs::kRoot, kNoAlarm, apply_member_update},
    {Command::kClusterVersion, Needs::kNothing, kNoAlarm, apply_cluster_version},
    {Command::kDowngradeTarget, Needs::kRoot, kNoAlarm, apply_downgrade_target},
    {Command::kAlarm, Needs::kRoot, kNoAlarm, apply_alarm},
    {Command::kDiskAlarm, Needs::kMember, kNoAlarm, apply_disk_alarm},

    {Command::kAuthToken, Needs::kNothing, kNoAlarm, apply_auth_token},
    auth_row<&Command::auth_enable, pb::AuthEnableResponse>(Command::kAuthEnable),
    auth_row<&Command::auth_disable, pb::AuthDisableResponse>(Command::kAuthDisable),
    auth_row<&Command::auth_user_add, pb::AuthUserAddResponse>(Command::kAuthUserAdd),
    auth_row<&Command::auth_user_delete, pb::AuthUserDeleteResponse>(Command::kAuthUserDelete),
    auth_row<&Command::auth_user_change_password, pb::AuthUserChangePasswordResponse>(Command::kAuthUserChangePassword),
    auth_row<&Command::auth_user_grant_role, pb::AuthUserGrantRoleResponse>(Command::kAuthUserGrantRole),
    auth_row<&Command::auth_user_revoke_role, pb::AuthUserRevokeRoleResponse>(Command::kAuthUserRevokeRole),
    auth_row<&Command::auth_role_add, pb::AuthRoleAddResponse>(Command::kAuthRoleAdd),
    auth_row<&Command::auth_role_delete, pb::AuthRoleDeleteResponse>(Command::kAuthRoleDelete),
    auth_row<&Command::auth_role_grant_permission, pb::AuthRoleGrantPermissionResponse>(
        Command::kAuthRoleGrantPermission),
    auth_row<&Command::auth_role_revoke_permission, pb::AuthRoleRevokePermissionResponse>(
        Command::kAuthRoleRevokePermission),
};

Status permit_caller(const CommandRow& row, const Command& command, const store::AuthState& state,
                     const store::Identity& who, const store::LeaseHoldings& leases) {
  // A command that takes the revision of a change of the followed cluster makes that change disappear.
  if (command.at_revision() != 0) KV_RETURN_IF_ERROR(state.permit_root(who));
  switch (row.needs) {
    case Needs::kMember: break;
    case Needs::kRoot: return state.permit_root(who);
    case Needs::kUser: return state.permit_user(who);
    case Needs::kKeys: return row.permit(command, store::Rights(state, who, leases));
    case Needs::kNothing: return {};
  }
  return store::permission_denied_error();
}

Status permit(const CommandRow& row, const Command& command, store::ApplyBatch& batch) {
  const store::AuthState& state = batch.auth().now();
  if (!state.enabled() || command.by_member()) return {};
  store::Identity who{command.user(), command.auth_revision()};
  if (command.from_etcd()) {
    // etcd asks only for root's name, however old the proof is. It revokes a lease without keys for any caller.
    if (row.needs == Needs::kRoot) who.revision = state.revision();
    if (command.has_lease_revoke()) {
      const auto key = batch.next_key_on(command.lease_revoke().id(), "");
      if (!key.ok()) return key.status();
      if (!*key) return {};
    }
  }
  return permit_caller(row, command, state, who, batch);
}

class EmptyLeases final : public store::LeaseHoldings {
 public:
  using Found = Result<std::optional<std::string>>;
  Found next_key_on(int64_t, std::string_view) const override { return std::optional<std::string>(); }
  Found directory_on(int64_t) const override { return std::optional<std::string>(); }
};

}  // namespace

// The frequent commands are the first rows.
const CommandRow* row_of(const Command& command) {
  for (const CommandRow& row : kCommandRows)
    if (row.request == command.request_case()) return &row;
  return nullptr;
}

Status apply_command(const CommandRow& row, const Command& command, Round& round) {
  round.response = nullptr;
  if (Status refused = round.alarms != nullptr ? round.alarms->refuses(command) : Status(); !refused.ok()) {
    if (row.refused != nullptr) row.refused(command, round);
    return refused;
  }
  if (command.at_revision() > 0 && command.at_revision() != round.batch.revision())
    return errors::at_other_revision(round.batch.revision());
  KV_RETURN_IF_ERROR(permit(row, command, round.batch));
  return row.apply(command, round);
}

Status permit_in_advance(const Command& command, const store::AuthState& state, const store::Identity& who,
                         size_t max_user_key_bytes) {
  const CommandRow* const row = row_of(command);
  if (row == nullptr || !state.enabled()) return {};
  KV_RETURN_IF_ERROR(permit_caller(*row, command, state, who, EmptyLeases()));
  const auto only_root = [&](const std::string& what) {
    if (state.permit_root(who).ok()) return Status();
    return Status(Code::kInvalidArgument, errors::too_large().text() + ": only root may " + what);
  };
  if (longest_key(command) > max_user_key_bytes)
    return only_root("write a key of more than " + std::to_string(max_user_key_bytes) +
                     " bytes (--max-user-key-bytes)");
  if (command.has_txn() && nested_ranges_of(command.txn()) > kMaxUserNestedRanges)
    return only_root("compare or delete more than 256 ranges in nested transactions");
  return {};
}

size_t space_cost(const Command& command) {
  const CommandRow* const row = row_of(command);
  return row != nullptr && row->cost != nullptr ? row->cost(command) : 0;
}

size_t longest_key(const Command& command) {
  const CommandRow* const row = row_of(command);
  return row != nullptr && row->longest_key != nullptr ? row->longest_key(command) : 0;
}

size_t copied_values(const Command& command) {
  const CommandRow* const row = row_of(command);
  return row != nullptr && row->copies != nullptr ? row->copies(command) : 0;
}

std::string shape_of(const Command& command) {
  const CommandRow* const row = row_of(command);
  if (row == nullptr) return "unknown command";
  return row->shape != nullptr ? row->shape(command) : Command::descriptor()->FindFieldByNumber(row->request)->name();
}

}  // namespace kv::server
