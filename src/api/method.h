// What a front end counts for each call.
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "api/call_table.h"
#include "base/metrics.h"
#include "base/status.h"

namespace kv::api {

// A call that answers one request with a stream keeps about this many copies of it, until the stream ends.
inline constexpr size_t kCopiesOfOnlyRequest = 5;

constexpr size_t kCodes = 17;

// A row of the call table as it is served, with its counters under the names of go-grpc-prometheus. All front ends use
// the same counters.
struct Method {
  const Row* row = nullptr;
  Counter* started = nullptr;
  std::array<Counter*, kCodes> handled{};
  Histogram* handling = nullptr;         // seconds, from a call's head to its answer's or stream's end
  std::array<Histogram*, 2> requests{};  // the same under etcd's own name, by success; null for what etcd does not time
  Counter* received = nullptr;
  Counter* sent = nullptr;
  Counter* received_bytes = nullptr;  // of all methods together, as sent_bytes
  Counter* sent_bytes = nullptr;
  int64_t slow_ms = 0;  // see method_of()
};

// A unary call that takes longer than `slow_ms` is logged; 0: none is.
Method method_of(const Row& row, int64_t slow_ms = 0);

// etcd_server_client_requests_total, which older dashboards read, from the counters of all rows. Served until the
// handle is destroyed.
[[nodiscard]] std::shared_ptr<void> serve_request_counts(const CallTable& table);

void log_slow_call(const Method& method, double seconds);
void report_call(const Method& method, const CallContext& call, Code code, double seconds,
                 std::chrono::steady_clock::time_point now, bool slow);

// Measures how long a call takes. It reads the clock once at the start and once at the end.
class CallTimer {
 public:
  void end(const Method& method, const CallContext& call, Code code) const {
    const auto now = std::chrono::steady_clock::now();
    const double seconds = std::chrono::duration<double>(now - begin_).count();
    method.handling->observe(seconds);
    if (Histogram* const requests = method.requests[code == Code::kOk]) requests->observe(seconds);
    const bool slow = method.slow_ms > 0 && seconds * 1000 > static_cast<double>(method.slow_ms);
    if (slow) log_slow_call(method, seconds);
    if (slow || method.row->activity->watched()) report_call(method, call, code, seconds, now, slow);
  }

 private:
  std::chrono::steady_clock::time_point begin_ = std::chrono::steady_clock::now();
};

}  // namespace kv::api
