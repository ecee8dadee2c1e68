// The flags of kvd, with their defaults and meanings. docs/configuration.md and the manual page are made from them.
#pragma once

#include <cstdint>
#include <string>

#include "api/audit/audit_rules.h"
#include "kvd/settings/client_times.h"
#include "kvd/settings/discovery_setup.h"
#include "kvd/settings/tls_setup.h"

namespace CLI {
class App;
}

namespace kvd {

// The flags as they are typed; turned into a Config once all of them are known.
struct Flags {
  std::string name = "default";
  std::string data_dir;
  std::string listen_client_urls = "http://localhost:2379";
  std::string listen_peer_urls = "http://localhost:2380";
  std::string advertise_client_urls = "http://localhost:2379";
  std::string initial_advertise_peer_urls = "http://localhost:2380";
  std::string initial_cluster;
  std::string initial_cluster_token = "etcd-cluster";
  std::string initial_cluster_state = "new";
  std::string discovery_srv;
  std::string discovery_srv_name;
  std::string discovery_endpoints;
  DiscoveryService discovery_service;
  std::string v2_discovery;
  std::string discovery_fallback = "proxy";
  std::string v2_proxy = "off";
  uint32_t proxy_failure_wait = 5000;
  uint32_t proxy_refresh_interval = 30000;
  int64_t heartbeat_interval = 100;
  int64_t election_timeout = 1000;
  bool pre_vote = true;
  bool initial_election_tick_advance = true;
  bool strict_reconfig_check = true;
  uint64_t max_learners = 1;
  bool force_new_cluster = false;
  bool lease_checkpoint = true;
  uint64_t max_request_bytes = 1536 * 1024;
  uint64_t max_txn_ops = 128;
  uint64_t max_user_key_bytes = 4096;
  uint64_t snapshot_count = 10'000;
  uint64_t snapshot_catchup_entries = 5'000;
  uint64_t log_cache_bytes = 0;
  uint32_t max_concurrent_streams = 4096;
  std::string auth_token = "simple";
  int64_t auth_token_ttl = 300;
  int bcrypt_cost = 10;
  int auth_min_password_length = 1;
  std::string cors = "*";
  std::string host_whitelist = "*";
  std::string ui = "on";
  bool enable_v2 = true;
  bool enable_grpc_gateway = true;
  std::string listen_dns;
  std::string dns_zones = "kvd.local=/services/,skydns.local=/skydns/local/skydns/";
  std::string watch_progress_interval = "10m";
  ClientTimes client_times = default_client_times();
  std::string auto_compaction_mode = "periodic";
  std::string auto_compaction_retention = "0";
  uint64_t compaction_batch_limit = 64;
  std::string compaction_sleep_interval;
  int64_t quota_backend_bytes = 0;
  int64_t min_free_bytes = -1;
  std::string backup_schedule;
  std::string backup_to;
  std::string backup_log_interval = "10s";
  bool initial_corrupt_check = false;
  std::string corrupt_check_time = "0";
  bool compact_hash_check = false;
  std::string compact_hash_check_time = "1m";
  std::string feature_gates;
  std::string warning_apply_duration = "100ms";
  std::string warning_unary_request_duration = "300ms";
  std::string listen_metrics_urls;
  std::string listen_client_http_urls;
  std::string wal_dir;
  bool socket_reuse_port = false;
  std::string trusted_proxies;
  std::string priority_clients;
  std::string log_outputs = "default";
  bool log_rotation = false;
  std::string log_rotation_config;
  std::string audit_log;
  std::string audit_rules{kv::api::AuditRules::kDefault};
  std::string log_level = "info";
  std::string log_format = "text";
  bool tracing = false;
  std::string tracing_address = "localhost:4317";
  std::string tracing_service_name = "etcd";
  std::string tracing_instance_id;
  int64_t tracing_sampling_rate = 0;
  std::string config_file;
  bool record_authors = false;
  uint64_t write_buffer_bytes = 0;
  uint64_t block_cache_bytes = 0;
  int pipeline_threads = 0;
  int io_threads = 0;
  uint64_t memory_budget = 0;
  bool keep_data_format = false;
  bool unsafe_no_fsync = false;
  TlsFlags client_tls;
  TlsFlags peer_tls;
  bool peer_skip_client_san_verification = false;
  SharedTlsFlags tls;
};

// Binds each flag, and its KVD_* variable, to its place in `flags`, which must outlive the app.
void declare(CLI::App& app, Flags& flags);

// "8GiB" and "8GB" as a number of bytes. Any other text stays as it is.
std::string in_bytes(std::string text);

}  // namespace kvd
