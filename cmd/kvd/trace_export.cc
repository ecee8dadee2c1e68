#include "trace_export.h"

#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>
#include <grpcpp/resource_quota.h>

#include <chrono>
#include <string>
#include <utility>

namespace kvd {
namespace {

// OpenTelemetry's default is 10 s, but what waits at the end delays the daemon's.
constexpr std::chrono::seconds kTimeout{3};
const std::string kMethod = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

// The answer is not read. gRPC would receive all of it and inflate it before it checks its size. Beyond the quota it
// cancels the call.
grpc::ChannelArguments short_answers() {
  grpc::ChannelArguments arguments;
  arguments.SetResourceQuota(grpc::ResourceQuota().Resize(8 << 20));
  arguments.SetInt(GRPC_ARG_HTTP2_BDP_PROBE, 0);
  arguments.SetMaxReceiveMessageSize(64 << 10);
  arguments.SetInt(GRPC_ARG_ENABLE_PER_MESSAGE_DECOMPRESSION, 0);
  return arguments;
}

class Collector {
 public:
  explicit Collector(const std::string& address)
      : stub_(grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), short_answers())) {}

  // Called by the tracer's thread alone.
  kv::Status send(const std::string& request) {
    const grpc::Slice slice(request);
    const grpc::ByteBuffer message(&slice, 1);
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + kTimeout);
    grpc::CompletionQueue queue;
    const auto call = stub_.PrepareUnaryCall(&context, kMethod, message, &queue);
    call->StartCall();
    grpc::ByteBuffer answer;
    grpc::Status status;
    call->Finish(&answer, &status, nullptr);
    void* tag = nullptr;
    bool ok = false;
    queue.Next(&tag, &ok);
    if (status.ok()) return {};
    return {kv::Code::kUnavailable, status.error_message()};
  }

 private:
  grpc::GenericStub stub_;
};

}  // namespace

std::unique_ptr<kv::api::Tracer> start_tracing(const TracingSetup& setup) {
  if (setup.address.empty()) return nullptr;
  return std::make_unique<kv::api::Tracer>(kv::api::Tracer::Options{.service_name = setup.service_name,
                                                                    .instance_id = setup.instance_id,
                                                                    .version = KVD_VERSION,
                                                                    .sampled_per_million = setup.sampled_per_million},
                                           [collector = std::make_shared<Collector>(setup.address)](
                                               const std::string& request) { return collector->send(request); });
}

}  // namespace kvd
