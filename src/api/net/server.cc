#include "api/net/server.h"

#include <absl/cleanup/cleanup.h>
#include <unistd.h>

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <utility>

#include "accept/acceptor.h"
#include "api/net/connection.h"
#include "api/net/core.h"
#include "api/net/io/io_thread.h"
#include "api/net/listen_address.h"
#include "api/net/relief.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/pace.h"
#include "base/system/file_limit.h"

namespace kv::api {
namespace {

using boost::system::error_code;

constexpr int64_t kLastWordsMs = 100;  // for answers that say that the server has stopped
// A TLS handshake costs its I/O thread up to 0.7 ms, and any client can ask for one. To make a place for a connection
// among many thousands costs as much.
constexpr int kHandshakesPerSecond = 500;  // for each I/O thread
// How many connections may wait to be admitted, as a part of max_connections, and at most.
constexpr size_t kWaitingPart = 16;
constexpr size_t kLeastWaiting = 16;
constexpr size_t kLeastWaitingForProbes = 256;  // that port has few places, and a burst must not push a probe out
constexpr size_t kMaxWaiting = 1024;
constexpr size_t kMostArrivingBeyondLimit = 8;

// Closes a connection so that one from `origin` can be accepted at the limit. False: no other has to give way.
bool make_place(const ServerCore& core, IoThread& thread, const Origin& origin, bool has_priority) {
  const bool made =
      thread.make_place({.newcomer = origin,
                         .idle_before_ms = thread.now_ms() - core.options.least_idle_ms,
                         .users_first = core.gate != nullptr && core.gate->closed(),
                         .short_call_places = core.options.short_calls_only ? core.options.max_connections : 0},
                        has_priority);
  static LogLimit limit;
  if (const auto suppressed = limit.next())
    log_warning("too many client connections", {{"limit", core.options.max_connections},
                                                {"closed", made ? "an existing connection" : "the new connection"},
                                                {"suppressed", *suppressed}});
  return made;
}

class NetServer final : public Server {
 public:
  explicit NetServer(std::shared_ptr<ServerCore> core);
  ~NetServer() override;

  Status bind();
  void start() override;
  void drain(int64_t grace_ms) override;
  std::vector<uint16_t> bound_ports() const override { return bound_ports_; }
  size_t connections() const override { return core_->connections.load(std::memory_order_relaxed); }
  size_t memory_bytes() const override { return core_->memory.used(); }
  void fit_memory_into(size_t bytes, size_t lent_bytes) override {
    core_->is_tight = bytes != SIZE_MAX;
    core_->memory.fit_into(bytes, lent_bytes);
  }
  void squeeze_memory(const Squeeze& to) override {
    core_->is_tight = true;
    core_->memory.squeeze(to);
  }
  size_t handshake_bytes() const override { return core_->handshakes * ServerCore::kHandshakeBytes; }
  size_t handshake_reserve_bytes() const override {
    return core_->options.tls ? threads_.size() * core_->reserved_handshakes * ServerCore::kHandshakeBytes : 0;
  }

 private:
  // `max_files`: as in Acceptor::Options.
  Status listen(const ListenAddress& address, size_t max_files);
  bool admit(Accepted accepted, bool plain, bool secure);
  IoThread& least_loaded();
  void stop_accepting();
  void stop();
  // Runs `work` on `thread` and waits for it.
  static void run_on(IoThread& thread, absl::AnyInvocable<void()> work);

  const std::shared_ptr<ServerCore> core_;
  std::vector<std::shared_ptr<IoThread>> threads_;
  std::vector<std::unique_ptr<Relief>> reliefs_;      // one for each of these
  std::vector<std::unique_ptr<Acceptor>> acceptors_;  // on the first thread
  std::vector<uint16_t> bound_ports_;                 // constant after bind()
  size_t next_ = 0;
  bool started_ = false;
  bool stopped_ = false;
};

// Not simply the next one: a host could then gather its connections on one thread, by closing the others. At the limit,
// the other threads would find only its victims to give way.
IoThread& NetServer::least_loaded() {
  IoThread* least = threads_[next_++ % threads_.size()].get();
  for (const auto& thread : threads_)
    if (thread->load() < least->load()) least = thread.get();
  return *least;
}

// Takes over a connection, on the first I/O thread. See Acceptor::Admit.
bool NetServer::admit(Accepted accepted, bool plain, bool secure) {
  IoThread& thread = least_loaded();
  const Origin origin = accepted.origin();
  const std::optional<IpAddress> client = accepted.client();
  GuardedSocket guarded = std::move(accepted).move_to(thread.context());
  if (!guarded.socket.is_open()) return false;
  const bool may_be_full = connections() + core_->arriving++ >= core_->options.max_connections;
  thread.add_load(1);
  thread.post([core = core_, &thread, guarded = std::move(guarded), origin, client, plain, secure]() mutable {
    const absl::Cleanup arrived = [&] {
      thread.add_load(-1);
      --core->arriving;
    };
    // Decided here, where the earlier connections of a burst are counted.
    const bool full = core->connections.load(std::memory_order_relaxed) >= core->options.max_connections;
    const bool has_priority = core->options.priority_clients.contains(client);
    if (full && !make_place(*core, thread, origin, has_priority)) return;
    std::string peer = client ? client->name() : remote_name(guarded.socket);
    auto made = secure ? make_tls_socket(std::move(guarded), std::move(peer), *core->options.tls, /*or_plain=*/plain)
                       : make_plain_socket(std::move(guarded), std::move(peer));
    Connection::start(core, thread, std::move(made), origin, has_priority);
  });
  // Among the few connections of the port for health checks a place is quickly made. Pacing would only lose probes.
  return secure || (may_be_full && !core_->options.short_calls_only);
}

NetServer::NetServer(std::shared_ptr<ServerCore> core) : core_(std::move(core)) {
  for (int i = 0; i < std::max(core_->options.io_threads, 1); ++i) {
    threads_.push_back(std::make_shared<IoThread>("api-io-" + std::to_string(i), core_));
  }
}

NetServer::~NetServer() { stop(); }

Status NetServer::bind() {
  auto addresses = listen_addresses(core_->options.listen_urls);
  if (!addresses.ok()) return addresses.status();
  for (const ListenAddress& address : *addresses) {
    if (address.secure && !core_->options.tls) {
      return {Code::kInvalidArgument, "listen URL \"" + address.url + "\": https needs a certificate and its key"};
    }
    if (address.plain && address.secure)
      log_warning("serving clients without TLS too: http and https share a port", {{"url", address.url}});
    if (!address.secure && core_->options.tls) {
      log_warning("serving clients without TLS: the URL is http although a certificate is configured",
                  {{"url", address.url}});
    }
    KV_RETURN_IF_ERROR(listen(address, files_for_waiting() / addresses->size()));
  }
  if (acceptors_.empty()) return {Code::kInvalidArgument, "no listen URL given"};
  return {};
}

Status NetServer::listen(const ListenAddress& address, size_t max_files) {
  const size_t least_waiting = core_->options.short_calls_only ? kLeastWaitingForProbes : kLeastWaiting;
  // At its budget the process keeps few handshakes. Each must last a quarter of a second before a new one pushes it
  // out.
  const bool may_keep_few = address.secure && !core_->options.long_answers_exceed_budget;
  const size_t each = std::min<size_t>(kHandshakesPerSecond, may_keep_few ? 4 * core_->reserved_handshakes : SIZE_MAX);
  const auto handshakes = static_cast<int>(each * threads_.size());
  // Those that begin together must not push each other out.
  const size_t at_once = std::min<size_t>(kHandshakesPerSecond, core_->max_handshakes / 2) * threads_.size();
  Acceptor::Options options{
      .max_waiting = std::clamp<size_t>(core_->options.max_connections / kWaitingPart, least_waiting, kMaxWaiting),
      .max_files = max_files,
      .reuse_port = core_->options.reuse_port,
      .pace = Pace(std::chrono::nanoseconds(std::chrono::seconds(1)) / handshakes, static_cast<int>(at_once)),
      .is_known = [this](const Origin& origin) { return core_->known_hosts.contains(origin); },
      .priority_clients = core_->options.priority_clients,
      .is_overdrawn =
          [this] {
            const size_t arriving = core_->arriving.load(std::memory_order_relaxed);
            return arriving >= kMostArrivingBeyondLimit && connections() + arriving >= core_->options.max_connections;
          },
      .proxies = core_->options.trusted_proxies,
      .header_timeout = std::chrono::milliseconds(core_->options.header_timeout_ms)};
  if (address.secure) {
    options.hosts_in_handshake = [this](HostClass host_class) {
      size_t most = 0;
      for (const auto& thread : threads_) most = std::max(most, thread->hosts_in_handshake(host_class));
      return most;
    };
  }
  auto acceptor = std::make_unique<Acceptor>(threads_[0]->context(), std::move(options),
                                             [this, plain = address.plain, secure = address.secure](Accepted accepted) {
                                               return admit(std::move(accepted), plain, secure);
                                             });
  if (const error_code error = acceptor->listen(address.endpoint))
    return {Code::kUnavailable, "listen on " + address.url + ": " + error.message()};
  bound_ports_.push_back(acceptor->port());
  acceptors_.push_back(std::move(acceptor));
  return {};
}

void NetServer::start() {
  KV_CHECK(!std::exchange(started_, true), "a server is started once");
  for (const auto& thread : threads_) {
    thread->start();
    Relief& relief = *reliefs_.emplace_back(std::make_unique<Relief>(*core_, *thread));
    thread->post([&relief] { relief.start(); });
  }
  threads_[0]->post([this] {
    for (const auto& acceptor : acceptors_) acceptor->start();
    threads_[0]->when_behind([this] {
      for (const auto& acceptor : acceptors_) acceptor->catch_up();
    });
  });
}

void NetServer::run_on(IoThread& thread, absl::AnyInvocable<void()> work) {
  std::mutex mutex;
  std::condition_variable ready;
  bool done = false;
  thread.post([&] {
    work();
    const std::lock_guard lock(mutex);
    done = true;
    ready.notify_one();
  });
  std::unique_lock lock(mutex);
  ready.wait(lock, [&] { return done; });
}

void NetServer::drain(int64_t grace_ms) {
  if (!started_ || stopped_) return;
  run_on(*threads_[0], [this] { stop_accepting(); });
  const auto tell_all = [this](void (Connection::*what)()) {
    for (const auto& thread : threads_) {
      run_on(*thread, [&thread, what] {
        thread->for_each_member([what](TurnMember& member) { (static_cast<Connection&>(member).*what)(); });
      });
    }
  };
  tell_all(&Connection::drain);
  core_->wait_for_no_connections(grace_ms);
  if (connections() > 0) {
    tell_all(&Connection::end_calls);
    core_->wait_for_no_connections(kLastWordsMs);
  }
  stop();
}

void NetServer::stop_accepting() {
  for (const auto& acceptor : acceptors_) acceptor->close();
}

void NetServer::stop() {
  if (std::exchange(stopped_, true)) return;
  started_ ? run_on(*threads_[0], [this] { stop_accepting(); }) : stop_accepting();
  for (const auto& thread : threads_) thread->stop();
  core_->parser.stop();
  acceptors_.clear();
}

}  // namespace

ServerOptions options_for_metrics(ServerOptions of_clients, std::vector<std::string> urls) {
  constexpr size_t kConnections = 64, kLeastMemoryBytes = 8 << 20, kMostMemoryBytes = 32 << 20;
  ServerOptions options = std::move(of_clients);
  options.listen_urls = std::move(urls);
  // Plain URLs are the purpose of this listener, so it must not warn that its certificate is unused.
  const auto is_plain = [](const std::string& url) { return url.starts_with("http:") || url.starts_with("unix:"); };
  if (std::ranges::all_of(options.listen_urls, is_plain)) options.tls = nullptr;
  options.io_threads = 1;
  options.max_connections = std::min(options.max_connections, kConnections);
  options.short_calls_only = true;
  options.host_whitelist.clear();  // as in etcd: a kubelet names the pod's address
  options.memory_budget_bytes = std::clamp(options.memory_budget_bytes / 8, kLeastMemoryBytes, kMostMemoryBytes);
  return options;
}

Result<std::unique_ptr<Server>> Server::listen(const ServerOptions& options, const CallTable& table,
                                               std::vector<Route> routes) {
  auto server = std::make_unique<NetServer>(std::make_shared<ServerCore>(options, table, std::move(routes)));
  KV_RETURN_IF_ERROR(server->bind());
  return std::unique_ptr<Server>(std::move(server));
}

}  // namespace kv::api
