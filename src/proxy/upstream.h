// The cluster behind the proxy, for calls of any method, as bytes. It uses the client library's endpoints: so it stays
// with one member while that works, moves on when it fails, and sends no write twice.
//
// The proxy's clients share its connections, so no client may make a member close one. A member does that when 1,000
// calls are reset in a second. So a connection has far fewer places for calls, and a call that was reset keeps its
// place a while longer. More connections are opened as needed.
//
// gRPC receives whole messages before the proxy can count them. So kvd tells the size of a long answer first
// (api/net/wire/announcement.h). etcd does not, so calls that read ranges also have a quota in gRPC. Beyond it gRPC
// cancels some of them, which it picks at random.
#pragma once

#include <google/protobuf/message.h>

#include <chrono>
#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "client/connection/options.h"
#include "server/call/call_turns.h"

namespace kv::client {
struct Endpoint;
class Loop;
class Poller;
}  // namespace kv::client

namespace kv::proxy {

class Upstream {
 public:
  // Connects to nothing yet. The quota and the windows depend on `budget_bytes`. Errors as client::Client::create().
  static Result<std::unique_ptr<Upstream>> create(client::ClientOptions options, size_t budget_bytes);
  // All calls must be over, or are answered with Canceled.
  ~Upstream();

  struct Request {
    std::string path;  // "/etcdserverpb.KV/Range"
    std::string bytes;
    client::Metadata metadata{};
    std::chrono::milliseconds timeout{0};  // 0: none
    std::stop_token stop{};
    bool reads_only = false;   // may be sent again
    bool waits = false;        // perhaps for long: such calls have connections of their own
    bool may_be_long = false;  // its answer may have any size
    bool has_ranges = false;   // such a call that is a read of ranges: it is under the quota
    // Asked before an answer of that many bytes is received, or else before it is copied. An error takes the answer's
    // place. Any thread, but never during or after `answered`. May be null.
    std::function<Status(size_t bytes)> room_for_answer{};
    // Runs the work that copies a huge answer and calls `answered`, so that other calls don't wait for it. May be null.
    std::function<void(std::function<void()>)> run_long{};
  };
  // Called once, on any thread.
  using Answered = std::function<void(const Status& status, std::string response)>;
  void call(Request request, Answered answered);

  // A member for a stream. Streams have connections of their own, because members limit how many calls one may carry:
  // `place` is the stream's place on it, and is kept while the stream lasts.
  struct ForStream {
    client::Endpoint* endpoint = nullptr;
    std::shared_ptr<void> place{};
  };
  // Waits for a member, on the loop's thread. A stream that was opened at `since`, before the last wait failed, fails
  // with it: so a line of streams does not wait one after the other.
  //
  // gRPC reads ahead for backups only. What it has read waits outside the budget, for as long as the client reads
  // nothing.
  Result<ForStream> endpoint_for(std::string_view path, std::chrono::steady_clock::time_point since);
  // Gives up the place of a call that has ended with `status`. If that says that the member at `endpoint` is cut off
  // from the others, the next calls go elsewhere. `endpoint` may be null.
  void leave(std::shared_ptr<void> place, const client::Endpoint* endpoint, const Status& status);
  client::Poller& poller() { return *poller_; }
  // At which the callers of new streams take turns, before they come to the loop.
  server::CallTurns& stream_turns() { return stream_turns_; }
  // Where work may wait for a connection.
  client::Loop& loop() { return *loop_; }

 private:
  struct Connection;
  struct Exchange;
  using Connections = std::vector<std::shared_ptr<Connection>>;

  Upstream(client::ClientOptions options, size_t budget_bytes);
  // A connection with a free place, and with room for a request of that size. The place is taken while the pointer or a
  // copy of it lives.
  Result<std::shared_ptr<Connection>> take_place(Connections& among, size_t request_bytes = 0);

  const client::ClientOptions options_;
  const std::shared_ptr<const grpc::ResourceQuota> range_quota_;
  const size_t stream_window_bytes_;
  server::CallTurns stream_turns_{1};
  const std::shared_ptr<client::Poller> poller_;
  const std::shared_ptr<client::Loop> loop_;

  std::mutex mutex_;  // guards the next six
  Connections for_calls_{};
  Connections for_waiting_calls_{};
  Connections for_ranges_{};
  Connections for_streams_{};
  Connections for_backups_{};
  bool stopped_ = false;

  // When no member could be reached, and why. The loop's own.
  std::chrono::steady_clock::time_point failed_at_{};
  Status failure_{};
};

}  // namespace kv::proxy
