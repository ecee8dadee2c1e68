#include "kvd/settings/config.h"

#include <unistd.h>
#include <yaml-cpp/yaml.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/asio/ip/address.hpp>
#include <cctype>
#include <charconv>
#include <filesystem>
#include <set>
#include <thread>

#include "archive/place.h"
#include "base/system/machine_memory.h"
#include "embed/memory_plan.h"
#include "kvd/settings/command_line.h"
#include "kvd/settings/config_file.h"
#include "kvd/settings/durations.h"
#include "kvd/settings/empty_values.h"
#include "kvd/settings/environment.h"
#include "kvd/settings/feature_gates.h"
#include "kvd/settings/flags.h"
#include "kvd/settings/help.h"
#include "kvd/settings/lists.h"
#include "kvd/settings/manual.h"
#include "kvd/settings/problems.h"
#include "server/data/data_directory.h"
#include "server/member.h"
#include "server/members/identity.h"
#include "tls/cipher_suites.h"

namespace kvd {
namespace {

using kv::invalid_argument;
using kv::Result;
using kv::Status;

// Interprets the two flags as etcd does.
Result<kv::server::AutoCompactionPolicy> parse_auto_compaction(const std::string& mode, const std::string& retention,
                                                               std::vector<std::string>* warnings) {
  using Policy = kv::server::AutoCompactionPolicy;
  const char* const end = retention.data() + retention.size();
  int64_t number = 0;
  const auto [rest, error] = std::from_chars(retention.data(), end, number);
  const bool plain = error == std::errc() && rest == end && number >= 0;
  if (mode == "revision") {
    if (plain) return Policy{Policy::Mode::kRevision, number};
    const std::string wrong = "--auto-compaction-retention: \"" + retention +
                              "\" is not a number of revisions, which --auto-compaction-mode revision needs";
    if (!parse_duration_ms("", retention).ok()) return invalid_argument(wrong);
    // etcd keeps one revision for each nanosecond, which is all of them.
    warnings->push_back(wrong + ": all history is kept, as in etcd");
    return Policy{Policy::Mode::kRevision, 0};
  }
  if (mode != "periodic") {
    return invalid_argument("--auto-compaction-mode must be periodic or revision, not \"" + mode + "\"");
  }
  constexpr int64_t kMaxHours = 1'000'000;
  if (plain && number <= kMaxHours) return Policy{Policy::Mode::kPeriodic, number * 3600 * 1000};
  const Result<int64_t> ms = parse_duration_ms("auto-compaction-retention", retention);
  if (!ms.ok()) return ms.status();
  if (*ms > kMaxHours * 3600 * 1000) {
    return invalid_argument("--auto-compaction-retention: \"" + retention +
                            "\" must be from 1ms to 1000000h, or 0 for all");
  }
  return Policy{Policy::Mode::kPeriodic, *ms};
}

// "--name=m1 --pre-vote=false": those of `options` that have been set and are not in `known` yet.
template <typename Options>
std::string newly_set(const Options& options, std::set<const CLI::Option*>* known) {
  std::string out;
  for (const CLI::Option* option : options) {
    if (option->count() == 0 || !known->insert(option).second) continue;
    const std::string& name = option->get_lnames().front();
    const bool secret = name == "discovery-password" || name == "discovery-user" || name == "discovery";
    out += (out.empty() ? "--" : " --") + name + "=" + (secret ? "(hidden)" : option->results().back());
  }
  return out;
}

bool is_address(const std::string& host) {
  boost::system::error_code error;
  boost::asio::ip::make_address(host, error);
  return !error;
}

bool is_wildcard(const std::string& host) { return host == "0.0.0.0" || host == "::"; }

// The addresses that a list of URLs names, checked; "localhost" listens on 127.0.0.1.
Status listen_urls(const std::string& flag, const std::string& text, std::vector<std::string>* out) {
  const auto urls = kv::server::parse_url_list(text);
  if (!urls.ok()) return invalid_argument("--" + flag + ": " + urls.status().text());
  out->clear();
  for (const std::string& text_url : *urls) {
    if (kv::socket_path(text_url)) {
      out->push_back(text_url);
      continue;
    }
    auto url = *kv::parse_url(text_url);
    if (url.host == "localhost") url.host = "127.0.0.1";
    if (flag == "listen-client-urls" && !is_address(url.host))
      return invalid_argument("--" + flag + ": URL \"" + text_url + "\" needs an IP address to listen on, not a name");
    out->push_back(url.scheme + "://" + url.authority());
  }
  return {};
}

// What to advertise: as given, or else the listen URLs, unless these name no address that others can reach.
Status advertised_urls(const std::string& flag, bool given, const std::string& text, const std::string& listen_flag,
                       bool listen_given, const std::string& listen_text, std::vector<std::string>* out) {
  const bool derive = !given && listen_given;
  auto urls = kv::server::parse_url_list(derive ? listen_text : text);
  if (!urls.ok() && derive) return {};  // reported as the other flag's
  if (!urls.ok()) return invalid_argument("--" + flag + ": " + urls.status().text());
  for (const std::string& url : *urls) {
    if (derive && !kv::socket_path(url) && is_wildcard(kv::parse_url(url)->host))
      return invalid_argument("--" + flag + " is needed: --" + listen_flag + " " + url +
                              " names no address that others can reach");
  }
  *out = std::move(*urls);
  return {};
}

// What etcd's three flags about files say.
Status log_files(const Flags& f, kv::LogFiles* out) {
  for (const std::string& output : comma_list(f.log_outputs))
    out->outputs.push_back(output == "default" || output == "systemd/journal" ? "stderr" : output);
  if (!f.log_rotation) return {};
  int64_t megabytes = 100, files = 0;
  if (!f.log_rotation_config.empty()) {
    try {
      const YAML::Node json = YAML::Load(f.log_rotation_config);
      megabytes = json["maxsize"].as<int64_t>(megabytes);
      files = json["maxbackups"].as<int64_t>(files);
    } catch (const YAML::Exception& e) {
      return invalid_argument("--log-rotation-config-json: " + std::string(e.what()));
    }
  }
  if (megabytes < 0 || files < 0)
    return invalid_argument("--log-rotation-config-json: maxsize and maxbackups must not be negative");
  // 0 means the default, as in etcd.
  out->max_bytes = std::min<size_t>(megabytes == 0 ? 100 : static_cast<size_t>(megabytes), 1'000'000) << 20;
  out->old_files = files == 0 ? 1000 : std::min<size_t>(static_cast<size_t>(files), 1000);
  return {};
}

// Turns the flags into a Config, part by part.
class Settings {
 public:
  Settings(const CLI::App& app, const Flags& flags, Config* config, std::vector<std::string>* warnings,
           Problems* problems)
      : app_(app),
        flags_(flags),
        config_(*config),
        member_(config->member),
        server_(config->server),
        warnings_(*warnings),
        problems_(*problems) {}

  void take_all() {
    take_features();
    take_urls();
    take_cluster();
    take_discovery();
    take_tls();
    take_timing();
    take_limits();
    take_users();
    take_web();
    take_dns();
    take_backups();
    take_history();
    take_logging();
    take_tracing();
    take_tuning();
  }

 private:
  bool given(const char* flag) const { return app_.get_option(flag)->count() > 0; }
  int64_t duration(const std::string& flag, const std::string& text) {
    return problems_.take(parse_duration_ms(flag, text));
  }
  // A value that is one of a few words.
  template <typename T>
  void choose(const std::string& flag, const std::string& word, const std::string& words,
              std::initializer_list<std::pair<std::string_view, T>> values, T* out) {
    const auto* const found = std::ranges::find(values, word, &std::pair<std::string_view, T>::first);
    if (found != values.end())
      *out = found->second;
    else
      problems_.add("--" + flag + " must be " + words + ", not \"" + word + "\"");
  }

  // A gate says the same as an older flag; etcd refuses both at once, and so do we when they differ.
  void apply_gate(const std::string& flag, std::optional<bool> gate, bool* value) {
    if (!gate) return;
    if (given(("--" + flag).c_str()) && *value != *gate)
      problems_.add("--" + flag + " and --feature-gates contradict each other");
    *value = *gate;
  }

  void take_features() {
    FeatureGates gates = problems_.take(parse_feature_gates(flags_.feature_gates));
    apply_gate("experimental-initial-corrupt-check", gates.initial_corrupt_check, &flags_.initial_corrupt_check);
    apply_gate("compact-hash-check-enabled", gates.compact_hash_check, &flags_.compact_hash_check);
    apply_gate("experimental-enable-lease-checkpoint", gates.lease_checkpoint, &flags_.lease_checkpoint);
    for (FeatureGate& gate : gates.all) {
      if (gate.name == "InitialCorruptCheck") gate.on = flags_.initial_corrupt_check;
      if (gate.name == "CompactHashCheck") gate.on = flags_.compact_hash_check;
      if (gate.name.starts_with("LeaseCheckpoint")) gate.on = flags_.lease_checkpoint;
    }
    warnings_.insert(warnings_.end(), gates.warnings.begin(), gates.warnings.end());
    config_.features = std::move(gates.all);
  }

  // It is off by default in etcd. So without the gateway, etcd serves no keys over HTTP.
  bool serves_v2() const { return given("--enable-v2") ? flags_.enable_v2 : flags_.enable_grpc_gateway; }

  void take_urls() {
    problems_.add(listen_urls("listen-client-urls", flags_.listen_client_urls, &server_.listen_urls));
    if (!flags_.listen_metrics_urls.empty())
      problems_.add(listen_urls("listen-metrics-urls", flags_.listen_metrics_urls, &config_.listen_metrics_urls));
    if (!flags_.listen_client_http_urls.empty()) {
      std::vector<std::string> more;
      problems_.add(listen_urls("listen-client-http-urls", flags_.listen_client_http_urls, &more));
      // etcd serves no gRPC there. So without the other front ends, such a URL may be plain and meant only for probes.
      auto& urls = flags_.enable_grpc_gateway || serves_v2() ? server_.listen_urls : config_.listen_metrics_urls;
      for (std::string& url : more)
        if (std::ranges::count(server_.listen_urls, url) + std::ranges::count(urls, url) == 0)
          urls.push_back(std::move(url));
    }
    problems_.add(listen_urls("listen-peer-urls", flags_.listen_peer_urls, &member_.listen_peer_urls));
    const auto advertise_client_urls = [this](bool may_derive) {
      return advertised_urls("advertise-client-urls", given("--advertise-client-urls"), flags_.advertise_client_urls,
                             "listen-client-urls", may_derive, flags_.listen_client_urls,
                             &member_.advertise_client_urls);
    };
    Status advertised = advertise_client_urls(given("--listen-client-urls"));
    // A proxy advertises nothing, so it may listen on all addresses. As in etcd, the flag keeps its default then.
    if (!advertised.ok() && flags_.v2_proxy != "off") advertised = advertise_client_urls(false);
    problems_.add(advertised);
    problems_.add(advertised_urls("initial-advertise-peer-urls", given("--initial-advertise-peer-urls"),
                                  flags_.initial_advertise_peer_urls, "listen-peer-urls", given("--listen-peer-urls"),
                                  flags_.listen_peer_urls, &member_.initial_advertise_peer_urls));
    server_.reuse_port = member_.reuse_port = flags_.socket_reuse_port;
    auto proxies = kv::TrustedProxies::parse(comma_list(flags_.trusted_proxies));
    problems_.check(proxies.ok(), "--trusted-proxies: " + proxies.status().text());
    if (proxies.ok()) server_.trusted_proxies = *std::move(proxies);
    auto priority = kv::AddressList::parse(comma_list(flags_.priority_clients));
    problems_.check(priority.ok(), "--priority-clients: " + priority.status().text());
    if (priority.ok()) server_.priority_clients = *std::move(priority);
  }

  // An etcd without --data-dir has its data in NAME.etcd. kvd must not start empty beside it.
  std::string default_data_dir() {
    const std::string own = given("--name") ? flags_.name + ".kvd" : "kvd.data";
    const std::string etcds = (given("--name") ? flags_.name : "default") + ".etcd";
    const auto is_there = [](const std::string& path) {
      std::error_code ignored;
      const std::filesystem::file_status found = std::filesystem::symlink_status(path, ignored);
      return std::filesystem::exists(found);
    };
    if (!is_there(etcds)) return own;
    if (!is_there(own)) return etcds;
    // An empty one, or a link that leads nowhere, may be a volume that is not mounted.
    problems_.check(
        kv::server::has_log(own) && !kv::server::is_left_by_refused_start(own) && !kv::server::has_log(etcds),
        "both " + etcds + " and " + own + " exist: give --data-dir");
    return own;
  }

  void take_discovery() {
    config_.v2_discovery = flags_.v2_discovery;
    V2Proxy& proxy = config_.v2_proxy;
    choose("proxy", flags_.v2_proxy, "off, on or readonly",
           {{"off", V2Proxy::Mode::kOff}, {"on", V2Proxy::Mode::kOn}, {"readonly", V2Proxy::Mode::kReadOnly}},
           &proxy.mode);
    choose("discovery-fallback", flags_.discovery_fallback, "proxy or exit", {{"proxy", true}, {"exit", false}},
           &proxy.if_cluster_is_full);
    proxy.failure_wait_ms = flags_.proxy_failure_wait;
    proxy.refresh_interval_ms = std::max<int64_t>(flags_.proxy_refresh_interval, 100);
    DiscoveryService& service = config_.discovery_service = flags_.discovery_service;
    service.endpoints = comma_list(flags_.discovery_endpoints);
    if (service.endpoints.empty() && service.token.empty()) return;
    problems_.check(!service.endpoints.empty() && !service.token.empty(),
                    "--discovery-endpoints and --discovery-token need each other");
    problems_.check(flags_.initial_cluster.empty() && flags_.discovery_srv.empty(),
                    "give only one of --initial-cluster, --discovery-srv and --discovery-endpoints");
    if (const size_t colon = service.user.find(':'); colon != std::string::npos && service.password.empty()) {
      service.password = service.user.substr(colon + 1);
      service.user.resize(colon);
    }
  }

  void take_cluster() {
    member_.name = flags_.name;
    member_.data_dir = kv::server::locate_data_directory(flags_.data_dir, given("--name") ? flags_.name : "default");
    if (member_.data_dir.empty()) member_.data_dir = default_data_dir();
    const bool is_in_volume_of_etcd = member_.data_dir.starts_with('/') && member_.data_dir != flags_.data_dir &&
                                      (!flags_.data_dir.empty() || member_.data_dir.ends_with(".etcd"));
    problems_.check(!is_in_volume_of_etcd || flags_.wal_dir.empty() || flags_.wal_dir.starts_with('/'),
                    "--wal-dir must be an absolute path: the data is in " + member_.data_dir +
                        ", and the log would be lost with the container");
    problems_.check(!member_.name.empty(), "--name must not be empty");
    member_.log_dir = flags_.wal_dir;
    config_.discovery_srv = flags_.discovery_srv;
    config_.discovery_srv_name = flags_.discovery_srv_name;
    if (!flags_.initial_cluster.empty()) {
      problems_.check(flags_.discovery_srv.empty(), "give --initial-cluster or --discovery-srv, not both");
      auto cluster = kv::server::parse_initial_cluster(flags_.initial_cluster);
      if (cluster.ok())
        member_.initial_cluster = *std::move(cluster);
      else
        problems_.add("--initial-cluster: " + cluster.status().text());
    }
    member_.initial_cluster_token = flags_.initial_cluster_token;
    choose("initial-cluster-state", flags_.initial_cluster_state, "new or existing",
           {{"new", false}, {"existing", true}}, &member_.must_exist);
    member_.reconfiguration = {.strict = flags_.strict_reconfig_check, .max_learners = flags_.max_learners};
    member_.force_new_cluster = flags_.force_new_cluster;
  }

  // Like etcd, kvd starts if certificates are demanded but no URL has TLS. Any URL with TLS keeps the strict checks.
  void allow_plain(const std::string& prefix, const std::vector<std::string>& listen_urls, TlsFlags* tls) {
    if (std::ranges::any_of(listen_urls, is_secure)) return;
    if (!tls->client_cert_auth && tls->trusted_ca_file.empty()) return;
    warnings_.push_back("--" + prefix + (tls->client_cert_auth ? "client-cert-auth" : "trusted-ca-file") +
                        " does not protect this member: no URL has TLS, so no certificate is asked for");
    if (tls->trusted_ca_file.empty()) tls->client_cert_auth = false;
    if (tls->cert_file.empty() && tls->key_file.empty() && !tls->automatic) *tls = {};
  }

  void take_tls() {
    std::vector<std::string> client_urls = server_.listen_urls;
    client_urls.insert(client_urls.end(), config_.listen_metrics_urls.begin(), config_.listen_metrics_urls.end());
    allow_plain("", client_urls, &flags_.client_tls);
    allow_plain("peer-", member_.listen_peer_urls, &flags_.peer_tls);
    for (const std::string& suite : comma_list(flags_.tls.cipher_suites))
      if (kv::tls::is_weak_suite(suite))
        warnings_.push_back("--cipher-suites: " + suite + " is too weak, and is not offered");
    config_.client_tls =
        problems_.take(tls_setup("", flags_.client_tls, flags_.tls, client_urls, member_.advertise_client_urls));
    config_.client_tls.options.protocols = kv::api::kTlsProtocols;
    config_.peer_tls = problems_.take(
        tls_setup("peer-", flags_.peer_tls, flags_.tls, member_.listen_peer_urls, member_.initial_advertise_peer_urls));
    const auto is_reachable = [](const std::string& url) {
      return !kv::socket_path(url) && url.find("://127.") == url.npos && url.find("://[::1]") == url.npos;
    };
    if (!flags_.client_tls.trusted_ca_file.empty() && flags_.peer_tls.trusted_ca_file.empty() &&
        std::ranges::any_of(member_.listen_peer_urls, is_reachable)) {
      warnings_.emplace_back(
          "clients need a certificate, but any host that reaches the peer port controls the cluster: give "
          "--peer-trusted-ca-file, or use a firewall");
    }
    member_.check_peer_names = !flags_.peer_skip_client_san_verification;
  }

  void take_timing() {
    problems_.check(flags_.heartbeat_interval >= 1 && flags_.heartbeat_interval <= 10000,
                    "--heartbeat-interval must be from 1 to 10000 ms");
    problems_.check(flags_.election_timeout >= 5 * flags_.heartbeat_interval,
                    "--election-timeout (" + std::to_string(flags_.election_timeout) +
                        " ms) must be at least 5 times --heartbeat-interval (" +
                        std::to_string(flags_.heartbeat_interval) + " ms)");
    problems_.check(flags_.election_timeout <= 50000, "--election-timeout must be at most 50000 ms");
    member_.heartbeat_interval_ms = flags_.heartbeat_interval;
    member_.election_timeout_ms = flags_.election_timeout;
    member_.pre_vote = flags_.pre_vote;
    member_.initial_election_tick_advance = flags_.initial_election_tick_advance;
    member_.lease_checkpoints = flags_.lease_checkpoint;
    take_client_times(flags_.client_times, server_, problems_);
    const int64_t progress_ms = duration("watch-progress-notify-interval", flags_.watch_progress_interval);
    // 0 means the default, as in etcd; shorter intervals than this are of no use.
    member_.watch_progress_interval_ms = progress_ms == 0 ? 600'000 : std::max<int64_t>(progress_ms, 100);
  }

  void take_limits() {
    problems_.check(flags_.max_request_bytes >= 1024, "--max-request-bytes must be at least 1024");
    if (constexpr size_t kMost = 64 << 20; flags_.max_request_bytes > kMost) {
      warnings_.push_back("--max-request-bytes is lowered to " + std::to_string(kMost) + ", the most that kvd takes");
      flags_.max_request_bytes = kMost;
    }
    member_.max_request_bytes = flags_.max_request_bytes;
    server_.max_request_bytes = flags_.max_request_bytes + 512 * 1024;  // etcd's allowance for what gRPC adds
    member_.max_txn_ops = flags_.max_txn_ops;
    member_.max_user_key_bytes = flags_.max_user_key_bytes;
    if (flags_.snapshot_count > 0) member_.snapshot_count = flags_.snapshot_count;
    member_.snapshot_catchup_entries = flags_.snapshot_catchup_entries;
    server_.max_concurrent_streams = flags_.max_concurrent_streams;
    member_.quota_bytes = flags_.quota_backend_bytes;
    member_.min_free_bytes = flags_.min_free_bytes;
    member_.corrupt_check_at_start = flags_.initial_corrupt_check;
    member_.corrupt_check_interval_ms = duration("corrupt-check-time", flags_.corrupt_check_time);
    problems_.check(member_.corrupt_check_interval_ms == 0 || member_.corrupt_check_interval_ms >= 100,
                    "--corrupt-check-time must be 0 or at least 100ms");
    const auto look_ms = parse_duration_ms("compact-hash-check-time", flags_.compact_hash_check_time);
    problems_.add(look_ms.status());
    problems_.check(!look_ms.ok() || *look_ms >= 100, "--compact-hash-check-time must be at least 100ms");
    if (flags_.compact_hash_check && look_ms.ok()) member_.compact_hash_check_interval_ms = *look_ms;
  }

  void take_users() {
    if (flags_.auth_token_ttl == 0) flags_.auth_token_ttl = Flags().auth_token_ttl;  // as in etcd
    problems_.check(flags_.auth_token_ttl >= 1 && flags_.auth_token_ttl <= 1'000'000'000,
                    "--auth-token-ttl must be from 1 to 1000000000 s");
    problems_.check(flags_.auth_min_password_length >= 1 && flags_.auth_min_password_length <= 72,
                    "--auth-min-password-length must be from 1 to 72");
    member_.auth_token = flags_.auth_token;
    member_.auth_token_ttl_ms = flags_.auth_token_ttl * 1000;
    const bool is_cost = flags_.bcrypt_cost >= 4 && flags_.bcrypt_cost <= 31;
    if (!is_cost) warnings_.push_back("--bcrypt-cost is not from 4 to 31: using the default, as etcd does");
    member_.bcrypt_cost = is_cost ? flags_.bcrypt_cost : Flags().bcrypt_cost;
    member_.auth_min_password_bytes = static_cast<size_t>(flags_.auth_min_password_length);
  }

  void take_web() {
    server_.cors = comma_list(flags_.cors);
    server_.host_whitelist = allow_list(flags_.host_whitelist);
    using Mode = kv::api::ConsoleMode;
    choose("ui", flags_.ui, "on, off or read-only",
           {{"on", Mode::kOn}, {"read-only", Mode::kReadOnly}, {"off", Mode::kOff}}, &config_.console);
    config_.serves_v2 = serves_v2();
    config_.serves_json = flags_.enable_grpc_gateway;
    if (!config_.serves_json) config_.console = Mode::kOff;
  }

  void take_dns() {
    auto zones = kv::api::dns::Zone::parse(flags_.dns_zones);
    if (zones.ok())
      config_.dns.zones = *std::move(zones);
    else
      problems_.add("--dns-zones: " + zones.status().text());
    config_.dns.listen = comma_list(flags_.listen_dns);
    for (const std::string& address : config_.dns.listen) {
      const auto url = kv::parse_url("http://" + address);
      problems_.check(url.ok() && is_address(url->host),
                      "--listen-dns: \"" + address + "\" is not ADDRESS:PORT, as in 127.0.0.1:5353");
    }
  }

  // Also refuses a place that can't be one: a backup that fails an hour later may not be noticed.
  void take_backups() {
    problems_.check(flags_.backup_schedule.empty() == flags_.backup_to.empty(),
                    "--backup-schedule and --backup-to need each other");
    const int64_t log_ms = duration("backup-log-interval", flags_.backup_log_interval);
    problems_.check(log_ms == 0 || (log_ms >= 100 && log_ms <= 3'600'000),
                    "--backup-log-interval must be from 100ms to 1h, or 0");
    problems_.check(log_ms == 0 || !given("--backup-log-interval") || !flags_.backup_to.empty(),
                    "--backup-log-interval needs --backup-schedule and --backup-to");
    if (!flags_.backup_schedule.empty()) {
      auto schedule = kv::archive::Schedule::parse(
          flags_.backup_schedule, [](const std::string& text) { return parse_duration_ms("backup-schedule", text); });
      if (schedule.ok())
        member_.backups = *std::move(schedule);
      else
        problems_.add("--backup-schedule: " + schedule.status().text());
      member_.backups.to = flags_.backup_to;
      member_.backups.log_interval_ms = log_ms;
    }
    if (flags_.backup_to.empty()) return;
    if (const auto place = kv::archive::Place::at(flags_.backup_to); !place.ok())
      problems_.add("--backup-to: " + place.status().text());
  }

  void take_history() {
    member_.auto_compaction = problems_.take(
        parse_auto_compaction(flags_.auto_compaction_mode, flags_.auto_compaction_retention, &warnings_));
    // A restore to a time needs the time of each change.
    member_.record_authors = flags_.record_authors || member_.backups.log_interval_ms > 0;
    member_.compaction_batch =
        flags_.compaction_batch_limit > 0 ? flags_.compaction_batch_limit : Flags().compaction_batch_limit;
    if (!flags_.compaction_sleep_interval.empty())
      member_.compaction_pause_ms = duration("compaction-sleep-interval", flags_.compaction_sleep_interval);
  }

  void take_logging() {
    using Level = kv::LogLevel;
    for (char& c : flags_.log_level) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    choose("log-level", flags_.log_level, "debug, info, warn or error",
           {{"debug", Level::kDebug},
            {"info", Level::kInfo},
            {"warn", Level::kWarning},
            {"warning", Level::kWarning},
            {"error", Level::kError},
            {"dpanic", Level::kError},
            {"panic", Level::kError},
            {"fatal", Level::kError}},
           &config_.log_level);
    using Format = kv::LogFormat;
    choose("log-format", flags_.log_format, "text or json",
           {{"text", Format::kText}, {"console", Format::kText}, {"json", Format::kJson}}, &config_.log_format);
    problems_.add(log_files(flags_, &config_.log_files));
    if (auto rules = kv::api::AuditRules::parse(flags_.audit_rules); rules.ok())
      config_.audit = {.target = flags_.audit_log,
                       .rules = *std::move(rules),
                       .member = flags_.name,
                       .spare_room = member_.spare_room};
    else
      problems_.add("--audit-rules: " + rules.status().text());
    member_.slow_call_ms = duration("warning-apply-duration", flags_.warning_apply_duration);
    server_.slow_unary_ms = duration("warning-unary-request-duration", flags_.warning_unary_request_duration);
  }

  void take_tracing() {
    problems_.check(flags_.tracing_sampling_rate >= 0 && flags_.tracing_sampling_rate <= 1'000'000,
                    "--distributed-tracing-sampling-rate must be from 0 to 1000000");
    if (!flags_.tracing) return;
    problems_.check(!flags_.tracing_address.empty(), "--distributed-tracing-address must not be empty");
    config_.tracing = {.address = flags_.tracing_address,
                       .service_name = flags_.tracing_service_name,
                       .instance_id = flags_.tracing_instance_id,
                       .sampled_per_million = static_cast<uint32_t>(flags_.tracing_sampling_rate)};
  }

  void take_tuning() {
    problems_.check(flags_.pipeline_threads == 0 || flags_.pipeline_threads == 1 || flags_.pipeline_threads == 3,
                    "--pipeline-threads must be 0, 1 or 3");
    problems_.check(flags_.io_threads >= 0 && flags_.io_threads <= 64, "--io-threads must be from 0 to 64");
    member_.pipeline_threads = flags_.pipeline_threads;
    const auto cores = static_cast<int>(std::thread::hardware_concurrency());
    server_.io_threads = flags_.io_threads != 0 ? flags_.io_threads : std::clamp(cores / 2, 1, 8);
    member_.keep_data_format = flags_.keep_data_format;
    member_.unsafe_no_fsync = flags_.unsafe_no_fsync;
    take_memory();
  }

  void take_memory() {
    using kv::embed::kLargestMemoryBudget;
    problems_.check(flags_.memory_budget == 0 || flags_.memory_budget >= kv::embed::kLeastMemoryBudget,
                    "--memory-budget must be 0 or at least 128MiB");
    problems_.check(flags_.memory_budget <= kLargestMemoryBudget, "--memory-budget must be at most 1TiB");
    problems_.check(
        std::max({flags_.write_buffer_bytes, flags_.block_cache_bytes, flags_.log_cache_bytes}) <= kLargestMemoryBudget,
        "--write-buffer-bytes, --block-cache-bytes and --log-cache-bytes must be at most 1TiB");
    const size_t machine = kv::machine_memory();
    const auto divided = kv::embed::divide_memory({.budget = flags_.memory_budget,
                                                   .write_buffer = flags_.write_buffer_bytes,
                                                   .block_cache = flags_.block_cache_bytes,
                                                   .log_cache = flags_.log_cache_bytes},
                                                  machine, member_, server_);
    config_.audit.waiting_bytes_max = divided.plan.audit;
    config_.memory_bytes = divided.total_bytes;
    config_.has_memory_budget = flags_.memory_budget != 0;
    config_.memory_limit_bytes = kv::embed::memory_limit(config_.has_memory_budget ? config_.memory_bytes : 0, machine);
    if (member_.max_request_bytes < flags_.max_request_bytes) {
      const size_t needed_mib =
          (flags_.max_request_bytes * kv::embed::MemoryPlan::kBudgetPerRequestByte + (1 << 20) - 1) >> 20;
      warnings_.push_back("--max-request-bytes is lowered to " + std::to_string(member_.max_request_bytes) +
                          ": the given size needs --memory-budget=" + std::to_string(needed_mib) + "MiB");
    }
    if (config_.memory_bytes > machine) {
      warnings_.push_back("the memory budget is " + std::to_string(config_.memory_bytes >> 20) +
                          " MiB, but this machine or container has only " + std::to_string(machine >> 20) +
                          " MiB: clients can get kvd killed");
    }
  }

  const CLI::App& app_;
  Flags flags_;
  Config& config_;
  kv::server::MemberOptions& member_;
  kv::api::ServerOptions& server_;
  std::vector<std::string>& warnings_;
  Problems& problems_;
};

}  // namespace

Result<Parsed> parse(int argc, const char* const* argv) {
  Flags flags;
  CLI::App app("kvd: a replicated key-value store that speaks etcd's API", "kvd");
  app.footer(
      "Every flag can also be set by a variable: --data-dir by KVD_DATA_DIR, or if that is not set, by ETCD_DATA_DIR.\n"
      "Without flags, kvd runs as a single member on 127.0.0.1:2379, with its data in ./kvd.data.");
  const std::string api(kv::server::kServerVersion);
  // Scripts written for etcd look for the second line.
  app.set_version_flag("--version", "kvd " KVD_VERSION " (etcd API " + api + ")\netcd Version: " + api);
  format_help(app);
  declare(app, flags);
  // Only the build calls this; an installed kvd comes with the finished page.
  if (argc == 2 && std::string_view(argv[1]) == "__man") {
    return Parsed{.what = Parsed::What::kPrintAndExit, .text = manual(app)};
  }

  Parsed parsed;
  Problems problems;
  std::set<std::string> emptied;
  if (auto text = read_command_line(app, {argv + 1, argv + argc}, &emptied, &parsed.warnings, &problems))
    return Parsed{.what = Parsed::What::kPrintAndExit, .text = *std::move(text)};
  // What is set by now, but not on the command line, comes from a KVD_* variable.
  std::set<const CLI::Option*> known;
  GivenSettings& given = parsed.config.given;
  given.flags = newly_set(app.parse_order(), &known);
  read_environment(app, environ, &parsed.warnings, &problems);
  given.variables = newly_set(app.get_options(), &known);
  if (!flags.config_file.empty())
    read_file(app, flags.config_file, &parsed.config.file_text, &emptied, &parsed.warnings, &problems);
  given.file = newly_set(app.get_options(), &known);
  // An image's default must not open a port without TLS when the user demands certificates.
  std::vector<std::string> except;
  if (flags.client_tls.client_cert_auth || !flags.client_tls.trusted_ca_file.empty())
    except = {"listen-client-urls", "advertise-client-urls"};
  // Nor when the user has asked for TLS, or has a command for etcd, which stays on localhost.
  if (!flags.client_tls.cert_file.empty() || flags.client_tls.automatic ||
      std::filesystem::path(argv[0]).filename() == "etcd")
    except.emplace_back("listen-client-urls");
  except.emplace_back("data-dir");  // see locate_data_directory()
  const bool has_file = !flags.config_file.empty();
  read_defaults(app, except, &problems);
  problems.check(has_file || flags.config_file.empty(),
                 "KVD_DEFAULT_CONFIG_FILE is not supported: use KVD_CONFIG_FILE");
  judge_empty_values(app, emptied, &flags, &parsed, &problems);
  Settings(app, flags, &parsed.config, &parsed.warnings, &problems).take_all();
  KV_RETURN_IF_ERROR(problems.status());
  return parsed;
}

}  // namespace kvd
