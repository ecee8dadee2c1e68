#include "api/method.h"

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/status.h"

namespace kv::api {
namespace {

std::string_view type_name(Kind kind) {
  switch (kind) {
    case Kind::kUnary: return "unary";
    case Kind::kServerStream: return "server_stream";
    case Kind::kClientStream: return "client_stream";
    case Kind::kBidi: return "bidi_stream";
  }
  return "unary";
}

}  // namespace

Method method_of(const Row& row, int64_t slow_ms) {
  const size_t slash = row.path.rfind('/');
  MetricLabels labels{{"grpc_service", row.path.substr(1, slash - 1)},
                      {"grpc_method", row.path.substr(slash + 1)},
                      {"grpc_type", std::string(type_name(row.kind))}};
  Metrics& metrics = Metrics::global();
  Method method{.row = &row, .slow_ms = row.kind == Kind::kUnary ? slow_ms : 0};
  method.started = &metrics.counter("grpc_server_started_total", "Total number of RPCs started on the server.", labels);
  method.received = &metrics.counter("grpc_server_msg_received_total",
                                     "Total number of RPC stream messages received on the server.", labels);
  method.sent = &metrics.counter("grpc_server_msg_sent_total",
                                 "Total number of gRPC stream messages sent by the server.", labels);
  method.received_bytes = &metrics.counter("etcd_network_client_grpc_received_bytes_total",
                                           "The total number of bytes received from grpc clients.");
  method.sent_bytes =
      &metrics.counter("etcd_network_client_grpc_sent_bytes_total", "The total number of bytes sent to grpc clients.");
  // The buckets are go-grpc-prometheus's, which are the Prometheus client's.
  method.handling = &metrics.histogram("grpc_server_handling_seconds",
                                       "Histogram of response latency (seconds) of gRPC that had been "
                                       "application-level handled by the server.",
                                       {.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}, labels);
  if (const std::string_view service = labels["grpc_service"];
      service == "etcdserverpb.KV" && row.kind == Kind::kUnary) {
    for (const bool success : {false, true}) {
      method.requests[success] = &metrics.histogram(
          "etcd_server_request_duration_seconds", "Response latency distribution in seconds for each type.",
          Histogram::exponential(0.001, 2, 14),
          {{"type", row.path.ends_with("/Compact") ? "Compaction" : labels["grpc_method"]},
           {"success", success ? "true" : "false"}});
    }
  }
  for (size_t code = 0; code < kCodes; ++code) {
    labels["grpc_code"] = std::string(code_name(static_cast<Code>(code)));
    method.handled[code] =
        &metrics.counter("grpc_server_handled_total",
                         "Total number of RPCs completed on the server, regardless of success or failure.", labels);
  }
  return method;
}

std::shared_ptr<void> serve_request_counts(const CallTable& table) {
  std::vector<const Counter*> unary, streams;
  for (const auto& row : table.rows()) {
    const bool is_unary = row->kind == Kind::kUnary;
    (is_unary ? unary : streams).push_back(method_of(*row).started);
  }
  return Metrics::global().collect(
      "etcd_server_client_requests_total", "The total number of client requests per client version.",
      SampleType::kCounter, [unary = std::move(unary), streams = std::move(streams)] {
        std::vector<Sample> samples;
        for (const auto& [type, counters] : {std::pair("unary", &unary), std::pair("stream", &streams)}) {
          uint64_t sum = 0;
          for (const Counter* const counter : *counters) sum += counter->value();
          // Versions are not told apart.
          samples.push_back({{{"type", type}, {"client_api_version", "unknown"}}, static_cast<double>(sum)});
        }
        return samples;
      });
}

void report_call(const Method& method, const CallContext& call, Code code, double seconds,
                 std::chrono::steady_clock::time_point now, bool slow) {
  const Row& row = *method.row;
  EndedCall ended{.method = row.path,
                  .deed = row.deed,
                  .call = call,
                  .code = code,
                  .took_us = static_cast<int64_t>(seconds * 1e6),
                  .ended_at = now};
  // What a stream did is reported when it does it; its end tells only that it was refused.
  const bool over = code == Code::kOk || code == Code::kCanceled;
  if (row.kind != Kind::kUnary && over && !ended.described()) return;
  if (ended.subject().only_reads) ended.deed = deed_of(row.path, /*reads_only=*/true);
  row.activity->ended(ended, slow);
}

void log_slow_call(const Method& method, double seconds) {
  static LogLimit limit;
  if (const auto suppressed = limit.next())
    log_warning("request took too long", {{"method", method.row->path},
                                          {"took_ms", static_cast<int64_t>(seconds * 1000)},
                                          {"expected_ms", method.slow_ms},
                                          {"suppressed", *suppressed}});
}

}  // namespace kv::api
