#include "proxy/answer_turns.h"

#include <algorithm>
#include <atomic>
#include <optional>
#include <utility>

#include "etcdserverpb/rpc.pb.h"

namespace kv::proxy {
namespace {

using etcdserverpb::RequestOp;
using etcdserverpb::TxnRequest;

// How much stored data the answer to a request may hold, in rising order.
enum class Data : uint8_t { kNone, kSingleKeys, kRanges };

Data data_of(const etcdserverpb::RangeRequest& range) {
  if (range.count_only()) return Data::kNone;
  return range.range_end().empty() ? Data::kSingleKeys : Data::kRanges;
}

Data data_of(const etcdserverpb::PutRequest& put) { return put.prev_kv() ? Data::kSingleKeys : Data::kNone; }

Data data_of(const etcdserverpb::DeleteRangeRequest& deletion) {
  if (!deletion.prev_kv()) return Data::kNone;
  return deletion.range_end().empty() ? Data::kSingleKeys : Data::kRanges;
}

Data data_of(const TxnRequest& txn) {
  Data most = Data::kNone;
  for (const auto* const branch : {&txn.success(), &txn.failure()}) {
    for (const RequestOp& op : *branch) {
      if (op.has_request_range()) most = std::max(most, data_of(op.request_range()));
      if (op.has_request_put()) most = std::max(most, data_of(op.request_put()));
      if (op.has_request_delete_range()) most = std::max(most, data_of(op.request_delete_range()));
      if (op.has_request_txn()) most = std::max(most, data_of(op.request_txn()));
    }
  }
  return most;
}

template <typename Request>
Data data_as(const google::protobuf::Message& request) {
  return data_of(static_cast<const Request&>(request));
}

// The line holds only weak pointers. So a waiter and its turn hold each other, until the wait is over.
struct Waiter {
  void end(bool has_turn) {
    if (over.exchange(true)) return;
    AnswerTurns::Turn own = std::move(turn);
    std::exchange(then, nullptr)(has_turn ? std::move(own) : nullptr);
  }

  AnswerTurns::Turn turn;
  std::function<void(AnswerTurns::Turn)> then;
  std::atomic<bool> over{false};
  std::optional<std::stop_callback<std::function<void()>>> on_stop{};
};

}  // namespace

server::CallTurns* AnswerTurns::line_of(std::string_view path, const google::protobuf::Message& request) {
  if (path == "/etcdserverpb.Lease/LeaseLeases") return &ranges_;
  if (path == "/etcdserverpb.Lease/LeaseTimeToLive")
    return static_cast<const etcdserverpb::LeaseTimeToLiveRequest&>(request).keys() ? &ranges_ : nullptr;
  if (path == "/v3electionpb.Election/Leader") return &ranges_;
  const bool reads = path == "/etcdserverpb.KV/Range";
  Data data = reads ? data_as<etcdserverpb::RangeRequest>(request) : Data::kNone;
  if (path == "/etcdserverpb.KV/Put") data = data_as<etcdserverpb::PutRequest>(request);
  if (path == "/etcdserverpb.KV/DeleteRange") data = data_as<etcdserverpb::DeleteRangeRequest>(request);
  if (path == "/etcdserverpb.KV/Txn") data = data_as<TxnRequest>(request);
  if (data == Data::kNone) return nullptr;
  if (data == Data::kRanges) return &ranges_;
  return reads ? &gets_ : &writes_;
}

void AnswerTurns::wait(server::CallTurns& line, const CallContext& call, const std::stop_token& stop,
                       std::function<void(Turn)> then) {
  const Turn turn = line.make(1);
  const auto waiter = std::make_shared<Waiter>(turn, std::move(then));
  waiter->on_stop.emplace(stop, [weak = std::weak_ptr(waiter)] {
    if (const auto stopped = weak.lock()) stopped->end(false);
  });
  line.line_up(call, turn, [waiter] { waiter->end(true); });
}

}  // namespace kv::proxy
