// kv::Server, as a program that embeds it sees it.
#include "embed/server.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/resource.h>

#include <algorithm>
#include <filesystem>
#include <future>
#include <set>
#include <thread>

#include "base/log.h"
#include "client/client.h"
#include "tls/authority.h"

namespace kv {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

std::unique_ptr<Client> client_of(const Server& server) {
  auto client = Client::create({.endpoints = {server.endpoint()}});
  EXPECT_TRUE(client.ok()) << client.status().to_string();
  return *std::move(client);
}

class EmbeddedServer : public testing::Test {
 protected:
  EmbeddedServer() { set_log_level(LogLevel::kWarning); }
};

class Directory {
 public:
  Directory() {
    char name[] = "/tmp/kvd-embed-XXXXXX";
    path_ = mkdtemp(name);
  }
  ~Directory() { std::filesystem::remove_all(path_); }
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

TEST_F(EmbeddedServer, Serves_once_it_is_started_and_takes_its_directory_with_it) {
  std::string directory;
  {
    auto server = Server::start();
    ASSERT_TRUE(server.ok()) << server.status().to_string();
    directory = (*server)->data_dir();
    EXPECT_TRUE(std::filesystem::exists(directory));
    EXPECT_TRUE((*server)->is_leader());
    const auto client = client_of(**server);
    ASSERT_TRUE(client->put("a", "1").ok());
    EXPECT_EQ(client->get("a")->kvs.at(0).value, "1");
    // Others are told the port that was chosen.
    const auto members = client->member_list();
    ASSERT_EQ(members->members.size(), 1u);
    EXPECT_EQ(members->members[0].client_urls, std::vector{(*server)->client_url()});
    EXPECT_EQ(members->members[0].peer_urls, std::vector{(*server)->peer_url()});
    EXPECT_EQ(members->members[0].id, (*server)->id());
  }
  EXPECT_FALSE(std::filesystem::exists(directory));
}

TEST_F(EmbeddedServer, Stopped_server_serves_nobody_and_may_be_stopped_again) {
  auto server = Server::start();
  ASSERT_TRUE(server.ok()) << server.status().to_string();
  auto client = Client::create({.endpoints = {(*server)->endpoint()}, .dial_timeout = 300ms});
  ASSERT_TRUE((*client)->put("a", "1").ok());
  (*server)->stop();
  EXPECT_EQ((*server)->leader(), 0u);
  EXPECT_EQ((*client)->get("a").status().code(), Code::kUnavailable);
  (*server)->stop();
}

TEST_F(EmbeddedServer, Keeps_what_it_was_told_in_a_directory_that_was_named) {
  const Directory directory;
  ServerOptions options{.name = "m1", .data_dir = directory.path() + "/m1"};
  {
    auto server = Server::start(options);
    ASSERT_TRUE(server.ok()) << server.status().to_string();
    ASSERT_TRUE(client_of(**server)->put("a", "1").ok());
    options.client_url = (*server)->client_url();
    options.peer_url = (*server)->peer_url();
  }
  auto server = Server::start(options);
  ASSERT_TRUE(server.ok()) << server.status().to_string();
  EXPECT_EQ((*server)->client_url(), options.client_url);
  EXPECT_EQ(client_of(**server)->get("a")->kvs.at(0).value, "1");

  // Two members can't share a directory, even in one process.
  const auto second = Server::start({.name = "m1", .data_dir = options.data_dir});
  ASSERT_FALSE(second.ok());
  EXPECT_THAT(second.status().text(), HasSubstr(options.data_dir));
}

TEST_F(EmbeddedServer, Three_members_in_one_process_are_a_cluster_that_outlives_one) {
  auto servers = Server::start_cluster(3, {.name = "m", .unsafe_no_fsync = true});
  ASSERT_TRUE(servers.ok()) << servers.status().to_string();
  ASSERT_EQ(servers->size(), 3u);
  std::vector<std::string> endpoints;
  std::set<std::string> names;
  for (const auto& server : *servers) {
    endpoints.push_back(server->endpoint());
    names.insert(server->name());
  }
  EXPECT_EQ(names, (std::set<std::string>{"m1", "m2", "m3"}));
  auto client = Client::create({.endpoints = endpoints, .dial_timeout = 30s, .call_timeout = 30s});
  ASSERT_TRUE((*client)->put("a", "1").ok());
  for (auto& server : *servers) {
    if (server->is_leader()) {
      server->stop();
      break;
    }
  }
  EXPECT_EQ((*client)->get("a")->kvs.at(0).value, "1");
}

TEST_F(EmbeddedServer, Serves_clients_and_other_members_by_tls) {
  const test::ScratchDirectory files;
  test::Authority authority(files.path(), "ca");
  const auto server = authority.issue("server", {.hosts = {"localhost", "127.0.0.1", "*.Lan"}});
  const auto alice = authority.issue("alice", {.cn = "alice"});
  const auto mallory = authority.issue("mallory", {.cn = "mallory"});
  const embed::ServerTls tls{.cert_file = server.cert_file,
                             .key_file = server.key_file,
                             .trusted_ca_file = authority.ca_file(),
                             .client_cert_auth = true};
  embed::ServerTls for_alice = tls;
  for_alice.allowed_cns = {"alice"};
  auto servers = Server::start_cluster(2, {.name = "m",
                                           .client_url = "https://127.0.0.1:0",
                                           .peer_url = "https://127.0.0.1:0",
                                           .client_tls = for_alice,
                                           .peer_tls = tls,
                                           .unsafe_no_fsync = true});
  ASSERT_TRUE(servers.ok()) << servers.status().to_string();
  EXPECT_TRUE(servers->front()->endpoint().starts_with("https://"));

  const auto put_as = [&](const client::TlsOptions& who, std::chrono::milliseconds patience = 1s) {
    const auto client = Client::create(
        {.endpoints = {servers->front()->endpoint()}, .dial_timeout = patience, .call_timeout = patience, .tls = who});
    EXPECT_TRUE(client.ok()) << client.status().to_string();
    return (*client)->put("a", "1").status();
  };
  client::TlsOptions known{.ca_file = authority.ca_file(), .cert_file = alice.cert_file, .key_file = alice.key_file};
  EXPECT_EQ(put_as(known, 60s), Status());
  EXPECT_EQ(put_as({.ca_file = authority.ca_file()}).code(), Code::kUnavailable) << "a certificate is asked for";
  EXPECT_EQ(
      put_as({.ca_file = authority.ca_file(), .cert_file = mallory.cert_file, .key_file = mallory.key_file}).code(),
      Code::kUnavailable);
  for (const char* name : {"localhost", "m1.lan"}) {
    known.server_name = name;
    EXPECT_EQ(put_as(known, 60s), Status()) << name;
  }
  known.server_name = "elsewhere.example";
  EXPECT_EQ(put_as(known).code(), Code::kUnavailable) << "the certificate is for another name";
}

// Runs in a process of its own, since a hard limit can't be raised again. Returns the exit code.
int write_beside_idle_connections() {
  constexpr rlimit kLimit{1024, 1024};
  if (setrlimit(RLIMIT_NOFILE, &kLimit) != 0) return 2;
  auto server = Server::start({.unsafe_no_fsync = true});
  if (!server.ok()) return 3;
  const auto client = client_of(**server);
  if (!client->put("first", "").ok()) return 4;
  // The crowd's processes have that limit too, so there are two.
  const std::string& url = (*server)->client_url();
  const std::string crowd =
      "import socket, sys\n"
      "crowd = [socket.socket() for _ in range(700)]\n"
      "for one in crowd: one.bind(('127.0.0.9', 0)), one.connect_ex(('127.0.0.1', " +
      url.substr(url.rfind(':') + 1) +
      "))\n"
      "open(sys.argv[1], 'w'), sys.stdin.read()";
  std::vector<std::unique_ptr<FILE, int (*)(FILE*)>> halves;
  for (const std::string& done : {(*server)->data_dir() + "/a", (*server)->data_dir() + "/b"}) {
    halves.emplace_back(popen(("python3 -c \"" + crowd + "\" " + done).c_str(), "we"), pclose);
    for (const auto deadline = std::chrono::steady_clock::now() + 120s; !std::filesystem::exists(done);) {
      if (std::chrono::steady_clock::now() > deadline) return 7;
      std::this_thread::sleep_for(10ms);
    }
  }
  // The log and the state need new files for so much.
  for (int i = 0; i < 40; ++i)
    if (!client->put("k" + std::to_string(i), std::string(1 << 20, 'v'), {.timeout = 60s}).ok()) return 5;
  return (*server)->failure() ? 6 : 0;
}

TEST_F(EmbeddedServer, Idle_connections_leave_it_the_files_that_it_needs) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  EXPECT_EXIT(std::_Exit(write_beside_idle_connections()), testing::ExitedWithCode(0), "");
}

TEST_F(EmbeddedServer, A_memory_budget_limits_keys_and_answers) {
  const std::string long_key(200 << 10, 'k');
  for (const size_t budget : {size_t{128} << 20, size_t{1} << 30}) {
    const bool fits = budget > 128 << 20;
    auto server = Server::start({.memory_budget_bytes = budget, .unsafe_no_fsync = true});
    ASSERT_TRUE(server.ok()) << server.status().to_string();
    const auto client = client_of(**server);
    EXPECT_EQ(client->put(long_key, "", {.timeout = 60s}).ok(), fits);
    for (int i = 0; i < 80; ++i)
      ASSERT_TRUE(client->put("v" + std::to_string(i), std::string(1 << 20, 'v'), {.timeout = 60s}).ok());
    EXPECT_EQ(client->get("v", {.range_end = "w"}, {.timeout = 120s}).status().code(),
              fits ? Code::kOk : Code::kResourceExhausted);
  }
  EXPECT_EQ(Server::start({.memory_budget_bytes = 1 << 20}).status().code(), Code::kInvalidArgument);
}

// The HTTP status that curl gets.
std::string status_of(const Server& server, const std::string& path, const std::string& flags = "") {
  const std::string command =
      "curl -s -m 60 -o /dev/null -w '%{http_code}' " + flags + " " + server.client_url() + path;
  const std::unique_ptr<FILE, int (*)(FILE*)> curl(popen(command.c_str(), "re"), pclose);
  char code[4] = {};
  return fgets(code, sizeof code, curl.get()) != nullptr ? code : "";
}

TEST_F(EmbeddedServer, Its_web_front_ends_can_be_closed) {
  const auto answers = [](embed::ServerWeb web) {
    const auto server = Server::start({.web = std::move(web), .unsafe_no_fsync = true});
    if (!server.ok()) return server.status().to_string();
    return status_of(**server, "/v2/keys/") + " " + status_of(**server, "/v3/cluster/member/list", "-d {}") + " " +
           status_of(**server, "/v2/keys/k", "-X PUT -H 'Origin: http://page.example'") + " " +
           status_of(**server, "/version", "-H 'Host: rebound.example'");
  };
  EXPECT_EQ(answers({}), "200 200 201 200");
  EXPECT_EQ(answers({.v2 = false}), "404 200 404 200");
  EXPECT_EQ(answers({.json = false}), "200 404 201 200");
  EXPECT_EQ(answers({.cors = {}}), "200 200 403 200");
  EXPECT_EQ(answers({.host_whitelist = {"127.0.0.1"}}), "200 200 201 421");
  EXPECT_THAT(answers({.host_whitelist = {}}), testing::EndsWith("421"));
}

TEST_F(EmbeddedServer, Member_that_is_removed_from_its_cluster_says_so) {
  std::promise<Status> told;
  auto servers = Server::start_cluster(
      3, {.name = "m", .unsafe_no_fsync = true, .on_failed = [&](const Status& why) { told.set_value(why); }});
  ASSERT_TRUE(servers.ok()) << servers.status().to_string();
  const auto removed = std::find_if(servers->begin(), servers->end(), [](const auto& s) { return !s->is_leader(); });
  const auto other = removed == servers->begin() ? removed + 1 : servers->begin();
  const auto client = Client::create({.endpoints = {(*other)->endpoint()}, .call_timeout = 30s});
  const auto left = (*client)->member_remove((*removed)->id());
  ASSERT_TRUE(left.ok()) << left.status().to_string();

  auto future = told.get_future();
  ASSERT_EQ(future.wait_for(60s), std::future_status::ready);
  const Status why = future.get();
  EXPECT_FALSE(why.ok());
  EXPECT_EQ((*removed)->failure(), why);
  EXPECT_EQ((*other)->failure(), std::nullopt);
  // The others continue, with a new leader if the removed member was the leader by then.
  const auto deadline = std::chrono::steady_clock::now() + 60s;
  Status put = (*client)->put("a", "1").status();
  while (put.code() == Code::kUnavailable && std::chrono::steady_clock::now() < deadline) {
    put = (*client)->put("a", "1").status();
  }
  EXPECT_EQ(put, Status());
}

TEST_F(EmbeddedServer, Says_what_is_wrong_with_its_options) {
  auto first = Server::start();
  ASSERT_TRUE(first.ok());
  const auto taken = Server::start({.client_url = (*first)->client_url()});
  ASSERT_FALSE(taken.ok());
  EXPECT_EQ(taken.status().code(), Code::kUnavailable);
  EXPECT_THAT(taken.status().text(), HasSubstr("in use"));

  EXPECT_EQ(Server::start({.client_url = "127.0.0.1"}).status().code(), Code::kInvalidArgument);
  const auto without = Server::start({.client_url = "https://127.0.0.1:0"});
  EXPECT_EQ(without.status().code(), Code::kInvalidArgument);
  EXPECT_THAT(without.status().text(), HasSubstr("certificate"));
  EXPECT_THAT(Server::start({.client_tls = {.client_cert_auth = true}}).status().text(),
              HasSubstr("would not protect"));
  EXPECT_THAT(Server::start({.peer_tls = {.cert_file = "a.pem"}}).status().text(), HasSubstr("would not protect"));
  EXPECT_EQ(Server::start_cluster(0).status().code(), Code::kInvalidArgument);

  // Two of three never start: there is no leader, and start() reports that instead of waiting forever.
  const auto lonely = Server::start({.name = "m1",
                                     .peer_url = "http://127.0.0.1:1",
                                     .initial_cluster = {{"m1", {"http://127.0.0.1:1"}},
                                                         {"m2", {"http://127.0.0.1:2"}},
                                                         {"m3", {"http://127.0.0.1:3"}}},
                                     .ready_timeout = 200ms});
  ASSERT_FALSE(lonely.ok());
  EXPECT_EQ(lonely.status().code(), Code::kDeadlineExceeded);
  EXPECT_THAT(lonely.status().text(), HasSubstr("m1"));
}

}  // namespace
}  // namespace kv
