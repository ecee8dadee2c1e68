#include "grpc_proxy.h"

#include <csignal>

#include <CLI/CLI.hpp>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "allocator.h"
#include "api/json/gateway.h"
#include "api/net/server.h"
#include "base/log.h"
#include "base/metrics.h"
#include "base/system/dns_service.h"
#include "base/system/file_limit.h"
#include "base/system/machine_memory.h"
#include "base/system/socket_buffers.h"
#include "embed/memory_plan.h"
#include "kvd/settings/client_times.h"
#include "kvd/settings/flags.h"
#include "kvd/settings/lists.h"
#include "kvd/settings/tls_setup.h"
#include "kvd/subcommand.h"
#include "proxy/proxy_table.h"
#include "proxy_certificate.h"
#include "service_manager.h"
#include "socket_limits.h"
#include "tls/files.h"

namespace kvd {
namespace {

using kv::Result;
using kv::Status;
using kv::proxy::Proxy;

constexpr int64_t kDrainMs = 300;

struct ProxyFlags {
  std::string endpoints = "127.0.0.1:2379";
  std::string listen_addr = "127.0.0.1:23790";
  std::string advertise_client_url = "127.0.0.1:23790";
  std::string metrics_addr;
  std::string discovery_srv;
  std::string discovery_srv_name;
  std::string resolver_prefix;
  int64_t resolver_ttl = 0;
  std::string data_dir = "default.proxy";
  uint64_t max_send_bytes = 1536 * 1024;
  uint32_t max_concurrent_streams = 4096;
  ClientTimes client_times = default_client_times();
  size_t memory_budget = 0;
  std::optional<std::string> cors;
  std::string host_whitelist = "*";
  std::string trusted_proxies;
  std::string priority_clients;
  bool serves_json = true;
  bool insecure_discovery = false;
  bool debug = false;

  std::string cert;
  std::string key;
  std::string cacert;
  bool insecure_skip_tls_verify = false;
  TlsFlags tls;
  SharedTlsFlags shared_tls;

  // Of etcd's command lines, without an effect here.
  std::string unused;
  bool unused_switch = false;
  std::string name_space;
  std::string leasing_prefix;

  size_t budget_bytes() const { return memory_budget != 0 ? memory_budget : kv::machine_memory() / 2; }
};

void declare_proxy(CLI::App& start, ProxyFlags& f) {
  const auto add = [&start](const std::string& name, auto& value, const char* help) {
    start.add_option(name, value, help)->capture_default_str()->take_last();
  };
  add("--endpoints", f.endpoints, "members of the cluster as host:port, separated by commas");
  start.get_option("--endpoints")->join(',');
  add("--listen-addr", f.listen_addr, "where to listen for clients");
  add("--advertise-client-url", f.advertise_client_url,
      "address that clients are told in place of the members'; empty: they are told the members'");
  add("--metrics-addr", f.metrics_addr, "URL that serves only /metrics and /health");
  add("--discovery-srv", f.discovery_srv, "domain whose SRV records name the members, instead of --endpoints");
  add("--discovery-srv-name", f.discovery_srv_name, "the service name in these records");
  add("--resolver-prefix", f.resolver_prefix,
      "key below which proxies register, so that clients are told of all of them");
  add("--resolver-ttl", f.resolver_ttl, "seconds for which a proxy that has died is still found there");
  add("--namespace", f.name_space, "prefix to add to all keys: clients see only the keys below it");
  add("--cert", f.cert, "certificate for connecting to the members; it must have no Common Name");
  add("--key", f.key, "the key of --cert");
  add("--cacert", f.cacert, "CA certificates with which to verify the members");
  start.add_flag("--insecure-skip-tls-verify", f.insecure_skip_tls_verify, "don't verify the members' certificates");
  add("--cert-file", f.tls.cert_file, "certificate to serve clients with");
  add("--key-file", f.tls.key_file, "the key of --cert-file");
  add("--trusted-ca-file", f.tls.trusted_ca_file, "require client certificates that are signed by one of these CAs");
  add("--client-crl-file", f.tls.crl_file, "list of revoked client certificates");
  start.add_flag("--auto-tls", f.tls.automatic, "without --cert-file: generate a self-signed certificate");
  add("--self-signed-cert-validity", f.shared_tls.self_signed_years, "years for which that certificate is valid");
  add("--data-dir", f.data_dir, "where that certificate is kept");
  add("--listen-cipher-suites", f.shared_tls.cipher_suites, "cipher suites for TLS 1.2, separated by commas");
  add("--tls-min-version", f.shared_tls.min_version, "minimum version: TLS1.2 or TLS1.3");
  add("--tls-max-version", f.shared_tls.max_version, "maximum version: TLS1.2 or TLS1.3; if not given, TLS1.3");
  add("--max-send-bytes", f.max_send_bytes, "maximum size of a request in bytes");
  add("--max-concurrent-streams", f.max_concurrent_streams, "maximum number of simultaneous calls on a connection");
  for (ClientTime& time : f.client_times) add(std::string("--") + time.flag, time.text, time.help);
  add("--memory-budget", f.memory_budget,
      "bytes of memory for the process; half is for clients and their watches. 0: half of the machine or container");
  start.get_option("--memory-budget")->transform(in_bytes);
  start
      .add_option_function<std::string>(
          "--cors", [&f](const std::string& origins) { f.cors = origins; },
          "origins whose web pages may read answers and write, separated by commas; *: all. By default all, but none "
          "with --cert")
      ->take_last();
  add("--host-whitelist", f.host_whitelist, "host names to accept in plain HTTP requests, separated by commas; *: all");
  start.add_flag("--enable-grpc-gateway", f.serves_json, "serve the calls as JSON too; =false turns that off");
  add("--trusted-proxies", f.trusted_proxies,
      "addresses or networks of proxies that may name their clients, by the PROXY protocol or X-Forwarded-For");
  add("--priority-clients", f.priority_clients,
      "addresses or networks of health checks and other clients that must get through a flood of connections");
  start.add_flag("--insecure-discovery", f.insecure_discovery,
                 "also use SRV records that are plain or name another domain");
  start.add_flag("--debug", f.debug, "log more");
  start.add_option("--experimental-leasing-prefix", f.leasing_prefix)->group("")->take_last();
}

std::vector<const CLI::Option*> declare_without_effect(CLI::App& start, ProxyFlags& f) {
  std::vector<const CLI::Option*> options;
  for (const char* name :
       {"--endpoints-auto-sync-interval", "--dial-keepalive-time", "--dial-keepalive-timeout", "--max-recv-bytes"})
    options.push_back(start.add_option(name, f.unused)->group("")->take_last());
  for (const char* name : {"--permit-without-stream", "--enable-pprof", "--experimental-serializable-ordering",
                           "--experimental-enable-grpc-logging"})
    options.push_back(start.add_flag(name, f.unused_switch)->group(""));
  return options;
}

Result<Proxy::Options> proxy_options(const ProxyFlags& f) {
  Proxy::Options options;
  kv::client::ClientOptions& cluster = options.cluster;
  cluster.endpoints = comma_list(f.endpoints);
  if (!f.discovery_srv.empty()) {
    cluster.endpoints.clear();
    const std::string service = f.discovery_srv_name.empty() ? "" : "-" + f.discovery_srv_name;
    // DNS is not authenticated. A false record, plain or for another domain, would get the clients' passwords.
    const bool needs_tls = !f.insecure_discovery;
    for (const auto& [kind, scheme] :
         {std::pair("_etcd-client-ssl", "https://"), std::pair("_etcd-client", "http://")}) {
      if (needs_tls && scheme == std::string_view("http://")) continue;
      for (const kv::SrvRecord& record : kv::look_up_srv(kind + service + "._tcp." + f.discovery_srv)) {
        if (needs_tls && !kv::is_in_domain(record.host, f.discovery_srv)) continue;
        cluster.endpoints.push_back(scheme + record.host + ":" + std::to_string(record.port));
      }
    }
    if (cluster.endpoints.empty() && f.endpoints != ProxyFlags().endpoints) cluster.endpoints = comma_list(f.endpoints);
    if (cluster.endpoints.empty())
      return Status(kv::Code::kUnavailable,
                    std::string("--discovery-srv: DNS has no SRV records for clients there") +
                        (needs_tls ? " that use TLS and name a host in that domain; see --insecure-discovery" : ""));
  }
  if (!f.cacert.empty()) {
    const auto authorities = kv::tls::read_certificates(f.cacert);
    if (!authorities.ok()) return kv::invalid_argument("--cacert: " + authorities.status().text());
  }
  cluster.tls = {
      .ca_file = f.cacert, .cert_file = f.cert, .key_file = f.key, .insecure_skip_verify = f.insecure_skip_tls_verify};
  cluster.send_bytes_max = std::numeric_limits<int32_t>::max();
  options.advertise_client_url = f.advertise_client_url;
  options.key_prefix = f.name_space;
  options.cache_bytes = std::min<size_t>(options.cache_bytes, f.budget_bytes() / 16);
  options.budget_bytes = f.memory_budget != 0 ? f.memory_budget : kv::machine_memory() / 4;
  options.resolver_prefix = f.resolver_prefix;
  options.resolver_ttl_s = f.resolver_ttl;
  return options;
}

Result<kv::api::ServerOptions> server_options(const ProxyFlags& f) {
  kv::api::ServerOptions options;
  const bool secure = f.tls.automatic || !f.tls.cert_file.empty();
  const std::string address = (f.listen_addr.starts_with(':') ? "0.0.0.0" : "") + f.listen_addr;
  options.listen_urls = {(secure ? "https://" : "http://") + address};
  const auto setup = tls_setup("", f.tls, f.shared_tls, options.listen_urls, {});
  if (!setup.ok()) return setup.status();
  auto with_protocols = *setup;
  with_protocols.options.protocols = kv::api::kTlsProtocols;
  auto tls = make_tls(with_protocols, "proxy", f.data_dir);
  if (!tls.ok()) return tls.status();
  options.tls = *std::move(tls);
  options.max_request_bytes = f.max_send_bytes + 512 * 1024;
  options.memory_budget_bytes = (f.budget_bytes() + 1) / 2;  // the rest: the program, the links and the cache
  options.handler_bytes = 18 << 10;                          // a stream to the member, with its window
  // The proxy's certificate must not let in every page that a browser on this machine shows.
  options.cors = comma_list(f.cors.value_or(f.cert.empty() ? "*" : ""));
  options.has_own_pages = !options.cors.empty();
  options.host_whitelist = allow_list(f.host_whitelist.empty() ? kListOfNothing : f.host_whitelist);
  auto proxies = kv::TrustedProxies::parse(comma_list(f.trusted_proxies));
  if (!proxies.ok()) return kv::invalid_argument("--trusted-proxies: " + proxies.status().text());
  options.trusted_proxies = *std::move(proxies);
  auto priority = kv::AddressList::parse(comma_list(f.priority_clients));
  if (!priority.ok()) return kv::invalid_argument("--priority-clients: " + priority.status().text());
  options.priority_clients = *std::move(priority);
  options.max_concurrent_streams = f.max_concurrent_streams;
  const size_t files = kv::raise_file_limit();
  options.max_connections =
      std::min({options.max_connections, std::max<size_t>(1, files / 2), kv::connections_within_memory()});
  Problems problems;
  take_client_times(f.client_times, options, problems);
  KV_RETURN_IF_ERROR(problems.status());
  return options;
}

std::vector<kv::api::Route> ops_routes(Proxy& proxy) {
  using Reply = absl::AnyInvocable<void(kv::api::HttpResponse)>;
  const auto metrics = [](const std::shared_ptr<kv::api::HttpRequest>&, Reply reply) {
    reply({.content_type = "text/plain; version=0.0.4; charset=utf-8", .body = kv::MetricsPage::global().text()});
  };
  const auto health = [&proxy](const std::shared_ptr<kv::api::HttpRequest>& request, Reply reply) {
    auto shared = std::make_shared<Reply>(std::move(reply));
    proxy.check_health(kv::api::stop_on_cancel(*request), [shared](const Status& status) {
      const std::string body = status.ok() ? R"({"health":"true","reason":""})"
                                           : R"({"health":"false","reason":"the cluster does not answer"})";
      (*shared)({.status = status.ok() ? 200 : 503, .content_type = "application/json", .body = body + "\n"});
    });
  };
  return {{"GET", "/metrics", metrics},
          {"GET", "/proxy/metrics", metrics},
          {"GET", "/health", health},
          {"GET", "/proxy/health", health}};
}

Status serve(const ProxyFlags& flags) {
  if (!flags.leasing_prefix.empty()) {
    kv::log_warning(
        "--experimental-leasing-prefix has no effect in kvd: linearizable reads always ask the cluster. "
        "Stop etcd's proxies with this prefix: they would not notice writes through this one");
  }
  // Blocked before any thread is made, so that only this one receives them.
  sigset_t stops;
  sigemptyset(&stops);
  sigaddset(&stops, SIGTERM);
  sigaddset(&stops, SIGINT);
  pthread_sigmask(SIG_BLOCK, &stops, nullptr);
  std::signal(SIGPIPE, SIG_IGN);
  if (flags.debug) kv::set_log_level(kv::LogLevel::kDebug);

  const auto options = server_options(flags);
  if (!options.ok()) return options.status();
  const std::jthread socket_guard = guard_sockets(flags.memory_budget);
  auto cluster = proxy_options(flags);
  if (!cluster.ok()) return cluster.status();
  std::unique_ptr<ProxyCertificate> certificate;
  if (flags.cert.empty() != flags.key.empty())
    return kv::invalid_argument("--cert and --key go together: give both or neither");
  if (!flags.cert.empty()) {
    auto watched = ProxyCertificate::watch(flags.cert, flags.key);
    if (!watched.ok()) return watched.status();
    certificate = *std::move(watched);
    cluster->cluster.tls.cert_file = certificate->cert_file();
    cluster->cluster.tls.key_file = certificate->key_file();
  }
  auto proxy = Proxy::create(*cluster);
  if (!proxy.ok()) return proxy.status();
  auto routes = ops_routes(**proxy);
  const kv::api::GatewayOptions gateway{.max_request_bytes = options->max_request_bytes,
                                        .websocket_request_timeout_ms = options->body_timeout_ms};
  if (flags.serves_json)
    for (auto& route : kv::api::gateway_routes((*proxy)->table(), gateway)) routes.push_back(std::move(route));
  auto server = kv::api::Server::listen(*options, (*proxy)->table(), std::move(routes));
  if (!server.ok()) return server.status();
  std::jthread keeper = keep_memory_below(kv::embed::memory_limit(flags.memory_budget, kv::machine_memory()),
                                          flags.budget_bytes(), **server);
  (*server)->start();
  const kv::api::CallTable no_calls(nullptr);
  std::unique_ptr<kv::api::Server> metrics;
  if (!flags.metrics_addr.empty()) {
    const kv::api::ServerOptions open = kv::api::options_for_metrics(*options, {flags.metrics_addr});
    auto listening = kv::api::Server::listen(open, no_calls, ops_routes(**proxy));
    if (!listening.ok()) return listening.status();
    metrics = *std::move(listening);
    metrics->start();
  }
  kv::log_info("ready to proxy client requests", {{"listen_addr", flags.listen_addr}, {"endpoints", flags.endpoints}});
  be_ready_until(stops);
  (*server)->drain(kDrainMs);
  metrics.reset();
  (*proxy)->stop();
  keeper = {};
  server->reset();
  return {};
}

}  // namespace

int run_grpc_proxy(int argc, const char* const* argv) {
  ProxyFlags flags;
  CLI::App app("A proxy that joins equal watches and caches reads, in front of a cluster", "kvd grpc-proxy");
  app.require_subcommand(1);
  CLI::App& start = *app.add_subcommand("start", "start the proxy");
  declare_proxy(start, flags);
  const auto without_effect = declare_without_effect(start, flags);
  return run_start(app, start, argc, argv, [&] {
    for (const CLI::Option* option : without_effect)
      if (option->count() > 0) kv::log_warning("--" + option->get_lnames().front() + " has no effect in kvd");
    return serve(flags);
  });
}

}  // namespace kvd
