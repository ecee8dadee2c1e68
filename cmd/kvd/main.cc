// kvd, the daemon: reads its flags, starts a member and its front ends, and stops them on a signal.
#include <google/protobuf/stubs/logging.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "allocator.h"
#include "base/check.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/metrics.h"
#include "base/system/file_limit.h"
#include "base/system/socket_buffers.h"
#include "base/url.h"
#include "client/client.h"
#include "discovery.h"
#include "discovery_service.h"
#include "disk_wait.h"
#include "embed/port_reservation.h"
#include "embed/serving_member.h"
#include "gateway.h"
#include "grpc_proxy.h"
#include "kvd/settings/config.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_data.h"
#include "service_manager.h"
#include "socket_limits.h"
#include "trace_export.h"
#include "v2_discovery.h"
#include "v2_proxy.h"

namespace {

using kv::embed::PortReservation;
using ProxyMode = kvd::V2Proxy::Mode;

constexpr int64_t kAskDiscoveryMs = 250;
constexpr int64_t kAskV2DiscoveryMs = 1000;  // the service may be a public one

// The member was removed from its cluster: it is no use to start it again. A service manager can be configured
// for this code.
constexpr int kExitRemoved = 3;

// Other errors have the same code, and may go away: etcd may still run on the data directory, for example.
int exit_code(const kv::Status& status) {
  const bool removed =
      status.code() == kv::Code::kFailedPrecondition && status.text().find(" was removed from ") != std::string::npos;
  return removed ? kExitRemoved : 1;
}

// The error, and for damaged data where to read on.
std::string last_words(const kv::Status& status) {
  const bool needs_page = status.code() == kv::Code::kDataLoss && !status.text().ends_with("docs/runbook.md");
  return kv::without_passwords(status.text()) + (needs_page ? " (see \"Damaged member\" in docs/runbook.md)" : "");
}

int complain(const kv::Status& status) {
  kv::flush_log();
  std::istringstream lines(last_words(status));
  for (std::string line; std::getline(lines, line) && kv::stderr_has_room();)
    std::fprintf(stderr, "kvd: %s\n", line.c_str());
  return exit_code(status);
}

sigset_t stop_signals() {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGTERM);
  sigaddset(&set, SIGINT);
  return set;
}

// Waits for one of the signals, for `ms` at most (negative: for ever). 0 when none arrived.
int wait_for_signal(const sigset_t& signals, int64_t ms) {
  if (ms < 0) {
    int number = 0;
    while (sigwait(&signals, &number) != 0) {
    }
    return number;
  }
  const timespec timeout{.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
  const int number = sigtimedwait(&signals, nullptr, &timeout);
  return number > 0 ? number : 0;
}

// Waits for a signal to stop; meanwhile SIGUSR1 and SIGUSR2 change what is logged.
int wait_for_stop(const kvd::Config& config, const sigset_t& signals, int64_t ms) {
  while (true) {
    const int number = wait_for_signal(signals, ms);
    if (number != SIGUSR1 && number != SIGUSR2) return number;
    kv::set_log_level(number == SIGUSR1 ? kv::LogLevel::kDebug : config.log_level);
    kv::log_info("log level changed", {{"level", number == SIGUSR1 ? "debug" : "as configured"}});
    if (ms >= 0) return 0;
  }
}

std::string joined(const std::vector<std::string>& urls) {
  std::string out;
  for (const std::string& url : urls) out += (out.empty() ? "" : ",") + url;
  return out;
}

// Reserves every port that kvd will listen on. A member that can't serve must not make a data directory,
// let alone vote.
kv::Result<std::vector<PortReservation>> reserve_ports(const kvd::Config& config) {
  std::vector<PortReservation> held;
  for (const auto& [flag, urls] : {std::pair("--listen-client-urls", &config.server.listen_urls),
                                   std::pair("--listen-metrics-urls", &config.listen_metrics_urls),
                                   std::pair("--listen-peer-urls", &config.member.listen_peer_urls)}) {
    for (const std::string& text : *urls) {
      if (kv::socket_path(text)) continue;
      const auto url = kv::parse_url(text);
      if (!url.ok()) return url.status();
      auto port = PortReservation::of(url->host, url->port, config.server.reuse_port);
      if (!port.ok()) {
        return kv::Status(port.status().code(), "can't listen on " + text + " (" + flag + "): " + port.status().text());
      }
      held.push_back(*std::move(port));
    }
  }
  return held;
}

void log_start(const kvd::Config& config) {
  kv::log_info("starting kvd", {{"version", KVD_VERSION},
                                {"name", config.member.name},
                                {"data_dir", config.member.data_dir},
                                {"listen_client_urls", joined(config.server.listen_urls)},
                                {"advertise_client_urls", joined(config.member.advertise_client_urls)},
                                {"listen_peer_urls", joined(config.member.listen_peer_urls)},
                                {"advertise_peer_urls", joined(config.member.initial_advertise_peer_urls)}});
  kv::log_info("settings given", {{"command_line", config.given.flags},
                                  {"environment", config.given.variables},
                                  {"config_file", config.given.file}});
}

bool has_member_data(const std::string& data_dir) {
  return kv::server::has_log(data_dir) || kv::server::is_etcd_data(data_dir);
}

// A member that was refused may have been added again, and must then find the cluster anew.
bool knows_its_cluster(const kv::server::MemberOptions& member) {
  using kv::server::RecordedIdentity;
  const RecordedIdentity recorded = kv::server::recorded_identity(member.data_dir);
  return recorded == RecordedIdentity::kProven || (recorded == RecordedIdentity::kUnproven && !member.must_exist) ||
         kv::server::is_etcd_data(member.data_dir);
}

// As in etcd, the data directory counts more than the flag.
bool is_proxy(const kvd::Config& config) {
  const std::string& data_dir = config.member.data_dir;
  return (config.v2_proxy.mode != ProxyMode::kOff || kvd::is_proxy_directory(data_dir)) &&
         !knows_its_cluster(config.member);
}

int run_as_proxy(const kvd::Config& config, const sigset_t& signals) {
  const int64_t watchdog_ms = kvd::watchdog_interval_ms();
  const kv::Status ended = kvd::run_v2_proxy(config, [&](int64_t ms) {
    if (watchdog_ms > 0) kvd::tell_service_manager("WATCHDOG=1");
    return wait_for_stop(config, signals, watchdog_ms > 0 ? std::min(ms, watchdog_ms) : ms) == 0;
  });
  if (!ended.ok() && ended.code() != kv::Code::kCanceled) return complain(ended);
  kv::log_info("stopped");
  return 0;
}

// May turn `config` into that of a proxy.
kv::Status find_by_v2_discovery(kvd::Config& config, const sigset_t& stops) {
  if (!config.member.initial_cluster.empty() || !config.discovery_srv.empty() ||
      !config.discovery_service.endpoints.empty())
    return kv::invalid_argument(
        "give only one of --initial-cluster, --discovery, --discovery-srv and --discovery-endpoints");
  const auto pause = [&stops] { return wait_for_signal(stops, kAskV2DiscoveryMs) == 0; };
  const auto found = kvd::ask_v2_discovery(config.v2_discovery, &config.member, pause);
  if (!found.ok()) return found.status();
  config.member.initial_cluster = found->members;
  config.member.initial_cluster_token = config.v2_discovery;
  if (found->has_self) return {};
  if (!config.v2_proxy.if_cluster_is_full)
    return kv::invalid_argument("--discovery: the cluster is full: use `kvctl member add`");
  kv::log_warning("--discovery: the cluster is full, so this process becomes its proxy (--discovery-fallback)");
  config.v2_proxy.mode = ProxyMode::kOn;
  return {};
}

// These flags mean nothing to a member that has data, as in etcd. A new member must not ignore them: it would start a
// cluster of its own, and take the writes of clients.
kv::Status find_first_members(kvd::Config& config, const sigset_t& stops) {
  if (!config.empty_cluster_flag.empty() && !knows_its_cluster(config.member))
    return kv::invalid_argument(config.empty_cluster_flag + " is empty: a new member could start a cluster of its own");
  const bool has_service = !config.discovery_service.endpoints.empty();
  if (!has_service && config.v2_discovery.empty() && config.discovery_srv.empty() &&
      config.v2_proxy.mode == ProxyMode::kOff)
    return {};
  if (knows_its_cluster(config.member)) {
    for (const auto& [flag, given] : {std::pair("--discovery", !config.v2_discovery.empty()),
                                      std::pair("--proxy", config.v2_proxy.mode != ProxyMode::kOff),
                                      std::pair("--discovery-endpoints", has_service)}) {
      if (given) kv::log_warning(std::string(flag) + " has no effect: this member has data, and knows its cluster");
    }
    return {};
  }
  if (!config.v2_discovery.empty()) return find_by_v2_discovery(config, stops);
  if (has_service) {
    const auto pause = [&stops] { return wait_for_signal(stops, kAskDiscoveryMs) == 0; };
    return kvd::ask_discovery_service(config.discovery_service, pause, &config.member);
  }
  if (config.discovery_srv.empty()) return {};
  return kvd::discover_members(config.discovery_srv, config.discovery_srv_name, &config.member);
}

// Connections must not use up the files or the memory that the member needs.
void leave_room_to_the_member(kvd::Config& config) {
  constexpr size_t kMetricsPortFiles = 64 + 3 * 16, kDnsPortFiles = 64 + 2, kLeastConnections = 16;
  const size_t files = kv::raise_file_limit();
  const size_t taken = kv::files_kept_from_clients() + 2 * kv::files_for_waiting() + kv::files_for_closed() +
                       kMetricsPortFiles * config.listen_metrics_urls.size() + kDnsPortFiles * config.dns.listen.size();
  config.server.max_connections =
      std::min({config.server.max_connections, std::max(files, taken + kLeastConnections) - taken,
                kv::connections_within_memory()});
}

int run(kvd::Config config, char* const* argv) {
  // Blocked before any thread is made, so that only this thread receives them.
  const sigset_t stops = stop_signals();
  sigset_t signals = stops;
  sigaddset(&signals, SIGUSR1);
  sigaddset(&signals, SIGUSR2);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGXFSZ, SIG_IGN);  // a log that reaches `ulimit -f` must not end the member

  if (is_proxy(config)) return run_as_proxy(config, signals);
  auto ports = reserve_ports(config);
  if (!ports.ok()) return complain(ports.status());
  config.member.own_paths = config.log_files.outputs;
  for (const std::string& path : {config.audit.target, config.member.log_dir, config.member.backups.to})
    if (!path.empty()) config.member.own_paths.push_back(path);
  // Checked before anything is created in it, including certificates.
  if (const kv::Status usable = kv::server::check_data_directory(config.member.data_dir, config.member.own_paths);
      !usable.ok())
    return complain(usable);

  // The operator has asked for it once. The cluster may have new members by now.
  if (kvd::has_started_before()) config.member.force_new_cluster = false;
  if (config.member.force_new_cluster && !has_member_data(config.member.data_dir)) {
    kv::log_warning("--force-new-cluster has no effect: this member has no data",
                    {{"data_dir", config.member.data_dir}});
    config.member.force_new_cluster = false;
  }
  if (const kv::Status found = find_first_members(config, stops); !found.ok()) {
    if (found.code() != kv::Code::kCanceled) return complain(found);
    kv::log_info(found.text());
    return 0;
  }
  if (is_proxy(config)) {  // discovery found the cluster full
    ports->clear();
    return run_as_proxy(config, signals);
  }

  leave_room_to_the_member(config);
  const std::jthread socket_guard = kvd::guard_sockets(config.has_memory_budget ? config.memory_bytes : 0);

  auto client_tls = kvd::make_tls(config.client_tls, "client", config.member.data_dir);
  if (!client_tls.ok()) return complain(client_tls.status());
  config.server.tls = std::move(*client_tls);
  auto peer_tls = kvd::make_tls(config.peer_tls, "peer", config.member.data_dir);
  if (!peer_tls.ok()) return complain(peer_tls.status());
  config.member.peer_tls = std::move(*peer_tls);
  kv::tls::warn_of_shared_ca(config.server.tls.get(), config.member.peer_tls.get());

  if (kvd::wait_for_room(config.member, stops) != 0) {
    kv::log_info("stopped while waiting for free disk space");
    return 0;
  }

  std::atomic<bool> has_started = false;
  // A disk that failed, or damaged state: nothing that the process does from here on can be trusted, so it ends at
  // once. Only a full disk may have space again later. A removed member ends as well: it has sent its answers, and no
  // other member needs it.
  const auto end = [argv, &has_started, &config](const kv::Status& status) {
    const bool restarts = status.code() == kv::Code::kResourceExhausted;
    kv::flush_log();
    if (kv::stderr_has_room()) {
      // The reason must be the last line, although other threads still log. So the lock is never released.
      if (!restarts) flockfile(stderr);
      std::fprintf(stderr, "kvd: stopped: %s\n", last_words(status).c_str());
    }
    if (restarts) kvd::begin_anew(argv, config.file_text, has_started);
    std::_Exit(exit_code(status));
  };
  std::jthread trimmer = kvd::trim_heap_near(config.memory_bytes);
  const std::unique_ptr<kv::api::Tracer> tracer = kvd::start_tracing(config.tracing);
  kv::embed::ServingMember::Extras extras{
      .metrics_urls = config.listen_metrics_urls,
      .web = {.console = config.console, .v2 = config.serves_v2, .json = config.serves_json},
      .dns = config.dns};
  if (!config.audit.target.empty()) {
    auto audit = kv::api::AuditLog::open(config.audit);
    if (!audit.ok()) return complain(audit.status());
    extras.audit = *std::move(audit);
  }
  auto serving = kv::embed::ServingMember::start(config.member, config.server, end, extras);
  if (!serving.ok() && serving.status().code() == kv::Code::kResourceExhausted) end(serving.status());
  if (!serving.ok()) return complain(serving.status());
  has_started = true;
  ports->clear();
  kv::server::Member& member = (*serving)->member();
  trimmer = {};
  const std::jthread keeper = kvd::keep_memory_below(config.memory_limit_bytes, config.memory_bytes, **serving);

  for (const kvd::FeatureGate& feature : config.features) {
    kv::Metrics::global()
        .gauge("etcd_server_feature_enabled", "Whether or not a feature is enabled. 1 is enabled, 0 is not.",
               {{"name", feature.name}, {"stage", feature.stage}})
        .set(feature.on ? 1 : 0);
  }

  // A member is ready once it has applied everything that was committed when it asked: a read through the leader shows
  // that. A joining member gets its state first.
  enum class Read : uint8_t { kNotAsked, kUnderWay, kDone };
  const auto read = std::make_shared<std::atomic<Read>>(Read::kNotAsked);
  bool ready = false;
  int stop = 0;
  const int64_t watchdog_ms = kvd::watchdog_interval_ms();
  while (stop == 0) {
    if (*read == Read::kNotAsked && member.leader() != 0) {
      *read = Read::kUnderWay;
      member.check_health(/*serializable=*/false, /*stop=*/{},
                          [read](const kv::Status& status) { *read = status.ok() ? Read::kDone : Read::kNotAsked; });
    }
    if (!ready && *read == Read::kDone) {
      ready = true;
      kv::log_info("ready to serve client requests", {{"name", config.member.name},
                                                      {"member", kv::hex_id(member.id())},
                                                      {"client_urls", joined(config.server.listen_urls)},
                                                      {"port", (*serving)->doors().bound_ports().front()}});
      kvd::tell_service_manager("READY=1");
    }
    if (watchdog_ms > 0) kvd::tell_service_manager("WATCHDOG=1");
    stop = wait_for_stop(config, signals, !ready ? 10 : watchdog_ms > 0 ? watchdog_ms : -1);
  }
  kill(getpid(), stop);  // it stays pending, in case a full disk makes the process begin anew meanwhile
  kvd::tell_service_manager("STOPPING=1");
  kv::log_info("stopping", {{"signal", stop == SIGTERM ? "SIGTERM" : "SIGINT"}});
  (*serving)->stop();
  kv::log_info("stopped");
  return 0;
}

// Protobuf would write a line of its own to stderr for each request with a text that is not UTF-8.
void log_for_protobuf(google::protobuf::LogLevel level, const char*, int, const std::string& message) {
  if (level == google::protobuf::LOGLEVEL_FATAL) return kv::log_error("protobuf", {{"message", message}});
  static kv::LogLimit limit;
  if (const auto suppressed = limit.next())
    kv::log_warning("protobuf", {{"message", message}, {"suppressed", *suppressed}});
}

// So would gRPC, for each failed handshake of a proxy. Its lower levels are on only with GRPC_VERBOSITY.
void log_for_grpc(kv::client::LogSeverity severity, std::string_view message) {
  if (severity != kv::client::LogSeverity::kError) return kv::log_info("gRPC", {{"message", message}});
  static kv::LogLimit limit;
  if (const auto suppressed = limit.next()) kv::log_error("gRPC", {{"message", message}, {"suppressed", *suppressed}});
}

int run_command(int argc, char** argv) {
  // kvd is the entrypoint of its images. etcd's image has none, so commands written for it begin with a program.
  const std::string program = argc > 1 && argv[1][0] != '-' ? std::filesystem::path(argv[1]).filename() : "";
  if (program == "etcdctl" || program == "etcdutl" || program == "kvctl") {
    execvp("kvctl", argv + 1);
    std::perror("kvd: can't run kvctl");
    return 1;
  }
  if (program == "etcd" || program == "kvd") --argc, ++argv;
  if (argc > 1 && std::string_view(argv[1]) == "gateway") return kvd::run_gateway(argc - 1, argv + 1);
  if (argc > 1 && std::string_view(argv[1]) == "grpc-proxy") return kvd::run_grpc_proxy(argc - 1, argv + 1);
  const auto parsed = kvd::parse(argc, argv);
  if (!parsed.ok()) return complain(parsed.status());
  if (parsed->what == kvd::Parsed::What::kPrintAndExit) {
    std::fputs(parsed->text.c_str(), stdout);
    return 0;
  }
  kv::set_log_level(parsed->config.log_level);
  kv::set_log_format(parsed->config.log_format);
  if (const kv::Status logs = kv::set_log_files(parsed->config.log_files); !logs.ok()) return complain(logs);
  log_start(parsed->config);
  for (const std::string& warning : parsed->warnings) kv::log_warning(warning);
  return run(parsed->config, argv);
}

}  // namespace

int main(int argc, char** argv) {
  if (!kv::reserve_standard_descriptors()) return 1;
  kv::start_log_thread();
  google::protobuf::SetLogHandler(log_for_protobuf);
  kv::client::set_grpc_log(log_for_grpc);
  const int code = run_command(argc, argv);
  if (!kv::flush_log()) std::_Exit(code);  // exit() would wait for the stuck output
  return code;
}
