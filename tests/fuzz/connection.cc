#include "fuzz/connection.h"

#include <algorithm>
#include <cstring>
#include <deque>
#include <future>
#include <memory>
#include <thread>
#include <utility>

#include "api/json/gateway.h"
#include "api/net/connection.h"
#include "api/net/core.h"
#include "api/net/io/io_thread.h"
#include "base/check.h"
#include "conformance/grpc/test_service.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::fuzz {
namespace {

using namespace etcdserverpb;

// Several times HTTP/2's first window.
constexpr uint64_t kMaxAnswerBytes = 300'000;

std::string answer_of(int64_t wanted_bytes) {
  return std::string(static_cast<uint64_t>(wanted_bytes) % kMaxAnswerBytes, 'a');
}

class MemorySocket final : public api::Socket {
 public:
  MemorySocket(api::IoThread& thread, test::Later& later, std::vector<std::string> pieces, size_t slowness,
               std::promise<void> gone)
      : thread_(thread),
        later_(later),
        pieces_(pieces.begin(), pieces.end()),
        slowness_(slowness),
        gone_(std::move(gone)) {}
  ~MemorySocket() override { gone_.set_value(); }

  api::Transfer read(char* into, size_t room) override {
    if (pieces_.empty()) return {.state = api::Transfer::State::kClosed};
    std::string& first = pieces_.front();
    const size_t n = std::min(room, first.size());
    std::memcpy(into, first.data(), n);
    first.erase(0, n);
    if (first.empty()) pieces_.pop_front();
    pauses_ = n == 0;
    return {
        .bytes = n, .state = n > 0 ? api::Transfer::State::kOk : api::Transfer::State::kWouldBlock, .more = n == room};
  }
  api::Transfer write(const char*, size_t size) override {
    if (slowness_ == 0) return {.bytes = size};
    if (--slowness_ % 4 != 0) return {.state = api::Transfer::State::kWouldBlock};
    return {.bytes = std::min(size, 1 + slowness_ * slowness_)};
  }
  void wait_readable(Ready ready) override {
    if (!pauses_) return thread_.post(std::move(ready));
    later_.run(
        {}, [&thread = thread_, ready = std::make_shared<Ready>(std::move(ready))] { thread.post(std::move(*ready)); });
  }
  void wait_writable(Ready ready) override { thread_.post(std::move(ready)); }
  void shutdown_write() override {}
  void close() override { pieces_.clear(); }
  const std::string& peer() const override { return peer_; }

 private:
  api::IoThread& thread_;
  test::Later& later_;
  std::deque<std::string> pieces_;
  bool pauses_ = false;
  size_t slowness_;
  std::promise<void> gone_;
  const std::string peer_ = "192.0.2.1:51234";
};

// Lives as long as the process.
class Server {
 public:
  static Server& get() {
    static auto* const server = new Server();
    return *server;
  }

  void talk(std::vector<std::string> pieces, size_t slowness) {
    std::promise<void> promise;
    std::future<void> gone = promise.get_future();
    auto socket = std::make_unique<MemorySocket>(*thread_, later_, std::move(pieces), slowness, std::move(promise));
    thread_->post([this, socket = std::move(socket)]() mutable {
      api::Connection::start(core_, *thread_, std::move(socket), Origin());
    });
    gone.wait();
    // If this never ends, libFuzzer reports a timeout.
    while (core_->memory.used() != 0) std::this_thread::yield();
  }

 private:
  Server() {
    add_unary_calls();
    add_watch();
    std::vector<api::Route> routes = api::gateway_routes(table_, {});
    routes.push_back({"", "/echo/*", [](std::shared_ptr<api::HttpRequest> request, auto reply) {
                        KV_CHECK(request->headers.size() <= 2048, "a head has a limit");
                        reply({.body = request->path + request->query + request->body});
                      }});
    api::ServerOptions options;
    options.max_request_bytes = 64 << 10;
    options.max_queued_bytes = 1 << 20;
    options.header_timeout_ms = options.body_timeout_ms = options.stall_timeout_ms = 10;
    core_ = std::make_shared<api::ServerCore>(options, table_, std::move(routes));
    thread_ = std::make_shared<api::IoThread>("api-io-fuzz", core_);
    thread_->start();
  }

  void add_unary_calls() {
    table_.add(api::unary_row<TxnRequest, TxnResponse>(
        "/etcdserverpb.KV/Txn", Right::kOpen,
        [](CallPtr, std::unique_ptr<TxnRequest>, Done<TxnResponse> done) { done(Status(), TxnResponse()); }));
    table_.add(api::unary_row<RangeRequest, RangeResponse>(
        "/etcdserverpb.KV/Range", Right::kOpen,
        [](CallPtr, std::unique_ptr<RangeRequest> request, Done<RangeResponse> done) {
          RangeResponse response;
          response.add_kvs()->set_value(answer_of(request->limit()));
          // An error's text may hold any bytes of a request.
          done(request->count_only() ? Status(Code::kNotFound, request->key()) : Status(), std::move(response));
        }));
    table_.add(api::unary_row<PutRequest, PutResponse>(
        "/etcdserverpb.KV/Put", Right::kOpen,
        [this](CallPtr, std::unique_ptr<PutRequest> request, Done<PutResponse> done) {
          later_.run({}, [bytes = request->lease(), done = std::make_shared<Done<PutResponse>>(std::move(done))] {
            PutResponse response;
            response.mutable_prev_kv()->set_value(answer_of(bytes));
            (*done)(Status(), std::move(response));
          });
        }));
  }

  // Over HTTP/1.1 it is a WebSocket, or a stream of JSON.
  void add_watch() {
    table_.add(api::stream_row<WatchRequest, WatchResponse>(
        "/etcdserverpb.Watch/Watch", api::Kind::kBidi, Right::kOpen, [this](std::shared_ptr<api::ServerStream> stream) {
          stream->on_request = [this, weak = std::weak_ptr(stream)](api::MessagePtr message) {
            const auto& request = static_cast<const WatchRequest&>(*message);
            const auto send = [weak, bytes = request.create_request().start_revision()] {
              WatchResponse response;
              response.add_events()->mutable_kv()->set_value(answer_of(bytes));
              if (const auto alive = weak.lock()) alive->write(response);
            };
            if (request.has_cancel_request()) return weak.lock()->finish({Code::kAborted, "cancelled"});
            send();
            if (request.create_request().prev_kv()) later_.run({}, send);
            if (request.create_request().fragment()) weak.lock()->on_drained(0, send);
          };
          api::ServerStream& raw = *stream;
          raw.on_half_close = [stream = std::move(stream)] { stream->finish(Status()); };
        }));
  }

  test::Later later_;
  api::CallTable table_{nullptr};
  std::shared_ptr<api::ServerCore> core_;
  std::shared_ptr<api::IoThread> thread_;
};

}  // namespace

void talk(std::vector<std::string> pieces, size_t slowness) { Server::get().talk(std::move(pieces), slowness); }

}  // namespace kv::fuzz
