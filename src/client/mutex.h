// A lock between programs: of all sessions that ask for it, the one whose key was created first holds it.
//
//   auto session = Session::create(client, {.ttl = 10s});
//   if (!session.ok()) return session.status();
//   Result<Lock> lock = acquire(**session, "/locks/backup", at_most(30s));
//   if (!lock.ok()) return lock.status();
//   // Writes to the store itself: only if the lock is still ours at that very revision.
//   client.commit(Txn().when({lock->is_owner()}).then({put_op("/backup/state", "running")}));
//   // Writes to anything else: hand the token over, and have it refuse tokens smaller than the largest it has seen.
//   storage.write(block, lock->token());
//   // Released at the end of the scope.
//
// What it promises: by the store's own account, at most one session holds the lock at any revision. What it does NOT
// promise: that no other client holds it while your code runs. A program that stops for longer than its TTL (garbage
// collection, swap, a paused machine, a clock that runs slow), or is cut off from the cluster, loses its lease and so
// the lock, and learns of it only afterwards; requests that it sent before may still be under way. This is true of
// every lock that is based on a lease, etcd's too: Jepsen's test of etcd 3.4.3 saw one lock held by several clients at
// a time. So guard what matters with is_owner() where the store itself is written, and with token() as a fencing token
// elsewhere; without them the lock saves work but is no guarantee. docs/client.md has more.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <stop_token>
#include <string>
#include <string_view>

#include "base/status.h"
#include "client/model/txn.h"
#include "client/session.h"

namespace kv::client {

// A lock that is held, until the end of its scope. One thread at a time, except for the token of lost_token().
class Lock {
 public:
  Lock(Lock&&) noexcept;
  Lock& operator=(Lock&&) noexcept;  // releases the lock that it held
  // Calls release(); the result is lost. ClientOptions::clean_up_timeout says how long that may take.
  ~Lock();

  // Gets a stop request when the lock is no longer ours: the session is lost, the lock's key was deleted, or the lock
  // was released. Without the permission to read the key, its deletion isn't seen. A std::stop_callback runs on a
  // thread of the client, or on the thread that destroys the lock: it must not block, nor use the client.
  std::stop_token lost_token() const;
  bool lost() const { return lost_token().stop_requested(); }

  // A comparison that holds in a transaction while the lock is ours.
  Compare is_owner() const;
  // The fencing token: every later holder has a larger one.
  int64_t token() const;
  const std::string& key() const;

  // As Mutex::unlock(): says whether the lock was ours until now. Only the first call has an effect.
  Status release(const Wait& wait = {});

 private:
  friend Result<Lock> acquire(Session& session, std::string_view name, const Wait& wait);
  friend Result<Lock> try_acquire(Session& session, std::string_view name);
  struct Parts;
  explicit Lock(std::unique_ptr<Parts> parts);
  static Result<Lock> take(Session& session, std::string_view name, const Wait* wait);  // null: only tries

  std::unique_ptr<Parts> parts_;
};

// Waits for the lock. Fails as Mutex::lock() does. The threads of a program may share a session: they take turns.
Result<Lock> acquire(Session& session, std::string_view name, const Wait& wait = {});
// Fails with Aborted "mutex: Locked by another session" instead of waiting for others.
Result<Lock> try_acquire(Session& session, std::string_view name);

// What a Lock is made of, for programs that take and release a lock in different places. One thread at a time. A
// session can hold a lock only once: make one Mutex per session and name.
class Mutex {
 public:
  // Keys are put under `name` + '/'. Nothing is sent yet.
  Mutex(Session& session, std::string_view name);
  // Unlocks if it is locked; the result is lost. ClientOptions::clean_up_timeout says how long that may take.
  ~Mutex();
  Mutex(const Mutex&) = delete;
  Mutex& operator=(const Mutex&) = delete;

  // Waits for the lock. While members fail it keeps trying. Fails with DeadlineExceeded or Canceled as `wait` says,
  // with Aborted "mutex: session is expired" when the session is lost, and with other errors as any call does. A
  // failure gives up our place in the queue. If the cluster can't be told of that within a second after `wait`, the
  // session does it with a later keep-alive.
  //
  // `wait` has no default, so that std::lock_guard, which would drop the result, does not compile: see Lock.
  Status lock(const Wait& wait);
  // Like lock(), but fails with Aborted "mutex: Locked by another session" instead of waiting for others.
  Status try_lock();
  // Fails with FailedPrecondition "mutex: lock has already been released" when we don't hold the lock, and with Aborted
  // "mutex: session is expired" when it was lost before: the last work may then not have been protected. While members
  // fail it keeps trying, until the session is lost.
  Status unlock(const Wait& wait = {});

  // A comparison that holds in a transaction while the lock is ours.
  Compare is_owner() const;
  // The key that holds our place in the queue; empty without one.
  const std::string& key() const;
  // The fencing token: the key's create revision. Every later holder has a larger one. 0 without a lock.
  int64_t revision() const;
  // The header of the answer that gave us the lock.
  const ResponseHeader& header() const { return header_; }

 private:
  friend class Lock;

  const std::shared_ptr<Session> session_;
  const std::string prefix_;
  const std::unique_ptr<Ticket> ticket_;
  ResponseHeader header_{};
};

}  // namespace kv::client
