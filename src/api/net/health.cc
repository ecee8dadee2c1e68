// grpc.health.v1 as two rows of the call table.
#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <unordered_map>
#include <utility>
#include <vector>

#include "api/net/server.h"
#include "base/system/thread.h"
#include "grpc/health/v1/health.pb.h"

namespace kv::api {
namespace {

using grpc::health::v1::HealthCheckRequest;
using grpc::health::v1::HealthCheckResponse;
using Serving = HealthCheckResponse::ServingStatus;

// Checks the server's health a few times a second for the clients that watch it; without watchers there is no thread.
class HealthWatch {
 public:
  explicit HealthWatch(std::function<bool()> serving) : serving_(std::move(serving)) {}

  ~HealthWatch() {
    {
      const std::lock_guard lock(mutex_);
      stopping_ = true;
    }
    changed_.notify_all();
    if (thread_.joinable()) thread_.join();
  }

  Serving status() const { return serving_() ? HealthCheckResponse::SERVING : HealthCheckResponse::NOT_SERVING; }

  void add(std::shared_ptr<ServerStream> stream) {
    const std::lock_guard lock(mutex_);
    const ServerStream* const key = stream.get();
    watchers_[key] = std::move(stream);
    new_.push_back(key);
    if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
    changed_.notify_all();
  }

  void remove(const ServerStream* stream) {
    const std::lock_guard lock(mutex_);
    watchers_.erase(stream);
  }

 private:
  static constexpr auto kPeriod = std::chrono::milliseconds(250);

  void run() {
    name_this_thread("api-health");
    std::unique_lock lock(mutex_);
    Serving told = HealthCheckResponse::UNKNOWN;
    while (!stopping_) {
      HealthCheckResponse response;
      response.set_status(status());
      const std::vector<const ServerStream*> new_ones = std::exchange(new_, {});
      if (std::exchange(told, response.status()) != response.status()) {
        for (const auto& [key, stream] : watchers_) stream->write(response);
      } else {
        for (const ServerStream* const key : new_ones)
          if (const auto found = watchers_.find(key); found != watchers_.end()) found->second->write(response);
      }
      if (watchers_.empty()) {
        changed_.wait(lock);
      } else {
        changed_.wait_for(lock, kPeriod);
      }
    }
  }

  const std::function<bool()> serving_;
  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  std::unordered_map<const ServerStream*, std::shared_ptr<ServerStream>> watchers_;
  std::vector<const ServerStream*> new_;  // those of them that have been told nothing yet
  bool stopping_ = false;
  std::thread thread_;
};

bool known_service(const CallTable& table, const std::string& name) {
  if (name.empty()) return true;
  const std::vector<std::string> services = table.services();
  return std::binary_search(services.begin(), services.end(), name);
}

}  // namespace

void add_health(CallTable& table, std::function<bool()> serving, std::function<Status(const CallContext&)> admit) {
  const auto watch = std::make_shared<HealthWatch>(std::move(serving));

  Row check = unary_row<HealthCheckRequest, HealthCheckResponse>(
      "/grpc.health.v1.Health/Check", Right::kOpen,
      [&table, watch, admit = std::move(admit)](CallPtr call, std::unique_ptr<HealthCheckRequest> request,
                                                Done<HealthCheckResponse> done) {
        if (Status refused = admit ? admit(*call) : Status(); !refused.ok()) return done(std::move(refused), {});
        if (!known_service(table, request->service())) return done({Code::kNotFound, "unknown service"}, {});
        HealthCheckResponse response;
        response.set_status(watch->status());
        done(Status::ok_status(), std::move(response));
      });
  check.reads_only = true;
  table.add(std::move(check));

  table.add(stream_row<HealthCheckRequest, HealthCheckResponse>(
      "/grpc.health.v1.Health/Watch", Kind::kServerStream, Right::kOpen,
      [&table, watch](std::shared_ptr<ServerStream> stream) {
        // The stream holds its callbacks: they hold it by plain pointer, and the watch by shared_ptr while it lasts.
        ServerStream* const raw = stream.get();
        stream->on_request = [&table, watch, weak = std::weak_ptr(stream)](MessagePtr message) {
          const auto self = weak.lock();
          const auto& request = static_cast<const HealthCheckRequest&>(*message);
          if (known_service(table, request.service())) return watch->add(self);
          // The protocol says that a service may appear later. Ours don't, but the stream stays open, as
          // the protocol requires.
          HealthCheckResponse response;
          response.set_status(HealthCheckResponse::SERVICE_UNKNOWN);
          self->write(response);
        };
        stream->on_cancel = [watch, raw] { watch->remove(raw); };
      }));
}

}  // namespace kv::api
