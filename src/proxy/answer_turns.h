// gRPC receives a whole answer before the proxy can count it. So only a limited number of calls that may have long
// answers are under way at the members. The others wait here, where networks take turns, and so do their connections.
//
// There are three lines, so that neither a get of one key nor a write waits behind ranges.
#pragma once

#include <google/protobuf/message.h>

#include <cstddef>
#include <functional>
#include <memory>
#include <stop_token>
#include <string_view>

#include "server/call/call.h"
#include "server/call/call_turns.h"

namespace kv::proxy {

// All methods: any thread.
class AnswerTurns {
 public:
  // The turn ends when its last copy is destroyed. That must happen before the AnswerTurns is.
  using Turn = server::CallTurns::TurnPtr;

  // `calls`: how many of each line may be under way.
  explicit AnswerTurns(size_t calls) : gets_(calls), ranges_(calls), writes_(calls) {}

  // The line for this request of the method at `path`. Null: its answer is short, or it may wait for long.
  server::CallTurns* line_of(std::string_view path, const google::protobuf::Message& request);

  // Calls `then` once, now or on another thread: with the turn, or with null when `stop` is requested first.
  static void wait(server::CallTurns& line, const CallContext& call, const std::stop_token& stop,
                   std::function<void(Turn)> then);

 private:
  server::CallTurns gets_, ranges_, writes_;
};

}  // namespace kv::proxy
