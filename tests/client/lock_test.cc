// Lock, acquire() and lead(): what a program gets that writes the shortest thing that looks right.
#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <mutex>
#include <thread>
#include <vector>

#include "client/election.h"
#include "client/embedded.h"
#include "client/mutex.h"
#include "client/semaphore.h"

namespace kv::client {
namespace {

using namespace std::chrono_literals;

constexpr auto kPatience = 60s;

// std::lock_guard, scoped_lock and unique_lock call lock() without an argument, and would drop the result.
template <typename T>
concept Lockable = requires(T& lock) {
  lock.lock();
};
static_assert(Lockable<std::mutex>);
static_assert(!Lockable<Mutex>, "std::lock_guard would run the critical section without the lock");

class ClientLock : public Embedded {
 protected:
  bool soon(const std::stop_token& token) {
    std::promise<void> told;
    const std::stop_callback on_stop(token, [&] { told.set_value(); });
    return told.get_future().wait_for(kPatience) == std::future_status::ready;
  }
  int64_t places() { return client_->get(prefix_, {.range_end = prefix_end(prefix_), .count_only = true})->count; }
  bool soon_no_places() {
    const auto deadline = std::chrono::steady_clock::now() + kPatience;
    while (places() > 0 && std::chrono::steady_clock::now() < deadline) std::this_thread::sleep_for(10ms);
    return places() == 0;
  }
  // Its transactions get no answer while `unanswered_` is positive; each counts it down. Keep-alives go on.
  std::unique_ptr<Client> unreliable_client() {
    ClientOptions options;
    options.clean_up_timeout = 200ms;
    options.on_call = [this](CallStart& call) {
      if (std::string_view(call.method).ends_with("Txn") && unanswered_-- > 0)
        call.refusal = Status(Code::kUnavailable, "no answer");
      return nullptr;
    };
    return connect(std::move(options));
  }

  static constexpr int kOutage = 1'000'000;
  static constexpr auto kShortTtl = 10s;
  std::atomic<int> unanswered_{0};
};

TEST_F(ClientLock, Key_that_a_late_request_puts_after_the_release_is_deleted) {
  const auto mine = session(*unreliable_client(), kShortTtl);
  unanswered_ = 1;
  auto lock = acquire(*mine, key("x"), at_most(kPatience));
  ASSERT_TRUE(lock.ok()) << lock.status().to_string();
  const std::string place = lock->key();
  ASSERT_TRUE(lock->release().ok());
  ASSERT_TRUE(client_->put(place, "", {.lease = mine->lease()}).ok());  // as the first attempt does, when it arrives
  EXPECT_TRUE(soon_no_places());
  EXPECT_FALSE(mine->lost());
}

TEST_F(ClientLock, Key_of_an_abandoned_call_is_safe_from_its_clean_up_once_it_is_taken_over) {
  const auto mine = session(*client_);
  Mutex mutex(*mine, key("x"));
  ASSERT_TRUE(mutex.lock({}).ok());
  const std::string place = mutex.key();
  ASSERT_TRUE(mutex.unlock().ok());
  const int64_t written =
      client_->put(place, "", {.lease = mine->lease()})->header.revision;  // as the Lock service does
  ASSERT_TRUE(mutex.lock({}).ok());
  EXPECT_EQ(mutex.revision(), written) << "it keeps its place";
  const Txn clean_up = Txn().when({compare_mod_revision(place, Comparison::kEqual, written)}).then({remove_op(place)});
  EXPECT_FALSE(client_->commit(clean_up)->succeeded);
}

TEST_F(ClientLock, Places_that_are_given_up_in_an_outage_are_deleted_after_it) {
  const auto mine = session(*unreliable_client(), kShortTtl);
  {
    Mutex mutex(*mine, key("mutex"));
    Election election(*mine, key("election"));
    Semaphore semaphore(*mine, key("semaphore"), 1);
    ASSERT_TRUE(mutex.lock({}).ok() && election.campaign("me").ok() && semaphore.acquire().ok());
    ASSERT_TRUE(client_->remove(key("semaphore/permits")).ok());
    unanswered_ = kOutage;
  }
  EXPECT_EQ(places(), 3);
  unanswered_ = 0;
  EXPECT_TRUE(soon_no_places());
  EXPECT_FALSE(mine->lost());
}

TEST_F(ClientLock, Place_whose_delete_may_still_arrive_is_not_used_again) {
  const auto mine = session(*unreliable_client());
  Mutex mutex(*mine, key("x"));
  ASSERT_TRUE(mutex.lock({}).ok());
  const int64_t first = mutex.revision();
  unanswered_ = kOutage;
  EXPECT_FALSE(mutex.unlock(at_most(100ms)).ok());
  unanswered_ = 0;
  ASSERT_TRUE(mutex.lock({}).ok());
  EXPECT_GT(mutex.revision(), first);
}

TEST_F(ClientLock, Mutex_that_failed_in_an_outage_is_no_owner) {
  const auto mine = session(*unreliable_client());
  Mutex mutex(*mine, key("x"));
  unanswered_ = kOutage;
  EXPECT_EQ(mutex.lock(at_most(100ms)).code(), Code::kDeadlineExceeded);
  EXPECT_FALSE(client_->commit(Txn().when({mutex.is_owner()}))->succeeded);
}

TEST_F(ClientLock, Tells_that_its_key_is_deleted_while_a_callback_blocks) {
  const auto mine = session(*client_);
  const auto lock = acquire(*mine, key("x"), at_most(std::chrono::seconds::max()));
  ASSERT_TRUE(lock.ok()) << lock.status().to_string();
  std::promise<bool> told;
  Watcher watcher = client_->watch(key("other"), {}, {.on_response = [&](WatchResponse&&) {
                                     told.set_value(client_->remove(lock->key()).ok() && soon(lock->lost_token()));
                                   }});
  ASSERT_TRUE(watcher.wait_created().ok());
  ASSERT_TRUE(client_->put(key("other"), "1", {}, {.timeout = std::chrono::milliseconds::max()}).ok());
  EXPECT_TRUE(told.get_future().get());
}

TEST_F(ClientLock, Is_released_at_the_end_of_its_scope) {
  const auto one = session(*client_);
  const auto other = session(*client_);
  int64_t token = 0;
  {
    const auto lock = acquire(*one, key("x"), at_most(kPatience));
    ASSERT_TRUE(lock.ok()) << lock.status().to_string();
    token = lock->token();
    EXPECT_FALSE(lock->lost());
    EXPECT_TRUE(client_->commit(Txn().when({lock->is_owner()}))->succeeded);
    EXPECT_EQ(try_acquire(*other, key("x")).status(), Status(Code::kAborted, "mutex: Locked by another session"));
    EXPECT_EQ(places(), 1);
  }
  EXPECT_EQ(places(), 0);
  auto next = try_acquire(*other, key("x"));
  ASSERT_TRUE(next.ok()) << next.status().to_string();
  EXPECT_GT(next->token(), token);
  EXPECT_TRUE(next->release().ok());
  EXPECT_TRUE(soon(next->lost_token())) << "a released lock is no longer ours";
  EXPECT_TRUE(try_acquire(*other, key("x")).ok()) << "the same session may take it again at once";
}

TEST_F(ClientLock, Tells_when_its_key_is_deleted) {
  const auto mine = session(*client_);
  auto lock = acquire(*mine, key("x"), at_most(kPatience));
  ASSERT_TRUE(lock.ok()) << lock.status().to_string();
  ASSERT_TRUE(client_->remove(lock->key()).ok());
  EXPECT_TRUE(soon(lock->lost_token()));
  EXPECT_FALSE(mine->lost());
  EXPECT_EQ(lock->release(), Status(Code::kAborted, "mutex: session is expired"));
}

TEST_F(ClientLock, Threads_that_share_a_session_take_turns) {
  const auto mine = session(*client_);
  std::atomic<int> inside{0};
  int count = 0;  // guarded by the lock under test, and so a race for ThreadSanitizer if that fails
  std::vector<std::thread> threads;
  for (int t = 0; t < 8; ++t) {
    threads.emplace_back([&] {
      for (int i = 0; i < 5; ++i) {
        const auto lock = acquire(*mine, key("x"), at_most(kPatience));
        ASSERT_TRUE(lock.ok()) << lock.status().to_string();
        EXPECT_EQ(++inside, 1);
        ++count;
        --inside;
      }
    });
  }
  for (auto& thread : threads) thread.join();
  EXPECT_EQ(count, 40);
}

TEST_F(ClientLock, May_outlive_its_session_and_its_client) {
  auto client = connect();
  auto mine = session(*client);
  auto lock = acquire(*mine, key("x"), at_most(kPatience));
  ASSERT_TRUE(lock.ok()) << lock.status().to_string();
  mine.reset();
  client.reset();
  EXPECT_FALSE(lock->lost());
  EXPECT_TRUE(lock->release().ok());
}

TEST_F(ClientLock, Leader_whose_key_is_deleted_is_told_and_stands_again) {
  std::stop_source stop;
  std::atomic<int> led{0};
  std::promise<void> twice;
  std::thread worker([&] {
    const Status ended = lead(
        *client_, key("job"), "me",
        [&](const Leadership& mine, const std::stop_token& over) {
          EXPECT_TRUE(client_->commit(Txn().when({mine.is_leader()}))->succeeded);
          if (++led == 2) return twice.set_value();
          EXPECT_TRUE(client_->remove(mine.kv.key).ok());
          EXPECT_TRUE(soon(over));
          EXPECT_FALSE(client_->commit(Txn().when({mine.is_leader()}))->succeeded);
        },
        stop.get_token());
    EXPECT_EQ(ended, Status());
  });
  EXPECT_EQ(twice.get_future().wait_for(kPatience), std::future_status::ready);
  worker.join();
  EXPECT_EQ(places(), 0) << "the body has ended, so it has resigned";
}

TEST_F(ClientLock, Stop_ends_a_candidacy_and_a_leadership) {
  std::stop_source stop;
  std::promise<void> leads;
  const auto wait_for_the_end = [&](const Leadership&, const std::stop_token& over) {
    leads.set_value();
    EXPECT_TRUE(soon(over));
  };
  auto first = std::async(std::launch::async,
                          [&] { return lead(*client_, key("job"), "a", wait_for_the_end, stop.get_token()); });
  ASSERT_EQ(leads.get_future().wait_for(kPatience), std::future_status::ready);
  std::stop_source other;
  auto second = std::async(std::launch::async, [&] {
    return lead(
        *client_, key("job"), "b", [](const Leadership&, const std::stop_token&) { FAIL() << "two leaders"; },
        other.get_token());
  });
  other.request_stop();
  EXPECT_EQ(second.get().code(), Code::kCanceled);
  stop.request_stop();
  EXPECT_EQ(first.get().code(), Code::kCanceled);
  EXPECT_EQ(places(), 0);
}

}  // namespace
}  // namespace kv::client
