// What one member reports to Prometheus, under etcd's names where etcd has one. Nearly all of it is computed when the
// metrics are read, so it costs the member nothing in between.
//
// Of several members in one process (tests) the newest one is shown.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <future>
#include <memory>
#include <string>
#include <vector>

#include "raft/transport/transport.h"
#include "raft/types.h"
#include "server/apply/alarms.h"
#include "server/call/pending_calls.h"
#include "server/guards/damage_check.h"
#include "server/guards/space_guard.h"
#include "server/replica/engine.h"
#include "store/store.h"
#include "store/watch/watch_hub_thread.h"

namespace kv::server {

class MemberMetrics {
 public:
  // All of it must outlive this object. The functions are called from any thread.
  struct Sources {
    uint64_t id;
    std::string data_dir;
    const store::Store& store;
    const raft::LogStore& log;
    const raft::Transport& transport;
    const Engine& engine;
    const PendingCalls& calls;
    const std::atomic<uint64_t>& term;
    const store::WatchHubThread& watches;
    const Alarms& alarms;
    const SpaceGuard& space;
    const DamageCheck& damage;
    // --quota-backend-bytes; 0: there is none.
    int64_t quota_bytes = 0;
  };
  explicit MemberMetrics(const Sources& sources);

 private:
  void gauge(const std::string& name, const std::string& help, std::function<double()> read);
  void serve_consensus();
  void serve_store();
  void serve_guards();
  void serve_versions();
  void serve_peers();
  // The store's, cached just long enough that one reading of the metrics computes them once.
  const store::StoreStats& stats();
  struct Disks {
    uint64_t log_bytes = 0;
    uint64_t free_for_state = 0;
    uint64_t free_nearest_alarm = 0;
  };
  Disks measure_disks() const;
  // The last numbers, while the disk does not answer.
  const Disks& disks();
  double quota_bytes();

  const Sources sources_;
  // Used only by the callbacks, which run one at a time.
  store::StoreStats stats_;
  int64_t stats_until_ms_ = INT64_MIN;
  Disks disks_ = measure_disks();
  int64_t disks_until_ms_ = INT64_MIN;
  std::future<Disks> measuring_;
  std::vector<std::shared_ptr<void>> handles_;  // last, because the callbacks use the above
};

}  // namespace kv::server
