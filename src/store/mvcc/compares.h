// The conditions of transactions.
//
// A compare of a range must hold for all keys in it. A transaction has room for tens of thousands of such compares,
// each of the whole key space, and all writes of the cluster wait while it is applied. So the compares are decided
// together, in one pass over the keys: a key is read once, however many ranges contain it.
#pragma once

#include <cstddef>
#include <unordered_map>
#include <vector>

#include <map>
#include <string_view>
#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "store/keys/key_range.h"
#include "store/mvcc/view.h"

namespace kv::store {

// Whether the compare holds for a key with this record.
bool holds(const etcdserverpb::Compare& compare, const Record& record);
// Whether it holds where there is no key: it is then made with an empty record, but no value equals or differs from one
// that isn't there.
bool holds_without_keys(const etcdserverpb::Compare& compare);

// The compares of single keys in nested transactions: all those of one key are decided by one read.
class KeyCompares {
 public:
  // As in RangeCompares.
  void add(const etcdserverpb::TxnRequest& request);
  // Whether `compare` holds at revision `at`. One that was not added is decided by a read of its own.
  Result<bool> holds(const etcdserverpb::Compare& compare, View& view, int64_t at);

 private:
  std::map<std::string_view, std::vector<const etcdserverpb::Compare*>> undecided_;  // by key
  std::unordered_map<const etcdserverpb::Compare*, bool> decided_;
};

class RangeCompares {
 public:
  // The compares of ranges in `request`, which must outlive this object; not those in nested transactions. Call before
  // hold().
  void add(const etcdserverpb::TxnRequest& request);

  // Whether all of them hold at revision `at`. The first call reads the keys, for everything that was added.
  Result<bool> hold(const etcdserverpb::TxnRequest& request, View& view, int64_t at);

 private:
  class Pass;
  struct Txn {
    bool failed = false;
    size_t undecided = 0;  // of its compares in the current pass
  };
  struct Condition {
    const etcdserverpb::Compare* compare;
    KeyRange range;
    Txn* txn;
  };

  Status decide(View& view, int64_t at);

  std::unordered_map<const etcdserverpb::TxnRequest*, Txn> txns_;  // with a compare of a range
  std::vector<Condition> conditions_;
  bool decided_ = false;
};

}  // namespace kv::store
