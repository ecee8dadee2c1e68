// The parts of authentication, each by itself: simple tokens, passwords, and the limit on guesses.
#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <future>
#include <mutex>
#include <thread>

#include "base/system/network.h"
#include "fixture.h"
#include "server/auth/auth_room.h"
#include "server/auth/basic_logins.h"
#include "server/auth/known_logins.h"
#include "server/auth/login_limit.h"
#include "server/auth/passwords.h"
#include "server/auth/right_passwords.h"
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

// ---- passwords ----

TEST(Passwords, A_hash_fits_its_password_and_no_other) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  EXPECT_TRUE(hash.starts_with("$2b$04$"));
  EXPECT_TRUE(bcrypt_fits("secret", hash));
  EXPECT_FALSE(bcrypt_fits("Secret", hash));
  EXPECT_FALSE(bcrypt_fits("", hash));
  EXPECT_FALSE(bcrypt_fits("passwordXYZ", "abJnggxhB/yWI")) << "DES reads only eight characters";
  EXPECT_NE(bcrypt_hash("secret", 4).value(), hash);  // another salt
  // As Go's bcrypt writes it; etcd's state holds such hashes.
  EXPECT_TRUE(bcrypt_fits("U*U", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"));
  for (const char* bad : {"", "*0", "*1", "$2b$04$", "plain", "$1$abc$def"}) EXPECT_FALSE(bcrypt_fits("secret", bad));
}

Result<bool> compare(Passwords& passwords, std::string password, const std::string& hash) {
  std::promise<Result<bool>> promise;
  passwords.compare(
      {.network = "10.0.0.1", .user = "alice"}, Secret(&password), hash, [] { return Status(); },
      [&promise](Result<bool> fits) { promise.set_value(std::move(fits)); });
  EXPECT_TRUE(password.empty()) << "the caller keeps the password";
  return promise.get_future().get();
}

TEST(Passwords, No_password_fits_a_user_without_one) {
  Passwords passwords(4);
  EXPECT_FALSE(compare(passwords, "", "").value());
  EXPECT_FALSE(compare(passwords, "nobody", "").value());
  const std::string hash = bcrypt_hash("secret", 4).value();
  EXPECT_TRUE(compare(passwords, "secret", hash).value());
  // libcrypt reads only up to the zero byte.
  EXPECT_FALSE(compare(passwords, std::string("secret\0more", 11), hash).value());
}

TEST(Passwords, A_hash_that_would_take_days_is_not_compared) {
  Passwords passwords(4);
  EXPECT_FALSE(compare(passwords, "guess", "$2a$31$" + std::string(53, '.')).value());
}

TEST(Passwords, The_first_unknown_user_is_answered_if_it_comes_while_others_are_dropped) {
  std::promise<void> answered;
  Passwords passwords(4);
  const std::string hash = bcrypt_hash("secret", 4).value();
  std::string empty;
  const auto unknown_user_comes = [&](const Result<bool>&) {
    passwords.compare(
        {.network = "10.0.0.2", .user = "unknown"}, Secret(&empty), "", [] { return Status(); },
        [&](const Result<bool>&) { answered.set_value(); });
  };
  const auto another_comes_and_leaves = [&] {
    passwords.compare(
        {.network = "10.0.0.1", .user = "bob", .has_left = [] { return true; }}, Secret(&empty), hash,
        [] { return errors::canceled(); }, unknown_user_comes);
    std::this_thread::sleep_for(std::chrono::milliseconds(150));  // at least until the next look for those that left
    return errors::canceled();
  };
  passwords.compare({.network = "10.0.0.1", .user = "alice"}, Secret(&empty), hash, another_comes_and_leaves,
                    [](const Result<bool>&) {});
  EXPECT_EQ(answered.get_future().wait_for(std::chrono::seconds(20)), std::future_status::ready);
  passwords.stop();
}

TEST(Passwords, Too_many_at_a_time_are_refused_and_all_are_answered) {
  Passwords passwords(4);
  std::atomic<int> answered{0}, refused{0};
  // Holds the thread that hashes, so that no place becomes free.
  std::promise<void> holds, may_go_on;
  std::string first = "p";
  passwords.hash(Secret(&first), [&, until = may_go_on.get_future().share()](const Result<std::string>&) {
    holds.set_value();
    until.wait();
  });
  holds.get_future().wait();
  const int asked = static_cast<int>(Passwords::kMaxHashes) + 40;
  for (int i = 0; i < asked; ++i) {
    std::string password = "p";
    passwords.hash(Secret(&password), [&](const Result<std::string>& hash) {
      if (!hash.ok() && hash.status().text() == "etcdserver: too many requests") ++refused;
      ++answered;
    });
  }
  may_go_on.set_value();
  passwords.stop();
  EXPECT_EQ(answered.load(), asked);
  EXPECT_EQ(refused.load(), 40);
  std::string late = "p";
  passwords.hash(Secret(&late), [&](const Result<std::string>& hash) {
    EXPECT_EQ(hash.status().text(), "etcdserver: server stopped");
    ++answered;
  });
  EXPECT_EQ(answered.load(), asked + 1);
}

TEST(Passwords, A_login_that_may_not_begin_when_its_turn_comes_is_not_worked_for) {
  Passwords passwords(4);
  std::promise<Result<bool>> promise;
  std::string password = "secret";
  passwords.compare(
      {.network = "10.0.0.1", .user = "alice"}, Secret(&password), bcrypt_hash("secret", 4).value(),
      [] { return errors::canceled(); }, [&promise](Result<bool> fits) { promise.set_value(std::move(fits)); });
  EXPECT_EQ(promise.get_future().get().status().code(), Code::kCanceled);
}

TEST(Passwords, An_unknown_users_guess_counts_like_a_real_one_if_its_caller_leaves_meanwhile) {
  Passwords passwords(4);
  std::promise<Result<bool>> promise;
  std::string password = "secret";
  passwords.compare(
      {.network = "10.0.0.1", .user = "alice", .has_left = [] { return true; }}, Secret(&password), "",
      [] { return errors::canceled(); }, [&promise](Result<bool> fits) { promise.set_value(std::move(fits)); });
  EXPECT_TRUE(promise.get_future().get().ok());
}

// Collects answers in the order in which they come.
class Answers {
 public:
  Passwords::Compared as(std::string name) {
    return [this, name = std::move(name)](const Result<bool>& fits) {
      const std::lock_guard lock(mutex_);
      given_.push_back(name + (!fits.ok() ? " " + fits.status().text() : *fits ? " fits" : " does not fit"));
      changed_.notify_all();
    };
  }
  std::vector<std::string> wait_for(size_t count) {
    std::unique_lock lock(mutex_);
    EXPECT_TRUE(changed_.wait_for(lock, std::chrono::seconds(60), [&] { return given_.size() >= count; }));
    return given_;
  }

 private:
  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  std::vector<std::string> given_;
};

void ask(Passwords& passwords, const Passwords::Login& login, const std::string& hash, Passwords::Compared done) {
  std::string password = "secret";
  passwords.compare(
      login, Secret(&password), hash, [] { return Status(); }, std::move(done));
}
void ask(Passwords& passwords, const std::string& network, const std::string& hash, Passwords::Compared done) {
  ask(passwords, {.network = network, .user = "somebody"}, hash, std::move(done));
}

// Keeps the thread of `passwords` busy until it is destroyed.
class Busy {
 public:
  explicit Busy(Passwords& passwords) {
    std::string password = "secret";
    const auto began = std::make_shared<std::promise<void>>();
    passwords.compare(
        {.network = "busy", .user = "busy"}, Secret(&password), "no hash",
        [began, free = free_.get_future().share()] {
          began->set_value();
          free.wait();
          return errors::canceled();
        },
        [](const Result<bool>&) {});
    began->get_future().wait();
  }
  ~Busy() { free_.set_value(); }

 private:
  std::promise<void> free_;
};

TEST(Passwords, Logins_whose_callers_have_left_do_not_wait_for_their_turn) {
  const std::string hash = bcrypt_hash("secret", 10).value();
  Answers answers;
  Passwords passwords(10);
  {
    const Busy busy(passwords);
    for (int i = 0; i < 200; ++i) ask(passwords, std::to_string(i), hash, answers.as("stays"));
    const Passwords::Login leaves{.network = "a", .user = "somebody", .has_left = [] { return true; }};
    for (const std::string& its_hash : {hash, std::string()}) ask(passwords, leaves, its_hash, answers.as("left"));
  }
  EXPECT_EQ(std::ranges::count(answers.wait_for(15), "left " + errors::canceled().text()), 2);
}

TEST(Passwords, Networks_take_turns_and_the_greediest_loses_its_place) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  Answers answers;
  Passwords passwords(4);
  const size_t all = Passwords::kMaxComparisons;
  {
    const Busy busy(passwords);
    for (size_t i = 0; i < all; ++i) ask(passwords, "flood", hash, answers.as("flood"));
    ask(passwords, "flood", hash, answers.as("one too many"));
    EXPECT_EQ(answers.wait_for(1), std::vector<std::string>{"one too many etcdserver: too many requests"});
    ask(passwords, "quiet", hash, answers.as("quiet"));
    EXPECT_EQ(answers.wait_for(2)[1], "flood etcdserver: too many requests");
  }
  const auto given = answers.wait_for(all + 2);
  EXPECT_TRUE(given[2] == "quiet fits" || given[3] == "quiet fits") << given[2] << ", " << given[3];
}

TEST(Passwords, The_users_of_one_network_take_turns_and_none_fills_the_line) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  for (const bool known : {false, true}) {
    Answers answers;
    Passwords passwords(4);
    {
      const Busy busy(passwords);
      for (size_t i = 0; i < Passwords::kMaxComparisons; ++i)
        ask(passwords, {.network = "nat", .user = "greedy", .known = known}, hash, answers.as("greedy"));
      ask(passwords, {.network = "nat", .user = "alice", .known = known}, hash, answers.as("alice"));
      EXPECT_EQ(answers.wait_for(1)[0], "greedy etcdserver: too many requests");
    }
    const auto given = answers.wait_for(3);
    EXPECT_TRUE(given[1] == "alice fits" || given[2] == "alice fits") << given[1] << ", " << given[2];
  }
}

TEST(Passwords, Many_addresses_give_neither_a_known_user_nor_a_block_more_turns) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  const struct {
    std::string before, after;
    bool known;
  } floods[] = {{"10.", ".0.1", true}, {"10.0.0.", "", false}, {"2001:db8:0:", "::/64", false}};
  for (const auto& [before, after, known] : floods) {
    Answers answers;
    Passwords passwords(4);
    {
      const Busy busy(passwords);
      for (int i = 1; i < 100; ++i)
        ask(passwords, {.network = before + std::to_string(i) + after, .user = "eve", .known = known}, hash,
            answers.as("eve"));
      ask(passwords, {.network = "192.0.2.1", .user = "alice", .known = known}, hash, answers.as("alice"));
    }
    const auto given = answers.wait_for(4);
    EXPECT_EQ(std::count(given.begin(), given.begin() + 4, "alice fits"), 1) << before;
  }
}

TEST(Passwords, A_fleet_in_one_block_gets_half_of_the_turns_beside_many_blocks) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  Answers answers;
  Passwords passwords(4);
  {
    const Busy busy(passwords);
    for (int i = 1; i < 60; ++i) ask(passwords, "10.1." + std::to_string(i) + ".1", hash, answers.as("flood"));
    for (int i = 1; i < 30; ++i) ask(passwords, "10.0.0." + std::to_string(i), hash, answers.as("fleet"));
  }
  const auto given = answers.wait_for(40);
  EXPECT_EQ(std::count(given.begin(), given.begin() + 40, "fleet fits"), 20);
}

TEST(Passwords, Made_up_names_take_no_ones_turn_and_are_refused_after_the_time_of_a_comparison) {
  Passwords passwords(8);  // some 15 ms
  const std::string hash = bcrypt_hash("secret", 8).value();
  EXPECT_TRUE(compare(passwords, "secret", hash).value());
  Answers answers;
  const auto began = std::chrono::steady_clock::now();
  for (int i = 0; i < 2'000; ++i) ask(passwords, "flood", "", answers.as("nobody"));
  ask(passwords, "flood", hash, answers.as("somebody"));
  const auto given = answers.wait_for(2'001);
  // All of them together took as long as one or two, not as long as 2,000.
  EXPECT_LT(std::chrono::steady_clock::now() - began, std::chrono::seconds(10));
  EXPECT_EQ(std::ranges::count(given, "nobody does not fit"), 2'000);
  EXPECT_EQ(std::ranges::count(given, "somebody fits"), 1);
  const auto before = std::chrono::steady_clock::now();
  EXPECT_FALSE(compare(passwords, "secret", "").value());
  EXPECT_GT(std::chrono::steady_clock::now() - before, std::chrono::milliseconds(2));
}

TEST(Passwords, The_first_flood_of_made_up_names_takes_no_ones_turn_either) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  Answers answers;
  Passwords passwords(4);
  const size_t all = 2 * Passwords::kMaxComparisons;
  {
    const Busy busy(passwords);
    for (size_t i = 0; i < all; ++i) ask(passwords, "flood", "", answers.as("nobody"));
    ask(passwords, "flood", hash, answers.as("somebody"));
  }
  const auto given = answers.wait_for(all + 1);
  EXPECT_EQ(std::ranges::count(given, "nobody does not fit"), static_cast<ptrdiff_t>(all));
  EXPECT_EQ(std::ranges::count(given, "somebody fits"), 1);
}

TEST(Passwords, Known_users_pass_strangers_from_any_number_of_networks) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  Answers answers;
  Passwords passwords(4);
  {
    const Busy busy(passwords);
    for (size_t i = 0; i < Passwords::kMaxComparisons; ++i)
      ask(passwords, "network " + std::to_string(i), hash, answers.as("stranger"));
    ask(passwords, "one more", hash, answers.as("refused"));
    ask(passwords, {.network = "home", .user = "alice", .known = true}, hash, answers.as("known"));
  }
  const auto given = answers.wait_for(4);
  EXPECT_EQ(given[0], "refused etcdserver: too many requests");
  EXPECT_TRUE(given[1] == "known fits" || given[2] == "known fits") << given[1] << ", " << given[2];
}

TEST(Passwords, A_remembered_password_does_not_pass_the_guesses_before_it) {
  const std::string hash = bcrypt_hash("secret", 4).value();
  Answers answers;
  Passwords passwords(4);
  ASSERT_TRUE(compare(passwords, "secret", hash).value());
  {
    const Busy busy(passwords);
    for (std::string guess : {"first", "secret", "third"}) {
      Passwords::Compared done = answers.as(guess);
      passwords.compare(
          {.network = "10.0.0.1", .user = "alice"}, Secret(&guess), hash, [] { return Status(); }, std::move(done));
    }
  }
  EXPECT_EQ(answers.wait_for(3), (std::vector<std::string>{"first does not fit", "secret fits", "third does not fit"}));
}

TEST(RightPasswords, Only_the_same_password_of_the_same_hash_passes) {
  const Pace::Time now = std::chrono::steady_clock::now();
  RightPasswords right;
  EXPECT_FALSE(right.lets_pass("old", "secret", now));
  right.add("old", "secret");
  EXPECT_TRUE(right.lets_pass("old", "secret", now));
  EXPECT_FALSE(right.lets_pass("old", "", now));
  EXPECT_FALSE(right.lets_pass("old", std::string_view("secret\0", 7), now));
  EXPECT_FALSE(right.lets_pass("new", "secret", now));
  for (size_t i = 0; i < RightPasswords::kMaxHashes; ++i) right.add(std::to_string(i), "secret");
  EXPECT_FALSE(right.lets_pass("old", "secret", now));
}

TEST(RightPasswords, Endless_logins_at_three_members_push_out_no_token) {
  constexpr std::chrono::minutes kTokenTtl{5};
  constexpr size_t kComparedInThatTime = 5'000;
  const Pace::Time begin = std::chrono::steady_clock::now();
  RightPasswords right;
  right.add("hash", "secret");
  size_t passed = 0;
  for (Pace::Time now = begin; now < begin + kTokenTtl; now += std::chrono::milliseconds(1))
    passed += right.lets_pass("hash", "secret", now);
  EXPECT_GT(passed, size_t{RightPasswords::kBurst});
  EXPECT_LT(3 * (passed + kComparedInThatTime), SimpleTokens::kMaxTokens);
}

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

// ---- the limit on guesses ----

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
