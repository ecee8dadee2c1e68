// An answer for which there is no memory is refused. So only a limited number of calls that may have long answers are
// under way at the members. The others wait here, where networks take turns, and so do their connections.
//
// A call needs two turns. It keeps that of its network until it is answered. It keeps the one that all networks share
// only briefly, because a caller can make its calls wait at a member for as long as it likes.
#pragma once

#include <google/protobuf/message.h>

#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>

#include "client/connection/loop.h"
#include "server/call/call.h"
#include "server/call/call_turns.h"

namespace kv::proxy {

// A turn ends when its last copy is destroyed. That must happen before its line is.
using Turn = std::shared_ptr<void>;

// Calls `then` once, now or on another thread: with the turn, or with null when `stop` is requested first.
// `owner` is kept until the turn has ended.
void wait_for_turn(server::CallTurns& line, const CallContext& call, const std::stop_token& stop,
                   std::function<void(Turn)> then, size_t weight = 1, std::shared_ptr<void> owner = nullptr);

// A line for each caller that has calls. With a fixed number of lines, a caller could stop those that share its own.
// Any thread.
class CallerLines {
 public:
  // `calls`: how many each caller may have under way.
  explicit CallerLines(size_t calls) : calls_(calls) {}

  // As wait_for_turn().
  void wait(const CallContext& call, const std::stop_token& stop, std::function<void(Turn)> then);

 private:
  std::shared_ptr<server::CallTurns> line_of(uint64_t caller);

  const size_t calls_;
  std::mutex mutex_;                                              // guards all below
  std::map<uint64_t, std::shared_ptr<server::CallTurns>> lines_;  // each turn shares its line
  size_t left_by_sweep_ = 0;                                      // when the unused lines were last removed
};

// A thread that converts long answers, at which callers take turns.
class Converter {
 public:
  explicit Converter(std::string name) : thread_(std::move(name)) {}

  // Runs `work` on that thread. If `stop` is requested first, it runs on the thread that requests it. Any thread.
  void run(const CallContext& call, const std::stop_token& stop, std::function<void()> work);

 private:
  server::CallTurns line_{1};
  client::Loop thread_;
};

// Decides when a stream may receive a long message whose size it knows (exchange.h). Callers take
// turns, and only a limited number of bytes is on its way.
//
// When memory is short, the front end closes the connections that hold most (api/net/relief.h). So messages stay at the
// member before that point, as long as clients read the earlier ones fast enough.
class Intake {
 public:
  explicit Intake(size_t bytes) : line_(bytes) {}

  // The message's turn and memory. Destroy it before the Intake and the call.
  struct Room {
    explicit Room(const CallContext& call) : memory(call.memory, call.client) {}
    std::shared_ptr<Turn> turn;  // lapses after a while, because its member may hang
    DrawnMemory memory;          // released first, so that the next turn finds it
  };
  using Then = std::function<void(Result<std::shared_ptr<Room>>)>;
  // Calls `then` once, now or on another thread. An error must end the stream. Any thread.
  void wait(CallPtr call, size_t bytes, std::stop_token stop, Then then);

 private:
  struct Wish;
  void line_up(std::shared_ptr<Wish> wish);
  void take_turn(std::shared_ptr<Wish> wish, Turn turn);
  bool waits_for_readers(const MemoryBudget& budget, Wish& wish);

  server::CallTurns line_;
  std::mutex mutex_;  // guards the next
  std::chrono::steady_clock::time_point readers_deadline_;
  client::Loop timer_{"kvd-proxy-room"};
};

// All methods: any thread.
class AnswerTurns {
 public:
  // For calls of one kind.
  struct Line {
    explicit Line(size_t calls) : of_networks(calls), of_all(calls) {}

    CallerLines of_networks;
    server::CallTurns of_all;
  };

  // `calls`: how many of each kind may be under way.
  explicit AnswerTurns(size_t calls)
      : gets_(calls), serializable_gets_(calls), ranges_(calls), serializable_ranges_(calls), writes_(calls) {}

  // The line for this request of the method at `path`. Null: its answer is short, or it may wait for long.
  Line* line_of(std::string_view path, const google::protobuf::Message& request);

  bool is_for_ranges(const Line* line) const { return line == &ranges_ || line == &serializable_ranges_; }

  // Calls `then` once, now or on another thread: with the turn, or with null when `stop` is requested first.
  void wait(Line& line, const CallPtr& call, const std::stop_token& stop, std::function<void(Turn)> then);

 private:
  // Neither a get nor a write waits behind ranges, and serializable reads go on without a quorum.
  Line gets_, serializable_gets_, ranges_, serializable_ranges_, writes_;
  client::Loop timer_{"kvd-proxy-turns"};
};

}  // namespace kv::proxy
