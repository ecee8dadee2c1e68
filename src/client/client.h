// The client of a kvd or etcd cluster, for programs to embed.
//
//   auto client = kv::Client::create({.endpoints = {"127.0.0.1:2379", "127.0.0.1:22379"}});
//   if (!client.ok()) return client.status();
//   Result<kv::client::GetResponse> got = (*client)->get("message");
//
// One Client serves all threads of a program; calls block until they are answered or time out (async.h has calls that
// don't block). It stays with one endpoint while that works, and moves on to the next when it fails.
//
// A call is sent a second time only where that can't do harm (retry.h): reads, and calls that certainly never left
// this process. So a write that fails with Unavailable or DeadlineExceeded may or may not have happened.
//
// To read a range that is larger than one answer, see range.h.
//
// All watches (watch.h) share one stream, and all keep-alives (lease.h) share another. A client starts the thread of
// each stream on first use. session.h, mutex.h and election.h build on both.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/connection/options.h"
#include "client/lease.h"
#include "client/model/txn.h"
#include "client/model/types.h"
#include "client/watch.h"

namespace kv::client {

class Async;
class Calls;
class Namespace;
struct Streams;

class Client {
 public:
  // Connects to nothing yet. Fails with InvalidArgument for an endpoint that can't be parsed, a file that can't be
  // opened, or no endpoint at all.
  static Result<std::unique_ptr<Client>> create(ClientOptions options);

  // Ends its watches and keep-alives, unless others still use them (see in_namespace()). No callback runs after it
  // returns; callbacks must not destroy it.
  ~Client();
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // Every call below may fail with Unavailable when no endpoint can be reached (the text names each endpoint and its
  // error), with DeadlineExceeded on a timeout, and with the server's own errors, which have etcd's texts.
  Result<GetResponse> get(std::string_view key, const GetOptions& options = {}, const CallOptions& call = {});
  Result<GetResponse> get(std::string_view key, const CallOptions& call) { return get(key, GetOptions(), call); }
  Result<PutResponse> put(std::string_view key, std::string_view value, const PutOptions& options = {},
                          const CallOptions& call = {});
  Result<PutResponse> put(std::string_view key, std::string_view value, const CallOptions& call) {
    return put(key, value, PutOptions(), call);
  }
  Result<RemoveResponse> remove(std::string_view key, const RemoveOptions& options = {}, const CallOptions& call = {});
  Result<RemoveResponse> remove(std::string_view key, const CallOptions& call) {
    return remove(key, RemoveOptions(), call);
  }
  Result<TxnResponse> commit(const Txn& txn, const CallOptions& call = {});

  // The changes of a key or a range since the last compaction, the newest first, in portions. Only kvd can answer it:
  // other servers fail with Unimplemented.
  Result<ChangesResponse> changes(std::string_view key, const ChangesOptions& options = {},
                                  const CallOptions& call = {});

  // Forgets the history before `revision`.
  Result<CompactResponse> compact(int64_t revision, const CompactOptions& options = {}, const CallOptions& call = {});

  Result<MemberListResponse> member_list(const MemberListOptions& options = {}, const CallOptions& call = {});
  // Member changes are sent once, like writes. A learner receives everything but does not vote until it is promoted.
  Result<MemberAddResponse> member_add(const std::vector<std::string>& peer_urls, bool learner = false,
                                       const CallOptions& call = {});
  Result<MemberListResponse> member_remove(uint64_t id, const CallOptions& call = {});
  Result<MemberListResponse> member_update(uint64_t id, const std::vector<std::string>& peer_urls,
                                           const CallOptions& call = {});
  Result<MemberListResponse> member_promote(uint64_t id, const CallOptions& call = {});
  Result<AlarmListResponse> alarm_list(const CallOptions& call = {});
  // Raises an alarm, and returns it. It names a member, which need not exist. CORRUPT stops all writes of the cluster.
  Result<AlarmListResponse> alarm_activate(const Alarm& alarm, const CallOptions& call = {});
  // Disarms an alarm, and returns it if there was one. With no member and no type, it disarms all listed alarms, one by
  // one, as etcd's clients do; the answer then has no header.
  Result<AlarmListResponse> alarm_disarm(const Alarm& alarm = {}, const CallOptions& call = {});
  // Transfers leadership to a member. Only the leader can: others answer FailedPrecondition "etcdserver: not leader".
  Result<MoveLeaderResponse> move_leader(uint64_t member, const CallOptions& call = {});
  Result<DowngradeResponse> downgrade(DowngradeAction action, std::string_view version, const CallOptions& call = {});

  // These ask one member, the one at `endpoint`, which need not be one of endpoints().
  Result<MemberStatus> status(std::string_view endpoint, const CallOptions& call = {});
  // The hash of the history up to `revision` (0: now): equal on all members.
  Result<HashKvResponse> hash_kv(std::string_view endpoint, int64_t revision = 0, const CallOptions& call = {});

  // The calls that took this member long, and all calls that end there from now on, until `take` fails or a stop: see
  // AnsweredCall. `dropped` calls are missing, because they came faster than `take` could handle. `range` as in
  // changes(); an empty key: all. Only for root where authentication is on, and only with kvd.
  Result<SlowCallsResponse> slow_calls(std::string_view endpoint, int64_t limit = 0, const CallOptions& call = {});
  Status monitor(std::string_view endpoint, std::string_view key, std::string_view range_end,
                 const std::function<Status(std::vector<AnsweredCall>&&, int64_t dropped)>& take,
                 std::stop_token stop = {});
  // The watches that this member serves: at most `limit`, and at most 1000. Only for root too, and only with kvd.
  Result<WatchersResponse> watchers(std::string_view endpoint, int64_t limit = 0, const CallOptions& call = {});

  // Has the member rewrite its files, which may take minutes: see CallOptions::timeout.
  Status defragment(std::string_view endpoint, const CallOptions& call = {});
  // A backup of the member that answers. `take` gets the pieces in order, on the calling thread; the last one is the
  // SHA-256 of all before it. An error from `take` ends the backup and is returned; a stop ends it with Canceled. There
  // is no timeout unless `call` sets one. Never retried once the first piece has arrived. kvd sends its own format, or
  // etcd's for a call with the metadata "kvd-backup-format: 0".
  Status snapshot(const std::function<Status(const SnapshotPart&)>& take, const CallOptions& call = {},
                  std::stop_token stop = {});

  // Never fails at once: the Watcher returns errors. See watch.h. The deletion of a watched key is an event, also when
  // the key is deleted with its lease.
  Watcher watch(std::string_view key, WatchOptions options = {}, WatchCallbacks callbacks = {});
  // The same as Watcher::request_progress(), which concerns all watches of a client.
  void request_progress(std::function<void()> answered = nullptr);

  // A lease that lasts for `ttl`, or a little longer. With `id` = 0 the server chooses the id; an id that is taken
  // fails with AlreadyExists. When the server chooses, the call is retried like a read. At worst that leaves a second
  // lease, which no client knows and which expires by itself.
  Result<LeaseGrantResponse> lease_grant(std::chrono::seconds ttl, int64_t id = 0, const CallOptions& call = {});
  // Revokes a lease and deletes its keys. Retried like a read, so NotFound may mean that an earlier attempt succeeded.
  Result<LeaseRevokeResponse> lease_revoke(int64_t id, const CallOptions& call = {});
  // Renews a lease for its full TTL; NotFound when it has expired.
  Result<LeaseKeepAliveResponse> lease_keep_alive_once(int64_t id, const CallOptions& call = {});
  // How long a lease has left and, with `keys`, the keys attached to it. A lease that doesn't exist is not an error.
  Result<LeaseTimeToLiveResponse> lease_time_to_live(int64_t id, bool keys = false, const CallOptions& call = {});
  Result<LeaseListResponse> lease_list(const CallOptions& call = {});
  // Keeps a lease alive from now on; see lease.h.
  KeepAlive keep_alive(int64_t lease, KeepAliveOptions options = {});

  // Waits until the cluster answers reads, so at least one member can be reached and there is a leader. For programs
  // that may start before the cluster: every other call fails after ClientOptions::dial_timeout. An error that waiting
  // doesn't cure, such as a wrong password, is returned at once.
  Status wait_ready(const Wait& wait = {});

  // In the order in which they are tried.
  std::vector<std::string> endpoints() const;
  // Uses other endpoints from now on, for all that share this client's connections. Calls and watches that are under
  // way stay where they are until that endpoint fails. Fails as create() does, and then changes nothing.
  Status set_endpoints(std::vector<std::string> endpoints);
  // Asks the cluster for its members, and uses the client URLs of those that vote. A program that runs for longer than
  // its cluster's machines calls this now and then.
  Status sync_endpoints(const CallOptions& call = {});

  // Ends every call, wait, watch and keep-alive of this client and of all that is built on it (views, sessions, locks,
  // caches, registrations), now and from now on: they fail with Canceled "the client is closed". Their destructors then
  // return at once. So a program that has to end calls this first. Returns within milliseconds, and after callbacks
  // that run; callbacks must not call it.
  void close();

  // A view of the keys under `prefix`: it adds the prefix to every key that it sends, also in transactions, ranges
  // and watches, and removes it from every key that it receives. So code that is written for a Client works on a part
  // of the key space: sessions, locks, caches, and views of the view. The view shares connections, streams and
  // threads with this client and may outlive it: the rules of the destructor then hold for the last of them. Leases,
  // members and maintenance have no prefix; of a lease's keys only those under the prefix are returned. The empty key
  // is an error.
  std::unique_ptr<Client> in_namespace(std::string_view prefix) const;
  // The prefix of this view, after those of the views that it was made from; empty for the whole key space.
  const std::string& namespace_prefix() const;

 private:
  friend class Async;
  friend Status clean_up(Client& client, const std::function<Status(const Wait&)>& work,
                         std::chrono::milliseconds most);
  Client(std::shared_ptr<Calls> calls, std::shared_ptr<Streams> streams, std::string prefix);

  const std::shared_ptr<Calls> calls_;
  const std::shared_ptr<Streams> streams_;
  const std::unique_ptr<const Namespace> space_;
};

enum class LogSeverity : uint8_t { kDebug = 0, kInfo = 1, kError = 2 };

// The client logs nothing itself, but gRPC does, to standard error. This gives its lines to `log` instead, for the
// whole process; an empty function drops them. It runs on any thread, and must not use a client.
void set_grpc_log(std::function<void(LogSeverity, std::string_view text)> log);

}  // namespace kv::client

namespace kv {
using client::Client;
using client::ClientOptions;
}  // namespace kv
