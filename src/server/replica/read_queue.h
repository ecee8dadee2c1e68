// Linearizable reads in progress: those that the core was asked about, those that are confirmed and wait for the state
// to catch up, and those that were refused and must be asked about again. Reads that arrived together share one
// ReadIndex (thesis 6.4). Only bookkeeping; the engine talks to the core.
//
// Owned by the engine's thread; size() may be called from any thread.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <cstdint>
#include <functional>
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
    bool is_probe = false;  // of a health check, which reads no data: see serve_probes()
  };

  // All reads end through `complete`, which may call their Ready later.
  using Complete = std::function<void(std::vector<Read>&&, const Status&)>;
  explicit ReadQueue(Complete complete) : complete_(std::move(complete)) {}

  // Adds reads that arrived together. Returns the id to ask the core about.
  uint64_t add(std::vector<Read>&& reads, int64_t expires_ms);
  // The core's answer. index 0: refused, see ask_again(). Unknown ids (already expired) are ignored.
  void answered(uint64_t id, raft::Index index);
  // Refused reads now share one request, with this id. Asked about one by one, they would crowd each other out where
  // the core has room for few.
  std::optional<uint64_t> ask_again();

  // The state has reached `applied`: ends all reads whose index is reached, with ok.
  void serve(raft::Index applied);
  // A health check asks whether reads are answered, and must not itself wait behind slow writes. So this ends confirmed
  // probes with ok before their index is applied, if the member has all entries up to it and keeps up. That means: it
  // has served a read since fell_behind(), and its state lags its log by less than `max_lag_ms`. Call it at each tick.
  void serve_probes(raft::Index applied, raft::Index commit, int64_t now_ms, int64_t max_lag_ms);
  // For a member that has given up on its leader: a health check should tell that at once.
  void end_unconfirmed_probes(const Status& status);
  // The member may have missed entries. Probes wait like other reads, until one of those has been served.
  void fell_behind() { keeps_up_ = false; }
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
  void finish(Group&& group, const Status& status);

  const Complete complete_;
  uint64_t last_id_ = 0;
  std::unordered_map<uint64_t, std::vector<Group>> asked_;
  std::multimap<raft::Index, Group> confirmed_;
  std::vector<Group> refused_;
  bool keeps_up_ = false;
  raft::Index awaited_;  // the commit index at awaited_since_ms_
  int64_t awaited_since_ms_ = 0;
  std::atomic<size_t> size_{0};
};

}  // namespace kv::server
