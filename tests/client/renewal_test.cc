// What changes while a program runs: its password, its certificates, and the cluster's members.
#include <gtest/gtest.h>
#include <openssl/crypto.h>

#include <atomic>
#include <future>
#include <mutex>

#include "client/auth.h"
#include "client/c/kv.h"
#include "client/embedded.h"
#include "client/registry.h"
#include "tls/authority.h"

namespace kv::client {
namespace {

using namespace std::chrono_literals;

constexpr auto kPatience = 60s;

// The last status that was told, and a way to wait for one.
class Told {
 public:
  void set(const Status& status) {
    {
      const std::lock_guard lock(mutex_);
      status_ = status;
    }
    changed_.notify_all();
  }
  bool becomes(Code code) {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, kPatience, [&] { return status_.code() == code; });
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  Status status_{};
};

TEST(ClientRenewal, Program_goes_on_with_its_new_password) {
  set_log_level(LogLevel::kError);
  const auto server = Server::start({.bcrypt_cost = 4, .unsafe_no_fsync = true});
  ASSERT_TRUE(server.ok()) << server.status().to_string();
  const std::vector<std::string> endpoints = {(*server)->endpoint()};
  const auto auth = Auth::create({.endpoints = endpoints, .user = "root", .password = "root"});
  for (const char* name : {"root", "mail"}) {
    ASSERT_TRUE((*auth)->user_add(name, name).ok());
    ASSERT_TRUE((*auth)->user_grant_role(name, "root").ok());
  }
  ASSERT_TRUE((*auth)->enable().ok());

  std::atomic<bool> renewed{false};
  const auto client = Client::create({.endpoints = endpoints, .credentials = [&] {
                                        return Credentials{"mail", renewed ? "new password" : "mail"};
                                      }});
  ASSERT_TRUE(client.ok()) << client.status().to_string();
  const test::ScratchDirectory files;
  const std::string password_file = files.path() + "/password";
  test::write_text(password_file, "mail\n");
  kv_options options = KV_OPTIONS_INIT;
  options.endpoints = endpoints[0].c_str();
  options.user = "mail";
  options.password_file = password_file.c_str();
  kv_client* in_c = nullptr;
  ASSERT_EQ(kv_open(&options, &in_c, nullptr), KV_OK);
  EXPECT_EQ(kv_put(in_c, "c", 1, "1", 1, 0, nullptr, nullptr), KV_OK);

  Told cache_told, registration_told;
  const auto cache = Cache::create(**client, "/config/", {.on_status = [&](const Status& s) { cache_told.set(s); }});
  ASSERT_TRUE(cache.ok()) << cache.status().to_string();
  const auto here = Registration::create(**client, "services/mail", {.address = "a:1"},
                                         {.on_status = [&](const Status& s) { registration_told.set(s); }});
  ASSERT_TRUE(here.ok()) << here.status().to_string();

  ASSERT_TRUE((*auth)->user_change_password("mail", "new password").ok());
  EXPECT_TRUE(cache_told.becomes(Code::kInvalidArgument)) << "the old password is refused";
  EXPECT_TRUE(registration_told.becomes(Code::kInvalidArgument));
  // Its retries lock out no program that has the new password.
  const auto fresh = Client::create({.endpoints = endpoints, .user = "mail", .password = "new password"});
  for (int i = 0; i < 10; ++i) EXPECT_EQ((*client)->get("a").status().code(), Code::kInvalidArgument);
  EXPECT_EQ((*fresh)->put("a", "1").status(), Status());

  EXPECT_EQ(kv_put(in_c, "c", 1, "2", 1, 0, nullptr, nullptr), KV_INVALID_ARGUMENT);
  test::write_text(password_file, "new password\n");
  EXPECT_EQ(kv_put(in_c, "c", 1, "2", 1, 0, nullptr, nullptr), KV_OK);
  kv_close(in_c);

  renewed = true;
  EXPECT_TRUE(cache_told.becomes(Code::kOk));
  EXPECT_TRUE(registration_told.becomes(Code::kOk));
  const auto put = (*client)->put("/config/level", "debug");
  ASSERT_TRUE(put.ok()) << put.status().to_string();
  EXPECT_TRUE((*cache)->wait_revision(put->header.revision, at_most(kPatience)).ok());
  EXPECT_EQ((*cache)->get("/config/level")->value, "debug");
  EXPECT_EQ(resolve(**client, "services/mail")->size(), 1u);
}

TEST(ClientExit, OpenSSL_stays_usable_for_the_threads_of_grpc) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");  // a new process, which has not used OpenSSL
  const auto use_and_exit = [] {
    // This runs after OpenSSL's own handler. Once that has run, OpenSSL can't be initialised again.
    std::atexit([] { _exit(OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CRYPTO_STRINGS, nullptr) == 1 ? 0 : 1); });
    (void)Client::create({});
    OPENSSL_init_crypto(OPENSSL_INIT_ADD_ALL_CIPHERS, nullptr);
    std::exit(2);
  };
  EXPECT_EXIT(use_and_exit(), testing::ExitedWithCode(0), "");
}

TEST(ClientRenewal, Next_connection_uses_renewed_certificates) {
  set_log_level(LogLevel::kError);
  const test::ScratchDirectory files;
  const auto issue = [&] {
    test::Authority authority(files.path(), "ca");
    authority.issue("server");
    authority.issue("client", {.cn = "mail"});
  };
  issue();
  const auto file = [&](const char* name) { return files.path() + "/" + name; };
  const auto start = [&](const std::string& url) {
    auto server = Server::start({.client_url = url,
                                 .client_tls = {.cert_file = file("server.pem"),
                                                .key_file = file("server-key.pem"),
                                                .trusted_ca_file = file("ca.pem"),
                                                .client_cert_auth = true},
                                 .unsafe_no_fsync = true});
    EXPECT_TRUE(server.ok()) << server.status().to_string();
    return *std::move(server);
  };
  auto server = start("https://127.0.0.1:0");
  const std::string url = server->client_url();
  const auto client = Client::create(
      {.endpoints = {url},
       .dial_timeout = kPatience,
       .call_timeout = kPatience,
       .tls = {.ca_file = file("ca.pem"), .cert_file = file("client.pem"), .key_file = file("client-key.pem")}});
  ASSERT_TRUE(client.ok()) << client.status().to_string();
  ASSERT_EQ((*client)->put("a", "1").status(), Status());
  const auto plain = *Client::create({.endpoints = {"http" + url.substr(5)}, .dial_timeout = 100ms});
  std::string said;
  const Wait wait = at_most(kPatience);
  while (said.find("https://") == said.npos && std::chrono::steady_clock::now() < wait.deadline) {
    said = plain->get("a").status().text();
  }
  EXPECT_NE(said.find("https://"), said.npos) << "a wrong scheme gets no hint: " << said;
  server.reset();
  issue();  // by another authority: nothing of before is worth anything
  server = start(url);
  // A read, because it may be sent again: gRPC may not have noticed yet that the old connection is over.
  EXPECT_EQ((*client)->get("a").status(), Status());
}

TEST(ClientRenewal, Endpoints_follow_the_members_of_the_cluster) {
  set_log_level(LogLevel::kError);
  const auto server = Server::start({.unsafe_no_fsync = true});
  ASSERT_TRUE(server.ok()) << server.status().to_string();
  const auto client = Client::create({.endpoints = {(*server)->endpoint()}});
  ASSERT_EQ((*client)->sync_endpoints(), Status());
  EXPECT_EQ((*client)->endpoints(), std::vector<std::string>{(*server)->client_url()});
  EXPECT_TRUE((*client)->put("a", "1").ok());
}

}  // namespace
}  // namespace kv::client
