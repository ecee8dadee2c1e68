// How much a transaction that writes may have to read. All other writes wait for that, so its turn (call_turns.h)
// weighs accordingly. It is an estimate: the keys may change before it is applied, and sizes of values are not known.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>

#include "etcdserverpb/rpc.pb.h"
#include "store/keys/key_range.h"

namespace kv::server {

// About how many keys a range has.
using CountKeys = absl::FunctionRef<size_t(const store::KeyRange&)>;

// In reads of a single key, and at most `most`. Of two branches the heavier one counts.
size_t read_weight(const etcdserverpb::TxnRequest& txn, CountKeys count, size_t most);

// The least weight for a caller who may have prepared costs that no count of keys shows. A range may be full of deleted
// keys. And each part may need a large block of a table, if only to check the rights to a lease.
size_t hidden_weight(const etcdserverpb::TxnRequest& txn, size_t most);

}  // namespace kv::server
