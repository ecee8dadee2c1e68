// Runs the part that is written in C, against its own member.
#include "client/c_interface.h"

#include <grpc/support/log.h>
#include <gtest/gtest.h>

#include <atomic>

#include "client/c/kv.h"
#include "client/embedded.h"
#include "tls/authority.h"

namespace kv::client {
namespace {

class ClientC : public Embedded {
 protected:
  static void expect_null(const char* (*test)(const char*)) {
    const char* failure = test(server_->endpoint().c_str());
    EXPECT_EQ(failure, nullptr) << failure;
  }
};

TEST_F(ClientC, Keys_are_put_found_and_deleted) { expect_null(c_keys); }
TEST_F(ClientC, Compare_and_swap_tells_what_was_there_instead) { expect_null(c_compare); }
TEST_F(ClientC, Watch_sees_changes_and_can_be_stopped) { expect_null(c_watch); }
TEST_F(ClientC, Lease_is_kept_alive_until_it_is_lost) { expect_null(c_lease); }
TEST_F(ClientC, Transaction_does_one_of_two_lists) { expect_null(c_txn); }
TEST_F(ClientC, Lock_guards_writes_until_it_is_lost) { expect_null(c_locks); }
TEST_F(ClientC, Another_thread_can_end_a_wait) { expect_null(c_cancel); }

TEST_F(ClientC, Lines_of_grpc_go_where_the_program_wants_them) {
  static std::atomic<int> errors;
  kv_set_log(
      [](void* count, int severity, const char* text, size_t size) {
        if (severity == 2 && std::string_view(text, size) == "a line") ++*static_cast<std::atomic<int>*>(count);
      },
      &errors);
  gpr_log(GPR_ERROR, "a line");
  kv_set_log(nullptr, nullptr);
  gpr_log(GPR_ERROR, "a line");
  EXPECT_EQ(errors.exchange(0), 1);
}

TEST_F(ClientC, Errors_are_codes_and_texts_and_null_is_no_crash) { expect_null(c_errors); }

TEST_F(ClientC, Options_of_other_releases_are_understood_or_refused) { expect_null(c_options); }

TEST_F(ClientC, Server_is_believed_by_the_name_that_is_expected) {
  const test::ScratchDirectory files;
  test::Authority authority(files.path(), "ca");
  const auto issued = authority.issue("server", {.hosts = {"kvd.example"}});
  const auto server = Server::start({.client_url = "https://127.0.0.1:0",
                                     .client_tls = {.cert_file = issued.cert_file, .key_file = issued.key_file},
                                     .unsafe_no_fsync = true});
  ASSERT_TRUE(server.ok()) << server.status().to_string();
  const char* failure = c_tls((*server)->endpoint().c_str(), authority.ca_file().c_str());
  EXPECT_EQ(failure, nullptr) << failure;
}

TEST_F(ClientC, Watch_whose_history_is_gone_says_so) {
  while (client_->put(key("x"), "y")->header.revision < 4) {
  }
  ASSERT_TRUE(client_->compact(3).ok());
  expect_null(c_watch_compacted);
}

}  // namespace
}  // namespace kv::client
