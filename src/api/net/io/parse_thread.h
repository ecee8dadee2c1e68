// Parses large requests on its own thread. A transaction of a megabyte of empty operations takes 35 MB and a quarter of
// a second to parse: the I/O threads must not wait for that, and no two requests may take that memory at the same time.
//
// Connections take turns, by their users, networks and hosts. Those that have proved a user get every second turn. A
// turn is one long request, or as many short ones as fit into a millisecond.
//
// A kilobyte of gzip can hold such a transaction. So requests with very many fields wait in lines of their own, which
// get half of the time at most while others wait.
#pragma once

#include <absl/functional/any_invocable.h>

#include <array>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "accept/by_origin.h"
#include "base/memory_budget.h"
#include "base/status.h"

namespace kv::api {

// Whether a request may be parsed that will take about `parsed_bytes`. Up to 16 MiB it always may, which is enough for
// a transaction of 30,000 operations. A larger one must fit into one connection's share of `budget` (null: no
// limit), or the result is ResourceExhausted.
Status room_to_parse(const MemoryBudget* budget, size_t parsed_bytes);

class ParseThread {
 public:
  using Work = absl::AnyInvocable<void()>;
  // Requests above this many bytes, and compressed ones, are parsed here.
  static constexpr size_t kFromBytes = 64 << 10;
  // A request with more fields than this is costly. So many take about a millisecond.
  static constexpr size_t kCostlyFields = 8192;

  struct Caller {
    uint64_t connection = 0;
    Origin origin;
    uint64_t user = 0;       // as in ClientRecord
    bool is_costly = false;  // such work keeps no order with the other work of its connection
  };

  ~ParseThread();

  // Whether the calling thread is one of these.
  static bool is_current();

  // Runs `work` when it is its connection's turn; the first call starts the thread. Returns a ticket for drop(), or 0
  // after stop(). Any thread. The queue is bounded by the bytes of requests that connections may hold, and by
  // LeftBehind.
  [[nodiscard]] uint64_t push(const Caller& caller, Work work);
  // Destroys that work, unless it has begun. Any thread.
  void drop(uint64_t connection, uint64_t ticket);
  // Drops the waiting work, and joins the thread. Must not be called on that thread.
  void stop();

 private:
  using Turns = ByOrigin<Caller>;
  enum Kind : uint8_t { kStrangers, kUsers, kCostlyStrangers, kCostlyUsers, kKinds };
  struct Line {
    std::map<uint64_t, Work> work;  // by ticket
    Kind kind = kStrangers;
    std::optional<Turns::Place> place;  // none during its turn
  };
  using Lines = std::map<std::pair<uint64_t, bool>, Line>;  // by connection, and whether the work is costly

  void run();
  void line_up(Line& line, const Caller& caller);
  void take_turn(const Caller& caller, std::unique_lock<std::mutex>& lock);

  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  Lines waiting_;
  std::array<Turns, kKinds> turns_;
  uint64_t last_ticket_ = 0;
  bool stopped_ = false;
  std::thread thread_;
};

}  // namespace kv::api
