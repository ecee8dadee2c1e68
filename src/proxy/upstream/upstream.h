// The cluster behind the proxy, for calls of any method, as bytes. It has one thread, and opens lanes as it needs them.
// It repeats calls by the client library's rule (client/connection/retry.h), so it sends no write twice.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>

#include "accept/origin.h"
#include "base/status.h"
#include "client/connection/options.h"
#include "proxy/upstream/exchange.h"

namespace kv::proxy {

// Any thread, except where it says otherwise.
class Upstream {
 public:
  // Connects to nothing yet. The windows of streams depend on `budget_bytes`. Errors as addresses_of() in dialler.h.
  static Result<std::shared_ptr<Upstream>> create(const client::ClientOptions& options, size_t budget_bytes);
  virtual ~Upstream() = default;

  // Ends all calls and streams with Unavailable, now and from now on, and waits for the thread. Call it before the
  // destructor, and not on that thread.
  virtual void stop() = 0;

  struct Request {
    std::string path;  // "/etcdserverpb.KV/Range"
    std::string bytes;
    client::Metadata metadata{};
    Origin caller{};                       // see post_in_turn()
    std::chrono::milliseconds timeout{0};  // 0: none
    std::stop_token stop{};
    bool outlasts_outage = false;  // while no member can be reached, it waits for most of `timeout`
    bool reads_only = false;   // may be sent again
    bool waits = false;        // perhaps for long: such calls have lanes of their own
    bool may_be_long = false;  // its answer may have any size: such calls have their own, too
    // Asked on the upstream's thread before an answer above Exchange::kShortBytes is received, and never after
    // `answered`. An error takes the answer's place. Null: answers above a megabyte are refused.
    std::function<Status(size_t bytes)> room_for_answer{};
  };
  // Called once: on the upstream's thread, or at once after stop().
  using Answered = std::function<void(const Status& status, std::string response)>;
  virtual void call(Request request, Answered answered) = 0;

  // Begins a stream. The caller must keep the exchange until its end. Only on the upstream's thread.
  virtual std::shared_ptr<Exchange> open(const Origin& caller, Exchange::Head head,
                                         std::shared_ptr<Exchange::Listener> listener) = 0;

  // Run the task on the upstream's thread. After stop() it is dropped, and post() returns false.
  virtual bool post(std::function<void()> task) = 0;
  virtual void post_after(std::chrono::milliseconds pause, std::function<void()> task) = 0;
  // The same as post() for a task that begins a call. Those can come faster than the thread begins them, so networks
  // take turns, and so do the hosts of each.
  virtual bool post_in_turn(const Origin& caller, std::function<void()> task) = 0;
};

}  // namespace kv::proxy
