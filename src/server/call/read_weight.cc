#include "server/call/read_weight.h"

#include <algorithm>
#include <cstdint>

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

}  // namespace

size_t read_weight(const etcdserverpb::TxnRequest& txn, CountKeys count, size_t most) {
  size_t weight = 0;
  for (const etcdserverpb::Compare& compare : txn.compare()) weight += weight_of_keys(compare, count);
  if (weight >= most) return most;
  weight += std::max(weight_of_branch(txn.success(), count, most), weight_of_branch(txn.failure(), count, most));
  return std::min(weight, most);
}

}  // namespace kv::server
