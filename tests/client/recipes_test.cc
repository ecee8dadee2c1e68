// Session, Mutex and Election against real servers.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <csignal>
#include <future>
#include <thread>

#include "client/c/kv.h"
#include "client/election.h"
#include "client/mutex.h"
#include "client/queue.h"
#include "client/registry.h"
#include "client/servers.h"
#include "client/session.h"

namespace kv::client {
namespace {

using namespace std::chrono_literals;

constexpr auto kPatience = 30s;

class ClientRecipes : public testing::TestWithParam<std::string> {
 protected:
  static std::shared_ptr<Session> session(Client& client, std::chrono::seconds ttl = std::chrono::seconds(60)) {
    auto made = Session::create(client, {.ttl = ttl});
    EXPECT_TRUE(made.ok()) << made.status().to_string();
    return std::move(made).value();
  }
};

std::string hex(int64_t id) {
  char text[17];
  std::snprintf(text, sizeof text, "%llx", static_cast<unsigned long long>(id));
  return text;
}

TEST_P(ClientRecipes, Lock_key_is_name_and_lease_in_hex_as_in_Go) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  const auto mine = session(*client);
  Mutex mutex(*mine, "lock");
  ASSERT_TRUE(mutex.lock({}).ok());
  EXPECT_EQ(mutex.key(), "lock/" + hex(mine->lease()));
  const auto got = client->get(mutex.key());
  ASSERT_EQ(got->kvs.size(), 1u);
  EXPECT_EQ(got->kvs[0].lease, mine->lease());
  EXPECT_EQ(got->kvs[0].create_revision, mutex.revision());
  EXPECT_EQ(got->kvs[0].value, "");
}

TEST_P(ClientRecipes, One_at_a_time_holds_a_lock) {
  Servers servers(GetParam(), 1);
  constexpr int kSessions = 6;
  constexpr int kRounds = 15;
  std::atomic<int> inside{0};
  int64_t last_token = 0;  // guarded by the lock under test, and so a race for ThreadSanitizer if that fails
  std::vector<std::thread> threads;
  const auto client = servers.client();
  ASSERT_TRUE(client->put("counter", "0").ok());
  for (int s = 0; s < kSessions; ++s) {
    threads.emplace_back([&] {
      const auto own = servers.client();
      const auto mine = session(*own);
      for (int i = 0; i < kRounds; ++i) {
        Mutex mutex(*mine, "lock");
        const Status locked = mutex.lock(at_most(kPatience));
        ASSERT_TRUE(locked.ok()) << locked.to_string();
        EXPECT_EQ(++inside, 1);
        EXPECT_GT(mutex.revision(), last_token) << "a fencing token must grow";
        last_token = mutex.revision();
        // Read, think, write: loses updates when two do it at once.
        const int counter = std::stoi(own->get("counter")->kvs.at(0).value);
        const auto done =
            own->commit(Txn().when({mutex.is_owner()}).then({put_op("counter", std::to_string(counter + 1))}));
        EXPECT_TRUE(done.ok() && done->succeeded);
        --inside;
        EXPECT_TRUE(mutex.unlock().ok());
      }
    });
  }
  for (auto& thread : threads) thread.join();
  EXPECT_EQ(client->get("counter")->kvs.at(0).value, std::to_string(kSessions * kRounds));
  EXPECT_TRUE(client->get("lock/", {.range_end = prefix_end("lock/")})->kvs.empty());
}

TEST_P(ClientRecipes, Waiters_get_the_lock_in_the_order_in_which_they_came) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  const auto first = session(*client);
  Mutex held(*first, "lock");
  ASSERT_TRUE(held.lock({}).ok());
  std::mutex order_mutex;
  std::vector<int> order;
  std::vector<std::thread> threads;
  for (int i = 0; i < 4; ++i) {
    Watcher joined = client->watch("lock/", {.range_end = prefix_end("lock/"), .no_delete = true});
    ASSERT_TRUE(joined.wait_created(at_most(kPatience)).ok());
    threads.emplace_back([&, i] {
      const auto mine = session(*client);
      Mutex mutex(*mine, "lock");
      EXPECT_TRUE(mutex.lock(at_most(kPatience)).ok());
      const std::lock_guard lock(order_mutex);
      order.push_back(i);
    });
    ASSERT_TRUE(joined.next(at_most(kPatience)).ok());
  }
  ASSERT_TRUE(held.unlock().ok());
  for (auto& thread : threads) thread.join();
  EXPECT_THAT(order, testing::ElementsAre(0, 1, 2, 3));
}

TEST_P(ClientRecipes, Expired_session_frees_its_lock_and_its_writes_are_fenced_off) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  // A holder that stops: its lease is granted and never kept alive.
  const auto lease = client->lease_grant(2s);
  ASSERT_TRUE(lease.ok());
  const auto key = "lock/" + hex(lease->id);
  const auto put = client->put(key, "", {.lease = lease->id});
  ASSERT_TRUE(put.ok());
  const Compare stopped_is_owner = compare_create_revision(key, Comparison::kEqual, put->header.revision);

  const auto mine = session(*client);
  Mutex mutex(*mine, "lock");
  EXPECT_EQ(mutex.try_lock(), Status(Code::kAborted, "mutex: Locked by another session"));
  const Status locked = mutex.lock(at_most(kPatience));
  ASSERT_TRUE(locked.ok()) << locked.to_string();
  EXPECT_GT(mutex.revision(), put->header.revision);
  // It wakes up and continues as if nothing had happened.
  const auto late = client->commit(Txn().when({stopped_is_owner}).then({put_op("data", "late")}));
  ASSERT_TRUE(late.ok());
  EXPECT_FALSE(late->succeeded);
  const auto ours = client->commit(Txn().when({mutex.is_owner()}).then({put_op("data", "ours")}));
  EXPECT_TRUE(ours.ok() && ours->succeeded);
}

TEST_P(ClientRecipes, Wait_that_ends_leaves_no_place_behind) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  const auto first = session(*client);
  const auto second = session(*client);
  Mutex held(*first, "lock");
  ASSERT_TRUE(held.lock({}).ok());
  Mutex mutex(*second, "lock");
  const auto places = [&] { return client->get("lock/", {.range_end = prefix_end("lock/")})->count; };
  const auto places_become = [&](int64_t count) {
    for (int tries = 9000; places() != count; std::this_thread::sleep_for(10ms))
      if (--tries == 0) return false;
    return true;
  };
  EXPECT_EQ(mutex.lock(at_most(300ms)).code(), Code::kDeadlineExceeded);
  EXPECT_EQ(places(), 1);
  for (const bool has_place : {true, false}) {
    std::stop_source stop;
    auto waiting = std::async(std::launch::async, [&] { return mutex.lock({.stop = stop.get_token()}); });
    EXPECT_TRUE(!has_place || places_become(2));
    stop.request_stop();
    EXPECT_EQ(waiting.get().code(), Code::kCanceled);
    // A put that is under way may arrive after the clean-up. The session then deletes its key at the next keep-alive.
    EXPECT_TRUE(has_place ? places() == 1 : places_become(1)) << has_place;
  }
  EXPECT_EQ(mutex.unlock().text(), "mutex: lock has already been released");
}

TEST_P(ClientRecipes, Lost_session_ends_a_wait_for_its_lock) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  const auto first = session(*client);
  const auto second = session(*client, 3s);
  Mutex held(*first, "lock");
  ASSERT_TRUE(held.lock({}).ok());
  Mutex mutex(*second, "lock");
  auto waiting = std::async(std::launch::async, [&] { return mutex.lock(at_most(kPatience)); });
  ASSERT_TRUE(client->lease_revoke(second->lease()).ok());
  EXPECT_EQ(waiting.get(), Status(Code::kAborted, "mutex: session is expired"));
  EXPECT_TRUE(held.unlock().ok());
}

TEST_P(ClientRecipes, Unlock_tells_when_the_lock_was_gone_before) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  const auto mine = session(*client);
  Mutex mutex(*mine, "lock");
  ASSERT_TRUE(mutex.lock({}).ok());
  ASSERT_TRUE(client->remove(mutex.key()).ok());
  EXPECT_EQ(mutex.unlock(), Status(Code::kAborted, "mutex: session is expired"));
}

TEST_P(ClientRecipes, One_at_a_time_holds_a_lock_while_leaders_are_killed) {
  Servers servers(GetParam(), 3);
  const int kills = getenv("KVD_TEST_LONG") != nullptr ? 20 : 2;
  std::atomic<bool> done{false};
  std::atomic<int> inside{0};
  std::atomic<int> rounds{0};
  int64_t last_token = 0;  // guarded by the lock under test
  // Created while no member is killed: a grant that is lost with its leader isn't repeated.
  std::vector<std::unique_ptr<Client>> clients;
  std::vector<std::shared_ptr<Session>> sessions;
  for (int s = 0; s < 3; ++s) {
    clients.push_back(servers.client());
    sessions.push_back(session(*clients.back(), 30s));
  }
  std::vector<std::thread> threads;
  for (int s = 0; s < 3; ++s) {
    threads.emplace_back([&, s] {
      Client* const own = clients[static_cast<size_t>(s)].get();
      Session* const mine = sessions[static_cast<size_t>(s)].get();
      while (!done) {
        Mutex mutex(*mine, "lock");
        const Status locked = mutex.lock(at_most(kPatience));
        ASSERT_TRUE(locked.ok()) << locked.to_string();
        EXPECT_EQ(++inside, 1);
        EXPECT_GT(mutex.revision(), last_token) << "a fencing token must grow";
        last_token = mutex.revision();
        // A write under the lock, with its token. One that fails with its connection may still have happened.
        const auto written = own->commit(
            Txn().when({mutex.is_owner()}).then({put_op("last-token", std::to_string(mutex.revision()))}));
        EXPECT_TRUE(!written.ok() || written->succeeded) << "the lock was gone while it was held";
        --inside;
        ++rounds;
        const Status unlocked = mutex.unlock();
        EXPECT_TRUE(unlocked.ok()) << unlocked.to_string();
      }
    });
  }
  for (int round = 0; round < kills; ++round) {
    const int before = rounds;
    servers.kill_leader_and_restart();
    // The lock must change hands again before the next member is killed.
    const auto deadline = std::chrono::steady_clock::now() + kPatience;
    while (rounds < before + 10 && std::chrono::steady_clock::now() < deadline) std::this_thread::sleep_for(1ms);
    EXPECT_GE(rounds, before + 10) << "kill " << round;
  }
  done = true;
  for (auto& thread : threads) thread.join();

  // History confirms it: each token that was written is larger than the one before.
  const auto client = servers.client();
  const auto end = client->get("last-token");
  ASSERT_TRUE(end.ok() && !end->kvs.empty());
  Watcher watcher = client->watch("last-token", {.start_revision = 1});
  int64_t revision = 0, token = 0;
  while (revision < end->kvs[0].mod_revision) {
    const auto next = watcher.next(at_most(kPatience));
    ASSERT_TRUE(next.ok()) << next.status().to_string();
    for (const auto& event : next->events) {
      EXPECT_GT(std::stoll(event.kv.value), token);
      token = std::stoll(event.kv.value);
      revision = event.kv.mod_revision;
    }
  }
  EXPECT_GT(token, 0);
}

TEST_P(ClientRecipes, Leaders_follow_one_another_and_are_observed) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  const auto a = session(*client);
  const auto b = session(*client);
  Election first(*a, "election");
  Election second(*b, "election");
  EXPECT_EQ(first.leader().status(), Status(Code::kNotFound, "election: no leader"));
  ElectionObserver observer = first.observe();
  const auto observed = [&] {
    const auto next = observer.next(at_most(kPatience));
    return next.ok() ? next->kv.value : next.status().to_string();
  };
  EXPECT_EQ(observer.next(at_most(50ms)).status().code(), Code::kDeadlineExceeded);

  ASSERT_TRUE(first.campaign("a").ok());
  EXPECT_EQ(observed(), "a");
  EXPECT_EQ(first.leader()->kv.key, "election/" + hex(a->lease()));
  ASSERT_TRUE(first.proclaim("a again").ok());
  EXPECT_EQ(observed(), "a again");
  ASSERT_TRUE(first.campaign("a once more").ok()) << "a leader that campaigns proclaims";
  EXPECT_EQ(observed(), "a once more");

  auto waiting = std::async(std::launch::async, [&] { return second.campaign("b", at_most(kPatience)); });
  Watcher joined = client->watch("election/" + hex(b->lease()), {.start_revision = 1, .no_delete = true});
  ASSERT_TRUE(joined.next(at_most(kPatience)).ok());
  EXPECT_EQ(second.leader()->kv.value, "a once more");
  const Compare first_leads = first.is_leader();
  ASSERT_TRUE(first.resign().ok());
  const Status elected = waiting.get();
  ASSERT_TRUE(elected.ok()) << elected.to_string();
  EXPECT_EQ(observed(), "b");
  EXPECT_EQ(first.proclaim("too late"), Status(Code::kFailedPrecondition, "election: not leader"));
  EXPECT_FALSE(client->commit(Txn().when({first_leads}).then({put_op("x", "y")}))->succeeded);
}

TEST_P(ClientRecipes, Closed_session_frees_at_once) {
  Servers servers(GetParam(), 1);
  const auto client = servers.client();
  auto a = session(*client, 600s);
  const auto b = session(*client, 600s);
  {
    Mutex held(*a, "lock");
    ASSERT_TRUE(held.lock({}).ok());
    Mutex mutex(*b, "lock");
    auto waiting = std::async(std::launch::async, [&] { return mutex.lock(at_most(kPatience)); });
    ASSERT_TRUE(a->close().ok());
    EXPECT_TRUE(waiting.get().ok());
  }
}

// A member that is stopped by freeze(), and a client whose calls would wait for it longer than a test may take.
class FrozenCluster : public ClientRecipes {
 protected:
  void freeze() {
    ASSERT_TRUE(client_->get("connected").ok());
    servers_.cluster.process(0).signal(SIGSTOP);
    // The threads of a process don't stop all at once.
    while (client_->get("connected", {.timeout = 200ms}).ok()) {
    }
    frozen_at_ = std::chrono::steady_clock::now();
  }
  void TearDown() override {
    EXPECT_LT(std::chrono::steady_clock::now() - frozen_at_, kPatience);
    servers_.cluster.process(0).kill();
  }

  // A token that gets its stop request a moment after the next call has begun.
  std::stop_token soon() {
    std::stop_source stop;
    stopper_ = std::jthread([this, stop, before = calls_.load()](const std::stop_token& over) mutable {
      while (calls_ == before && !over.stop_requested()) std::this_thread::sleep_for(10ms);
      stop.request_stop();
    });
    return stop.get_token();
  }

  Servers servers_{GetParam(), 1};
  std::atomic<int> calls_{0};
  std::unique_ptr<Client> client_ = *Client::create({.endpoints = {servers_.cluster.endpoint(0)},
                                                     .dial_timeout = 2 * kPatience,
                                                     .call_timeout = 2 * kPatience,
                                                     .clean_up_timeout = 1s,
                                                     .keepalive_time = 0ms,
                                                     .on_call = [this](CallStart&) { return ++calls_, CallEnd(); }});
  std::chrono::steady_clock::time_point frozen_at_;
  std::jthread stopper_;
};

TEST_P(FrozenCluster, Stop_and_deadline_reach_the_calls_of_every_recipe) {
  const auto mine = session(*client_, 600s);
  Election election(*mine, "election");
  ASSERT_EQ(election.campaign("first"), Status());
  freeze();
  EXPECT_EQ(Session::create(*client_, {.call = {.stop = soon()}}).status().code(), Code::kCanceled);
  EXPECT_EQ(Resolver::create(*client_, "mail", {.call = {.stop = soon()}}).status().code(), Code::kCanceled);
  EXPECT_EQ(Registration::create(*client_, "mail", {.address = "a:1"}, {.call = {.stop = soon()}}).status().code(),
            Code::kCanceled);
  EXPECT_EQ(election.proclaim("second", {.stop = soon()}).code(), Code::kCanceled);
  EXPECT_EQ(acquire(*mine, "lock", {.stop = soon()}).status().code(), Code::kCanceled);
  const auto never = [](const Leadership&, std::stop_token) { FAIL() << "elected without a cluster"; };
  EXPECT_EQ(lead(*client_, "job", "me", never, soon()).code(), Code::kCanceled);

  const std::string endpoint = servers_.cluster.endpoint(0);
  kv_options options = KV_OPTIONS_INIT;
  options.endpoints = endpoint.c_str();
  options.dial_timeout_ms = options.call_timeout_ms = 2 * kPatience / 1ms;
  kv_client* in_c = nullptr;
  ASSERT_EQ(kv_open(&options, &in_c, nullptr), KV_OK);
  kv_lock* lock = nullptr;
  EXPECT_NE(kv_lock_acquire(in_c, "lock", 4, 0, 100, &lock, nullptr), KV_OK);
  kv_close(in_c);
}

// Forty destructors have something to send. A second for each would be more than TearDown() allows.
TEST_P(FrozenCluster, Destructors_share_the_time_that_the_program_gives_them) {
  std::vector<std::shared_ptr<void>> things;
  for (int i = 0; i < 10; ++i) {
    const std::string name = std::to_string(i);
    const auto mine = session(*client_, 600s);
    const auto election = std::make_shared<Election>(*mine, "election" + name);
    ASSERT_EQ(election->campaign("me"), Status());
    things.push_back(election);
    things.push_back(std::make_shared<Lock>(*acquire(*mine, "lock" + name)));
    things.push_back(*Registration::create(*client_, "mail", {.address = name}, {.ttl = 600s}));
  }
  things.push_back(*Resolver::create(*client_, "mail"));
  freeze();
  things.clear();
  client_.reset();
}

// So ends the release of a lock whose session is lost meanwhile.
TEST(ClientCleanUp, Wait_that_ends_well_without_an_answer_uses_the_time_up_too) {
  const auto client = *Client::create({.clean_up_timeout = 10ms});
  const auto in_vain = [](const Wait& wait) { return std::this_thread::sleep_until(wait.deadline), Status(); };
  EXPECT_EQ(clean_up(*client, in_vain), Status());
  EXPECT_EQ(clean_up(*client, in_vain).code(), Code::kDeadlineExceeded);
}

INSTANTIATE_TEST_SUITE_P(Servers, FrozenCluster, kinds(), [](const auto& i) { return i.param; });
INSTANTIATE_TEST_SUITE_P(Servers, ClientRecipes, kinds(), [](const auto& i) { return i.param; });

}  // namespace
}  // namespace kv::client
