// What an operator asks of one member.
#include <chrono>
#include <utility>

#include "client/client.h"
#include "client/connection/calls.h"
#include "client/convert.h"
#include "client/kvdpb/rpc.grpc.pb.h"

namespace kv::client {
namespace {

namespace pb = etcdserverpb;

// Asks a member for a backup in kvd's own format. Other servers, and older members, send their usual format.
constexpr std::pair<const char*, const char*> kOwnFormat = {"kvd-backup-format", "1"};

// In effect no timeout: a backup may take any amount of time.
constexpr auto kPatience = std::chrono::hours(24 * 365);

AnsweredCall from_proto(kvdpb::Call&& from) {
  return {.method = std::move(*from.mutable_method()),
          .time = WallTime(std::chrono::milliseconds(from.time_ms())),
          .took = std::chrono::microseconds(from.took_us()),
          .author = std::move(*from.mutable_author()),
          .address = std::move(*from.mutable_address()),
          .key = std::move(*from.mutable_key()),
          .range_end = std::move(*from.mutable_range_end()),
          .code = static_cast<Code>(from.code())};
}

}  // namespace

Result<SlowCallsResponse> Client::slow_calls(std::string_view endpoint, int64_t limit, const CallOptions& call) {
  kvdpb::SlowCallsRequest request;
  request.set_limit(limit);
  kvdpb::SlowCallsResponse response;
  KV_RETURN_IF_ERROR(calls_->run_on("SlowCalls", endpoint, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return kvdpb::Activity::NewStub(e.channel)->SlowCalls(&context, request, &response);
  }));
  SlowCallsResponse slow{.header = from_proto(response.header()),
                         .calls = {},
                         .threshold = std::chrono::milliseconds(response.threshold_ms())};
  for (kvdpb::Call& one : *response.mutable_calls()) slow.calls.push_back(from_proto(std::move(one)));
  return slow;
}

Status Client::monitor(std::string_view endpoint, std::string_view key, std::string_view range_end,
                       const std::function<Status(std::vector<AnsweredCall>&&, int64_t)>& take, std::stop_token stop) {
  kvdpb::MonitorRequest request;
  request.set_key(std::string(key));
  request.set_range_end(std::string(range_end));
  Status refused;
  const CallOptions patient{.timeout = kPatience, .stop = stop};
  const Status status = calls_->run_on("Monitor", endpoint, patient, [&](Endpoint& e, grpc::ClientContext& context) {
    const auto reader = kvdpb::Activity::NewStub(e.channel)->Monitor(&context, request);
    kvdpb::MonitorResponse response;
    while (refused.ok() && reader->Read(&response)) {
      std::vector<AnsweredCall> calls;
      for (kvdpb::Call& one : *response.mutable_calls()) calls.push_back(from_proto(std::move(one)));
      refused = take(std::move(calls), response.dropped());
    }
    if (!refused.ok()) context.TryCancel();
    return reader->Finish();
  });
  if (!refused.ok()) return refused;
  return stop.stop_requested() ? Status() : status;
}

Status Client::defragment(std::string_view endpoint, const CallOptions& call) {
  return calls_->run_on("Defragment", endpoint, call, [&](Endpoint& e, grpc::ClientContext& context) {
    pb::DefragmentResponse response;
    return e.maintenance->Defragment(&context, {}, &response);
  });
}

Status Client::snapshot(const std::function<Status(const SnapshotPart&)>& take, const CallOptions& call,
                        std::stop_token stop) {
  CallOptions patient = call;
  if (patient.timeout.count() == 0) patient.timeout = kPatience;
  patient.retry = Retry::kIfSafe;  // `take` must not get a piece twice
  uint64_t received_bytes = 0;
  uint64_t remaining_bytes = 0;
  Status refused;
  Status status = calls_->run("Snapshot", Repeat::kUnsafe, patient, [&](Endpoint& e, grpc::ClientContext& context) {
    const std::stop_callback on_stop(stop, [&context] { context.TryCancel(); });
    const bool chosen =
        std::ranges::any_of(call.metadata, [](const auto& one) { return one.first == kOwnFormat.first; });
    if (!chosen) context.AddMetadata(kOwnFormat.first, kOwnFormat.second);
    const auto reader = e.maintenance->Snapshot(&context, {});
    pb::SnapshotResponse response;
    while (refused.ok() && reader->Read(&response)) {
      received_bytes += response.blob().size();
      remaining_bytes = response.remaining_bytes();
      refused = take({.bytes = response.blob(), .remaining_bytes = remaining_bytes, .version = response.version()});
    }
    if (!refused.ok()) context.TryCancel();
    return reader->Finish();
  });
  if (!refused.ok()) return refused;
  if (stop.stop_requested()) return {Code::kCanceled, "interrupted"};
  if (!status.ok() && received_bytes > 0) {
    return {status.code(), "the stream ended after " + std::to_string(received_bytes) + " bytes, with " +
                               std::to_string(remaining_bytes) + " to come: " + status.text()};
  }
  return status;
}

}  // namespace kv::client
