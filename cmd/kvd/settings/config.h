// kvd's flags, under etcd's names. They may also be KVD_* variables, or be in a YAML file. A flag overrides a variable,
// and a variable overrides the file. docs/configuration.md has the whole order, with ETCD_* and KVD_DEFAULT_*.
#pragma once

#include <string>
#include <vector>

#include "api/audit/audit_log.h"
#include "api/dns/dns_server.h"
#include "api/net/server.h"
#include "api/ui/console.h"
#include "base/log.h"
#include "base/status.h"
#include "kvd/settings/discovery_setup.h"
#include "kvd/settings/feature_gates.h"
#include "kvd/settings/tls_setup.h"
#include "server/cluster/options.h"

namespace kvd {

// The settings that were given, by source, for the log: "--name=m1 --data-dir=/var/lib/kvd".
struct GivenSettings {
  std::string flags;
  std::string variables;
  std::string file;
};

// Where spans of calls are sent; see api::Tracer.
struct TracingSetup {
  std::string address;  // host:port; empty: nowhere
  std::string service_name;
  std::string instance_id;
  uint32_t sampled_per_million = 0;
};

// etcd 2's proxy. A member that has data ignores this.
struct V2Proxy {
  enum class Mode : uint8_t { kOff, kOn, kReadOnly } mode = Mode::kOff;
  bool if_cluster_is_full = true;  // --discovery-fallback
  int64_t failure_wait_ms = 0;
  int64_t refresh_interval_ms = 0;
};

struct Config {
  kv::server::MemberOptions member;
  kv::api::ServerOptions server;
  size_t memory_bytes = 0;  // --memory-budget, plus what the flags of single caches ask for beyond their shares
  size_t memory_limit_bytes = 0;  // the same if that flag is given, or else most of the machine or container
  bool has_memory_budget = false;
  // kvd makes the TLS contexts in `member` and `server` from these when it starts, which may create files.
  TlsSetup client_tls;
  TlsSetup peer_tls;
  std::vector<FeatureGate> features;  // for the metric in which etcd reports them
  kv::LogLevel log_level = kv::LogLevel::kInfo;
  kv::LogFormat log_format = kv::LogFormat::kText;
  kv::LogFiles log_files;
  // Where DNS names the first members; empty: they are in `member`.
  std::string discovery_srv;
  std::string discovery_srv_name;
  DiscoveryService discovery_service;
  std::string v2_discovery;  // the URL; empty: there is none
  std::string empty_cluster_flag;  // was given without a value, so a member without data must not start
  V2Proxy v2_proxy;
  // Addresses that serve only metrics and health.
  std::vector<std::string> listen_metrics_urls;
  TracingSetup tracing;
  GivenSettings given;
  std::string file_text;  // of --config-file
  kv::api::ConsoleMode console = kv::api::ConsoleMode::kOn;
  bool serves_v2 = true;
  bool serves_json = true;
  kv::api::AuditLog::Options audit;  // without a target, nothing is audited
  kv::api::dns::DnsServer::Options dns;
};

// What the command line asks for.
struct Parsed {
  enum class What { kRun, kPrintAndExit } what = What::kRun;
  std::string text;  // help or version, for kPrintAndExit
  Config config;
  std::vector<std::string> warnings;  // sentences for the log
};

// InvalidArgument with a line for everything that is wrong. For an unknown flag it says which one may be meant.
kv::Result<Parsed> parse(int argc, const char* const* argv);

}  // namespace kvd
