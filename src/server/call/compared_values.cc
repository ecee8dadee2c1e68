#include "server/call/compared_values.h"

#include <algorithm>
#include <string>
#include <vector>

#include "server/call/errors.h"

namespace kv::server {
namespace {

// Of both branches, because the compares of nested transactions are decided together (store/mvcc/compares.h).
struct ValueCompares {
  explicit ValueCompares(const etcdserverpb::TxnRequest& txn) {
    add(txn, /*is_nested=*/false);
    if (!reads_values_of_ranges) ranges.clear();
  }

  void add(const etcdserverpb::TxnRequest& txn, bool is_nested) {
    for (const etcdserverpb::Compare& compare : txn.compare()) {
      const bool of_value = compare.target() == etcdserverpb::Compare::VALUE, of_range = !compare.range_end().empty();
      if (of_range) ranges.push_back(&compare);
      reads_values_of_ranges |= of_value && of_range;
      single_keys += of_value && !of_range;
      nested_keys += of_value && !of_range && is_nested;
    }
    for (const auto* ops : {&txn.success(), &txn.failure()}) {
      for (const etcdserverpb::RequestOp& op : *ops)
        if (op.has_request_txn()) add(op.request_txn(), /*is_nested=*/true);
    }
  }

  // Of any target: ranges that overlap are read in one pass, with all their values.
  std::vector<const etcdserverpb::Compare*> ranges;
  bool reads_values_of_ranges = false;
  size_t single_keys = 0;
  int64_t nested_keys = 0;  // those of them in nested transactions
};

}  // namespace

bool may_compare_many_values(const etcdserverpb::TxnRequest& txn) {
  const ValueCompares compares(txn);
  return !compares.ranges.empty() || compares.nested_keys > kMaxUserComparedValues;
}

size_t weight_of_compared_values(const etcdserverpb::TxnRequest& txn, size_t most) {
  constexpr size_t kOfValue = 32;
  const ValueCompares compares(txn);
  return compares.reads_values_of_ranges ? most : std::min(kOfValue * compares.single_keys, most);
}

Status check_compared_values(const etcdserverpb::TxnRequest& txn, CountCompared count) {
  const ValueCompares compares(txn);
  int64_t values = compares.nested_keys;
  for (const etcdserverpb::Compare* range : compares.ranges) {
    if (values > kMaxUserComparedValues) break;
    const Result<int64_t> keys = count(*range);
    if (!keys.ok()) return keys.status();
    values += *keys;
  }
  if (values <= kMaxUserComparedValues) return {};
  return {Code::kInvalidArgument, errors::too_large().text() + ": only root may compare the values of more than " +
                                      std::to_string(kMaxUserComparedValues) + " keys in a write"};
}

}  // namespace kv::server
