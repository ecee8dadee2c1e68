// A unary call: one object from its head to its last byte, shared by the stream and the handler that works on it.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "api/net/grpc_call.h"

namespace kv::api {

class GrpcUnaryCall final : public CallContext, public GrpcCall, public std::enable_shared_from_this<GrpcUnaryCall> {
 public:
  GrpcUnaryCall(const Origin& origin, ParseThread& parser)
      : GrpcCall(origin), parser_(parser), request_timeout_ms_(origin.request_timeout_ms) {}

  // Keeps this object alive until on_closed(). `self` is this.
  void keep(std::shared_ptr<GrpcUnaryCall> self) { self_ = std::move(self); }

  // Posted work usually makes the answer to a read: it is held back while too much already waits for this client.
  void post(absl::AnyInvocable<void()> work) override;
  bool may_go_on() const override;
  void begin_long_read(absl::AnyInvocable<void()> work) override;

  void on_start() override;
  void on_data(std::string_view bytes) override;
  void on_end() override;
  void on_stop() override;
  std::shared_ptr<void> on_closed() override;
  std::pair<size_t, Next> produce(char* into, size_t room) override;

 private:
  class Finisher;

  void on_timer() override;
  // Any thread, once: serialises, and hands over to the I/O thread.
  void finish(Status status, const google::protobuf::Message* response);
  // On the I/O thread: sends what finish() made, unless the call has been answered or has ended.
  void deliver();
  void refuse(const Status& status);
  // Sets what the request counts for its connection. False: that is too much, and the call was refused.
  [[nodiscard]] bool hold(size_t bytes);
  Http2Session::Work work() const {
    return method_.row->reads_only ? Http2Session::Work::kRead : Http2Session::Work::kWrite;
  }
  // The steps of a complete request, until one of them refuses it. While authentication is on, nothing that a caller
  // sends is parsed before the gate has admitted the caller.
  void wait_for_room();
  void ask_gate();
  void read_request();
  void read_apart(bool is_costly);
  // Any thread. A request with more than `max_fields` is put in the line of the costly ones.
  void read_now(size_t max_fields);
  void hand_over();  // any thread

  // A message as it arrived.
  struct Unread {
    bool compressed;
    std::string payload;
  };

  ParseThread& parser_;  // the ServerCore's, see GrpcCall::thread()
  const int64_t request_timeout_ms_;
  std::shared_ptr<GrpcUnaryCall> self_;

  // Owned by the I/O thread until hand_over(). One of the two is set when the message is complete.
  MessagePtr request_;
  std::optional<Unread> unread_;
  bool request_ended_ = false;
  bool waits_for_room_ = false;
  size_t parsed_bytes_ = 0;  // of a message that was parsed at once
  size_t held_request_bytes_ = 0;
  uint64_t parse_ticket_ = 0;
  bool answered_ = false;
  size_t sent_bytes_ = 0;

  // Owned by the finisher until it posts deliver(), and then by the I/O thread.
  Status status_;
  FrameBytes frame_;
};

}  // namespace kv::api
