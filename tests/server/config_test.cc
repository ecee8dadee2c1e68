#include "kvd/settings/config.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <map>
#include <set>

namespace kvd {
namespace {

kv::Result<Parsed> parse_args(std::vector<const char*> arguments) {
  arguments.insert(arguments.begin(), "kvd");
  return parse(static_cast<int>(arguments.size()), arguments.data());
}

std::string error_of(std::vector<const char*> arguments) {
  const auto parsed = parse_args(std::move(arguments));
  return parsed.ok() ? "" : parsed.status().text();
}

// A file that is removed at the end of the test.
class TempFile {
 public:
  explicit TempFile(const std::string& text) {
    char name[] = "/tmp/kvd-config-XXXXXX";
    const int fd = mkstemp(name);
    EXPECT_GE(fd, 0);
    close(fd);
    path_ = name;
    std::ofstream(path_) << text;
  }
  ~TempFile() { std::remove(path_.c_str()); }
  const char* path() const { return path_.c_str(); }

 private:
  std::string path_;
};

TEST(Config, No_flag_at_all_is_a_working_single_member) {
  const auto parsed = parse_args({});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.member.data_dir, "kvd.data");
  EXPECT_EQ(parsed->config.server.listen_urls, std::vector<std::string>{"http://127.0.0.1:2379"});
  EXPECT_EQ(parsed->config.member.advertise_client_urls, std::vector<std::string>{"http://localhost:2379"});
}

TEST(Config, The_memory_budget_covers_clients_buffers_and_caches) {
  for (const auto& [flag, bytes] : {std::pair<const char*, size_t>{"--memory-budget=0", 512 << 20},
                                    {"--memory-budget=128MiB", 128 << 20},
                                    {"--memory-budget=16GB", 16'000'000'000}}) {
    const auto parsed = parse_args({flag});
    ASSERT_TRUE(parsed.ok()) << parsed.status().text();
    const auto& m = parsed->config.member;
    const size_t sum = parsed->config.server.memory_budget_bytes + 3 * (m.write_buffer_bytes + m.log_memtable_bytes) +
                       m.block_cache_bytes + m.log_cache_bytes + m.recent_bytes + m.head_cache_bytes +
                       m.read_cache_bytes;
    EXPECT_EQ(sum, bytes - (40 << 20)) << flag;
    EXPECT_LT(m.read_cache_bytes, bytes / 2) << flag;
  }
  for (const char* bad : {"--memory-budget=1MiB", "--memory-budget=1XB", "--memory-budget=99999999999TiB",
                          "--memory-budget=-2", "--memory-budget=9223372036854775807", "--write-buffer-bytes=-1"})
    EXPECT_NE(error_of({bad}), "") << bad;
}

TEST(Config, An_impossible_bcrypt_cost_becomes_the_default_as_in_etcd) {
  for (const char* flag : {"--bcrypt-cost=3", "--bcrypt-cost=32"}) {
    const auto parsed = parse_args({flag});
    ASSERT_TRUE(parsed.ok()) << parsed.status().text();
    EXPECT_EQ(parsed->config.member.bcrypt_cost, 10);
    EXPECT_EQ(parsed->warnings.size(), 1u);
  }
}

TEST(Config, Given_urls_replace_the_defaults) {
  const auto parsed = parse_args({"--listen-client-urls=http://127.0.0.1:1", "--listen-peer-urls=http://127.0.0.1:2"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.server.listen_urls, std::vector<std::string>{"http://127.0.0.1:1"});
  EXPECT_EQ(parsed->config.member.listen_peer_urls, std::vector<std::string>{"http://127.0.0.1:2"});
  EXPECT_EQ(parsed->config.member.advertise_client_urls, std::vector<std::string>{"http://127.0.0.1:1"});
  EXPECT_EQ(parsed->config.member.initial_advertise_peer_urls, std::vector<std::string>{"http://127.0.0.1:2"});
}

TEST(Config, Feature_gates_are_read_as_etcd_reads_them) {
  const auto parsed = parse_args({"--feature-gates= InitialCorruptCheck = T ,,LeaseCheckpoint=0,PriorityRequest=true"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_TRUE(parsed->config.member.corrupt_check_at_start);
  EXPECT_FALSE(parsed->config.member.lease_checkpoints);
  std::map<std::string, bool> told;
  for (const FeatureGate& gate : parsed->config.features) told[gate.name] = gate.on;
  EXPECT_EQ(told.size(), 9u);
  EXPECT_TRUE(told["InitialCorruptCheck"]);
  EXPECT_FALSE(told["LeaseCheckpoint"]);
  EXPECT_TRUE(told["FastLeaseKeepAlive"]);

  const auto plain = parse_args({"--experimental-initial-corrupt-check"});
  EXPECT_TRUE(plain->config.member.corrupt_check_at_start);
  EXPECT_TRUE(plain->config.member.lease_checkpoints);
  // A gate's own setting takes precedence over the setting for its stage.
  const auto stage = parse_args({"--feature-gates=AllAlpha=false,AllBeta=true,InitialCorruptCheck=true"});
  ASSERT_TRUE(stage.ok()) << stage.status().text();
  EXPECT_TRUE(stage->config.member.corrupt_check_at_start);
  EXPECT_FALSE(stage->config.member.lease_checkpoints);

  EXPECT_EQ(error_of({"--feature-gates=Nonsense=true"}), "--feature-gates: unrecognized feature gate: Nonsense");
  EXPECT_EQ(error_of({"--feature-gates=LeaseCheckpoint"}), "--feature-gates: missing bool value for LeaseCheckpoint");
  EXPECT_EQ(error_of({"--feature-gates=LeaseCheckpoint=yes"}),
            "--feature-gates: invalid value of LeaseCheckpoint=yes: must be true or false");
  const auto lacking = parse_args({"--feature-gates=StopGRPCServiceOnDefrag=true"});
  ASSERT_TRUE(lacking.ok()) << lacking.status().text();
  EXPECT_EQ(std::ranges::count(lacking->warnings,
                               "--feature-gates: StopGRPCServiceOnDefrag has no effect in kvd: clients are served "
                               "while a member defragments"),
            1);
  EXPECT_TRUE(parse_args({"--feature-gates=AllAlpha=true"}).ok());
  EXPECT_EQ(error_of({"--feature-gates=InitialCorruptCheck=false", "--experimental-initial-corrupt-check"}),
            "--experimental-initial-corrupt-check and --feature-gates contradict each other");
}

TEST(Config, Unknown_flag_gets_a_suggestion) {
  EXPECT_EQ(error_of({"--data-dri=x"}), "unknown flag --data-dri; did you mean --data-dir?");
  EXPECT_EQ(error_of({"--quux-frobnicate-everything"}),
            "unknown flag --quux-frobnicate-everything; kvd --help lists them all");
}

TEST(Config, A_default_file_would_not_be_read_and_is_refused) {
  setenv("KVD_DEFAULT_CONFIG_FILE", "ignored.yml", 1);
  const std::string errors = error_of({});
  unsetenv("KVD_DEFAULT_CONFIG_FILE");
  EXPECT_NE(errors.find("use KVD_CONFIG_FILE"), std::string::npos) << errors;
}

TEST(Config, Everything_that_is_wrong_is_reported_at_once) {
  const TempFile file("snapshot-count: many\nno-such-name: 1\nlog-level: loud\nheartbeat-interval: 0\n");
  setenv("KVD_BCRYPT_COST", "high", 1);
  setenv("KVD_DEFAULT_MAX_TXN_OPS", "few", 1);
  const std::string errors = error_of({"--election-timeout=5s", "--io-threads", "none", "--data-dri=x", "stray",
                                       "--name=m", "--initial-cluster-state=old", "--config-file", file.path()});
  unsetenv("KVD_BCRYPT_COST");
  unsetenv("KVD_DEFAULT_MAX_TXN_OPS");
  for (const char* part :
       {"--election-timeout: \"5s\"", "--io-threads: \"none\"", "unknown flag --data-dri", "\"stray\" is not a flag",
        "--initial-cluster-state must be", "KVD_BCRYPT_COST: --bcrypt-cost", "KVD_DEFAULT_MAX_TXN_OPS: ",
        "snapshot-count: ", "unknown flag --no-such-name", "--log-level must be", "--heartbeat-interval must be"}) {
    EXPECT_NE(errors.find(part), std::string::npos) << part << "\n" << errors;
  }
  EXPECT_EQ(std::count(errors.begin(), errors.end(), '\n'), 10) << errors;
}

TEST(Config, A_given_budget_lowers_the_size_of_requests_to_what_it_can_hold) {
  const auto with = [](const char* budget) { return parse_args({"--max-request-bytes=10MiB", budget}).value(); };
  const auto small = with("--memory-budget=256MiB");
  EXPECT_EQ(small.config.member.max_request_bytes, 3'355'443u);
  EXPECT_EQ(small.config.server.max_request_bytes, 3'355'443u + (512 << 10));
  EXPECT_EQ(small.warnings,
            std::vector<std::string>{
                "--max-request-bytes is lowered to 3355443: the given size needs --memory-budget=800MiB"});
  for (const char* budget : {"--memory-budget=800MiB", "--memory-budget=0"}) {
    EXPECT_EQ(with(budget).config.member.max_request_bytes, 10u << 20);
    EXPECT_TRUE(with(budget).warnings.empty());
  }
  EXPECT_TRUE(parse_args({"--memory-budget=128MiB"})->warnings.empty());
}

TEST(Config, Settings_of_compactions_and_traces_are_etcds) {
  const auto parsed = parse_args({"--experimental-compaction-batch-limit=1000", "--compaction-sleep-interval=10ms",
                                  "--compact-hash-check-enabled", "--socket-reuse-port",
                                  "--enable-distributed-tracing=true", "--distributed-tracing-sampling-rate=100"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_TRUE(parsed->warnings.empty());
  const auto& member = parsed->config.member;
  EXPECT_EQ(member.compaction_batch, 1000u);
  EXPECT_EQ(member.compaction_pause_ms, 10);
  EXPECT_EQ(member.compact_hash_check_interval_ms, 60'000);
  EXPECT_TRUE(member.reuse_port && parsed->config.server.reuse_port);
  EXPECT_EQ(parsed->config.tracing.address, "localhost:4317");
  EXPECT_EQ(parsed->config.tracing.sampled_per_million, 100u);
  EXPECT_TRUE(parse_args({})->config.tracing.address.empty());
  EXPECT_EQ(parse_args({})->config.member.compact_hash_check_interval_ms, 0);
  EXPECT_TRUE(error_of({"--compact-hash-check-time=0"}).find("at least 100ms") != std::string::npos);
}

TEST(Config, One_dash_is_as_good_as_two) {
  const auto parsed = parse_args({"-name", "m1", "-pre-vote=false"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.member.name, "m1");
  EXPECT_EQ(parsed->config.member.data_dir, "m1.kvd");
  EXPECT_FALSE(parsed->config.member.pre_vote);
}

TEST(Config, Rests_of_leases_are_noted_unless_told_otherwise) {
  EXPECT_TRUE(parse_args({})->config.member.lease_checkpoints);
  EXPECT_FALSE(parse_args({"--experimental-enable-lease-checkpoint=false"})->config.member.lease_checkpoints);
}

TEST(Config, Wrong_values_are_named) {
  EXPECT_NE(error_of({"--listen-client-urls=localhost:2379"}).find("--listen-client-urls"), std::string::npos);
  EXPECT_NE(error_of({"--election-timeout=100"}).find("at least 5 times --heartbeat-interval"), std::string::npos);
  EXPECT_EQ(
      error_of({"--election-timeout=5s"}),
      "--election-timeout: \"5s\" is not a valid number (milliseconds without a leader before an election starts)");
  EXPECT_NE(error_of({"--initial-cluster-state=old"}).find("new or existing"), std::string::npos);
  EXPECT_NE(error_of({"--log-level=loud"}).find("loud"), std::string::npos);
  EXPECT_NE(error_of({"--grpc-keepalive-min-time=5"}).find("is not a duration"), std::string::npos);
  EXPECT_NE(error_of({"stray"}).find("stray"), std::string::npos);
}

TEST(Config, Wildcard_listener_needs_an_advertised_address) {
  EXPECT_NE(error_of({"--listen-client-urls=http://0.0.0.0:2379"}).find("--advertise-client-urls is needed"),
            std::string::npos);
  EXPECT_EQ(error_of({"--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://h:2379"}), "");
}

TEST(Config, Flag_wins_over_variable_over_file) {
  const TempFile file("name: from-file\ninitial-cluster-token: from-file\nelection-timeout: 3000\n");
  setenv("KVD_NAME", "from-variable", 1);
  setenv("KVD_INITIAL_CLUSTER_TOKEN", "from-variable", 1);
  const auto parsed = parse_args({"--config-file", file.path(), "--name=from-flag"});
  unsetenv("KVD_NAME");
  unsetenv("KVD_INITIAL_CLUSTER_TOKEN");
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.member.name, "from-flag");
  EXPECT_EQ(parsed->config.member.initial_cluster_token, "from-variable");
  EXPECT_EQ(parsed->config.member.election_timeout_ms, 3000);
}

// Sets environment variables while it exists.
class Variables {
 public:
  explicit Variables(std::map<std::string, std::string> values) : values_(std::move(values)) {
    for (const auto& [name, value] : values_) setenv(name.c_str(), value.c_str(), 1);
  }
  ~Variables() {
    for (const auto& [name, value] : values_) unsetenv(name.c_str());
  }

 private:
  const std::map<std::string, std::string> values_;
};

TEST(Config, What_member_add_prints_is_read_where_there_is_nothing_of_kvd) {
  const Variables variables(
      {{"ETCD_NAME", "m5"},
       {"ETCD_INITIAL_CLUSTER", "m5=http://127.0.0.1:5,=http://127.0.0.1:4,m1=http://127.0.0.1:1"},
       {"ETCD_INITIAL_ADVERTISE_PEER_URLS", "http://127.0.0.1:5"},
       {"ETCD_INITIAL_CLUSTER_STATE", "existing"},
       {"ETCD_STRICT_RECONFIG_CHECK", "false"},
       {"ETCD_INITIAL_CLUSTER_TOKEN", "of etcd"},
       {"KVD_INITIAL_CLUSTER_TOKEN", "of kvd"}});
  const auto parsed = parse_args({"--data-dir=x"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.member.name, "m5");
  EXPECT_EQ(parsed->config.member.initial_cluster.size(), 3u);
  EXPECT_TRUE(parsed->config.member.must_exist);
  EXPECT_FALSE(parsed->config.member.reconfiguration.strict);
  EXPECT_EQ(parsed->config.member.initial_cluster_token, "of kvd");
  EXPECT_EQ(parsed->warnings,
            std::vector<std::string>{"ETCD_INITIAL_CLUSTER_TOKEN is not used: KVD_INITIAL_CLUSTER_TOKEN overrides it"});
  const auto renamed = parse_args({"--name=m6"});
  EXPECT_EQ(renamed->config.member.name, "m6");
  EXPECT_EQ(std::ranges::count(renamed->warnings, "ETCD_NAME is not used: --name overrides it"), 1);
}

TEST(Config, The_variable_of_an_older_name_works_too) {
  const Variables variables({{"ETCD_CORRUPT_CHECK_TIME", "1m"}, {"KVD_EXPERIMENTAL_CORRUPT_CHECK_TIME", "5s"}});
  const auto parsed = parse_args({});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.member.corrupt_check_interval_ms, 5000);
  EXPECT_EQ(parsed->warnings, std::vector<std::string>{"ETCD_CORRUPT_CHECK_TIME is not used: "
                                                       "KVD_EXPERIMENTAL_CORRUPT_CHECK_TIME overrides it"});
}

TEST(Config, A_name_in_a_list_of_the_file_keeps_its_comma) {
  const std::string tls = "peer-transport-security:\n  auto-tls: true\n  trusted-ca-file: ca.pem\n";
  const TempFile file(tls + "  allowed-cn: ['Acme, Inc.', peer]\n");
  const auto parsed = parse_args({"--config-file", file.path(), "--listen-peer-urls=https://127.0.0.1:1"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.peer_tls.options.allowed_cns, (std::vector<std::string>{"Acme, Inc.", "peer"}));

  const TempFile twice("peer-cert-allowed-cn: any\n" + tls + "  allowed-cn: [peer]\n");
  EXPECT_TRUE(
      parse_args({"--config-file", twice.path()}).status().text().ends_with("different values in two places"));
}

TEST(Config, Empty_strings_that_etcd_takes_for_its_defaults_change_nothing) {
  const TempFile file("initial-cluster-state: ''\ndiscovery-endpoints: ''\nhost-whitelist: ''\n");
  const auto parsed = parse_args({"--config-file", file.path()});
  EXPECT_EQ(parsed->config.empty_cluster_flag, "");
  EXPECT_EQ(parsed->config.server.host_whitelist, std::vector<std::string>{"*"});
}

TEST(Config, A_file_replaces_the_variables_of_etcd) {
  const TempFile file("data-dir: from-file\nelection-timeout: 3000\n");
  const Variables variables({{"ETCD_DATA_DIR", "from-unit"}, {"ETCD_NAME", "host"}, {"ETCD_CONFIG_FILE", file.path()}});
  const auto parsed = parse_args({"--election-timeout=2000"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.member.data_dir, "from-file");
  EXPECT_EQ(parsed->config.member.name, "default");
  ASSERT_EQ(parsed->warnings.size(), 3u);
  EXPECT_TRUE(parsed->warnings.back().starts_with("--config-file: election-timeout is not used"));
}

TEST(Config, Defaults_of_an_image_hide_no_setting) {
  using Urls = std::vector<std::string>;
  const Variables image({{"KVD_DEFAULT_DATA_DIR", "of-image"},
                         {"KVD_DEFAULT_LISTEN_CLIENT_URLS", "http://0.0.0.0:2379"},
                         {"KVD_DEFAULT_ADVERTISE_CLIENT_URLS", "http://localhost:2379"}});
  const auto plain = parse_args({});
  ASSERT_TRUE(plain.ok()) << plain.status().text();
  EXPECT_TRUE(plain->warnings.empty());
  EXPECT_EQ(plain->config.member.data_dir, "of-image");
  EXPECT_EQ(plain->config.server.listen_urls, Urls{"http://0.0.0.0:2379"});
  const TempFile file("data-dir: from-file\n");
  EXPECT_EQ(parse_args({"--config-file", file.path()})->config.member.data_dir, "from-file");
  EXPECT_EQ(parse_args({"--auto-tls"})->config.server.listen_urls, Urls{"http://127.0.0.1:2379"});
  const char* const as_etcd = "/usr/local/bin/etcd";
  EXPECT_EQ(parse(1, &as_etcd)->config.server.listen_urls, Urls{"http://127.0.0.1:2379"});

  const Variables user({{"ETCD_DATA_DIR", "of-user"}, {"ETCD_AUTO_TLS", "true"}, {"ETCD_TRUSTED_CA_FILE", "ca"}});
  EXPECT_EQ(parse_args({})->config.member.data_dir, "of-user");
  EXPECT_EQ(parse_args({})->config.server.listen_urls, Urls{"http://127.0.0.1:2379"});
  const Variables listen(std::map<std::string, std::string>{{"ETCD_LISTEN_CLIENT_URLS", "https://127.0.0.1:1"}});
  EXPECT_EQ(parse_args({})->config.server.listen_urls, Urls{"https://127.0.0.1:1"});
}

TEST(Config, An_open_peer_port_beside_client_certificates_is_warned_of) {
  for (const auto& [peers, warnings] : {std::pair{"http://10.0.0.1:2380", 1U}, {"http://localhost:2380", 0U}}) {
    const auto parsed = parse_args({"--listen-client-urls=https://10.0.0.1:2379", "--auto-tls", "--trusted-ca-file=ca",
                                    "--listen-peer-urls", peers});
    EXPECT_EQ(parsed->warnings.size(), warnings) << peers;
  }
}

TEST(Config, Certificates_are_only_waived_without_any_tls_and_with_a_warning) {
  for (const char* flag : {"--client-cert-auth", "--peer-client-cert-auth", "--trusted-ca-file=ca"}) {
    const auto parsed = parse_args({flag});
    ASSERT_TRUE(parsed.ok()) << parsed.status().text();
    EXPECT_EQ(parsed->warnings.size(), 1u) << flag;
  }
  for (const char* flag :
       {"--listen-client-urls=http://127.0.0.1:1,https://127.0.0.1:2", "--listen-metrics-urls=https://127.0.0.1:2"})
    EXPECT_EQ(error_of({"--client-cert-auth", "--auto-tls", flag}), "--client-cert-auth needs --trusted-ca-file");
  EXPECT_NE(error_of({"--peer-client-cert-auth", "--peer-auto-tls", "--listen-peer-urls=https://127.0.0.1:2"}), "");
  EXPECT_EQ(error_of({"--auto-tls", "--trusted-ca-file=ca", "--client-cert-auth=true", "--client-cert-auth="}),
            "--client-cert-auth: the value is empty; give true or false");
}

TEST(Config, Suites_that_are_left_out_allow_no_others) {
  const auto some = parse_args({"--cipher-suites=TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_3DES_EDE_CBC_SHA,AES128-SHA"});
  ASSERT_TRUE(some.ok()) << some.status().text();
  EXPECT_EQ(some->config.client_tls.options.cipher_suites, std::vector<std::string>{"AES128-SHA"});
  EXPECT_EQ(some->warnings.size(), 1u);
  const char* const newest = "--cipher-suites=TLS_AES_128_GCM_SHA256";
  EXPECT_EQ(parse_args({newest})->config.peer_tls.options.min_version, kv::tls::Version::kTls13);
  EXPECT_NE(error_of({newest, "--tls-max-version=TLS1.2"}), "");
}

TEST(Config, Settings_are_listed_by_where_they_came_from) {
  const TempFile file("name: m1\nelection-timeout: 3000\n");
  const Variables variables({{"KVD_LOG_LEVEL", "debug"}, {"KVD_INITIAL_CLUSTER_TOKEN", "t"}, {"KVD_NAME", "m3"}});
  const auto parsed = parse_args({"--config-file", file.path(), "--name=m2", "--no-pre-vote"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  const GivenSettings& given = parsed->config.given;
  EXPECT_EQ(given.flags, std::string("--config-file=") + file.path() + " --name=m2 --pre-vote=false");
  EXPECT_EQ(given.variables, "--initial-cluster-token=t --log-level=debug");
  EXPECT_EQ(given.file, "--election-timeout=3000");
}

TEST(Config, Variables_that_are_no_flag_are_told_and_those_of_services_are_not) {
  const Variables variables({{"KVD_LISTEN_CLIENT_URL", "http://127.0.0.1:1"},
                             {"ETCD_WAL_SIZE", "5"},
                             {"KVD_SERVICE_HOST", "10.0.0.1"},
                             {"KVD_SERVICE_PORT_CLIENT", "2379"},
                             {"ETCD_PORT", "tcp://10.0.0.1:2379"},
                             {"ETCD_PORT_2379_TCP_ADDR", "10.0.0.1"}});
  const auto parsed = parse_args({});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  const std::set<std::string> warnings(parsed->warnings.begin(), parsed->warnings.end());
  ASSERT_EQ(warnings.size(), 2u);
  EXPECT_TRUE(warnings.begin()->starts_with("ETCD_WAL_SIZE is not used: kvd has no flag --wal-size"))
      << *warnings.begin();
  EXPECT_EQ(
      *warnings.rbegin(),
      "KVD_LISTEN_CLIENT_URL is not used: kvd has no flag --listen-client-url; did you mean KVD_LISTEN_CLIENT_URLS?");
}

TEST(Config, Wrong_value_of_a_variable_is_named) {
  const Variables variables({{"ETCD_ELECTION_TIMEOUT", "soon"}, {"ETCD_NAME", "m"}});
  EXPECT_NE(error_of({}).find("ETCD_ELECTION_TIMEOUT"), std::string::npos) << error_of({});
}

TEST(Config, Client_urls_need_an_address_and_ipv6_needs_brackets) {
  EXPECT_NE(error_of({"--listen-client-urls=http://kvd.example:2379"}).find("needs an IP address"), std::string::npos);
  for (const char* flag : {"--listen-client-urls=http://::1:2379", "--listen-peer-urls=http://::1:2380",
                           "--advertise-client-urls=http://::1:2379", "--initial-cluster=default=http://::1:2380"}) {
    EXPECT_NE(error_of({flag}).find("needs brackets"), std::string::npos) << flag << ": " << error_of({flag});
  }
}

TEST(Config, File_errors_name_the_file_and_the_key) {
  const TempFile wrong_key("data-dri: x\n");
  EXPECT_NE(error_of({"--config-file", wrong_key.path()}).find("did you mean --data-dir?"), std::string::npos);
  const TempFile no_yaml("a: [\n");
  EXPECT_NE(error_of({"--config-file", no_yaml.path()}).find(no_yaml.path()), std::string::npos);
  EXPECT_NE(error_of({"--config-file", "/nonexistent.yaml"}).find("/nonexistent.yaml"), std::string::npos);
}

TEST(Config, Lists_in_the_file_are_lists) {
  const TempFile file("listen-client-urls: [http://127.0.0.1:1, http://127.0.0.1:2]\n");
  const auto parsed = parse_args({"--config-file", file.path()});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.server.listen_urls.size(), 2u);
}

TEST(Config, Who_may_ask_by_plain_http_is_a_list_each) {
  const auto parsed = parse_args({"--cors=http://a, http://b,", "--host-whitelist", "kv.example"});
  ASSERT_TRUE(parsed.ok()) << parsed.status().text();
  EXPECT_EQ(parsed->config.server.cors, (std::vector<std::string>{"http://a", "http://b"}));
  EXPECT_EQ(parsed->config.server.host_whitelist, std::vector<std::string>{"kv.example"});
  EXPECT_EQ(parse_args({})->config.server.cors, std::vector<std::string>{"*"});
  EXPECT_EQ(parse_args({})->config.server.host_whitelist, std::vector<std::string>{"*"});
}

TEST(Config, Help_lists_every_flag) {
  const auto parsed = parse_args({"--help"});
  ASSERT_TRUE(parsed.ok());
  for (const char* flag : {"--name", "--data-dir", "--initial-cluster", "--log-format", "--config-file"})
    EXPECT_NE(parsed->text.find(flag), std::string::npos) << flag;
}

TEST(Config, Auto_compaction_is_read_as_etcd_reads_it) {
  using Mode = kv::server::AutoCompactionPolicy::Mode;
  const auto policy = [](std::vector<const char*> arguments) {
    const auto parsed = parse_args(std::move(arguments));
    EXPECT_TRUE(parsed.ok()) << parsed.status().text();
    return parsed.ok() ? parsed->config.member.auto_compaction : kv::server::AutoCompactionPolicy{};
  };
  EXPECT_EQ(policy({}).retention, 0);
  EXPECT_EQ(policy({"--auto-compaction-retention=24"}).retention, 24 * 3600 * 1000);
  EXPECT_EQ(policy({"--auto-compaction-retention=5m"}).retention, 5 * 60 * 1000);
  EXPECT_EQ(policy({"--auto-compaction-retention=5m"}).mode, Mode::kPeriodic);
  const auto revisions = policy({"--auto-compaction-mode=revision", "--auto-compaction-retention=1000"});
  EXPECT_EQ(revisions.mode, Mode::kRevision);
  EXPECT_EQ(revisions.retention, 1000);
  EXPECT_EQ(policy({"--auto-compaction-retention=0h"}).retention, 0);
  EXPECT_EQ(policy({"--auto-compaction-mode=revision", "--auto-compaction-retention=1h"}).retention, 0);

  EXPECT_EQ(error_of({"--auto-compaction-mode=weekly"}),
            "--auto-compaction-mode must be periodic or revision, not \"weekly\"");
  EXPECT_EQ(error_of({"--auto-compaction-mode=revision", "--auto-compaction-retention=5k"}),
            "--auto-compaction-retention: \"5k\" is not a number of revisions, which --auto-compaction-mode revision "
            "needs");
  EXPECT_EQ(error_of({"--auto-compaction-retention=soon"}),
            "--auto-compaction-retention: \"soon\" is not a duration: write 500ms, 5s, 2m or 1h");
  EXPECT_NE(error_of({"--auto-compaction-retention=-5"}), "");
}

}  // namespace
}  // namespace kvd
