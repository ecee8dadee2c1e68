// The call table: every call that kvd serves is one row. Front ends are codecs over it: gRPC reads a row with protobuf,
// the JSON gateway reads the same row with JSON; authorisation and metrics wrap the row once. A new call is one row and
// one handler, and a row without a stated right does not compile.
#pragma once

#include <google/protobuf/message.h>

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "api/activity.h"
#include "server/call/gate.h"

namespace kv::api {

enum class Kind : uint8_t { kUnary, kServerStream, kClientStream, kBidi };

using kv::Right;  // what a caller must hold

using MessagePtr = std::unique_ptr<google::protobuf::Message>;

// What a stream handler gets from the front end. Bound to one call; both sides keep it alive while they use it. The
// handler sends through it from any thread; the front end calls the two callbacks on its I/O thread, one at a time.
class ServerStream {
 public:
  virtual ~ServerStream() = default;
  virtual const CallPtr& call() const = 0;

  // As in kv::Sink.
  virtual bool write(const google::protobuf::Message& response) = 0;
  // Like Sink::write_encoded. `prototype` is of the row's response type. A codec that sends protobuf's own bytes
  // overrides it; for all others the message is parsed.
  virtual bool write_encoded(const google::protobuf::Message& prototype, std::string_view own,
                             std::shared_ptr<const void> owner, std::string_view shared);
  virtual bool sends_encoded() const { return false; }
  virtual bool compresses() const { return false; }
  virtual void finish(Status status) = 0;
  virtual size_t queued_bytes() const = 0;
  virtual void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) = 0;

  // Set by the handler before it returns from starting. A request is the row's request type.
  std::function<void(MessagePtr)> on_request;
  std::function<void()> on_half_close;  // the client will send no more
  // The call has ended, and not by the handler's finish(): the client is gone, the deadline has passed, or a response
  // could not be sent. Nothing more arrives.
  std::function<void()> on_cancel;
  // Backpressure on the client: no further on_request until resume_reading(). Any thread.
  virtual void pause_reading() = 0;
  virtual void resume_reading() = 0;
};

using UnaryDone = absl::AnyInvocable<void(Status, const google::protobuf::Message* response)>;

struct Row {
  std::string path;  // "/etcdserverpb.KV/Put"
  Kind kind = Kind::kUnary;
  Right right;
  // The call never changes anything, so it does no harm to carry it out twice (outcome.h). False is the safe value: the
  // call then counts as a write.
  bool reads_only = false;
  // A stream that keeps its own queue very short. It never waits for other streams of its connection, which behind a
  // proxy are those of other clients.
  bool short_queue = false;
  // A stream whose long responses are never converted on the writer's thread, not even when the budget is full. So
  // nothing slows that writer down, and it must limit its own copies.
  bool converts_apart = false;
  // The gate that the handler asks first, see CallTable. A codec may ask it before it parses a request, so that nothing
  // is parsed for callers without the right to call.
  Gate* gate = nullptr;
  // Set by the table for calls that need no login. The front end's own limit applies too.
  size_t max_request_bytes = SIZE_MAX;
  // Set by the table: where a front end reports the calls that have ended.
  Activity* activity = nullptr;
  Deed deed = Deed::kOther;
  // For a right that depends on the request (Alarm: every user may list, only root may disarm). Unary rows only.
  std::function<Right(const google::protobuf::Message&)> right_for = {};
  const google::protobuf::Message* request_prototype = nullptr;  // default instances: New() makes one
  const google::protobuf::Message* response_prototype = nullptr;
  // Unary. The handler owns the request. `done` is called exactly once, from any thread.
  std::function<void(CallPtr, MessagePtr request, UnaryDone done)> unary = {};
  // All streaming kinds: the request of a server stream arrives through on_request, followed by on_half_close.
  std::function<void(std::shared_ptr<ServerStream>)> stream = {};
};

class CallTable {
 public:
  // `gate` wraps every row that is added, so that it is guarded in every front end. The gate must outlive the table.
  // Without a gate (in tests that have no member) every caller may do everything.
  explicit CallTable(Gate* gate) : gate_(gate) {}

  // KV_CHECKs that the path is new.
  void add(Row row);
  // The row of "/package.Service/Method"; null when there is none. The pointer lives as long as the table.
  const Row* find(std::string_view path) const;
  const std::vector<std::unique_ptr<Row>>& rows() const { return rows_; }
  const Gate* gate() const { return gate_; }  // may be null
  Activity& activity() const { return *activity_; }
  // "package.Service" of all rows, sorted, without duplicates (for reflection).
  std::vector<std::string> services() const;

 private:
  Gate* const gate_;
  const std::shared_ptr<Activity> activity_ = std::make_shared<Activity>();
  std::vector<std::unique_ptr<Row>> rows_;
  std::unordered_map<std::string_view, const Row*> by_path_;  // keys point into rows_
};

// The row of a unary call: everything else follows from Request and Response.
template <typename Request, typename Response>
Row unary_row(std::string path, Right right,
              std::function<void(CallPtr, std::unique_ptr<Request>, Done<Response>)> handler) {
  Row row{.path = std::move(path), .kind = Kind::kUnary, .right = right};
  row.request_prototype = &Request::default_instance();
  row.response_prototype = &Response::default_instance();
  row.unary = [handler = std::move(handler)](CallPtr call, MessagePtr request, UnaryDone done) {
    handler(
        std::move(call), std::unique_ptr<Request>(static_cast<Request*>(request.release())),
        [done = std::move(done)](Status status, Response&& response) mutable { done(std::move(status), &response); });
  };
  return row;
}

template <typename Request, typename Response>
Row stream_row(std::string path, Kind kind, Right right, std::function<void(std::shared_ptr<ServerStream>)> handler) {
  Row row{.path = std::move(path), .kind = kind, .right = right};
  row.request_prototype = &Request::default_instance();
  row.response_prototype = &Response::default_instance();
  row.stream = std::move(handler);
  return row;
}

}  // namespace kv::api
