// Parses large requests on its own thread. A transaction of a megabyte of empty operations takes 35 MB and a quarter of
// a second to parse: the I/O threads must not wait for that, and no two requests may take that memory at the same time.
//
// Connections take turns, by their networks and hosts. Those that have proved a user get every second turn. A turn is
// one long request, or as many short ones as fit into a millisecond.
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
#include <unordered_map>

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

  struct Caller {
    uint64_t connection = 0;
    Origin origin;
    bool is_user = false;
  };

  ~ParseThread();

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
  struct Line {
    std::map<uint64_t, Work> work;  // by ticket
    bool is_user = false;
    std::optional<Turns::Place> place;  // none during its turn
  };

  void run();
  void take_turn(const Caller& caller, std::unique_lock<std::mutex>& lock);

  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  std::unordered_map<uint64_t, Line> waiting_;  // by connection
  std::array<Turns, 2> turns_;                  // strangers, and users
  uint64_t last_ticket_ = 0;
  bool stopped_ = false;
  std::thread thread_;
};

}  // namespace kv::api
