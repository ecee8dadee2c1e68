// Takes memory back when the clients' budget runs short. A connection's share can't keep the budget alone, because a
// host may open thousands of connections. These give way, in this order:
//
// 1. Strangers, while authentication is on: connections on which no call has proved a user. They also give way
//    when something large has found no room.
// 2. Requests that have held much for too long. Their client sends or reads slowly, or not at all.
// 3. The hosts with the most open requests, if those take half of the budget. Then single connections with very many,
//    if they are of the heaviest host of the heaviest network.
// 4. The hosts that hold most, if the budget is exceeded all the same.
// 5. The hosts with the most watches, idle connections and stale data, if these keep it full for seconds. For a minute
//    afterwards they give way at once, so that they can't fill it again.
//
// From the third step on, a user who has three quarters of all goes first, however many hosts it is spread over.
// That does not protect a host that has an eighth.
//
// The newest small connections are left alone, as far as they hold little, for each network and together. Among
// thousands of idle ones from as many networks, a probe with its one request would be the heaviest. A health check
// counts as new for as long as it waits. The regulars (io/regulars.h) have such an allowance of their own,
// and so have priority clients.
//
// Meanwhile the hosts that hold little may use what the hoarders hold (io/hoarders.h). The fourth step then makes room.
//
// Each I/O thread makes the same choice among the connections of all threads, and closes those that are its own.
// It tells their clients why, where it can.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "accept/recent_origins.h"
#include "api/net/core.h"
#include "api/net/io/io_thread.h"
#include "api/net/io/rate_limit.h"
#include "api/net/io/timer_wheel.h"

namespace kv::api {

// Whether a client has held `bytes` for longer than it may when memory is short: a second, plus the transfer time of a
// slow network.
inline bool is_stale(size_t bytes, int64_t since_ms, int64_t now_ms) {
  constexpr size_t kBytesPerMs = 20'000;
  return now_ms - since_ms > 1000 + static_cast<int64_t>(bytes / kBytesPerMs);
}

// The same for a request. A complete one waits for the server, and gets longer than the usual request timeout.
inline bool is_stale_request(size_t bytes, bool complete, int64_t since_ms, int64_t now_ms) {
  constexpr int64_t kServerMs = 10'000;
  return is_stale(bytes, since_ms + (complete ? kServerMs : 0), now_ms);
}

// Stale, and so much that ending this one request helps.
inline bool is_overdue(size_t bytes, int64_t since_ms, int64_t now_ms) {
  constexpr size_t kLeastBytes = 64 << 10;
  return bytes >= kLeastBytes && is_stale(bytes, since_ms, now_ms);
}

// Serves the connections of one I/O thread, which it must outlive, and runs on that thread.
class Relief final : private Timer {
 public:
  Relief(ServerCore& core, IoThread& thread) : core_(core), thread_(thread), answers_(&core.memory) {}
  void start();

 private:
  static constexpr int64_t kEveryMs = 250;
  static constexpr int64_t kEveryMsWhenHalfUsed = 50;  // clients can take a megabyte in three milliseconds
  static constexpr int64_t kEveryMsWhenBraked = 10;
  // A connection that holds less than this part of the memory is left alone, unless it is overdue.
  static constexpr size_t kMostOfAll = 128;

  static constexpr size_t kBlamedPart = 8;     // so are all of a host that holds less than this part
  static constexpr size_t kStrangersPart = 8;  // all strangers together may keep this part of it
  static constexpr size_t kGrowthPart = 16;    // above its ceiling, growth by this part does not wait for the timer
  static constexpr size_t kFullPart = 16;      // it is full when less than this part is left
  static constexpr size_t kNewestPart = 16;    // the newest connections may keep this part
  static constexpr size_t kRegularsPart = 8;   // and those of regulars this one
  static constexpr size_t kPriorityPart = 4;   // and those of priority clients
  static constexpr size_t kLittleBytes = 64 << 10;  // about twice what a TLS connection with a watch takes
  static constexpr size_t kScrapeBytes = 512 << 10;  // the same for a page of metrics
  static constexpr int64_t kMaxFullMs = 5000;
  static constexpr int64_t kStrictMs = 60'000;

  static constexpr size_t kRememberedHosts = 4096;
  static constexpr int64_t kLoginPeriodMs = 5000;

  void on_timer() override;
  void look();
  // A long answer has raised the limit while it was made. It needs that room until it has been sent.
  void keep_room_for_answers();
  // As many as it takes. For a demand (MemoryBudget::demand_room()), those of the connection that has most.
  void end_overdue(bool is_demanded);
  void count_logins();
  void count_attempt(const Origin& origin);
  std::vector<Holding> own_holdings() const;
  // Of a small connection whose login waits. The highest is closed first.
  size_t login_rank(const Origin& origin) const;
  void report(std::vector<Holding> own);
  void mark_hoarders();
  // The newest small connections, and those of regulars and priority clients. Returns the bytes of the latter two.
  size_t mark_exempt();
  bool is_spared(const Holding& one) const;
  // `unseen_bytes`: taken since some thread has looked. Those who hold them may be the ones who must go first.
  void take_back(bool refused, size_t unseen_bytes);
  void close_largest(size_t unseen_bytes);
  void close_lasting();
  size_t room_for_strangers() const;
  size_t room_for_connections() const;
  // Closes connections until all together weigh no more than `most_bytes`: each time the heaviest of the heaviest host
  // of the heaviest network. False: none had to go. With `rank`, that counts as the weight for the order.
  bool close_heaviest(std::string_view which, size_t most_bytes, size_t Holding::*weight,
                      size_t Holding::*rank = nullptr);
  // Or leaves it to its thread. It weighs nothing afterwards.
  void close(Holding& one, std::string_view which);

  ServerCore& core_;
  IoThread& thread_;
  DrawnMemory answers_;      // holds nothing: their connections do
  int64_t had_room_ms_ = 0;  // when the budget was last not full
  uint64_t refusals_ = 0;    // of the budget, as last seen
  uint64_t demands_ = 0;     // the same
  size_t least_used_ = 0;    // of the budget, since the last look
  int64_t looked_ms_ = 0;
  bool was_tight_ = false;
  RecentOrigins logins_{kRememberedHosts};  // seen while memory was half used, since the last minute without any
  int64_t last_login_ms_ = 0;
  RecentOrigins logins_of_period_{kRememberedHosts};
  int64_t period_ends_ms_ = 0;
  // Each leaves a closed socket with output for a round trip, and SocketGuard has few places for those.
  RateLimit explanations_{100};
  // During take_back():
  std::vector<Holding> all_;
  size_t freed_ = 0;  // what will be released soon, also by other threads
};

}  // namespace kv::api
