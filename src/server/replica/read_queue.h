// Linearizable reads in progress: those that the core was asked about, those that are confirmed and wait for the state
// to catch up, and those that were refused and must be asked about again. Reads that arrived together share one
// ReadIndex (thesis 6.4). Only bookkeeping; the engine talks to the core.
//
// Owned by the engine's thread; size() may be called from any thread.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <cstdint>
#include <map>
#include <optional>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/status.h"
#include "raft/types.h"
#include "server/call/call.h"

namespace kv::server {

class ReadQueue {
 public:
  using Ready = absl::AnyInvocable<void(Status)>;
  struct Read {
    // `its_call` may be null. Otherwise `its_ready` must keep it alive.
    explicit Read(Ready its_ready, const CallContext* its_call = nullptr)
        : ready(std::move(its_ready)), call(its_call) {}
    Ready ready;
    const CallContext* call;
  };

  // Adds reads that arrived together. Returns the id to ask the core about.
  uint64_t add(std::vector<Read>&& reads, int64_t expires_ms);
  // The core's answer. index 0: refused, see ask_again(). Unknown ids (already expired) are ignored.
  void answered(uint64_t id, raft::Index index);
  // Refused reads now share one request, with this id. Asked about one by one, they would crowd each other out where
  // the core has room for few.
  std::optional<uint64_t> ask_again();

  // The state has reached `applied`: ends all reads whose index is reached, with ok.
  void serve(raft::Index applied);
  // Ends all expired reads with "etcdserver: request timed out", in the form that says at which step. Ends those of
  // cancelled calls too, because no connection counts their memory any more.
  void expire(int64_t now_ms);
  // Ends all waiting reads.
  void end(const Status& status);

  size_t size() const { return size_.load(std::memory_order_relaxed); }

 private:
  struct Group {
    std::vector<Read> reads;
    int64_t expires_ms = 0;
  };
  static void take_cancelled(Group& group, std::vector<Read>& into);
  void finish(Group&& group, const Status& status);

  uint64_t last_id_ = 0;
  std::unordered_map<uint64_t, std::vector<Group>> asked_;
  std::multimap<raft::Index, Group> confirmed_;
  std::vector<Group> refused_;
  std::atomic<size_t> size_{0};
};

}  // namespace kv::server
