#include "server/data/etcd_trial.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "base/system/files.h"
#include "server/apply/commands.h"
#include "server/call/errors.h"
#include "server/data/etcd_log.h"
#include "server/members/membership.h"
#include "store/auth/auth_changes.h"
#include "store/auth/auth_errors.h"
#include "store/files/errors.h"
#include "store/keys/key_range.h"

namespace kv::server {
namespace {

Status copy_for_trial(const std::string& from, const std::string& to) {
  KV_RETURN_IF_ERROR(make_private_directory(to));
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory(from, &names));
  for (const std::string& name : names) {
    const std::string source = from + "/" + name, copy = to + "/" + name;
    std::error_code error;
    const bool never_changes = name.ends_with(".sst");
    if (never_changes) std::filesystem::create_hard_link(source, copy, error);
    if (!never_changes || error) std::filesystem::copy(source, copy, error);
    if (error) return {Code::kInternal, copy + ": " + error.message()};
  }
  return {};
}

// Looks at both branches, but not into nested transactions.
template <typename Predicate>
bool has_operation(const etcdserverpb::TxnRequest& txn, Predicate is) {
  return std::ranges::any_of(txn.success(), is) || std::ranges::any_of(txn.failure(), is);
}

bool is_checked_only_by_newer_etcd(const etcdserverpb::RequestOp& op) {
  return op.has_request_txn() || op.request_put().lease() != 0 || op.request_put().prev_kv();
}

template <typename Range>
bool is_inverted(const Range& range) {
  return store::KeyRange::of(range.key(), range.range_end()).empty();
}

// etcd's tree of permissions may deny a range that ends before it begins, where kvd permits it.
bool has_inverted_range(const etcdserverpb::TxnRequest& txn) {
  return std::ranges::any_of(txn.compare(), is_inverted<etcdserverpb::Compare>) ||
         has_operation(txn, [](const etcdserverpb::RequestOp& op) {
           return is_inverted(op.request_range()) || is_inverted(op.request_delete_range()) ||
                  (op.has_request_txn() && has_inverted_range(op.request_txn()));
         });
}

bool is_for_lack_of_rights(const Status& status) {
  return status == store::permission_denied_error() || status == store::old_auth_revision_error() ||
         status == store::user_empty_error() || status == store::user_not_found_error();
}

// etcd looks only at the first permission with that key. It may add a second one for the same range.
bool may_repeat_permission(const store::AuthState& auth, const etcdserverpb::AuthRoleGrantPermissionRequest& request) {
  const store::AuthRole* role = auth.role(request.name());
  if (role == nullptr) return false;
  bool same = false, other = false;
  for (const authpb::Permission& p : role->permissions)
    if (p.key() == request.perm().key()) (p.range_end() == request.perm().range_end() ? same : other) = true;
  return same && other;
}

class EtcdTrial {
 public:
  explicit EtcdTrial(store::Store& store) : store_(store), first_revision_(store.revision().value()) {
    alarms_.load(store, 0);
    for (const etcdserverpb::Member& member : members(store)) members_[member.id()] = member;
    first_alarms_.load(store, 0);
    const auto batch = store.begin();
    first_auth_revision_ = batch->auth().now().revision();
    first_auth_enabled_ = batch->auth().now().enabled();
  }

  Status run(const raft::Entry& entry) {
    if (entry.type == raft::EntryType::kConfigChange) return change_members(entry);
    if (entry.type != raft::EntryType::kCommand) return {};
    kvdpb::Batch commands;
    if (!parse_batch(*entry.data, &commands) || commands.commands_size() != 1)
      return unapplied_etcd_entry(entry.index, "can't be read");
    const kvdpb::Command& command = commands.commands(0);
    if (command.has_member_update()) return update_member(entry.index, command.member_update());

    for (const etcdserverpb::AlarmMember& alarm : alarms_.list()) alarm_types_.insert(alarm.alarm());
    google::protobuf::Arena arena;
    const auto batch = store_.begin();
    batch->limit_answer(0);
    Round round{*batch, MemberRecords(store_, *batch), &alarms_, 0, 0, entry.term.value()};
    round.entry = &entry;
    round.arena = &arena;
    if (command.has_auth_role_grant_permission() &&
        may_repeat_permission(batch->auth().now(), command.auth_role_grant_permission()))
      return unapplied_etcd_entry(entry.index, "changes one of several permissions for the same key");
    if (batch->revision() != first_revision_ && may_be_applied_already(command, *batch))
      return unapplied_etcd_entry(entry.index, "seems to be applied, so etcd may have refused the writes before it");
    if (changes_leases_ && is_in_database(command.alarm()))
      return unapplied_etcd_entry(entry.index,
                                  "seems to be applied, so etcd may have decided the leases before it otherwise");
    changes_leases_ |= command.has_lease_grant() || command.has_lease_revoke();
    const uint64_t auth_revision = batch->auth().now().revision();
    const int64_t revision = batch->revision();
    const bool is_root = batch->auth().now().permit_root({command.user(), command.auth_revision()}).ok();
    note_lease(command, *batch);
    const Status status = apply_command(*row_of(command), command, round);
    if (batch->revision() != revision && !is_root && has_inverted_range(command.txn()))
      return unapplied_etcd_entry(entry.index, "has a range that ends before it begins, so etcd may have refused it");
    // Versions of etcd may count changes of users differently.
    if (auth_revision != first_auth_revision_ &&
        (command.auth_revision() > auth_revision || status == store::old_auth_revision_error()))
      return unapplied_etcd_entry(entry.index, "depends on how etcd counted a change of users");
    if (!status.ok() && etcd_may_accept(command, status))
      return unapplied_etcd_entry(entry.index,
                                  "may have succeeded in etcd, but kvd refuses it (" + status.text() + ")");
    return batch->commit(entry.index.value(), entry.term.value());
  }

 private:
  // etcd 3.4 notes its place in the log only with a change of keys, so its alarms, leases and users may be ahead.
  // A write that it refused for want of space, a lease or a login would succeed now. The database itself must be asked:
  // the entries in between may have undone the sign.
  bool may_be_applied_already(const kvdpb::Command& command, const store::ApplyBatch& batch) const {
    if (command.has_lease_grant())
      return revoked_.contains(command.lease_grant().id()) || batch.lease(command.lease_grant().id()).has_value();
    if (command.has_auth_disable()) return !first_auth_enabled_;
    return command.alarm().action() == etcdserverpb::AlarmRequest::DEACTIVATE && is_in_database(command.alarm());
  }

  // Whether the database may have this change already. The entries before it then met other alarms in etcd.
  bool is_in_database(const etcdserverpb::AlarmRequest& alarm) const {
    const bool at_first = first_alarms_.raised(alarm.memberid(), alarm.alarm());
    if (alarm.action() == etcdserverpb::AlarmRequest::ACTIVATE) return at_first;
    return alarm.action() == etcdserverpb::AlarmRequest::DEACTIVATE &&
           !(at_first && alarms_.raised(alarm.memberid(), alarm.alarm()));
  }

  void note_lease(const kvdpb::Command& command, const store::ApplyBatch& batch) {
    if (command.has_lease_grant() && !batch.lease(command.lease_grant().id()))
      granted_.insert(command.lease_grant().id());
    const int64_t id = command.lease_revoke().id();
    if (command.has_lease_revoke() && batch.lease(id) && !granted_.contains(id)) revoked_.insert(id);
  }

  bool etcd_may_accept(const kvdpb::Command& command, const Status& refusal) const {
    if (refusal == errors::no_space() || refusal == errors::corrupt()) {
      // With both alarms, etcd obeys only the one that changed last. Older versions overlook nested puts.
      return alarm_types_.size() > 1 || (refusal == errors::no_space() && command.has_txn() &&
                                         !has_operation(command.txn(), [](auto& op) { return op.has_request_put(); }));
    }
    if (is_for_lack_of_rights(refusal)) {
      // Older versions check no rights while an alarm is raised. Newer ones let root revoke with an old proof.
      return !alarms_.list().empty() || has_operation(command.txn(), is_checked_only_by_newer_etcd) ||
             (command.has_lease_revoke() && refusal == store::old_auth_revision_error());
    }
    // Older versions grant any range, and no version has kvd's limits.
    return (command.has_auth_role_grant_permission() && refusal == store::invalid_auth_management_error()) ||
           refusal == store::writes_too_much_error() || refusal == errors::too_many_requests();
  }

  // etcd checks a change of members when it applies it, and kvd before it logs it. So etcd's log has refused changes.
  Status change_members(const raft::Entry& entry) {
    const auto change = raft::decode_config_change(*entry.data);
    kvdpb::MemberChange context;
    if (!change || change->changes.size() != 1 || !context.ParseFromString(change->context))
      return unapplied_etcd_entry(entry.index, "can't be read");
    const uint64_t id = change->changes[0].node.value();
    if (change->changes[0].type == raft::ChangeType::kRemove) {
      members_.erase(id);
      removed_.insert(id);
      return {};
    }
    // The member list of etcd 3.4 may be ahead of its log, so it may have this member already.
    const bool known = members_.contains(id);
    if (removed_.contains(id) || store_.record(removed_record(id)) || (!context.has_member() && !known))
      return doubtful_change(entry.index);
    if (!context.has_member()) {
      members_[id].set_islearner(false);
      return {};
    }
    if (known && (members_[id].islearner() != context.member().islearner() ||
                  !std::ranges::equal(members_[id].peerurls(), context.member().peerurls())))
      return doubtful_change(entry.index);
    const auto is_learner = [](const auto& member) { return member.second.islearner(); };
    const bool second_learner = context.member().islearner() && std::ranges::any_of(members_, is_learner);
    if (!known && (second_learner || is_taken(id, context.member().peerurls()))) return doubtful_change(entry.index);
    members_[id] = context.member();
    return {};
  }

  Status update_member(raft::Index index, const etcdserverpb::MemberUpdateRequest& update) {
    const auto found = members_.find(update.id());
    if (found == members_.end()) return {};
    if (is_taken(update.id(), update.peerurls())) return doubtful_change(index);
    *found->second.mutable_peerurls() = update.peerurls();
    return {};
  }

  // Whether a member other than `id` has one of the URLs.
  bool is_taken(uint64_t id, const google::protobuf::RepeatedPtrField<std::string>& urls) const {
    return std::ranges::any_of(members_, [&](const auto& member) {
      return member.first != id && std::ranges::find_first_of(urls, member.second.peerurls()) != urls.end();
    });
  }

  static Status doubtful_change(raft::Index index) {
    return unapplied_etcd_entry(index, "is a change of members that etcd may have refused");
  }

  store::Store& store_;
  const int64_t first_revision_;
  Alarms first_alarms_;
  Alarms alarms_;
  bool changes_leases_ = false;  // one of the entries so far asks for that
  std::set<int64_t> granted_;    // by these entries
  std::set<int64_t> revoked_;    // the leases of the database that these entries have ended
  std::set<int> alarm_types_;    // that were raised at some time
  uint64_t first_auth_revision_ = 0;
  bool first_auth_enabled_ = false;
  std::map<uint64_t, etcdserverpb::Member> members_;
  std::set<uint64_t> removed_;  // by these entries
};

}  // namespace

Status try_etcd_entries(const std::string& state, size_t count, const std::function<Result<raft::Entry>(size_t)>& read,
                        const std::string& scratch) {
  if (count == 0) return {};
  KV_RETURN_IF_ERROR(copy_for_trial(state, scratch));
  store::StoreOptions options;
  options.path = scratch;
  options.create_if_missing = false;
  options.write_buffer_bytes = options.block_cache_bytes = 32 << 20;
  const auto copy = store::Store::open(options);
  if (!copy.ok()) return copy.status();
  EtcdTrial trial(**copy);
  for (size_t i = 0; i < count; ++i) {
    const Result<raft::Entry> entry = read(i);
    if (!entry.ok()) return entry.status();
    if (entry->index.value() > (*copy)->applied_index()) KV_RETURN_IF_ERROR(trial.run(*entry));
  }
  return {};
}

}  // namespace kv::server
