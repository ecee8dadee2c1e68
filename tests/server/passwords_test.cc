// Hashes of passwords, the line of logins that wait for a comparison, and the memory of right passwords.
#include "server/auth/passwords.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <future>
#include <mutex>
#include <thread>

#include "fixture.h"
#include "server/auth/right_passwords.h"
#include "server/auth/simple_tokens.h"
#include "server/call/errors.h"
#include "store/auth/auth_errors.h"

namespace kv::server {
namespace {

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

}  // namespace
}  // namespace kv::server
