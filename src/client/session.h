// A session: a lease that a program keeps alive for as long as it holds locks and takes part in elections.
//
// Session, Mutex and Election are the recipes of etcd's client/v3/concurrency, with the same keys: a participant's key
// is the name, '/', and its lease's id in hexadecimal; the key with the smallest create revision under a name is first.
// So programs in Go and in C++ can wait for one another. mutex.h says what they promise.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <memory>
#include <mutex>
#include <set>
#include <stop_token>
#include <string>

#include "base/status.h"
#include "client/client.h"

namespace kv::client {

struct SessionOptions {
  std::chrono::seconds ttl{60};  // how long others have to wait after this program dies
  int64_t lease = 0;             // an existing lease that no other session uses, see orphan(); 0: a new one
  CallOptions call{};            // for the calls of create() that grant the lease
};

class Lock;
class StrayKeys;
class Ticket;

// Shares the client's connections, and is itself shared by its locks and elections: they may be destroyed in any order,
// and the session ends with the last of them, or with close(). Any thread may call any function.
class Session : public std::enable_shared_from_this<Session> {
 public:
  static Result<std::shared_ptr<Session>> create(Client& client, const SessionOptions& options = {});
  // Calls close(); the result is lost.
  ~Session();
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  Client& client() { return *client_; }
  int64_t lease() const { return alive_.lease(); }

  // Whether the lease is lost, as KeepAlive says. Locks that were held by it must then be assumed to belong
  // to another client.
  bool lost() const { return alive_.lost(); }
  std::stop_token lost_token() const { return alive_.lost_token(); }
  Status wait_lost(const Wait& wait = {}) const { return alive_.wait_lost(wait); }

  // Revokes the lease: this releases its locks and ends its candidacies at once. Only the first call has an effect.
  Status close();
  // Leaves the lease to another session, or to expiry: the destructor no longer revokes it, and keep-alives end with
  // this object.
  int64_t orphan();

 private:
  friend class Lock;
  friend class Ticket;
  Session(Client& client, int64_t lease, std::chrono::seconds ttl, std::chrono::steady_clock::time_point granted_at);

  // A session has one key under a name, so the threads that share it take turns for each name.
  Status begin_turn(const std::string& name, const Wait& wait);
  void end_turn(const std::string& name);
  void on_alive();

  const std::unique_ptr<Client> client_;
  const std::unique_ptr<StrayKeys> strays_;
  std::atomic<bool> revokes_{true};
  std::stop_source ending_{};  // ends the calls of the callback, which the destructor waits for
  std::mutex mutex_{};         // guards the two below
  std::condition_variable_any turn_ended_{};
  std::set<std::string> turns_{};  // the names that a thread has
  KeepAlive alive_;                // its callback uses all of the above
};

}  // namespace kv::client
