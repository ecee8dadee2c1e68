// One client's stream of watches: etcd's Watch call without its transport. Requests go in, responses come out of a
// sink. Between them is the store's watch hub, on its own thread, which also keeps them in order.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "etcdserverpb/rpc.pb.h"
#include "server/call/call.h"
#include "server/call/leaderless.h"
#include "store/watch/watch_hub_thread.h"

namespace kv::server {

class WatchStream {
 public:
  class Responses : public Sink<etcdserverpb::WatchResponse> {
   public:
    // A watch of these keys has begun for this user, or was refused with `status`. On the hub's thread.
    virtual void asked(const store::Identity&, const std::string& /*key*/, const std::string& /*range_end*/,
                       const Status& /*status*/) {}
    // Whether finish() may be called on any thread, also during a write. Otherwise only the hub's thread calls it.
    virtual bool finishes_on_any_thread() const { return false; }
  };

  // What the streams of a member share.
  struct Parts {
    std::shared_ptr<store::WatchHubThread> hub;
    uint64_t cluster_id = 0;
    uint64_t member_id = 0;
    std::shared_ptr<const std::atomic<uint64_t>> term;
    // A response to a watcher with `fragment` is split when it is larger.
    size_t max_response_bytes = 2 << 20;
    // `who`: the caller's identity, asked for each new watch. `permit`: whether that user may watch [key, range_end),
    // asked then and again when rights have changed. Ok, or the error for the client. Called on the hub's thread.
    std::function<Result<store::Identity>(const CallContext& call)> who;
    std::function<Status(const store::Identity& who, const std::string& key, const std::string& range_end)> permit;
    // A stream begins when this has called `ready`, at once or later on any thread. It ends if `ready` gets an error.
    // Its requests wait until then. Empty: streams begin at once.
    std::function<void(const CallContext& call, absl::AnyInvocable<void(Status)> ready)> wait_for_state;
  };

  // No more requests than this should wait (see waiting()).
  static constexpr size_t kWaitingMax = 64;

  // Responses go to `sink` from the hub's thread. The stream ends with sink->finish(): when the hub stops, when the
  // state can't be read, and after end().
  WatchStream(const Parts& parts, CallPtr call, std::shared_ptr<Responses> sink);
  // Cancels all its watches silently. The sink may get one more response meanwhile, and is released soon.
  ~WatchStream();
  WatchStream(const WatchStream&) = delete;
  WatchStream& operator=(const WatchStream&) = delete;

  // ---- any thread ----
  void request(const etcdserverpb::WatchRequest& request);
  // Requests that the hub has not handled yet, because it is busy or because the client does not read its responses.
  size_t waiting() const;
  // No further request should be read for now: kWaitingMax wait, or the budget had no room for the last one.
  bool is_full() const;
  // Calls `ready` once, when less than `below` are waiting; at once if that is so. One caller at a time.
  void when_waiting(size_t below, absl::AnyInvocable<void()> ready);
  // Cancels everything, then finishes the sink with `status`.
  void end(Status status);
  // Ends with "etcdserver: no leader" when there has been none for a while.
  void end_without(Leaderless& leaderless);

 private:
  class Connection;
  const std::shared_ptr<Connection> connection_;  // shared with the hub
  Leaderless::Registration leaderless_;
};

}  // namespace kv::server
