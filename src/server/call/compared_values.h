// Limits how many values the compares of one write read, for a user without the root role.
//
// A compare of a few bytes can read gigabytes, on every member, and all other writes wait meanwhile. The member that
// proposes the write counts its keys. A limit that held while it is applied would make members of two versions differ.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>
#include <cstdint>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::server {

// The keys in ranges count, and the single keys in nested transactions. --max-txn-ops limits the other single keys.
inline constexpr int64_t kMaxUserComparedValues = 512;

// False if the transaction is within the limit, whatever is stored.
bool may_compare_many_values(const etcdserverpb::TxnRequest& txn);

// What its values add to its read weight (read_weight.h), at most `most`. Each counts as a large one, and a range of
// them weighs `most`.
size_t weight_of_compared_values(const etcdserverpb::TxnRequest& txn, size_t most);

// How many keys the range of a compare has.
using CountCompared = absl::FunctionRef<Result<int64_t>(const etcdserverpb::Compare&)>;

// InvalidArgument beyond the limit, or an error of `count`.
Status check_compared_values(const etcdserverpb::TxnRequest& txn, CountCompared count);

}  // namespace kv::server
