// A whole kvd member inside this process: for tests, and for programs that embed their own store.
//
//   auto server = kv::Server::start();                  // single member, free ports, temporary data
//   if (!server.ok()) return server.status();
//   auto client = kv::Client::create({.endpoints = {(*server)->endpoint()}});
//
// It is what the daemon runs: the same log, state and front ends. Any etcd client, on this machine or another, can use
// it for as long as it lives. Several members in one process can form a cluster (start_cluster()).
//
// A member costs about ten threads, a few megabytes of memory, and whatever its buffers and caches grow to. The process
// should ignore SIGPIPE, like every process that uses sockets. It logs to standard error; base/log.h sets the level.
// If that output can block, call start_log_thread() first. Protobuf's log is limited to ten lines in ten seconds.
//
// A start raises the process's soft limit of open files to the hard one. A member then takes client connections up to a
// quarter of the descriptors that earlier members have left, and at most 16,384.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"

namespace kv::embed {

// Files in PEM, under the names of kvd's flags (docs/operations.md).
struct ServerTls {
  std::string cert_file{};
  std::string key_file{};
  std::string trusted_ca_file{};  // clients and peers must show a certificate signed by one of these
  bool client_cert_auth = false;  // client port: the certificate's CN is also the user's name
  std::string crl_file{};         // certificates that are revoked
  // CNs of which a certificate must have one; empty: any. Peers need it if clients have the same CA.
  std::vector<std::string> allowed_cns{};
};

// What the client port serves beside gRPC, health checks and metrics. The defaults are kvd's.
struct ServerWeb {
  bool json = true;  // the calls of v3
  bool v2 = true;    // /v2/keys, which has all keys of v3
  // Origins whose web pages may use the port, and names that a request without TLS may have as its Host. "*": any.
  // Empty: none. Without users, any page in a browser that reaches the port can read and write, until both are set.
  std::vector<std::string> cors{"*"};
  std::vector<std::string> host_whitelist{"*"};
};

struct ServerOptions {
  std::string name = "default";  // unique in its cluster
  // Created if it does not exist, and kept. Empty: a temporary directory, which is removed with the object.
  std::string data_dir{};

  // The addresses for clients and for other members. With port 0 a free port is chosen: see client_url(), peer_url(). A
  // member whose peer URL changes at every start can only run as a single member. https and the TLS below need each
  // other.
  std::string client_url = "http://127.0.0.1:0";
  std::string peer_url = "http://127.0.0.1:0";
  ServerTls client_tls{};
  ServerTls peer_tls{};
  ServerWeb web{};

  // Name -> peer URLs of all first members, including this one. Empty: only this one. Read only when the data
  // directory is new.
  std::map<std::string, std::vector<std::string>> initial_cluster{};
  bool join_existing = false;  // this member was added to the cluster (Client::member_add): never start a new one

  std::chrono::milliseconds heartbeat_interval{100};
  std::chrono::milliseconds election_timeout{1000};
  // Divided among the member's clients, caches and buffers, as by kvd's --memory-budget: 128 MiB to 1 TiB. 0: 512 MiB,
  // or less on a small machine, and the longest answer may come on top. Each part keeps its share. But unlike kvd, the
  // member does not measure the process, so memory that no part counts comes on top too.
  size_t memory_budget_bytes = 0;
  size_t write_buffer_bytes = 0;                      // 0: its share of the budget
  size_t block_cache_bytes = 0;                       // likewise
  std::chrono::milliseconds auth_token_ttl{300'000};  // of an unused token
  int bcrypt_cost = 10;                               // 4 to 31
  // Don't wait for the disk: faster, for tests. A crash of the machine LOSES writes, and Raft guarantees nothing for a
  // cluster with such a member.
  bool unsafe_no_fsync = false;

  // How long start() waits until the member knows a leader, and so can serve. 0: not at all.
  std::chrono::milliseconds ready_timeout{30'000};

  // Called once, on one of the member's threads, when the member can't continue: its disk failed, its state is
  // damaged, or it was removed from its cluster. The member takes no writes from then on, and its reads may be
  // stale. Must not stop or destroy the server. If entries of the raft log can't be read, the process aborts
  // afterwards.
  std::function<void(const Status&)> on_failed{};
};

// Any thread may call any function but the destructor.
class Server {
 public:
  // The member is serving when this returns. InvalidArgument for options that contradict each other or the data
  // directory, Unavailable for an address or directory in use, DataLoss for a damaged one, DeadlineExceeded when there
  // was no leader in time.
  static Result<std::unique_ptr<Server>> start(ServerOptions options = {});

  // A new cluster of `members` in this process, on free ports, named `options.name` followed by 1, 2, ..., each with
  // its data under `options.data_dir`, or all in temporary directories. The cluster is ready when this returns.
  static Result<std::vector<std::unique_ptr<Server>>> start_cluster(size_t members, const ServerOptions& options = {});

  // As stop().
  ~Server();
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  // Gives calls in flight a moment to end and transfers leadership; then closes all connections. Takes at most about a
  // second. Only the first call has an effect.
  void stop();

  // Ok once the member knows a leader; DeadlineExceeded when it does not learn of one in time.
  Status wait_ready(std::chrono::milliseconds timeout) const;

  // The chosen address: "http://127.0.0.1:40123" and, for ClientOptions::endpoints, the same.
  const std::string& client_url() const { return options_.client_url; }
  const std::string& endpoint() const { return options_.client_url; }
  const std::string& peer_url() const { return options_.peer_url; }
  const std::string& data_dir() const { return options_.data_dir; }
  const std::string& name() const { return options_.name; }

  uint64_t id() const { return id_; }
  uint64_t leader() const;  // 0: none known, or stopped
  bool is_leader() const { return leader() == id_; }

  // Why the member can't continue, if it can't.
  std::optional<Status> failure() const;

 private:
  struct Parts;
  Server(ServerOptions options, std::unique_ptr<Parts> parts);

  ServerOptions options_;  // with the ports and the directory that were chosen
  const std::unique_ptr<Parts> parts_;
  uint64_t id_ = 0;
};

}  // namespace kv::embed

namespace kv {
using embed::Server;
using embed::ServerOptions;
}  // namespace kv
