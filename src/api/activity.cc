#include "api/activity.h"

#include <algorithm>

#include "base/clock.h"
#include "base/log.h"
#include "etcdserverpb/rpc.pb.h"
#include "server/call/author.h"
#include "v3electionpb/v3election.pb.h"
#include "v3lockpb/v3lock.pb.h"

namespace kv::api {
namespace {

using google::protobuf::Message;
using Ops = google::protobuf::RepeatedPtrField<etcdserverpb::RequestOp>;

// The number of keys of a transaction that an audit line names, at most.
constexpr size_t kMaxKeys = 128;

template <typename Request>
void describe_range(const Message& message, bool, CallSubject* subject) {
  const auto& request = static_cast<const Request&>(message);
  subject->key = request.key();
  subject->range_end = request.range_end();
  if constexpr (requires { request.prev_kv(); }) subject->also_reads = request.prev_kv();
}

template <typename Request>
void describe_key(const Message& message, bool, CallSubject* subject) {
  const auto& request = static_cast<const Request&>(message);
  subject->key = request.key();
  if constexpr (requires { request.prev_kv(); }) subject->also_reads = request.prev_kv();
}

template <typename Request>
void describe_leader_key(const Message& message, bool, CallSubject* subject) {
  subject->key = static_cast<const Request&>(message).leader().key();
}

// The leader is one of the keys below the election's name.
void describe_election(const Message& message, bool, CallSubject* subject) {
  const std::string& name = static_cast<const v3electionpb::LeaderRequest&>(message).name();
  subject->key = name + '/';
  subject->range_end = name + '0';
}

template <typename Request>
void describe_name(const Message& message, bool, CallSubject* subject) {
  subject->key = static_cast<const Request&>(message).name();
}

void describe_alarm(const Message& message, bool, CallSubject* subject) {
  subject->only_reads =
      static_cast<const etcdserverpb::AlarmRequest&>(message).action() == etcdserverpb::AlarmRequest::GET;
}

// A contender writes a key below the name.
template <typename Request>
void describe_contest(const Message& message, bool, CallSubject* subject) {
  subject->key = static_cast<const Request&>(message).name();
  subject->and_below = true;
}

// A user and the role that it gets or loses.
template <typename Request>
void describe_role(const Message& message, bool, CallSubject* subject) {
  const auto& request = static_cast<const Request&>(message);
  if constexpr (requires { request.user(); }) {
    subject->key = request.user();
  } else {
    subject->key = request.name();
  }
  subject->range_end = request.role();
}

void describe_permission(const Message& message, bool, CallSubject* subject) {
  const auto& request = static_cast<const etcdserverpb::AuthRoleGrantPermissionRequest&>(message);
  subject->key = request.name();
  subject->more.emplace_back(request.perm().key(), request.perm().range_end());
}

template <typename Request>
void describe_lost_role(const Message& message, bool, CallSubject* subject) {
  const auto& request = static_cast<const Request&>(message);
  subject->key = request.role();
  if constexpr (requires { request.key(); }) subject->more.emplace_back(request.key(), request.range_end());
}

template <typename Request>
void describe_member(const Message& message, bool, CallSubject* subject) {
  subject->key = hex_id(static_cast<const Request&>(message).id());
}

void add_key(const std::string& key, const std::string& range_end, CallSubject* subject) {
  if (subject->key.empty()) {
    subject->key = key;
    subject->range_end = range_end;
  } else if (subject->key == key && subject->range_end == range_end) {
    return;  // compared, and then used
  } else if (subject->more.size() < kMaxKeys) {
    subject->more.emplace_back(key, range_end);
  } else {
    ++subject->left_out;
  }
}

// Both branches: which one ran is not known here. A compare tells something of its key, too.
void add_keys(const etcdserverpb::TxnRequest& txn, bool whole, CallSubject* subject);
void add_keys(const Ops& ops, bool whole, CallSubject* subject) {
  for (const etcdserverpb::RequestOp& op : ops) {
    if (!whole && !subject->key.empty()) return;
    if (op.has_request_range()) add_key(op.request_range().key(), op.request_range().range_end(), subject);
    if (op.has_request_put()) add_key(op.request_put().key(), "", subject);
    if (op.has_request_delete_range())
      add_key(op.request_delete_range().key(), op.request_delete_range().range_end(), subject);
    if (op.has_request_txn()) add_keys(op.request_txn(), whole, subject);
    subject->also_reads |= op.has_request_range() || op.request_put().prev_kv() || op.request_delete_range().prev_kv();
  }
}

void add_keys(const etcdserverpb::TxnRequest& txn, bool whole, CallSubject* subject) {
  add_keys(txn.success(), whole, subject);
  add_keys(txn.failure(), whole, subject);
  subject->also_reads |= !txn.compare().empty();
  for (const etcdserverpb::Compare& compare : txn.compare()) {
    if (!whole && !subject->key.empty()) return;
    const auto same = [&](const auto& more) {
      return more.first == compare.key() && more.second == compare.range_end();
    };
    if (std::ranges::none_of(subject->more, same)) add_key(compare.key(), compare.range_end(), subject);
  }
}

bool only_ranges(const etcdserverpb::TxnRequest& txn) {
  const auto reads = [](const etcdserverpb::RequestOp& op) {
    return op.has_request_range() || (op.has_request_txn() && only_ranges(op.request_txn()));
  };
  return std::ranges::all_of(txn.success(), reads) && std::ranges::all_of(txn.failure(), reads);
}

void describe_txn(const Message& message, bool whole, CallSubject* subject) {
  const auto& request = static_cast<const etcdserverpb::TxnRequest&>(message);
  subject->only_reads = only_ranges(request);
  add_keys(request, whole, subject);
}

}  // namespace

Describe describe_for(const Message& prototype) {
  using namespace etcdserverpb;
  const auto is = [type = prototype.GetDescriptor()](const auto* descriptor) { return type == descriptor; };
  if (is(RangeRequest::descriptor())) return describe_range<RangeRequest>;
  if (is(PutRequest::descriptor())) return describe_key<PutRequest>;
  if (is(DeleteRangeRequest::descriptor())) return describe_range<DeleteRangeRequest>;
  if (is(TxnRequest::descriptor())) return describe_txn;
  if (is(kvdpb::ChangesRequest::descriptor())) return describe_range<kvdpb::ChangesRequest>;
  if (is(v3lockpb::LockRequest::descriptor())) return describe_contest<v3lockpb::LockRequest>;
  if (is(v3lockpb::UnlockRequest::descriptor())) return describe_key<v3lockpb::UnlockRequest>;
  if (is(v3electionpb::CampaignRequest::descriptor())) return describe_contest<v3electionpb::CampaignRequest>;
  if (is(v3electionpb::ProclaimRequest::descriptor())) return describe_leader_key<v3electionpb::ProclaimRequest>;
  if (is(v3electionpb::ResignRequest::descriptor())) return describe_leader_key<v3electionpb::ResignRequest>;
  if (is(v3electionpb::LeaderRequest::descriptor())) return describe_election;
  if (is(AlarmRequest::descriptor())) return describe_alarm;
  if (is(AuthenticateRequest::descriptor())) return describe_name<AuthenticateRequest>;
  if (is(AuthUserAddRequest::descriptor())) return describe_name<AuthUserAddRequest>;
  if (is(AuthUserDeleteRequest::descriptor())) return describe_name<AuthUserDeleteRequest>;
  if (is(AuthUserChangePasswordRequest::descriptor())) return describe_name<AuthUserChangePasswordRequest>;
  if (is(AuthUserRevokeRoleRequest::descriptor())) return describe_role<AuthUserRevokeRoleRequest>;
  if (is(AuthUserGrantRoleRequest::descriptor())) return describe_role<AuthUserGrantRoleRequest>;
  if (is(AuthRoleAddRequest::descriptor())) return describe_name<AuthRoleAddRequest>;
  if (is(AuthRoleGrantPermissionRequest::descriptor())) return describe_permission;
  if (is(AuthRoleRevokePermissionRequest::descriptor())) return describe_lost_role<AuthRoleRevokePermissionRequest>;
  if (is(AuthRoleDeleteRequest::descriptor())) return describe_lost_role<AuthRoleDeleteRequest>;
  if (is(MemberRemoveRequest::descriptor())) return describe_member<MemberRemoveRequest>;
  if (is(MemberUpdateRequest::descriptor())) return describe_member<MemberUpdateRequest>;
  if (is(MemberPromoteRequest::descriptor())) return describe_member<MemberPromoteRequest>;
  return nullptr;
}

Deed deed_of(std::string_view path, bool reads_only) {
  const std::string_view service = path.substr(1, path.rfind('/') - 1);
  const std::string_view call = path.substr(path.rfind('/') + 1);
  if (service == "etcdserverpb.KV") {
    return call == "Compact" ? Deed::kAdmin : reads_only || call == "RangeStream" ? Deed::kRead : Deed::kWrite;
  }
  if (service == "etcdserverpb.Watch" || service == "kvdpb.History") return Deed::kRead;
  if (service == "etcdserverpb.Lease")
    return call == "LeaseGrant" || call == "LeaseRevoke" ? Deed::kWrite : Deed::kOther;
  if (service == "v3lockpb.Lock" || service == "v3electionpb.Election")
    return reads_only || call == "Observe" ? Deed::kRead : Deed::kWrite;
  if (call == "Authenticate") return Deed::kLogin;
  const bool manages =
      service == "etcdserverpb.Auth" || service == "etcdserverpb.Cluster" || service == "etcdserverpb.Maintenance";
  return manages && !reads_only ? Deed::kAdmin : Deed::kOther;
}

const CallSubject& EndedCall::subject() const {
  static const CallSubject none;
  return described() ? call.subject : none;
}

std::string EndedCall::author() const { return described() ? server::author_of(call) : server::host_of(call.peer); }

bool reaches_down_to(const CallSubject& subject, std::string_view prefix) {
  if (!subject.and_below || !prefix.starts_with(subject.key)) return false;
  return subject.key == "/" || prefix.substr(subject.key.size()).starts_with('/');
}

std::string shown(std::string_view text) {
  constexpr size_t kShownBytes = 1024;
  if (text.size() <= kShownBytes) return std::string(text);
  return std::string(text.substr(0, kShownBytes)) + "... (" + std::to_string(text.size()) + " bytes)";
}

kvdpb::Call to_message(const EndedCall& ended) {
  kvdpb::Call out;
  out.set_method(std::string(ended.method));
  out.set_time_ms(Clock::system().wall_ms());
  out.set_took_us(ended.took_us);
  out.set_author(ended.author());
  out.set_address(ended.call.peer);
  out.set_key(shown(ended.subject().key));
  out.set_range_end(shown(ended.subject().range_end));
  out.set_code(static_cast<int32_t>(ended.code));
  return out;
}

bool Activity::add(std::shared_ptr<Watcher> watcher, size_t most) {
  const std::unique_lock lock(watchers_mutex_);
  if (watchers_.size() >= most) return false;
  watchers_.push_back(std::move(watcher));
  watched_ = true;
  return true;
}

void Activity::remove(const Watcher* watcher) {
  std::shared_ptr<Watcher> last;  // destroyed without the lock
  const std::unique_lock lock(watchers_mutex_);
  const auto found = std::ranges::find(watchers_, watcher, &std::shared_ptr<Watcher>::get);
  if (found == watchers_.end()) return;
  last = std::move(*found);
  watchers_.erase(found);
  watched_ = !watchers_.empty();
}

void Activity::ended(const EndedCall& call, bool slow) {
  if (slow) {
    kvdpb::Call kept = to_message(call);
    const std::lock_guard lock(slow_mutex_);
    slow_.push_front(std::move(kept));
    if (slow_.size() > kSlowCallsKept) slow_.pop_back();
  }
  if (!watched()) return;
  const std::shared_lock lock(watchers_mutex_);
  for (const auto& watcher : watchers_) watcher->ended(call);
}

void CallReport::describe(CallSubject subject) const {
  if (activity_ == nullptr) return;
  call_->subject = std::move(subject);
  call_->described.store(true, std::memory_order_release);
}

CallReport::~CallReport() {
  if (const auto alive = unreported_to_.lock(); alive && call_->described.load(std::memory_order_acquire))
    end(Code::kCanceled);
}

void CallReport::end(Code code) {
  unreported_to_.reset();
  if (activity_ == nullptr || !activity_->watched()) return;
  const auto took = std::chrono::steady_clock::now() - begin_;
  activity_->ended({.method = method_,
                    .deed = deed_,
                    .call = *call_,
                    .code = code,
                    .took_us = std::chrono::duration_cast<std::chrono::microseconds>(took).count()},
                   /*slow=*/false);
}

std::vector<kvdpb::Call> Activity::slow_calls(size_t limit) const {
  const std::lock_guard lock(slow_mutex_);
  const size_t n = limit == 0 ? slow_.size() : std::min(limit, slow_.size());
  return {slow_.begin(), slow_.begin() + static_cast<ptrdiff_t>(n)};
}

}  // namespace kv::api
