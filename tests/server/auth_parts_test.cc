// The parts of authentication, each by itself: simple tokens, HTTP Basic, and the limit on guesses.
#include <gtest/gtest.h>

#include <algorithm>

#include "base/system/network.h"
#include "fixture.h"
#include "server/auth/auth_room.h"
#include "server/auth/basic_logins.h"
#include "server/auth/known_logins.h"
#include "server/auth/login_limit.h"
#include "server/auth/simple_tokens.h"
#include "server/call/errors.h"
#include "store/auth/auth_errors.h"

namespace kv::server {
namespace {

// ---- simple tokens ----

TEST(SimpleTokens, A_token_is_random_and_names_its_log_entry) {
  const std::string one = SimpleTokens::random_prefix(), two = SimpleTokens::random_prefix();
  EXPECT_EQ(one.size(), 16u);
  EXPECT_NE(one, two);
  EXPECT_EQ(SimpleTokens::index_of(one + ".42"), 42u);
  for (const std::string bad : {"", ".", "abc.1", "abcdefghijklmnop", "abcdefghijklmnop.", "abcdefghijklmnop.x",
                                "abcdefghijklmnop.1x", "abcdefghijklmnop.-1", "abcdefghijklmnop.99999999999999999999"})
    EXPECT_FALSE(SimpleTokens::index_of(bad)) << bad;
}

TEST(SimpleTokens, A_token_lives_as_long_as_it_is_used) {
  SimpleTokens tokens(1000);
  const int64_t now = Clock::system().monotonic_ms();
  tokens.assigned("t", {"alice", 3});
  EXPECT_EQ(tokens.find("t", now + 900)->user, "alice");
  EXPECT_EQ(tokens.find("t", now + 1800)->revision, 3u);
  EXPECT_FALSE(tokens.find("t", now + 2801));
  EXPECT_FALSE(tokens.find("t", now));  // it is removed permanently
  EXPECT_FALSE(tokens.find("", now));
}

TEST(SimpleTokens, The_token_that_was_used_least_lately_goes_when_there_are_too_many) {
  SimpleTokens tokens(1'000'000, 3);
  const int64_t now = Clock::system().monotonic_ms();
  for (const char* token : {"one", "two", "three"}) tokens.assigned(token, {token, 1});
  EXPECT_TRUE(tokens.find("one", now));
  tokens.assigned("four", {"four", 1});
  EXPECT_EQ(tokens.size(), 3u);
  EXPECT_FALSE(tokens.find("two", now));
  EXPECT_TRUE(tokens.find("one", now));
}

// ---- HTTP Basic ----

class BasicLoginsTest : public testing::Test {
 protected:
  struct Asked {
    std::string peer, user, password;
    BasicLogins::Proved done;
  };
  static CallPtr call_of(const std::string& credentials, const std::string& peer = "10.0.0.1:5000",
                         uint64_t connection = 0) {
    auto call = std::make_shared<OwnCall>();
    call->basic = credentials;
    call->peer = peer;
    call->connection = connection;
    return call;
  }
  std::optional<store::Identity> find(const std::string& credentials, const std::string& peer = "10.0.0.1:5000") {
    const auto found = logins_.find(*call_of(credentials, peer));
    return found.ok() ? *found : std::nullopt;
  }
  // The result for the credentials, once it is known.
  std::shared_ptr<std::optional<Result<store::Identity>>> prove(const std::string& credentials,
                                                                const std::string& peer = "10.0.0.1:5000") {
    const auto call = call_of(credentials, peer);
    auto said = std::make_shared<std::optional<Result<store::Identity>>>();
    logins_.prove(call, [said](Result<store::Identity> proved) { said->emplace(std::move(proved)); });
    return said;
  }
  void answer(size_t which, const Result<store::Identity>& proved) { asked_.at(which).done(proved); }

  std::vector<Asked> asked_;
  std::string limited_;
  BasicLogins logins_{[this](const CallPtr& call, std::string user, Secret password, BasicLogins::Proved done) {
                        asked_.push_back({call->peer, std::move(user), password.bytes(), std::move(done)});
                      },
                      [this](std::string_view user, std::string_view peer) {
                        return limited_ == std::string(user) + " " + std::string(peer)
                                   ? Status(Code::kResourceExhausted, "later")
                                   : Status();
                      },
                      2};
};

TEST_F(BasicLoginsTest, A_password_that_was_right_is_not_compared_again) {
  EXPECT_FALSE(find("alice:a:b"));
  const auto said = prove("alice:a:b");
  ASSERT_EQ(asked_.size(), 1u);
  EXPECT_EQ(asked_[0].user, "alice");
  EXPECT_EQ(asked_[0].password, "a:b");
  EXPECT_FALSE(*said);
  answer(0, store::Identity{"alice", 3});
  ASSERT_TRUE(*said && (*said)->ok());
  EXPECT_EQ(find("alice:a:b"), (store::Identity{"alice", 3}));
  EXPECT_FALSE(find("alice:a:c"));
  EXPECT_FALSE(find("alice:a"));
  EXPECT_FALSE(find(""));
  // Proved again, after a change of the user: the newer result counts.
  const auto again = prove("alice:a:b");
  answer(1, store::Identity{"alice", 8});
  EXPECT_EQ(find("alice:a:b")->revision, 8u);
}

// The front end counts a call for as long as it lives.
TEST_F(BasicLoginsTest, A_call_lives_as_long_as_the_copy_of_its_password) {
  std::weak_ptr<CallContext> first;
  for (int i = 0; i < 10; ++i) {
    const CallPtr call = call_of("alice:secret");
    if (i == 0) first = call;
    call->cancel();
    logins_.prove(call, [](const Result<store::Identity>&) {});
  }
  EXPECT_FALSE(first.expired());
  answer(0, Status(Code::kUnavailable, "no leader"));
  asked_.clear();
  EXPECT_TRUE(first.expired());
}

TEST_F(BasicLoginsTest, Those_who_bring_the_same_wait_for_one_comparison) {
  const auto one = prove("alice:x"), two = prove("alice:x", "10.0.0.1:5001");
  const auto elsewhere = prove("alice:x", "10.0.0.2:5000"), other = prove("alice:y");
  ASSERT_EQ(asked_.size(), 3u);
  answer(0, store::Identity{"alice", 3});
  EXPECT_TRUE(*one && (*one)->ok());
  EXPECT_TRUE(*two && (*two)->ok());
  EXPECT_FALSE(*elsewhere);
  EXPECT_FALSE(*other);
  answer(1, Status(Code::kUnavailable, "no leader"));
  EXPECT_EQ((*elsewhere)->status().text(), "no leader");
}

TEST_F(BasicLoginsTest, Who_must_wait_is_not_told_whether_a_guess_is_right) {
  const auto said = prove("alice:x");
  answer(0, store::Identity{"alice", 3});
  EXPECT_TRUE(find("alice:x"));
  // From another address the password must be compared, so the guesses are counted.
  EXPECT_FALSE(find("alice:x", "10.0.0.2:5000"));
  limited_ = "alice 10.0.0.1:5000";
  EXPECT_EQ(logins_.find(*call_of("alice:x")).status().text(), "later");
  EXPECT_EQ(logins_.find(*call_of("alice:y")).status().text(), "later");
  limited_.clear();
  EXPECT_TRUE(find("alice:x"));
}

TEST_F(BasicLoginsTest, Whoever_guesses_from_the_same_address_does_not_cut_off_a_connection_that_is_logged_in) {
  logins_.prove(call_of("alice:x", "10.0.0.1:5000", 7), [](const Result<store::Identity>&) {});
  answer(0, store::Identity{"alice", 3});
  EXPECT_TRUE(logins_.find(*call_of("alice:x", "10.0.0.1:5000", 8)).ok());
  limited_ = "alice 10.0.0.1:5000";
  for (const uint64_t connection : {7, 8}) {
    const auto found = logins_.find(*call_of("alice:x", "10.0.0.1:5000", connection));
    ASSERT_TRUE(found.ok()) << connection;
    EXPECT_TRUE(*found);
    EXPECT_FALSE(logins_.find(*call_of("alice:y", "10.0.0.1:5000", connection)).ok());
  }
  // Another connection learns nothing, not even that the password is right.
  for (const uint64_t connection : {0, 9}) {
    EXPECT_FALSE(logins_.find(*call_of("alice:x", "10.0.0.1:5000", connection)).ok());
    EXPECT_FALSE(logins_.find(*call_of("alice:x", "10.0.0.1:5000", connection)).ok());
  }
}

TEST_F(BasicLoginsTest, Guesses_that_are_not_counted_yet_get_no_answer_from_memory) {
  logins_.prove(call_of("alice:x", "10.0.0.1:5000", 7), [](const Result<store::Identity>&) {});
  answer(0, store::Identity{"alice", 3});
  EXPECT_FALSE(find("alice:y"));
  EXPECT_FALSE(find("alice:x"));
  EXPECT_TRUE(*logins_.find(*call_of("alice:x", "10.0.0.1:5000", 7))) << "it was right on this connection";
  prove("alice:x");
  answer(1, store::Identity{"alice", 3});
  EXPECT_TRUE(find("alice:x"));
}

TEST_F(BasicLoginsTest, Nor_do_they_on_the_users_own_connection) {
  logins_.prove(call_of("alice:x", "10.0.0.1:5000", 7), [](const Result<store::Identity>&) {});
  answer(0, store::Identity{"alice", 3});
  for (const char* guess : {"alice:y", "alice:x"}) EXPECT_FALSE(*logins_.find(*call_of(guess, "10.0.0.1:5000", 7)));
}

TEST_F(BasicLoginsTest, Nor_do_they_join_the_users_own_comparison) {
  const auto own = prove("alice:x"), wrong = prove("alice:y"), right = prove("alice:x");
  answer(0, store::Identity{"alice", 3});
  EXPECT_TRUE(*own);
  EXPECT_FALSE(*right);
  EXPECT_EQ(asked_.size(), 3u);
}

TEST_F(BasicLoginsTest, A_wrong_password_is_compared_anew_for_those_who_came_later) {
  const auto first = prove("alice:x"), second = prove("alice:x"), third = prove("alice:x");
  answer(0, store::auth_failed_error());
  EXPECT_EQ((*first)->status().code(), Code::kUnauthenticated);
  EXPECT_FALSE(*second);
  ASSERT_EQ(asked_.size(), 2u);
  answer(1, store::Identity{"alice", 3});  // the password was changed meanwhile
  EXPECT_TRUE(*second && (*second)->ok());
  EXPECT_TRUE(*third && (*third)->ok());
}

TEST_F(BasicLoginsTest, No_call_waits_for_more_than_two_comparisons) {
  const auto first = prove("alice:x"), second = prove("alice:x"), third = prove("alice:x");
  answer(0, store::auth_failed_error());
  const auto late = prove("alice:x");
  answer(1, store::auth_failed_error());
  for (const auto& said : {second, third}) EXPECT_TRUE(*said && (*said)->status().code() == Code::kUnauthenticated);
  EXPECT_FALSE(*late);
}

TEST_F(BasicLoginsTest, Calls_whose_clients_have_left_do_not_pile_up) {
  const auto staying = prove("alice:x");
  int ended = 0;
  for (int i = 0; i < 1000; ++i) {
    const auto call = call_of("alice:x");
    logins_.prove(call, [&](const Result<store::Identity>& proved) { ended += !proved.ok(); });
    call->cancel();
  }
  EXPECT_GT(ended, 990);
  answer(0, store::Identity{"alice", 3});
  EXPECT_TRUE(*staying && (*staying)->ok());
}

TEST_F(BasicLoginsTest, Nor_do_they_if_each_burst_has_a_comparison_of_its_own) {
  int ended = 0;
  for (int burst = 0; burst < 100; ++burst) {
    std::vector<CallPtr> calls(100);
    for (CallPtr& call : calls) {
      call = call_of("user" + std::to_string(burst) + ":x");
      logins_.prove(call, [&](const Result<store::Identity>& proved) { ended += !proved.ok(); });
    }
    for (const CallPtr& call : calls) call->cancel();
  }
  EXPECT_GT(ended, 9500);
}

TEST_F(BasicLoginsTest, A_wrong_password_is_not_remembered_and_authenticates_nobody) {
  const auto said = prove("alice:x");
  answer(0, store::auth_failed_error());
  EXPECT_EQ((*said)->status(), Status(Code::kUnauthenticated, store::auth_failed_error().text()));
  EXPECT_FALSE(find("alice:x"));
  prove("alice:x");
  EXPECT_EQ(asked_.size(), 2u);
}

TEST_F(BasicLoginsTest, The_login_that_was_used_least_lately_goes_when_there_are_too_many) {
  for (const std::string user : {"one", "two"}) {
    prove(user + ":x");
    answer(asked_.size() - 1, store::Identity{user, 1});
  }
  EXPECT_TRUE(find("one:x"));
  prove("three:x");
  answer(2, store::Identity{"three", 1});
  EXPECT_TRUE(find("one:x"));
  EXPECT_FALSE(find("two:x"));
}

// ---- the limit on guesses ----

TEST(KnownLogins, A_pair_of_user_and_network_is_known_until_too_many_others_are) {
  KnownLogins logins;
  logins.add("alice", "10.0.0.1:1");
  EXPECT_TRUE(logins.contains("alice", "10.0.0.1:2"));
  EXPECT_FALSE(logins.contains("alice", "10.0.0.2:1"));
  EXPECT_FALSE(logins.contains("bob", "10.0.0.1:1"));
  for (size_t i = 1; i < KnownLogins::kMaxPairs; ++i) logins.add("user " + std::to_string(i), "10.0.0.1:1");
  logins.add("alice", "10.0.0.1:3");  // again: now others are older
  logins.add("bob", "10.0.0.1:1");
  EXPECT_TRUE(logins.contains("alice", "10.0.0.1:1"));
  EXPECT_FALSE(logins.contains("user 1", "10.0.0.1:1"));
}

TEST(CallerNetwork, Is_an_address_or_what_one_customer_has) {
  EXPECT_EQ(network_of("192.0.2.1:51234"), "192.0.2.1");
  EXPECT_EQ(network_of("[2001:db8:1:2:3:4:5:6]:443"), "2001:db8:1:2::/64");
  EXPECT_EQ(network_of("[2001:db8:1:2:ffff::1]:80"), "2001:db8:1:2::/64");
  EXPECT_EQ(network_of("[fe80::1%eth0]:80"), "fe80::/64");
  EXPECT_EQ(network_of(""), "");
}

TEST(LoginLimit, Guessing_gets_slower_for_the_guesser_alone) {
  LoginLimit limit;
  int64_t now = 0;
  uint64_t guess = 0;
  for (int i = 0; i < LoginLimit::kFreeFailures; ++i) {
    EXPECT_TRUE(limit.may_try("alice", "10.0.0.1:1", now).ok());
    limit.failed("alice", "10.0.0.1:" + std::to_string(i), guess++, now);
  }
  EXPECT_TRUE(limit.may_try("alice", "10.0.0.1:9", now).ok());
  int64_t wait = LoginLimit::kFirstWaitMs;
  for (int i = 0; i < 10; ++i) {
    limit.failed("alice", "10.0.0.1:9", guess++, now);
    EXPECT_EQ(limit.may_try("alice", "10.0.0.1:9", now + wait - 1).code(), Code::kResourceExhausted);
    EXPECT_TRUE(limit.may_try("alice", "10.0.0.1:9", now + wait).ok());
    EXPECT_TRUE(limit.may_try("alice", "10.0.0.2:9", now).ok());
    EXPECT_TRUE(limit.may_try("bob", "10.0.0.1:9", now).ok());
    now += wait;
    wait = std::min(2 * wait, LoginLimit::kLongestWaitMs);
  }
  limit.failed("alice", "10.0.0.1:9", guess++, now);
  limit.succeeded("alice", "10.0.0.1:1");
  EXPECT_TRUE(limit.may_try("alice", "10.0.0.1:9", now).ok());
}

TEST(LoginLimit, The_same_wrong_password_again_is_no_new_guess) {
  LoginLimit limit;
  const uint64_t old = limit.mark_of("the old password");
  EXPECT_EQ(limit.mark_of("the old password"), old);
  EXPECT_NE(limit.mark_of("the new password"), old);
  EXPECT_NE(LoginLimit().mark_of("the old password"), old) << "without a salt, the mark tells the password";
  for (int i = 0; i < 100; ++i) limit.failed("alice", "10.0.0.1:9", old, i);
  EXPECT_TRUE(limit.may_try("alice", "10.0.0.1:9", 100).ok());
  // It is recognized, so that it needs no comparison, until the user's password changes.
  EXPECT_TRUE(limit.has_failed("alice", "10.0.0.1:9", old));
  EXPECT_FALSE(limit.has_failed("bob", "10.0.0.1:9", old));
  EXPECT_NE(limit.mark_of("the old password", "hash"), limit.mark_of("the old password", "another hash"));
  // Others are counted as before.
  for (uint64_t i = 0; i < LoginLimit::kFreeFailures; ++i) limit.failed("alice", "10.0.0.1:9", i, 100);
  EXPECT_FALSE(limit.may_try("alice", "10.0.0.1:9", 100).ok());
}

std::string in_one_network(uint64_t host) { return "[fd00::" + std::to_string(host) + "]:9"; }

TEST(LoginLimit, One_address_of_IPv6_does_not_lock_its_neighbours_out) {
  LoginLimit limit;
  for (uint64_t guess = 0; guess < 20; ++guess) limit.failed("alice", in_one_network(1), guess, 0);
  EXPECT_FALSE(limit.may_try("alice", in_one_network(1), 0, /*is_known=*/true).ok());
  EXPECT_TRUE(limit.may_try("alice", in_one_network(2), 0).ok());
}

TEST(LoginLimit, Mistakes_that_a_login_follows_do_not_add_up_for_the_network) {
  LoginLimit limit;
  for (uint64_t mistake = 0; mistake < 20; ++mistake) {
    limit.failed("alice", in_one_network(1), mistake, 0);
    limit.succeeded("alice", in_one_network(1));
  }
  EXPECT_TRUE(limit.may_try("alice", in_one_network(2), 0).ok());
}

TEST(LoginLimit, Many_addresses_of_a_network_lock_out_only_those_that_are_not_known) {
  LoginLimit limit;
  constexpr uint64_t kOldPassword = 1000;
  for (uint64_t host = 1; host < 20; ++host) limit.failed("alice", in_one_network(host), kOldPassword, 0);
  EXPECT_TRUE(limit.may_try("alice", in_one_network(99), 0).ok());
  // An old mistake at first does not make an address's guesses free.
  for (uint64_t host = 2; host < 2 + LoginLimit::kFreeFailures; ++host)
    limit.failed("alice", in_one_network(host), host, 0);
  EXPECT_FALSE(limit.may_try("alice", in_one_network(99), 0).ok());
  EXPECT_TRUE(limit.may_try("alice", in_one_network(99), 0, /*is_known=*/true).ok());

  KnownLogins logins;
  logins.add("alice", in_one_network(99));
  EXPECT_TRUE(logins.contains_address("alice", in_one_network(99)));
  EXPECT_FALSE(logins.contains_address("alice", in_one_network(98)));
}

TEST(LoginLimit, It_forgets_and_does_not_grow) {
  LoginLimit limit;
  for (uint64_t i = 0; i < 5; ++i) limit.failed("alice", "10.0.0.1:9", i, 0);
  EXPECT_FALSE(limit.may_try("alice", "10.0.0.1:9", 0).ok());
  for (size_t i = 0; i < LoginLimit::kMaxPairs; ++i) limit.failed("user " + std::to_string(i), "10.0.0.2:1", 1, 1);
  EXPECT_TRUE(limit.may_try("alice", "10.0.0.1:9", 1).ok());
}

TEST(AuthRoom, A_change_of_what_is_present_is_never_refused_but_keeps_its_room) {
  const store::AuthState empty;
  AuthRoom room(1000);
  auto again = room.claim(empty, {.bytes = 2000, .is_present = true});
  ASSERT_TRUE(again.ok());
  EXPECT_FALSE(room.claim(empty, {.bytes = 1, .is_present = false}).ok());
  again->reset();
  EXPECT_TRUE(room.claim(empty, {.bytes = 1, .is_present = false}).ok());
}

}  // namespace
}  // namespace kv::server
