// Decides when the commands of this member's clients leave for the log, so that the queues behind it stay short.
//
// The log is one line. Whatever is in it, or on a link between members, delays all that follows: heartbeats, reads, the
// end of a lease. So a command waits here, where it delays no other and can still be dropped, until there is room for
// it.
//
// - The window is as large as what was applied in the last `span_ms`, plus `min_window_bytes`. By Little's law a
// command
//   then stays under way for about that long, however slow the links or disks are. While they keep up, the window
//   doubles with each round trip, as in TCP's slow start.
// - Short and long commands have a queue and a window each. So a flood of large values delays small writes only by what
//   is under way. Commands that overtake each other are concurrent: neither has been answered. A command that its
//   client has given up never leaves, so it can't follow that client's next one.
// - While commands have to wait, callers take turns (ProposalQueue::reorder).
//
// Owned by the engine's thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "raft/types.h"
#include "server/call/pending_calls.h"
#include "server/replica/proposal_queue.h"

namespace kv::server {

// kLast: the command overtakes none that waits. It needs a call.
enum class Order : uint8_t { kAny, kLast };

class PacedProposals {
 public:
  struct Options {
    size_t max_short_bytes = 16 << 10;  // a larger command is long
    size_t min_window_bytes = 256 << 10;
    // For both queues together. A queue that has nothing under way may exceed it by one entry.
    size_t max_window_bytes = 16 << 20;
    int64_t span_ms = 1000;
  };
  // How many commands of each queue are in a batch.
  struct Joined {
    size_t short_commands = 0;
    size_t long_commands = 0;

    bool empty() const { return short_commands == 0 && long_commands == 0; }
  };

  PacedProposals(const Options& options, const PendingCalls& calls);

  // Whether a command waits, and its window has room.
  bool may_go() const;

  // The rest is as in ProposalQueue. join() takes commands only where the window has room.
  void add(std::string&& command, uint64_t call, int64_t now_ms, int64_t expires_ms, Order order = Order::kAny);
  Joined join(std::string& batch, size_t max_bytes, int64_t now_ms);
  void proposed(Joined joined, raft::Term term, ProposalQueue::Kept kept);
  bool term_applied(raft::Term term);
  std::vector<uint64_t> state_replaced(raft::Term term);
  void forget_answered(int64_t now_ms);
  void expire(int64_t now_ms);
  std::vector<uint64_t> take_abandoned();

 private:
  struct Lane {
    explicit Lane(const PendingCalls& calls) : queue(calls) {}

    ProposalQueue queue;
    std::deque<std::pair<int64_t, size_t>> applied;  // in the last span: when, and how many bytes
    size_t applied_bytes = 0;                        // their sum
    bool held_back = false;                          // commands have had to wait since the queue was last empty
  };
  struct Last {
    std::string command;
    uint64_t call = 0;
    int64_t expires_ms = 0;
  };
  static constexpr size_t kShort = 0;
  static constexpr size_t kLong = 1;

  size_t room(const Lane& lane) const;  // in bytes; one command may exceed it
  size_t join(Lane& lane, std::string& batch, size_t max_bytes, int64_t now_ms);
  void release_last();
  void forget_old_span(Lane& lane, int64_t now_ms) const;

  const Options options_;
  std::array<Lane, 2> lanes_;
  std::deque<Last> last_;  // of Order::kLast, until the earlier commands have left
};

}  // namespace kv::server
