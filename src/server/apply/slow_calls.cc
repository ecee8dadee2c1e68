#include "server/apply/slow_calls.h"

#include <algorithm>
#include <ctime>

#include "base/log.h"
#include "base/metrics.h"
#include "server/apply/commands.h"
#include "server/apply/request_shape.h"

namespace kv::server {
namespace {

constexpr int64_t kQuietMs = 1000;

void count_slow() {
  static Counter& slow =
      Metrics::global().counter("etcd_server_slow_apply_total", "Applied entries and reads that took long");
  slow.add();
}

}  // namespace

int64_t SlowCalls::now_ms() const {
  timespec now{};
  clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
  return static_cast<int64_t>(now.tv_sec) * 1000 + now.tv_nsec / 1'000'000;
}

bool SlowCalls::may_tell(Told& told, int64_t began_ms, int64_t* took_ms, uint64_t* unsaid) {
  const int64_t now = now_ms();
  *took_ms = now - began_ms;
  if (threshold_ms_ == 0 || *took_ms <= threshold_ms_) return false;
  count_slow();
  const std::lock_guard lock(mutex_);
  if (now < told.next_ms) {
    ++told.unsaid;
    return false;
  }
  told.next_ms = now + kQuietMs;
  *unsaid = told.unsaid;
  told.unsaid = 0;
  return true;
}

void SlowCalls::applied(int64_t began_ms, const CommittedEntry* first, const CommittedEntry* last) {
  // etcd has a series for each kind of request. Here requests of all kinds are applied together.
  static Histogram& seconds = Metrics::global().histogram(
      "etcd_server_apply_duration_seconds", "The latency distributions of v2/v3 apply called by backend.",
      Histogram::exponential(0.0001, 2, 20), {{"version", "v3"}, {"op", "Batch"}, {"success", "true"}});
  seconds.observe(static_cast<double>(now_ms() - began_ms) / 1000);
  int64_t took_ms = 0;
  uint64_t unsaid = 0;
  if (!may_tell(applies_, began_ms, &took_ms, &unsaid)) return;
  // Which command took the time is not known. The largest one is the most likely.
  kvdpb::Command largest;
  size_t largest_bytes = 0, bytes = 0, commands = 0;
  for (; first != last; ++first) {
    bytes += first->entry.data ? first->entry.data->size() : 0;
    kvdpb::Batch batch;
    if (first->entry.type != raft::EntryType::kCommand || !batch.ParseFromString(*first->entry.data)) continue;
    for (kvdpb::Command& command : *batch.mutable_commands()) {
      ++commands;
      const size_t size = command.ByteSizeLong();
      if (size < largest_bytes) continue;
      largest_bytes = size;
      largest.Swap(&command);
    }
  }
  log_warning("apply request took too long", {{"took_ms", took_ms},
                                              {"expected_ms", threshold_ms_},
                                              {"commands", commands},
                                              {"bytes", bytes},
                                              {"largest_request", shape_of(largest)},
                                              {"suppressed", unsaid}});
}

void SlowCalls::read(int64_t began_ms, const etcdserverpb::RangeRequest& request,
                     const etcdserverpb::RangeResponse& response) {
  int64_t took_ms = 0;
  uint64_t unsaid = 0;
  if (!may_tell(ranges_, began_ms, &took_ms, &unsaid)) return;
  log_warning("apply request took too long", {{"took_ms", took_ms},
                                              {"expected_ms", threshold_ms_},
                                              {"prefix", "read-only range"},
                                              {"request", shape_of(request)},
                                              {"response_count", response.kvs_size()},
                                              {"response_size", response.ByteSizeLong()},
                                              {"suppressed", unsaid}});
}

void SlowCalls::read(int64_t began_ms, const etcdserverpb::TxnRequest& request,
                     const etcdserverpb::TxnResponse& response) {
  int64_t took_ms = 0;
  uint64_t unsaid = 0;
  if (!may_tell(txns_, began_ms, &took_ms, &unsaid)) return;
  log_warning("apply request took too long", {{"took_ms", took_ms},
                                              {"expected_ms", threshold_ms_},
                                              {"prefix", "read-only txn"},
                                              {"request", shape_of(request)},
                                              {"response_size", response.ByteSizeLong()},
                                              {"suppressed", unsaid}});
}

}  // namespace kv::server
