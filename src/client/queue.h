// The queue behind locks and elections: the keys under a name, in the order of their creation. Internal.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>

#include "client/client.h"
#include "client/session.h"

namespace kv::client {

// Does what a destructor, or a wait that has ended, sends to the cluster. While the cluster doesn't answer, all such
// work of a client together gets ClientOptions::clean_up_timeout, and this piece of it at most `most`.
inline constexpr std::chrono::milliseconds kAnyTime = std::chrono::hours(1);
Status clean_up(Client& client, const std::function<Status(const Wait&)>& work,
                std::chrono::milliseconds most = kAnyTime);

// For calls that don't wait for others.
inline constexpr std::chrono::seconds kTry{5};

// "mutex: session is expired", for a `recipe` whose key was deleted with its session's lease.
inline Status session_expired(std::string_view recipe) {
  return {Code::kAborted, std::string(recipe) + ": session is expired"};
}

// token() gets a stop request once either of the two has one.
class EitherStop {
 public:
  EitherStop(const std::stop_token& a, const std::stop_token& b)
      : a_(a, [this] { source_.request_stop(); }), b_(b, [this] { source_.request_stop(); }) {}
  std::stop_token token() const { return source_.get_token(); }

 private:
  std::stop_source source_{};
  std::stop_callback<std::function<void()>> a_;
  std::stop_callback<std::function<void()>> b_;
};

// A wait that also ends when the session is lost.
struct WhileAlive {
  WhileAlive(const Wait& from, const Session& session)
      : stop(from.stop, session.lost_token()), wait{.deadline = from.deadline, .stop = stop.token()} {}
  const EitherStop stop;
  const Wait wait;
};

// Canceled or DeadlineExceeded once `wait` is over.
Status over(const Wait& wait);

class Ticket;

struct Place {
  ResponseHeader header{};
  std::optional<std::string> value{};  // what the key holds, if it existed already
  bool first = false;
};

// Puts the ticket's key into the queue under `prefix`, or finds it there. Fails as Ticket::enter() does.
Result<Place> enter_queue(Ticket& ticket, int64_t lease, std::string_view prefix, std::string_view value,
                          const Wait& wait);

// Waits until no key under `prefix` is older than the one with create revision `revision`.
Status wait_for_turn(Client& client, std::string_view prefix, int64_t revision, const Wait& wait);

// The oldest key under `prefix`.
GetOptions oldest_under(std::string_view prefix);

// Ends a call when `wait` is over. ClientOptions::call_timeout bounds it too, so that a silent member costs no more.
inline CallOptions call_within(const Wait& wait) { return {.deadline = wait.deadline, .stop = wait.stop}; }

// True when the answer doesn't say whether the request was carried out, or a retry may succeed.
bool worth_repeating(const Status& status);

// Pauses before a retry; not ok when `wait` is over.
Status pause_within(const Wait& wait, std::chrono::milliseconds pause = std::chrono::milliseconds(50));

// The pause between attempts that fail: longer each time.
class Backoff {
 public:
  // Not ok when `wait` is over.
  Status pause(const Wait& wait) {
    const auto now = std::exchange(next_, std::min<std::chrono::milliseconds>(2 * next_, kLongest));
    return pause_within(wait, now);
  }
  void reset() { next_ = kShortest; }

 private:
  static constexpr std::chrono::milliseconds kShortest{100};
  static constexpr std::chrono::milliseconds kLongest{15'000};
  std::chrono::milliseconds next_ = kShortest;
};

// Tells when a key that was put with a lease is gone: deleted, or lost with its lease. Has no thread.
class HeldKey {
 public:
  // The key existed at `revision`. `lease_lost` is its session's, or its keep-alive's.
  HeldKey(const Client& client, std::string key, int64_t revision, std::stop_token lease_lost);
  ~HeldKey();
  HeldKey(const HeldKey&) = delete;
  HeldKey& operator=(const HeldKey&) = delete;

  // Gets a stop request when the key is gone, when that can no longer be seen, and at the latest when this object ends.
  // Without the permission to read the key only the lease counts.
  std::stop_token lost_token() const;
  // Why, if it isn't for its lease.
  Status why_lost() const;

 private:
  struct State;
  const std::shared_ptr<State> state_;
  const std::stop_callback<std::function<void()>> with_lease_;
};

// What a wait fails with that ended, as `ended` says, while `last` was the failure of its latest request.
Status over_after(const Status& ended, const Status& last);

// Retries `call(CallOptions)` until it answers, for as long as `wait` allows. Returns the last answer.
template <typename Call>
auto patiently(const Wait& wait, Call call) -> decltype(call(CallOptions{})) {
  for (;;) {
    auto answer = call(call_within(wait));
    if (answer.ok() || !worth_repeating(answer.status())) return answer;
    if (const Status ended = pause_within(wait); !ended.ok()) return over_after(ended, answer.status());
  }
}

}  // namespace kv::client
