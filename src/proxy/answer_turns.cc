#include "proxy/answer_turns.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <optional>
#include <utility>

#include "etcdserverpb/rpc.pb.h"
#include "proxy/large_message.h"
#include "server/call/caller_shares.h"
#include "server/call/errors.h"

namespace kv::proxy {
namespace {

using etcdserverpb::RequestOp;
using etcdserverpb::TxnRequest;

// How much stored data the answer to a request may hold, in rising order.
enum class Data : uint8_t { kNone, kSingleKeys, kRanges };

Data data_of(const etcdserverpb::RangeRequest& range) {
  if (range.count_only()) return Data::kNone;
  // A read of the past can be as slow as a range.
  return range.range_end().empty() && range.revision() <= 0 ? Data::kSingleKeys : Data::kRanges;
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
  Waiter(Turn its_turn, std::function<void(Turn)> next) : turn(std::move(its_turn)), then(std::move(next)) {}

  void end(bool has_turn) {
    if (over.exchange(true)) return;
    Turn own = std::move(turn);
    std::exchange(then, nullptr)(has_turn ? std::move(own) : nullptr);
  }

  Turn turn;
  std::function<void(Turn)> then;
  std::atomic<bool> over{false};
  std::optional<std::stop_callback<std::function<void()>>> on_stop{};
};

struct BothTurns {
  Turn of_network;
  Turn of_all;  // only the timer touches it
};

constexpr std::chrono::milliseconds kSharedTurnLasts{250};
using Tick = std::chrono::duration<int64_t, std::ratio<1, 50>>;  // so that the timer seldom wakes

}  // namespace

void wait_for_turn(server::CallTurns& line, const CallContext& call, const std::stop_token& stop,
                   std::function<void(Turn)> then, size_t weight, std::shared_ptr<void> owner) {
  const server::CallTurns::TurnPtr turn = line.make(weight);
  // The second of a pair is destroyed first.
  Turn kept = owner ? std::make_shared<std::pair<std::shared_ptr<void>, Turn>>(std::move(owner), turn) : Turn(turn);
  const auto waiter = std::make_shared<Waiter>(std::move(kept), std::move(then));
  waiter->on_stop.emplace(stop, [weak = std::weak_ptr(waiter)] {
    if (const auto stopped = weak.lock()) stopped->end(false);
  });
  line.line_up(call, turn, [waiter] { waiter->end(true); });
}

void CallerLines::wait(const CallContext& call, const std::stop_token& stop, std::function<void(Turn)> then) {
  const std::shared_ptr<server::CallTurns> line = line_of(server::Caller(call).number());
  wait_for_turn(*line, call, stop, std::move(then), 1, line);
}

std::shared_ptr<server::CallTurns> CallerLines::line_of(uint64_t caller) {
  const std::lock_guard lock(mutex_);
  if (constexpr size_t kLeastSweep = 256; lines_.size() >= std::max(kLeastSweep, 2 * left_by_sweep_)) {
    std::erase_if(lines_, [](const auto& one) { return one.second.use_count() == 1; });
    left_by_sweep_ = lines_.size();
  }
  auto& line = lines_[caller];
  if (!line) line = std::make_shared<server::CallTurns>(calls_);
  return line;
}

void Converter::run(const CallContext& call, const std::stop_token& stop, std::function<void()> work) {
  wait_for_turn(line_, call, stop, [this, work = std::move(work)](const Turn& turn) {
    if (!turn) return work();
    thread_.post([work, turn] { work(); });
  });
}

struct Intake::Wish {
  CallPtr call;
  size_t bytes;
  std::stop_token stop;
  Then then;
  std::optional<std::chrono::steady_clock::time_point> refused_since{};
  std::optional<std::chrono::steady_clock::time_point> waits_for_readers_since{};
};

void Intake::wait(CallPtr call, size_t bytes, std::stop_token stop, Then then) {
  line_up(std::make_shared<Wish>(Wish{std::move(call), bytes, std::move(stop), std::move(then)}));
}

void Intake::line_up(std::shared_ptr<Wish> wish) {
  wait_for_turn(
      line_, *wish->call, wish->stop, [this, wish](Turn turn) { take_turn(wish, std::move(turn)); }, wish->bytes);
}

// Each message that finds room gives the readers its transfer time on a slow network. So a client that reads little or
// nothing holds up the line only briefly. Each wait has a limit of its own too, since shorter messages may pass.
bool Intake::waits_for_readers(const MemoryBudget& budget, Wish& wish) {
  constexpr std::chrono::seconds kLongest{2};
  constexpr size_t kBytesPerMicrosecond = 20;
  const size_t used = budget.used(), eighth = budget.max() / 8;
  const auto now = std::chrono::steady_clock::now();
  const std::lock_guard lock(mutex_);
  if (used + std::min(wish.bytes, eighth) > 5 * eighth) {
    if (!wish.waits_for_readers_since) wish.waits_for_readers_since = now;
    return now < std::min(readers_deadline_, *wish.waits_for_readers_since + kLongest);
  }
  const auto earned = used < 2 * eighth ? kLongest : std::chrono::microseconds(wish.bytes / kBytesPerMicrosecond);
  readers_deadline_ = std::min(std::max(readers_deadline_, now) + earned, now + kLongest);
  return false;
}

// A stream that finds no memory gives its turn up, since a shorter message may fit.
void Intake::take_turn(std::shared_ptr<Wish> wish, Turn turn) {
  using std::chrono::seconds;
  constexpr seconds kModest{5}, kPatience{30};
  constexpr std::chrono::milliseconds kBetweenTries{100}, kTurnLasts{500};
  if (!turn || wish->stop.stop_requested()) return wish->then(server::errors::canceled());
  const auto now = std::chrono::steady_clock::now();
  const auto waited = now - wish->refused_since.value_or(now);
  MemoryBudget* const budget = wish->call->memory;
  // It keeps its turn meanwhile, or the callers with most streams would get all the room that is released.
  if (budget != nullptr && waits_for_readers(*budget, *wish)) {
    timer_.post_at(std::chrono::ceil<Tick>(now), [this, wish, turn]() mutable { take_turn(wish, std::move(turn)); });
    return;
  }
  // At first a long message leaves the last of the memory to shorter ones.
  const bool yields = budget != nullptr && wish->bytes > MemoryBudget::kLeastShare && waited < kModest &&
                      !budget->never_fits(wish->bytes) &&
                      budget->used_for(wish->call->client.get()) + wish->bytes > budget->max() - budget->max() / 8;
  auto room = std::make_shared<Room>(*wish->call);
  const Status drawn = yields ? no_room_for_message() : draw_for_message(budget, room->memory, wish->bytes);
  if (drawn.ok()) {
    room->turn = std::make_shared<Turn>(std::move(turn));
    timer_.post_at(std::chrono::ceil<Tick>(now + kTurnLasts), [weak = std::weak_ptr(room->turn)] {
      if (const auto held = weak.lock()) held->reset();
    });
    return wish->then(std::move(room));
  }
  if (drawn != no_room_for_message() || waited > kPatience) return wish->then(drawn);
  if (!wish->refused_since) wish->refused_since = now;
  timer_.post_at(std::chrono::ceil<Tick>(now + kBetweenTries), [this, wish] { line_up(wish); });
}

AnswerTurns::Line* AnswerTurns::line_of(std::string_view path, const google::protobuf::Message& request) {
  if (path == "/etcdserverpb.KV/Range") {
    const auto& range = static_cast<const etcdserverpb::RangeRequest&>(request);
    if (data_of(range) == Data::kNone) return nullptr;
    if (data_of(range) == Data::kRanges) return range.serializable() ? &serializable_ranges_ : &ranges_;
    return range.serializable() ? &serializable_gets_ : &gets_;
  }
  if (path == "/etcdserverpb.Lease/LeaseLeases" || path == "/v3electionpb.Election/Leader") return &ranges_;
  if (path == "/etcdserverpb.Lease/LeaseTimeToLive")
    return static_cast<const etcdserverpb::LeaseTimeToLiveRequest&>(request).keys() ? &ranges_ : nullptr;
  Data data = Data::kNone;
  if (path == "/etcdserverpb.KV/Put") data = data_as<etcdserverpb::PutRequest>(request);
  if (path == "/etcdserverpb.KV/DeleteRange") data = data_as<etcdserverpb::DeleteRangeRequest>(request);
  if (path == "/etcdserverpb.KV/Txn") data = data_as<TxnRequest>(request);
  return data == Data::kNone ? nullptr : data == Data::kRanges ? &ranges_ : &writes_;
}

void AnswerTurns::wait(Line& line, const CallPtr& call, const std::stop_token& stop, std::function<void(Turn)> then) {
  line.of_networks.wait(*call, stop, [this, &line, call, stop, then = std::move(then)](Turn of_network) mutable {
    if (!of_network) return then(nullptr);
    wait_for_turn(line.of_all, *call, stop, [this, of_network, then = std::move(then)](Turn of_all) mutable {
      if (!of_all) return then(nullptr);
      const auto both = std::make_shared<BothTurns>(BothTurns{std::move(of_network), std::move(of_all)});
      const auto lapse = std::chrono::ceil<Tick>(std::chrono::steady_clock::now() + kSharedTurnLasts);
      timer_.post_at(lapse, [weak = std::weak_ptr(both)] {
        if (const auto held = weak.lock()) held->of_all.reset();
      });
      then(both);
    });
  });
}

}  // namespace kv::proxy
