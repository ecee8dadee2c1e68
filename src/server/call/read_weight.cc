#include "server/call/read_weight.h"

#include <algorithm>
#include <cstdint>

#include "store/mvcc/txn.h"

namespace kv::server {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RequestOp;
using RequestOps = google::protobuf::RepeatedPtrField<RequestOp>;

template <typename Request>
size_t weight_of_keys(const Request& request, CountKeys count, size_t keys_max = SIZE_MAX) {
  constexpr size_t kOfAnyRange = 16;  // for its values, and for the keys that the count misses
  constexpr size_t kKeysPerRead = 128;
  const auto range = store::KeyRange::of(request.key(), request.range_end());
  return range.single ? 1 : kOfAnyRange + std::min(count(range), keys_max) / kKeysPerRead;
}

// A limit ends the scan only in the order of keys, and if every key counts.
size_t most_keys_read(const RangeRequest& range) {
  if (range.revision() > 0) return SIZE_MAX;  // the count of the past walks the range
  if (range.count_only()) return 0;
  const bool filters = range.min_mod_revision() != 0 || range.max_mod_revision() != 0 ||
                       range.min_create_revision() != 0 || range.max_create_revision() != 0;
  const bool ends_early = range.limit() > 0 && range.sort_target() == RangeRequest::KEY && !filters;
  return ends_early ? static_cast<size_t>(range.limit()) : SIZE_MAX;
}

size_t weight_of_branch(const RequestOps& ops, CountKeys count, size_t most) {
  size_t weight = 0;
  for (const RequestOp& op : ops) {
    if (weight >= most) break;
    if (op.has_request_range()) weight += weight_of_keys(op.request_range(), count, most_keys_read(op.request_range()));
    if (op.has_request_delete_range()) weight += weight_of_keys(op.request_delete_range(), count);
    if (op.has_request_txn()) weight += read_weight(op.request_txn(), count, most - weight);
  }
  return weight;
}

bool compares_a_range(const etcdserverpb::TxnRequest& txn) {
  const auto is_of_range = [](const etcdserverpb::Compare& compare) { return !compare.range_end().empty(); };
  const auto nests_one = [](const RequestOp& op) { return op.has_request_txn() && compares_a_range(op.request_txn()); };
  return std::ranges::any_of(txn.compare(), is_of_range) || std::ranges::any_of(txn.success(), nests_one) ||
         std::ranges::any_of(txn.failure(), nests_one);
}

}  // namespace

// Of ranges only the compared ones count. The keys of a deleted range are gone afterwards, and answers have a limit of
// time.
size_t hidden_weight(const etcdserverpb::TxnRequest& txn, size_t most) {
  constexpr size_t kRangeComparesAtOnce = 4;
  return std::clamp(store::count_parts(txn), compares_a_range(txn) ? most / kRangeComparesAtOnce : 0, most);
}

size_t read_weight(const etcdserverpb::TxnRequest& txn, CountKeys count, size_t most) {
  size_t weight = 0;
  for (const etcdserverpb::Compare& compare : txn.compare()) weight += weight_of_keys(compare, count);
  if (weight >= most) return most;
  weight += std::max(weight_of_branch(txn.success(), count, most), weight_of_branch(txn.failure(), count, most));
  return std::min(weight, most);
}

}  // namespace kv::server
