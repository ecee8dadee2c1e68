// etcd's Txn. First the paths through nested transactions are chosen, and everything is checked, on the state before
// the transaction. Then the chosen operations run in order, and each sees the effects of the earlier ones.
#pragma once

#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "store/mvcc/answer_room.h"
#include "store/mvcc/view.h"

namespace kv::store {

// Where a transaction reads and writes.
class TxnState {
 public:
  virtual ~TxnState() = default;

  virtual View& view() = 0;
  // The same for what is read only for the answer: when room() is full, nothing more is read.
  virtual View& answer_view() = 0;
  // The revision that a read sees now: that of the state before, plus one once something has changed.
  virtual int64_t current_revision() const = 0;
  virtual int64_t compact_revision() const = 0;
  virtual bool lease_exists(int64_t lease) const = 0;
  // A range of the transaction is about to be read.
  virtual void count_range() = 0;
  // For what is read only for the answer.
  virtual AnswerRoom& room() = 0;

  // run_txn() finds every error of a request before it calls these. So only the disk can make them fail.
  virtual Status txn_put(const etcdserverpb::PutRequest& request, etcdserverpb::PutResponse* response) = 0;
  virtual Status txn_delete_range(const etcdserverpb::DeleteRangeRequest& request,
                                  etcdserverpb::DeleteRangeResponse* response) = 0;
};

// Sets everything in the response, header.revision too, unless the state's room is full afterwards: then ranges are
// missing, but everything else was done. On an error the response has no meaning.
Status run_txn(TxnState& state, const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* response);

// The checks of a put that need the state: etcd's, in etcd's order.
Status check_put(TxnState& state, const etcdserverpb::PutRequest& request);

// Its compares and operations at all levels. Each takes some 150 bytes when it is parsed, and two on the wire.
size_t count_parts(const etcdserverpb::TxnRequest& request);

}  // namespace kv::store
