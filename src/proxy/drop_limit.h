// A call that is dropped before its answer costs its client nothing. At the proxy it keeps a place on a connection to a
// member for seconds (upstream/lane.h). So a flood of them would take all files, and the upstream's whole thread.
//
// Drops make a debt, which is paid off at a fixed rate. While it is high, the networks that drop more than ten calls a
// second wait in a line with few turns. Calls that are dropped there never reach the upstream. Other networks notice
// nothing.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <stop_token>

#include "client/connection/loop.h"
#include "server/call/call.h"
#include "server/call/call_turns.h"

namespace kv::proxy {

// Any thread.
class DropLimit {
 public:
  // Destroy it at the call's first answer, and before the DropLimit. A stop until then counts as a drop.
  using Ticket = std::shared_ptr<void>;

  DropLimit();

  // Calls `then` once, now or on another thread: with the ticket, or with null when `stop` is requested first.
  void admit(const CallContext& call, const std::stop_token& stop, std::function<void(Ticket)> then);

 private:
  using Time = std::chrono::steady_clock::time_point;
  class Admitted;

  void count_drop(std::atomic<Time>& of_network);

  std::atomic<Time> paid_at_{};
  std::array<std::atomic<Time>, 4096> paid_at_by_network_{};  // their own debts; by a salted hash
  server::CallTurns line_;
  client::Loop timer_{"kvd-proxy-drops"};
};

}  // namespace kv::proxy
