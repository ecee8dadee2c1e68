// Warnings about slow calls (--warning-apply-duration), in etcd's wording and with the request's shape: keys, range
// ends, counts and sizes, never a value. Each kind logs at most one a second, with the number of calls it stands for.
//
// The hot path pays for two readings of the kernel's coarse clock (a few nanoseconds each, good to a few milliseconds).
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <string>
#include <vector>

#include "etcdserverpb/rpc.pb.h"
#include "kvdpb/command.pb.h"
#include "server/apply/applier.h"

namespace kv::server {

class SlowCalls final : public ApplyTimer {
 public:
  // 0: no warnings.
  explicit SlowCalls(int64_t threshold_ms) : threshold_ms_(threshold_ms) {}

  // CLOCK_MONOTONIC_COARSE.
  int64_t now_ms() const override;
  // Entries [first, last) were applied together, starting at `began_ms`. Called on the thread that applies.
  void applied(int64_t began_ms, const CommittedEntry* first, const CommittedEntry* last) override;
  // A read was served, with its answer. Any thread.
  void read(int64_t began_ms, const etcdserverpb::RangeRequest& request, const etcdserverpb::RangeResponse& response);
  void read(int64_t began_ms, const etcdserverpb::TxnRequest& request, const etcdserverpb::TxnResponse& response);

 private:
  // One kind of warning. Guarded by mutex_.
  struct Told {
    int64_t next_ms = 0;
    uint64_t unsaid = 0;  // since the last warning
  };
  // False when the call was not slow, or when it is too early for another warning. Otherwise sets
  // `took_ms` and `unsaid`.
  bool may_tell(Told& told, int64_t began_ms, int64_t* took_ms, uint64_t* unsaid);

  const int64_t threshold_ms_;
  std::mutex mutex_;
  Told applies_, ranges_, txns_;
};

}  // namespace kv::server
