#include "store/auth/auth_rights.h"

#include "store/auth/auth_errors.h"
#include "store/nodes/node_tree.h"

namespace kv::store {
namespace {

// Looks at one key for each of the user's ranges, not at all keys on the lease.
Status permit_keys_on(const LeaseHoldings& leases, int64_t lease, const PermittedKeys& allowed) {
  for (std::string from;;) {
    const auto key = leases.next_key_on(lease, from);
    if (!key.ok()) return key.status();
    if (!*key) return {};
    const KeySet::End* end = allowed.end_after(**key);
    if (end == nullptr) return permission_denied_error();
    if (!*end) return {};
    from = **end;
  }
}

Status permit_directory_on(const LeaseHoldings& leases, int64_t lease, const PermittedKeys& allowed) {
  const auto path = leases.directory_on(lease);
  if (!path.ok()) return path.status();
  if (!*path) return {};
  const bool permitted = allowed.covers(**path, "") && allowed.covers(below_begin(**path), below_end(**path));
  return permitted ? Status() : permission_denied_error();
}

Status permit_all_on(const LeaseHoldings& leases, int64_t lease, const PermittedKeys& allowed) {
  // Otherwise a forbidden key could move behind the search.
  const auto snapshot = leases.snapshot_of_holdings();
  const LeaseHoldings& fixed = snapshot ? *snapshot : leases;
  KV_RETURN_IF_ERROR(permit_keys_on(fixed, lease, allowed));
  return permit_directory_on(fixed, lease, allowed);
}

}  // namespace

using etcdserverpb::RequestOp;

Status Rights::permit(const etcdserverpb::RangeRequest& request) const {
  return state_.permit_read(who_, request.key(), request.range_end());
}

Status Rights::permit(const etcdserverpb::PutRequest& request) const {
  KV_RETURN_IF_ERROR(state_.permit_write(who_, request.key(), ""));
  if (request.lease() != 0) KV_RETURN_IF_ERROR(permit_to_write_lease(request.lease()));
  if (request.prev_kv()) KV_RETURN_IF_ERROR(state_.permit_read(who_, request.key(), ""));
  return {};
}

Status Rights::permit(const etcdserverpb::DeleteRangeRequest& request) const {
  KV_RETURN_IF_ERROR(state_.permit_write(who_, request.key(), request.range_end()));
  if (request.prev_kv()) KV_RETURN_IF_ERROR(state_.permit_read(who_, request.key(), request.range_end()));
  return {};
}

Status Rights::permit(const etcdserverpb::TxnRequest& request) const {
  // A transaction that asks for nothing still needs a user.
  KV_RETURN_IF_ERROR(state_.permit_user(who_));
  for (const etcdserverpb::Compare& compare : request.compare()) {
    KV_RETURN_IF_ERROR(state_.permit_read(who_, compare.key(), compare.range_end()));
  }
  KV_RETURN_IF_ERROR(permit_ops(request.success()));
  return permit_ops(request.failure());
}

Status Rights::permit(const kvdpb::NodeRequest& request) const {
  using kvdpb::NodeRequest;
  const std::string& path = request.path();
  if (request.method() == NodeRequest::GET) return state_.permit_read(who_, path, "");
  // A directory's TTL ends with the deletion of everything below it. Whether an update is of a directory is known only
  // later: without a value it may be.
  const bool ends_all = request.has_ttl_s() && (request.dir() || (request.prev_exist() && request.value().empty()));
  const bool below = request.method() == NodeRequest::POST || ends_all ||
                     (request.method() == NodeRequest::DELETE && (request.dir() || request.recursive()));
  if (request.method() != NodeRequest::POST) {
    KV_RETURN_IF_ERROR(state_.permit_write(who_, path, ""));
    KV_RETURN_IF_ERROR(state_.permit_read(who_, path, ""));
  }
  return below ? state_.permit_write(who_, below_begin(path), below_end(path)) : Status();
}

Status Rights::permit_to_list(const kvdpb::NodeRequest& request) const {
  return state_.permit_read(who_, below_begin(request.path()), below_end(request.path()));
}

Status Rights::permit_ops(const google::protobuf::RepeatedPtrField<RequestOp>& ops) const {
  for (const RequestOp& op : ops) {
    switch (op.request_case()) {
      case RequestOp::kRequestRange: KV_RETURN_IF_ERROR(permit(op.request_range())); break;
      case RequestOp::kRequestPut: KV_RETURN_IF_ERROR(permit(op.request_put())); break;
      case RequestOp::kRequestDeleteRange: KV_RETURN_IF_ERROR(permit(op.request_delete_range())); break;
      case RequestOp::kRequestTxn: KV_RETURN_IF_ERROR(permit(op.request_txn())); break;
      case RequestOp::REQUEST_NOT_SET: break;
    }
  }
  return {};
}

Status Rights::permit_to_write_lease(int64_t lease) const {
  if (writable_leases_.contains(lease) || state_.permit_root(who_).ok()) return {};
  KV_RETURN_IF_ERROR(state_.permit_user(who_));
  KV_RETURN_IF_ERROR(permit_all_on(leases_, lease, state_.user(who_.user)->writable));
  writable_leases_.insert(lease);
  return {};
}

Status Rights::permit_to_read_lease(int64_t lease) const {
  if (state_.permit_root(who_).ok()) return {};
  KV_RETURN_IF_ERROR(state_.permit_user(who_));
  return permit_all_on(leases_, lease, state_.user(who_.user)->readable);
}

Status Rights::permit_to_read_directory_on(int64_t lease) const {
  if (state_.permit_root(who_).ok()) return {};
  KV_RETURN_IF_ERROR(state_.permit_user(who_));
  return permit_directory_on(leases_, lease, state_.user(who_.user)->readable);
}

Status Rights::permit_to_read_keys(const std::vector<std::string>& keys) const {
  KV_RETURN_IF_ERROR(state_.permit_user(who_));
  for (const std::string& key : keys) KV_RETURN_IF_ERROR(state_.permit_read(who_, key, ""));
  return {};
}

}  // namespace kv::store
