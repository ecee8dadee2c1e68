#include "store/mvcc/txn.h"

#include <algorithm>

#include "store/files/errors.h"
#include "store/keys/key_set.h"
#include "store/mvcc/compares.h"
#include "store/mvcc/range.h"

namespace kv::store {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::RangeRequest;
using etcdserverpb::RequestOp;
using etcdserverpb::ResponseOp;
using etcdserverpb::TxnRequest;
using etcdserverpb::TxnResponse;

// The choice of success or failure for a transaction and for each nested one on the chosen path, in the order
// in which they are reached.
using Path = std::vector<bool>;

const auto& chosen_ops(const TxnRequest& request, bool succeeded) {
  return succeeded ? request.success() : request.failure();
}

struct Compares {
  KeyCompares keys;
  RangeCompares ranges;
};

// Single keys are looked at first, because that costs little.
Result<bool> all_hold(TxnState& state, const TxnRequest& request, Compares& compares) {
  for (const Compare& compare : request.compare()) {
    if (!compare.range_end().empty()) continue;
    const Result<bool> result = compares.keys.holds(compare, state.view(), state.current_revision());
    if (!result.ok() || !*result) return result;
  }
  return compares.ranges.hold(request, state.view(), state.current_revision());
}

void add_all(const TxnRequest& request, Compares* compares) {
  compares->keys.add(request);
  compares->ranges.add(request);
  for (const auto* ops : {&request.success(), &request.failure()}) {
    for (const RequestOp& op : *ops)
      if (op.has_request_txn()) add_all(op.request_txn(), compares);
  }
}

Status choose_path(TxnState& state, const TxnRequest& request, Compares& compares, Path* path) {
  const Result<bool> succeeded = all_hold(state, request, compares);
  if (!succeeded.ok()) return succeeded.status();
  path->push_back(*succeeded);
  for (const RequestOp& op : chosen_ops(request, *succeeded)) {
    if (op.has_request_txn()) KV_RETURN_IF_ERROR(choose_path(state, op.request_txn(), compares, path));
  }
  return {};
}

// Reads the keys that are compared at most twice: for the transaction itself, and for all that are nested in the chosen
// branch.
Status choose_outer_path(TxnState& state, const TxnRequest& request, Path* path) {
  Compares outer, nested;
  outer.ranges.add(request);  // its single keys are few
  const Result<bool> succeeded = all_hold(state, request, outer);
  if (!succeeded.ok()) return succeeded.status();
  path->push_back(*succeeded);
  for (const RequestOp& op : chosen_ops(request, *succeeded))
    if (op.has_request_txn()) add_all(op.request_txn(), &nested);
  for (const RequestOp& op : chosen_ops(request, *succeeded)) {
    if (op.has_request_txn()) KV_RETURN_IF_ERROR(choose_path(state, op.request_txn(), nested, path));
  }
  return {};
}

Status check_range_revision(const TxnState& state, const RangeRequest& request) {
  if (request.revision() == 0) return {};
  if (request.revision() > state.current_revision()) return future_revision_error();
  if (request.revision() < state.compact_revision()) return compacted_error();
  return {};
}

bool keeps_something(const etcdserverpb::PutRequest& put) { return put.ignore_value() || put.ignore_lease(); }

// `at` moves along the path. `*keeps` is set if a put keeps the value or the lease of its key.
Status check_ops(TxnState& state, const TxnRequest& request, Path::const_iterator& at, bool* keeps) {
  const bool succeeded = *at++;
  for (const RequestOp& op : chosen_ops(request, succeeded)) {
    switch (op.request_case()) {
      case RequestOp::kRequestRange: KV_RETURN_IF_ERROR(check_range_revision(state, op.request_range())); break;
      case RequestOp::kRequestPut:
        KV_RETURN_IF_ERROR(check_put(state, op.request_put()));
        *keeps = *keeps || keeps_something(op.request_put());
        break;
      case RequestOp::kRequestTxn: KV_RETURN_IF_ERROR(check_ops(state, op.request_txn(), at, keeps)); break;
      default: break;
    }
  }
  return {};
}

// Finds the puts that would fail after earlier operations have changed something: their key is deleted by then, or they
// copy too much.
class LateFailures {
 public:
  explicit LateFailures(TxnState& state) : state_(state) {}

  Status check(const TxnRequest& request, Path::const_iterator& at) {
    const bool succeeded = *at++;
    for (const RequestOp& op : chosen_ops(request, succeeded)) {
      if (op.has_request_delete_range())
        deleted_.add(op.request_delete_range().key(), op.request_delete_range().range_end());
      if (op.has_request_put()) KV_RETURN_IF_ERROR(check(op.request_put()));
      if (op.has_request_txn()) KV_RETURN_IF_ERROR(check(op.request_txn(), at));
    }
    return {};
  }

 private:
  Status check(const etcdserverpb::PutRequest& put) {
    if (keeps_something(put) && deleted_.covers(put.key(), "")) return key_not_found_error();
    deleted_.remove(put.key());
    if (!put.ignore_value()) return {};
    Record record;
    const Result<bool> found = state_.view().get(put.key(), state_.current_revision(), Values::kNeeded, &record);
    if (!found.ok()) return found.status();
    copied_bytes_ += record.value.size();
    return copied_bytes_ > kMaxCopiedBytes ? writes_too_much_error() : Status();
  }

  TxnState& state_;
  KeySet deleted_;
  size_t copied_bytes_ = 0;
};

Status run_ops(TxnState& state, const TxnRequest& request, Path::const_iterator& at, TxnResponse* response) {
  const bool succeeded = *at++;
  response->set_succeeded(succeeded);
  response->mutable_header();  // etcd leaves it empty in a nested answer
  for (const RequestOp& op : chosen_ops(request, succeeded)) {
    ResponseOp* answer = response->add_responses();
    switch (op.request_case()) {
      case RequestOp::kRequestRange:
        state.count_range();
        if (!state.room().begin_read()) break;
        KV_RETURN_IF_ERROR(answer_range(state.answer_view(), state.current_revision(), state.compact_revision(),
                                        op.request_range(), state.room(), answer->mutable_response_range()));
        break;
      case RequestOp::kRequestPut:
        KV_RETURN_IF_ERROR(state.txn_put(op.request_put(), answer->mutable_response_put()));
        break;
      case RequestOp::kRequestDeleteRange:
        KV_RETURN_IF_ERROR(state.txn_delete_range(op.request_delete_range(), answer->mutable_response_delete_range()));
        break;
      case RequestOp::kRequestTxn:
        KV_RETURN_IF_ERROR(run_ops(state, op.request_txn(), at, answer->mutable_response_txn()));
        break;
      case RequestOp::REQUEST_NOT_SET: break;
    }
  }
  return {};
}

}  // namespace

Status check_put(TxnState& state, const etcdserverpb::PutRequest& request) {
  if (request.lease() != 0 && !state.lease_exists(request.lease())) return lease_not_found_error();
  if (!request.ignore_value() && !request.ignore_lease()) return {};
  Record record;
  const Result<bool> found = state.view().get(request.key(), state.current_revision(), Values::kIgnored, &record);
  if (!found.ok()) return found.status();
  return *found ? Status() : key_not_found_error();
}

Status run_txn(TxnState& state, const TxnRequest& request, TxnResponse* response) {
  response->Clear();
  Path path;
  KV_RETURN_IF_ERROR(choose_outer_path(state, request, &path));
  Path::const_iterator at = path.begin();
  bool keeps = false;
  KV_RETURN_IF_ERROR(check_ops(state, request, at, &keeps));
  at = path.begin();
  if (keeps) KV_RETURN_IF_ERROR(LateFailures(state).check(request, at));
  at = path.begin();
  KV_RETURN_IF_ERROR(run_ops(state, request, at, response));
  response->mutable_header()->set_revision(state.current_revision());
  return {};
}

bool is_read_only(const TxnRequest& request) {
  for (const auto* ops : {&request.success(), &request.failure()}) {
    for (const RequestOp& op : *ops) {
      if (op.has_request_txn() ? !is_read_only(op.request_txn()) : !op.has_request_range()) return false;
    }
  }
  return true;
}

size_t count_parts(const TxnRequest& request) {
  auto parts = static_cast<size_t>(request.compare_size() + request.success_size() + request.failure_size());
  for (const auto* ops : {&request.success(), &request.failure()})
    for (const RequestOp& op : *ops) parts += op.has_request_txn() ? count_parts(op.request_txn()) : 0;
  return parts;
}

bool has_nested(const TxnRequest& request) {
  return std::ranges::any_of(request.success(), &RequestOp::has_request_txn) ||
         std::ranges::any_of(request.failure(), &RequestOp::has_request_txn);
}

}  // namespace kv::store
