#include "embed/server.h"

#include <google/protobuf/stubs/logging.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

#include "base/log_limit.h"
#include "base/system/machine_memory.h"
#include "embed/connection_share.h"
#include "embed/memory_plan.h"
#include "embed/port_reservation.h"
#include "embed/serving_member.h"
#include "server/members/identity.h"
#include "tls/context.h"

namespace kv::embed {
namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr milliseconds kLook{5};      // between checks for a leader

// A directory that is removed with this object, unless its name is empty.
class TemporaryDirectory {
 public:
  TemporaryDirectory() = default;
  ~TemporaryDirectory() {
    std::error_code ignored;
    if (!path_.empty()) std::filesystem::remove_all(path_, ignored);
  }
  TemporaryDirectory(const TemporaryDirectory&) = delete;
  TemporaryDirectory& operator=(const TemporaryDirectory&) = delete;

  Status make() {
    std::error_code error;
    const auto where = std::filesystem::temp_directory_path(error);
    std::string path = (error ? std::filesystem::path("/tmp") : where) / "kvd-XXXXXX";
    if (mkdtemp(path.data()) == nullptr) return {Code::kUnavailable, "can't create a directory like " + path};
    path_ = std::move(path);
    return {};
  }
  const std::string& path() const { return path_; }

 private:
  std::string path_{};
};

// Replaces port 0 by a free port, and reserves the port in any case: so a port that can't be used is detected before
// the member has a data directory.
Status choose_port(std::string& url, std::vector<PortReservation>& held) {
  auto parsed = parse_url(url);
  if (!parsed.ok()) return parsed.status();
  auto port = PortReservation::of(parsed->host, parsed->port);
  if (!port.ok()) return port.status();
  parsed->port = port->port();
  url = parsed->scheme + "://" + parsed->authority();
  held.push_back(*std::move(port));
  return {};
}

Result<std::shared_ptr<tls::Context>> tls_of(const ServerTls& tls, const std::string& url, const std::string& what) {
  if (!url.starts_with("https://")) {
    const bool is_set = tls.client_cert_auth || !tls.allowed_cns.empty() ||
                        !(tls.cert_file + tls.key_file + tls.trusted_ca_file + tls.crl_file).empty();
    if (!is_set) return std::shared_ptr<tls::Context>();
    return invalid_argument("ServerOptions::" + what + "_tls would not protect \"" + url +
                            "\": begin it with https://");
  }
  if (tls.cert_file.empty() || tls.key_file.empty()) {
    return invalid_argument("\"" + url + "\" needs a certificate and its key (ServerOptions::" + what + "_tls)");
  }
  tls::Options options;
  options.cert_file = tls.cert_file;
  options.key_file = tls.key_file;
  options.trusted_ca_file = tls.trusted_ca_file;
  options.client_cert_auth = tls.client_cert_auth;
  options.crl_file = tls.crl_file;
  options.allowed_cns = tls.allowed_cns;
  if (!tls.crl_file.empty() && tls.trusted_ca_file.empty())
    return invalid_argument("ServerOptions::" + what + "_tls has a crl_file, but no trusted_ca_file");
  if (what == "client") options.protocols = api::kTlsProtocols;
  return tls::Context::create(options, what);
}

// Protobuf logs a line for each request with a text that is not UTF-8. The program's handler gets only a few of them.
void limit_protobuf_log() {
  namespace pb = google::protobuf;
  static std::atomic<pb::LogHandler*> earlier{nullptr};
  static std::once_flag once;
  std::call_once(once, [] {
    earlier = pb::SetLogHandler([](pb::LogLevel level, const char* file, int line, const std::string& text) {
      static LogLimit limit;
      pb::LogHandler* const handler = earlier;
      if (handler != nullptr && (level == pb::LOGLEVEL_FATAL || limit.next())) handler(level, file, line, text);
    });
  });
}

server::MemberOptions member_options(const ServerOptions& from) {
  server::MemberOptions to;
  to.name = from.name;
  to.data_dir = from.data_dir;
  to.listen_peer_urls = to.initial_advertise_peer_urls = {from.peer_url};
  to.advertise_client_urls = {from.client_url};
  to.initial_cluster = from.initial_cluster;
  to.must_exist = from.join_existing;
  to.heartbeat_interval_ms = from.heartbeat_interval.count();
  to.election_timeout_ms = from.election_timeout.count();
  to.auth_token_ttl_ms = from.auth_token_ttl.count();
  to.bcrypt_cost = from.bcrypt_cost;
  to.unsafe_no_fsync = from.unsafe_no_fsync;
  return to;
}

}  // namespace

struct Server::Parts {
  TemporaryDirectory directory{};
  std::optional<ConnectionShare> connections{};

  mutable std::mutex mutex{};  // guards the two below
  std::optional<Status> failure{};
  bool stopped = false;

  // Uses all above, from its threads.
  std::unique_ptr<ServingMember> serving{};
};

Server::Server(ServerOptions options, std::unique_ptr<Parts> parts)
    : options_(std::move(options)), parts_(std::move(parts)) {}

Server::~Server() { stop(); }

Result<std::unique_ptr<Server>> Server::start(ServerOptions options) {
  const size_t budget = options.memory_budget_bytes;
  if (budget != 0 && (budget < kLeastMemoryBudget || budget > kLargestMemoryBudget))
    return invalid_argument("ServerOptions::memory_budget_bytes must be 0, or between 128 MiB and 1 TiB");
  limit_protobuf_log();
  auto parts = std::make_unique<Parts>();
  if (options.data_dir.empty()) {
    KV_RETURN_IF_ERROR(parts->directory.make());
    options.data_dir = parts->directory.path();
  }
  std::vector<PortReservation> held;  // until the member listens on both ports
  KV_RETURN_IF_ERROR(choose_port(options.client_url, held));
  KV_RETURN_IF_ERROR(choose_port(options.peer_url, held));

  server::MemberOptions member = member_options(options);
  auto peer_tls = tls_of(options.peer_tls, options.peer_url, "peer");
  if (!peer_tls.ok()) return peer_tls.status();
  member.peer_tls = *std::move(peer_tls);
  api::ServerOptions doors;
  doors.listen_urls = {options.client_url};
  doors.cors = options.web.cors;
  doors.host_whitelist = options.web.host_whitelist;
  if (doors.host_whitelist.empty()) doors.host_whitelist = {""};  // to the front ends, an empty list means any
  divide_memory(
      {.budget = budget, .write_buffer = options.write_buffer_bytes, .block_cache = options.block_cache_bytes},
      machine_memory(), member, doors);
  auto client_tls = tls_of(options.client_tls, options.client_url, "client");
  if (!client_tls.ok()) return client_tls.status();
  doors.tls = *std::move(client_tls);
  tls::warn_of_shared_ca(doors.tls.get(), member.peer_tls.get());
  doors.max_connections = parts->connections.emplace(doors.max_connections).connections();

  // The member's threads run before the Server object exists, so they report to the parts.
  auto failed = [parts = parts.get(), tell = options.on_failed](const Status& status) {
    {
      const std::lock_guard lock(parts->mutex);
      if (parts->failure) return;
      parts->failure = status;
    }
    if (tell) tell(status);
  };
  auto serving =
      ServingMember::start(member, doors, std::move(failed), {.web = {.v2 = options.web.v2, .json = options.web.json}});
  if (!serving.ok()) return serving.status();
  parts->serving = *std::move(serving);

  const auto ready_timeout = options.ready_timeout;
  std::unique_ptr<Server> server(new Server(std::move(options), std::move(parts)));
  server->id_ = server->parts_->serving->member().id();
  if (ready_timeout.count() > 0) KV_RETURN_IF_ERROR(server->wait_ready(ready_timeout));
  return server;
}

Result<std::vector<std::unique_ptr<Server>>> Server::start_cluster(size_t members, const ServerOptions& options) {
  if (members == 0) return invalid_argument("a cluster needs a member");
  std::vector<PortReservation> held;
  std::vector<ServerOptions> each(members, options);
  std::map<std::string, std::vector<std::string>> cluster;
  for (size_t i = 0; i < members; ++i) {
    ServerOptions& one = each[i];
    one.name = options.name + std::to_string(i + 1);
    if (!options.data_dir.empty()) one.data_dir = options.data_dir + "/" + one.name;
    one.peer_url = "http://127.0.0.1:0";
    if (options.peer_url.starts_with("https://")) one.peer_url = "https://127.0.0.1:0";
    KV_RETURN_IF_ERROR(choose_port(one.peer_url, held));
    cluster[one.name] = {one.peer_url};
  }
  std::vector<std::unique_ptr<Server>> servers;
  for (ServerOptions& one : each) {
    one.initial_cluster = cluster;
    one.ready_timeout = milliseconds(0);
    auto server = start(std::move(one));
    if (!server.ok()) return server.status();
    servers.push_back(*std::move(server));
  }
  for (const auto& server : servers) {
    if (options.ready_timeout.count() > 0) KV_RETURN_IF_ERROR(server->wait_ready(options.ready_timeout));
  }
  return servers;
}

void Server::stop() {
  {
    const std::lock_guard lock(parts_->mutex);
    if (std::exchange(parts_->stopped, true)) return;
  }
  parts_->serving->stop();
}

uint64_t Server::leader() const {
  {
    const std::lock_guard lock(parts_->mutex);
    if (parts_->stopped) return 0;
  }
  return parts_->serving->member().leader();
}

Status Server::wait_ready(milliseconds timeout) const {
  const auto deadline = steady_clock::now() + timeout;
  while (leader() == 0) {
    if (const auto why = failure()) return *why;
    if (steady_clock::now() >= deadline) {
      return {Code::kDeadlineExceeded,
              "member " + options_.name + " found no leader within " + std::to_string(timeout.count()) + " ms"};
    }
    std::this_thread::sleep_for(kLook);
  }
  return {};
}

std::optional<Status> Server::failure() const {
  const std::lock_guard lock(parts_->mutex);
  return parts_->failure;
}

}  // namespace kv::embed
