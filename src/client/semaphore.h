// A counting semaphore between programs: at most `permits` sessions hold it, those whose keys were created first.
//
//   Semaphore reboots(**session, "/fleet/reboots", 2, "host-17");   // two machines at a time
//   if (Status s = reboots.acquire(at_most(10min)); !s.ok()) return s;
//   ...
//   if (Status s = reboots.release(); !s.ok()) return s;
//
// It is fair: permits are granted in the order of the requests, and no client overtakes another. When a holder dies,
// its permit becomes free when its lease ends.
//
// The cluster stores the number of permits, as the first session to ask has given it. A session with another
// number gets FailedPrecondition, so that a half-finished roll-out of a new number can't let too many in;
// set_permits() changes it.
//
// What mutex.h says about locks holds here too: at each revision of the store no more than `permits` sessions hold it,
// but a program that is cut off learns late that it no longer does. Guard writes with is_holder().
//
// Keys: NAME/permits holds the number, in decimal; NAME/queue/LEASE (in hexadecimal) is a session's place, with its
// identity as the value. A place holds a permit when fewer than `permits` places have a smaller create revision.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/model/txn.h"
#include "client/session.h"

namespace kv::client {

// A session that holds a permit or waits for one.
struct SemaphorePlace {
  std::string identity{};  // as the session gave it
  std::string key{};
  int64_t lease = 0;
  int64_t revision = 0;  // the place in the queue, and the fencing token
};

// As of header.revision, in the order of the queue.
struct SemaphoreState {
  ResponseHeader header{};
  int64_t permits = 0;
  std::vector<SemaphorePlace> holders{};
  std::vector<SemaphorePlace> waiters{};
};

// One thread at a time. Shares the session. A session has one place under a name: make one Semaphore per
// session and name.
class Semaphore {
 public:
  static constexpr int64_t kPermitsMax = 100'000;

  // Nothing is sent yet. `permits` outside 1 to kPermitsMax fails with InvalidArgument when a permit is requested.
  Semaphore(Session& session, std::string_view name, int64_t permits, std::string_view identity = {});
  // Releases the permit, if it is held; the result is lost. ClientOptions::clean_up_timeout says how long that may
  // take.
  ~Semaphore();
  Semaphore(const Semaphore&) = delete;
  Semaphore& operator=(const Semaphore&) = delete;

  // Waits for a permit. Fails as Mutex::lock() does, with "semaphore: session is expired", and with FailedPrecondition
  // when the cluster has another number of permits.
  Status acquire(const Wait& wait = {});
  // Like acquire(), but fails with Aborted "semaphore: all 2 permits are taken" instead of waiting for others.
  Status try_acquire();
  // Releases the permit. Fails as Mutex::unlock() does.
  Status release(const Wait& wait = {});

  // A comparison that holds in a transaction while our place, and so our permit, exists.
  Compare is_holder() const;
  const std::string& key() const;
  // The fencing token: the place's create revision. 0 without a place.
  int64_t revision() const;

  Result<std::vector<SemaphorePlace>> holders(const CallOptions& call = {});

  // The holders and the waiters, without a session. NotFound when the semaphore was never used.
  static Result<SemaphoreState> state(Client& client, std::string_view name, const CallOptions& call = {});
  // Changes the number of permits, or sets it for the first time. If more are held than the new number, holders keep
  // theirs, and no other client gets one until enough have been released. Semaphore objects with the old number fail
  // from then on, also while they wait.
  static Status set_permits(Client& client, std::string_view name, int64_t permits, const CallOptions& call = {});

 private:
  Status check_kept(std::string_view number) const;  // compares the cluster's number with ours
  Status enter(const Wait& wait, bool& holds);
  Status wait_for_permit(const Wait& wait);

  const std::shared_ptr<Session> session_;
  const std::string name_;
  const int64_t permits_;
  const std::string identity_;
  const std::unique_ptr<Ticket> ticket_;
};

}  // namespace kv::client
