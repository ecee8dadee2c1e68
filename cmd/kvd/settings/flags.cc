#include "kvd/settings/flags.h"

#include <CLI/CLI.hpp>
#include <charconv>
#include <functional>
#include <type_traits>

#include "kvd/settings/environment.h"

namespace kvd {
namespace {

std::string environment_name(const std::string& flag) { return variable_of(flag, "KVD_"); }

// Says what a number is for, which CLI11's own error does not.
template <typename Number>
std::function<std::string(const std::string&)> must_be_number(const std::string& help) {
  return [help](const std::string& text) {
    Number number{};
    const bool wraps = std::is_unsigned_v<Number> && text.find('-') != std::string::npos;
    return !wraps && CLI::detail::lexical_cast(text, number) ? std::string()
                                                             : '"' + text + "\" is not a valid number (" + help + ")";
  };
}

}  // namespace

std::string in_bytes(std::string text) {
  uint64_t number = 0;
  const auto [unit, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  constexpr std::pair<std::string_view, uint64_t> kUnits[] = {
      {"kB", 1000},     {"KB", 1000},     {"MB", 1'000'000}, {"GB", 1'000'000'000},     {"TB", 1'000'000'000'000},
      {"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30},  {"TiB", uint64_t{1} << 40}};
  for (const auto& [name, bytes] : kUnits)
    if (error == std::errc() && name == unit && number <= INT64_MAX / bytes) return std::to_string(number * bytes);
  return text;
}

void declare(CLI::App& app, Flags& f) {
  // `older`: a flag's former name in etcd, or nothing.
  const auto add_two = [&app](const std::string& group, const std::string& flag, const std::string& older, auto& value,
                              const std::string& help) {
    CLI::Option* const option = app.add_option("--" + flag + (older.empty() ? "" : ",--" + older), value, help)
                                    ->group(group)
                                    ->envname(environment_name(flag))
                                    ->capture_default_str()
                                    ->take_last();
    using Value = std::remove_reference_t<decltype(value)>;
    if constexpr (std::is_integral_v<Value>) option->check(must_be_number<Value>(help));
    if (flag == "feature-gates") option->join(',');
    if (flag.ends_with("-bytes") || flag == "memory-budget") option->transform(in_bytes);
  };
  const auto add = [&add_two](const std::string& group, const std::string& flag, auto& value, const std::string& help) {
    add_two(group, flag, "", value, help);
  };
  const auto add_two_bool = [&app](const std::string& group, const std::string& flag, const std::string& older,
                                   bool& value, const std::string& help) {
    app.add_flag("--" + flag + (older.empty() ? "" : ",--" + older) + ",!--no-" + flag, value, help)
        ->group(group)
        ->envname(environment_name(flag))
        ->default_str(value ? "true" : "")
        ->take_last();
  };
  const auto add_bool = [&add_two_bool](const std::string& group, const std::string& flag, bool& value,
                                        const std::string& help) { add_two_bool(group, flag, "", value, help); };
  add("Member", "name", f.name, "name of this member, unique in the cluster");
  add("Member", "data-dir", f.data_dir,
      "directory for all data; if not given, kvd.data, or NAME.kvd if --name is given, or etcd's NAME.etcd if only "
      "that exists");
  add("Member", "listen-client-urls", f.listen_client_urls, "URLs on which to serve clients, separated by commas");
  add("Member", "advertise-client-urls", f.advertise_client_urls,
      "client URLs to show in the member list; if not given, --listen-client-urls");
  add("Member", "listen-client-http-urls", f.listen_client_http_urls,
      "more URLs on which to serve clients; only metrics and health if JSON and /v2 are off");
  add("Member", "listen-metrics-urls", f.listen_metrics_urls,
      "URLs that serve only /metrics, /health, /livez and /readyz; with http, clients need no certificate there");
  add("Member", "wal-dir", f.wal_dir,
      "directory for the raft log, for example on a separate disk; if not given, --data-dir");
  add("Member", "listen-peer-urls", f.listen_peer_urls, "URLs on which to accept connections from other members");
  add_bool("Member", "socket-reuse-port", f.socket_reuse_port,
           "let other processes listen on the same ports, if they ask for it too (SO_REUSEPORT)");
  add("Member", "trusted-proxies", f.trusted_proxies,
      "addresses or networks of proxies that may name their clients, by the PROXY protocol or X-Forwarded-For");
  add("Member", "priority-clients", f.priority_clients,
      "addresses or networks of health checks and other clients that must get through a flood of connections");
  add("Member", "config-file", f.config_file,
      "YAML file with any of these settings; flags and KVD_ variables override it, and ETCD_ variables are ignored");

  add("Cluster", "initial-advertise-peer-urls", f.initial_advertise_peer_urls,
      "URLs at which the other members reach this one; if not given, --listen-peer-urls");
  add("Cluster", "initial-cluster", f.initial_cluster,
      "NAME=URL,... of all initial members; if not given, only this one");
  add("Cluster", "initial-cluster-token", f.initial_cluster_token,
      "distinguishes clusters that use the same URLs; the same on all members");
  add("Cluster", "initial-cluster-state", f.initial_cluster_state,
      "new, or existing to join a cluster after `kvctl member add`");
  add("Cluster", "discovery-srv", f.discovery_srv, "domain whose DNS SRV records name the initial members");
  add("Cluster", "discovery-srv-name", f.discovery_srv_name, "NAME in these records: _etcd-server-NAME._tcp.DOMAIN");
  DiscoveryService& service = f.discovery_service;
  add("Cluster", "discovery-endpoints", f.discovery_endpoints,
      "another cluster, in which the initial members register to find each other");
  add("Cluster", "discovery-token", service.token, "the name of the new cluster there");
  add("Cluster", "discovery-cacert", service.cacert, "CA certificates with which to verify --discovery-endpoints");
  add("Cluster", "discovery-cert", service.cert, "client certificate for --discovery-endpoints");
  add("Cluster", "discovery-key", service.key, "the key of --discovery-cert");
  add_bool("Cluster", "discovery-insecure-transport", service.insecure_transport,
           "no TLS for --discovery-endpoints that have no scheme");
  add_bool("Cluster", "discovery-insecure-skip-tls-verify", service.insecure_skip_tls_verify,
           "don't verify the certificates of --discovery-endpoints");
  add("Cluster", "discovery-user", service.user, "NAME or NAME:PASSWORD for --discovery-endpoints");
  add("Cluster", "discovery-password", service.password, "the password of --discovery-user");
  add("Cluster", "discovery", f.v2_discovery, "URL of etcd 2's discovery, where the initial members register");
  add("Cluster", "discovery-fallback", f.discovery_fallback, "what to do if that cluster is full: proxy or exit");
  add("Cluster", "proxy", f.v2_proxy, "be etcd 2's proxy instead of a member: off, on or readonly");
  add("Cluster", "proxy-failure-wait", f.proxy_failure_wait, "milliseconds for which the proxy avoids a failed member");
  add("Cluster", "proxy-refresh-interval", f.proxy_refresh_interval,
      "milliseconds until it asks for the members again");
  add_bool("Cluster", "strict-reconfig-check", f.strict_reconfig_check,
           "refuse member changes that would cost the quorum");
  add_two("Cluster", "max-learners", "experimental-max-learners", f.max_learners,
          "maximum number of learners at a time");
  add_bool("Cluster", "force-new-cluster", f.force_new_cluster,
           "start a cluster of only this member, from its data: REMOVES ALL OTHER MEMBERS");
  add("Cluster", "heartbeat-interval", f.heartbeat_interval, "milliseconds between a leader's heartbeats");
  add("Cluster", "election-timeout", f.election_timeout, "milliseconds without a leader before an election starts");
  add_bool("Cluster", "pre-vote", f.pre_vote, "before an election, ask the other members whether it can be won");
  add_bool("Cluster", "initial-election-tick-advance", f.initial_election_tick_advance,
           "shorten the wait for the first election after a start; needs --pre-vote");

  add_bool("Cluster", "experimental-enable-lease-checkpoint", f.lease_checkpoint,
           "record the remaining time of leases, so that a new leader does not extend them");

  add("Cluster", "feature-gates", f.feature_gates,
      "etcd's names for some of these settings, as in InitialCorruptCheck=true");

  add("Limits", "max-request-bytes", f.max_request_bytes, "maximum size of a request in bytes");
  add("Limits", "max-txn-ops", f.max_txn_ops, "maximum number of operations in a transaction");
  add("Limits", "max-user-key-bytes", f.max_user_key_bytes, "longest key that a user without the root role may write");
  add("Limits", "snapshot-count", f.snapshot_count,
      "log entries, with many requests each, after which the log is truncated; 0: the default");
  add_two("Limits", "snapshot-catchup-entries", "experimental-snapshot-catchup-entries", f.snapshot_catchup_entries,
          "log entries to keep when the log is truncated, for members slightly behind; 0: by --memory-budget");
  add("Limits", "max-concurrent-streams", f.max_concurrent_streams,
      "maximum number of simultaneous calls on a connection");
  add_two("Limits", "watch-progress-notify-interval", "experimental-watch-progress-notify-interval",
          f.watch_progress_interval, "how often idle watchers that ask for it are sent the current revision");
  for (ClientTime& time : f.client_times) add("Limits", time.flag, time.text, time.help);

  add("Guards", "quota-backend-bytes", f.quota_backend_bytes,
      "size of the state in bytes at which writes are refused (NOSPACE alarm); 0: no limit");
  add("Guards", "min-free-bytes", f.min_free_bytes,
      "bytes to keep free on the disk, by the same alarm; -1: 256 MiB, or 5 % of a small disk; 0: none");
  add_bool("Guards", "experimental-initial-corrupt-check", f.initial_corrupt_check,
           "before serving clients, compare the state with the other members'");
  add_two("Guards", "corrupt-check-time", "experimental-corrupt-check-time", f.corrupt_check_time,
          "how often the leader compares the members' states (CORRUPT alarm); 0: never");

  add_two_bool("Guards", "compact-hash-check-enabled", "experimental-compact-hash-check-enabled", f.compact_hash_check,
               "after a compaction, the leader compares the members' states (CORRUPT alarm)");
  add_two("Guards", "compact-hash-check-time", "experimental-compact-hash-check-time", f.compact_hash_check_time,
          "how often the leader checks for a new compaction");

  add("Backups", "backup-schedule", f.backup_schedule,
      "when the leader makes backups, and how many to keep: \"every 1h keep 48\"");
  add("Backups", "backup-to", f.backup_to,
      "where: a directory that all members share, or s3://BUCKET/PREFIX, with credentials from AWS_* variables");
  add("Backups", "backup-log-interval", f.backup_log_interval,
      "how often changes are archived there, for a restore to any time; implies --record-authors; 0: never");

  add("History", "auto-compaction-mode", f.auto_compaction_mode,
      "periodic or revision: what --auto-compaction-retention means");
  add("History", "auto-compaction-retention", f.auto_compaction_retention,
      "history to keep: a duration (a plain number: hours), or a number of revisions; 0: all");
  add_two("History", "compaction-batch-limit", "experimental-compaction-batch-limit", f.compaction_batch_limit,
          "maximum number of old revisions that a compaction removes in one write");
  add_two("History", "compaction-sleep-interval", "experimental-compaction-sleep-interval", f.compaction_sleep_interval,
          "pause after each of these writes; if not given, as long as the write took, at most 5ms");

  add_bool("History", "record-authors", f.record_authors,
           "record who made each change, and when, for `kvctl history` and `kvctl log`");

  add("Users", "auth-token", f.auth_token, "simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m");
  add("Users", "auth-token-ttl", f.auth_token_ttl, "seconds after which an unused simple token expires");
  add("Users", "bcrypt-cost", f.bcrypt_cost,
      "cost of checking and of guessing a password, from 4 to 31; each step doubles it");
  add("Users", "auth-min-password-length", f.auth_min_password_length,
      "minimum length of a new password in bytes, at most 72");

  add("Web", "cors", f.cors,
      "origins whose web pages may read answers and write, separated by commas; *: all, but only named ones may write "
      "with HTTP Basic");
  add("Web", "host-whitelist", f.host_whitelist,
      "host names to accept in plain HTTP requests, separated by commas; *: all");
  add("Web", "ui", f.ui, "web console at /ui/: on, off or read-only");
  add_bool("Web", "enable-v2", f.enable_v2, "serve /v2, which has the same keys as v3; if not given, as the next flag");
  add_bool("Web", "enable-grpc-gateway", f.enable_grpc_gateway,
           "serve the calls of v3 as JSON; the console needs that");

  add("DNS", "listen-dns", f.listen_dns, "addresses on which to answer DNS, separated by commas: 127.0.0.1:5353");
  add("DNS", "dns-zones", f.dns_zones, "DOMAIN=PREFIX,...: which keys the names of a domain stand for");

  add("Client TLS", "cert-file", f.client_tls.cert_file, "certificate for the https client URLs");
  add("Client TLS", "key-file", f.client_tls.key_file, "key of --cert-file");
  add("Client TLS", "trusted-ca-file", f.client_tls.trusted_ca_file,
      "require a client certificate that is signed by one of these CAs");
  add_bool("Client TLS", "client-cert-auth", f.client_tls.client_cert_auth,
           "the same, and take the user of a gRPC call from the certificate's CN");
  add("Client TLS", "client-crl-file", f.client_tls.crl_file, "list of revoked client certificates");
  add("Client TLS", "client-cert-allowed-cn", f.client_tls.allowed_cn,
      "common names, separated by commas; a client's certificate must have one");
  add("Client TLS", "client-cert-allowed-hostname", f.client_tls.allowed_hostname,
      "host names, separated by commas, one of which a client's certificate must have");
  add_bool("Client TLS", "auto-tls", f.client_tls.automatic, "without --cert-file: generate a self-signed certificate");
  add("Client TLS", "client-cert-file", f.client_tls.client_cert_file, "not used; accepted for etcd's command lines");
  add("Client TLS", "client-key-file", f.client_tls.client_key_file, "not used; accepted for etcd's command lines");

  add("Peer TLS", "peer-cert-file", f.peer_tls.cert_file,
      "certificate for the https peer URLs, and for connecting to other members");
  add("Peer TLS", "peer-key-file", f.peer_tls.key_file, "key of --peer-cert-file");
  add("Peer TLS", "peer-client-cert-file", f.peer_tls.client_cert_file,
      "another certificate for connecting to other members");
  add("Peer TLS", "peer-client-key-file", f.peer_tls.client_key_file, "key of --peer-client-cert-file");
  add("Peer TLS", "peer-trusted-ca-file", f.peer_tls.trusted_ca_file,
      "require members' certificates that are signed by one of these CAs");
  add_bool("Peer TLS", "peer-client-cert-auth", f.peer_tls.client_cert_auth, "the same; needs --peer-trusted-ca-file");
  add("Peer TLS", "peer-crl-file", f.peer_tls.crl_file, "list of revoked peer certificates");
  add("Peer TLS", "peer-cert-allowed-cn", f.peer_tls.allowed_cn,
      "CNs, separated by commas, one of which a member's certificate must have");
  add("Peer TLS", "peer-cert-allowed-hostname", f.peer_tls.allowed_hostname,
      "host names, separated by commas, one of which a member's certificate must have");
  add_two_bool("Peer TLS", "peer-skip-client-san-verification", "experimental-peer-skip-client-san-verification",
               f.peer_skip_client_san_verification,
               "accept a member's certificate even if it is for none of the hosts of its peer URLs");
  add_bool("Peer TLS", "peer-auto-tls", f.peer_tls.automatic,
           "without --peer-cert-file: generate a self-signed certificate, and accept any from other members");

  add("TLS", "tls-min-version", f.tls.min_version, "minimum version: TLS1.2 or TLS1.3");
  add("TLS", "tls-max-version", f.tls.max_version, "maximum version: TLS1.2 or TLS1.3; if not given, TLS1.3");
  add("TLS", "cipher-suites", f.tls.cipher_suites,
      "cipher suites for TLS 1.2, by Go's or OpenSSL's names, separated by commas");
  add("TLS", "self-signed-cert-validity", f.tls.self_signed_years, "years for which a generated certificate is valid");

  add("Logging", "log-level", f.log_level, "debug, info, warn or error");
  add_two("Logging", "log-outputs", "log-output", f.log_outputs,
          "where to log: stderr, stdout or files, separated by commas");
  add_bool("Logging", "enable-log-rotation", f.log_rotation, "start a new log file when one is full");
  add("Logging", "log-rotation-config-json", f.log_rotation_config,
      "MB per log file, and number of old files to keep (0: 1,000), as in {\"maxsize\": 100, \"maxbackups\": 5}");
  add_two("Logging", "warning-apply-duration", "experimental-warning-apply-duration", f.warning_apply_duration,
          "log requests that take longer than this to apply or to read; 0: none");
  add_two("Logging", "warning-unary-request-duration", "experimental-warning-unary-request-duration",
          f.warning_unary_request_duration, "log unary calls that take longer than this; 0: none");
  add("Logging", "log-format", f.log_format, "text or json");
  add("Logging", "audit-log", f.audit_log, "file for a line of JSON per call of a client, or syslog");
  add("Logging", "audit-rules", f.audit_rules,
      "calls to audit: read, write, admin, login, denied, all; read:PREFIX; !write:PREFIX leaves out");

  add_two_bool("Tracing", "enable-distributed-tracing", "experimental-enable-distributed-tracing", f.tracing,
               "send spans of gRPC calls to an OpenTelemetry collector");
  add_two("Tracing", "distributed-tracing-address", "experimental-distributed-tracing-address", f.tracing_address,
          "the collector's port for OTLP over gRPC, without TLS");
  add_two("Tracing", "distributed-tracing-service-name", "experimental-distributed-tracing-service-name",
          f.tracing_service_name, "service.name of the spans; the same on all members");
  add_two("Tracing", "distributed-tracing-instance-id", "experimental-distributed-tracing-instance-id",
          f.tracing_instance_id, "service.instance.id of the spans; different on each member");
  add_two("Tracing", "distributed-tracing-sampling-rate", "experimental-distributed-tracing-sampling-rate",
          f.tracing_sampling_rate, "calls per million to trace; a caller's sampling decision overrides it");

  add("Tuning", "write-buffer-bytes", f.write_buffer_bytes,
      "bytes of state to keep in memory before they are flushed; 0: by --memory-budget");
  add("Tuning", "block-cache-bytes", f.block_cache_bytes, "size of the cache for state on disk; 0: by --memory-budget");
  add("Tuning", "log-cache-bytes", f.log_cache_bytes,
      "bytes of the newest log entries to keep in memory, for members slightly behind; 0: by --memory-budget");
  add("Tuning", "pipeline-threads", f.pipeline_threads,
      "threads for log and state: 1, 3, or 0 to choose by the number of cores");
  add("Tuning", "io-threads", f.io_threads,
      "threads that serve client connections; 0: one for every two cores, 1 to 8");
  add("Tuning", "memory-budget", f.memory_budget,
      "bytes of memory for caches, buffers and clients together; 0: up to 512 MiB, plus the largest answer under way");
  add_bool("Tuning", "keep-data-format", f.keep_data_format,
           "write only what kvd 0.1 can read, so that an upgrade can be undone; slower with large values");
  add_bool("Tuning", "unsafe-no-fsync", f.unsafe_no_fsync,
           "do not wait for the disk: a crash of the machine LOSES writes");
}

}  // namespace kvd
