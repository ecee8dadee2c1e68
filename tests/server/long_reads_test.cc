#include "server/reads/long_reads.h"

#include <gtest/gtest.h>
#include <pthread.h>

#include <algorithm>
#include <future>
#include <initializer_list>
#include <mutex>
#include <string>

#include "members_fixture.h"
#include "server/reads/long_answer.h"

namespace kv::server {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;

class LongReadsTest : public testing::Test {
 protected:
  // A client that accepts data only when the test says so.
  class Client final : public CallContext {
   public:
    explicit Client(uint64_t number) { connection = number; }
    void post(absl::AnyInvocable<void()> work) override {
      const std::lock_guard lock(mutex_);
      waiting_ = std::move(work);
    }
    bool waits() const {
      const std::lock_guard lock(mutex_);
      return waiting_ != nullptr;
    }
    void give_room() { take()(); }
    void go_away() { (void)take(); }

   private:
    absl::AnyInvocable<void()> take() {
      const std::lock_guard lock(mutex_);
      return std::exchange(waiting_, nullptr);
    }
    mutable std::mutex mutex_;  // guards all below
    absl::AnyInvocable<void()> waiting_;
  };

  void add(const std::shared_ptr<Client>& client, const std::string& name) {
    reads_.add(client, [this, name](const Status& turn) { note(name + (turn.ok() ? "" : ": " + turn.text())); });
  }
  // Reads of one client that are all queued before the first of them is done.
  void add_together(const std::shared_ptr<Client>& client, std::initializer_list<const char*> names) {
    std::promise<void> all_there;
    reads_.add(client, [this, first = *names.begin(), there = all_there.get_future()](const Status&) mutable {
      there.wait();
      note(first);
    });
    std::for_each(names.begin() + 1, names.end(), [&](const char* name) { add(client, name); });
    all_there.set_value();
  }
  void note(std::string what) {
    const std::lock_guard lock(mutex_);
    done_.push_back(std::move(what));
  }
  std::vector<std::string> done() const {
    const std::lock_guard lock(mutex_);
    return done_;
  }

  mutable std::mutex mutex_;  // guards done_
  std::vector<std::string> done_;
  LongReads reads_{1};
};

TEST_F(LongReadsTest, While_memory_is_spared_a_slow_read_does_not_pace_the_others) {
  constexpr size_t kOthers = 200;  // at one a second, they would outlast the wait
  std::promise<void> others_done;
  LongReads reads(3);
  reads.spare_memory(true);
  reads.add(std::make_shared<Client>(1), [others = others_done.get_future()](const Status&) { others.wait(); });
  for (size_t i = 0; i < kOthers; ++i) reads.add(std::make_shared<Client>(2 + i), [&](const Status&) { note(""); });
  EXPECT_TRUE(eventually([&] { return done().size() == kOthers; }));
  others_done.set_value();
}

TEST_F(LongReadsTest, While_memory_is_spared_a_read_waits_for_that_of_its_caller_but_only_for_a_second) {
  using Clock = std::chrono::steady_clock;
  std::promise<void> first_runs, second_runs;
  LongReads reads(3);
  reads.spare_memory(true);
  const Clock::time_point begun = Clock::now();
  reads.add(std::make_shared<Client>(1), [&, second = second_runs.get_future()](const Status&) {
    first_runs.set_value();
    EXPECT_EQ(second.wait_for(std::chrono::seconds(60)), std::future_status::ready);
    note("first");
  });
  first_runs.get_future().wait();
  reads.add(std::make_shared<Client>(2), [&](const Status&) {
    EXPECT_GE(Clock::now() - begun, std::chrono::seconds(1));
    second_runs.set_value();
  });
  EXPECT_TRUE(eventually([&] { return !done().empty(); }));
}

TEST_F(LongReadsTest, One_of_a_connection_at_a_time_and_the_next_when_its_client_has_room) {
  const auto one = std::make_shared<Client>(1), two = std::make_shared<Client>(2);
  add_together(one, {"1a", "1b", "1c"});
  ASSERT_TRUE(eventually([&] { return one->waits(); }));
  add(two, "2a");
  ASSERT_TRUE(eventually([&] { return done().size() == 2; }));
  EXPECT_EQ(done(), (std::vector<std::string>{"1a", "2a"}));
  one->give_room();
  ASSERT_TRUE(eventually([&] { return done().size() == 3 && one->waits(); }));
  EXPECT_EQ(done().back(), "1b");
  one->give_room();
  ASSERT_TRUE(eventually([&] { return done().size() == 4; }));
}

TEST_F(LongReadsTest, Users_on_one_connection_do_not_wait_for_each_other) {
  const auto alice = std::make_shared<Client>(1), bob = std::make_shared<Client>(1);
  alice->identity = {"alice", 1};
  bob->identity = {"bob", 1};
  add_together(alice, {"a1", "a2"});
  add(bob, "b");
  ASSERT_TRUE(eventually([&] { return done().size() == 2 && alice->waits(); }));
  EXPECT_EQ(done(), (std::vector<std::string>{"a1", "b"}));
  alice->go_away();
}

TEST_F(LongReadsTest, A_host_with_many_connections_gets_one_turn_like_any_other) {
  std::promise<void> all_there;
  reads_.add(std::make_shared<Client>(9), [there = all_there.get_future()](const Status&) { there.wait(); });
  for (uint64_t connection = 1; connection <= 4; ++connection) {
    const auto client = std::make_shared<Client>(connection);
    client->peer = (connection < 4 ? "192.0.2.1:" : "192.0.2.2:") + std::to_string(connection);
    add(client, std::to_string(connection));
  }
  all_there.set_value();
  ASSERT_TRUE(eventually([&] { return done().size() == 4; }));
  EXPECT_EQ(done(), (std::vector<std::string>{"1", "4", "2", "3"}));
}

TEST_F(LongReadsTest, So_does_a_user_with_many_addresses) {
  std::promise<void> all_there;
  reads_.add(std::make_shared<Client>(9), [there = all_there.get_future()](const Status&) { there.wait(); });
  for (uint64_t connection = 1; connection <= 4; ++connection) {
    const auto client = std::make_shared<Client>(connection);
    client->peer = "192.0." + std::to_string(connection) + ".1:1";
    client->identity = {connection < 4 ? "greedy" : "other", 1};
    add(client, std::to_string(connection));
  }
  all_there.set_value();
  ASSERT_TRUE(eventually([&] { return done().size() == 4; }));
  EXPECT_EQ(done(), (std::vector<std::string>{"1", "4", "2", "3"}));
}

// A look at all of them for each turn would take many minutes.
TEST_F(LongReadsTest, A_turn_does_not_cost_more_when_very_many_wait) {
  constexpr size_t kReads = 60'000;
  std::promise<void> all_there;
  std::atomic<size_t> served = 0;
  LongReads reads(1);
  reads.add(std::make_shared<Client>(0), [there = all_there.get_future()](const Status&) { there.wait(); });
  for (uint64_t connection = 1; connection <= kReads; ++connection) {
    const auto client = std::make_shared<Client>(connection);
    client->peer = "192.0.2." + std::to_string(connection % 200) + ":1";
    reads.add(client, [&](const Status&) { ++served; });
  }
  all_there.set_value();
  EXPECT_TRUE(eventually([&] { return served == kReads; }));
}

TEST_F(LongReadsTest, One_user_leaves_a_thread_to_the_others) {
  LongReads two(2);
  std::promise<void> other_ran;
  const std::shared_future<void> go = other_ran.get_future().share();
  for (uint64_t connection = 1; connection <= 3; ++connection) {
    const auto client = std::make_shared<Client>(connection);
    client->identity = {connection < 3 ? "greedy" : "other", 1};
    two.add(client, [&, go, connection](const Status&) {
      if (connection == 3) return other_ran.set_value();
      go.wait_for(std::chrono::seconds(120));
    });
  }
  EXPECT_EQ(go.wait_for(std::chrono::seconds(60)), std::future_status::ready);
  two.stop(Status(Code::kUnavailable, "stopped"));
}

TEST_F(LongReadsTest, A_cancelled_read_does_not_wait_for_the_slow_ones_of_its_user) {
  LongReads two(2);
  std::promise<void> slow_runs, cancelled_ran;
  const std::shared_future<void> go = cancelled_ran.get_future().share();
  const auto slow = std::make_shared<Client>(1), cancelled = std::make_shared<Client>(2);
  slow->identity = cancelled->identity = {"greedy", 1};
  two.add(slow, [&, go](const Status&) {
    slow_runs.set_value();
    go.wait_for(std::chrono::seconds(120));
  });
  slow_runs.get_future().wait();
  two.add_first(cancelled, [&](const Status& turn) {
    EXPECT_EQ(turn.code(), Code::kCanceled);
    cancelled_ran.set_value();
  });
  cancelled->cancel();
  EXPECT_EQ(go.wait_for(std::chrono::seconds(60)), std::future_status::ready);
  two.stop(Status(Code::kUnavailable, "stopped"));
}

TEST_F(LongReadsTest, Nor_for_those_before_it_on_its_connection) {
  LongReads two(2);
  std::promise<void> cancelled_ran;
  const std::shared_future<void> go = cancelled_ran.get_future().share();
  const auto slow = std::make_shared<Client>(1), cancelled = std::make_shared<Client>(1);
  two.add(slow, [go](const Status&) { go.wait_for(std::chrono::seconds(120)); });
  two.add(cancelled, [&](const Status& turn) {
    EXPECT_EQ(turn.code(), Code::kCanceled);
    cancelled_ran.set_value();
  });
  cancelled->cancel();
  EXPECT_EQ(go.wait_for(std::chrono::seconds(60)), std::future_status::ready);
  two.stop(Status(Code::kUnavailable, "stopped"));
}

TEST_F(LongReadsTest, The_check_of_a_keep_alive_does_not_wait_for_memory) {
  MemoryBudget budget(1000);
  DrawnMemory all(&budget);
  all.force(2000);
  const auto reader = std::make_shared<Client>(1), keeper = std::make_shared<Client>(2);
  reader->memory = keeper->memory = &budget;
  add(reader, "read");
  reads_.add_for("user", keeper, [this](const Status&) { note("check"); });
  EXPECT_TRUE(eventually([&] { return !done().empty(); }));
  EXPECT_EQ(done().front(), "check");
  reads_.stop(Status(Code::kUnavailable, "stopped"));
}

TEST_F(LongReadsTest, Users_who_hold_all_threads_leave_a_spare_one_to_another) {
  LongReads two(2, /*spare_threads=*/4);
  std::promise<void> other_ran;
  const std::shared_future<void> go = other_ran.get_future().share();
  std::atomic<int> holding{0};
  const auto add_for = [&two](uint64_t connection, const char* user, LongReads::Work work) {
    const auto client = std::make_shared<Client>(connection);
    client->identity = {user, 1};
    two.add(client, std::move(work));
  };
  for (uint64_t connection = 1; connection <= 6; ++connection) {
    add_for(connection, connection % 2 == 0 ? "greedy" : "partner", [&holding, go](const Status&) {
      ++holding;
      go.wait_for(std::chrono::seconds(120));
    });
  }
  EXPECT_TRUE(eventually([&] { return holding == 2; }));
  add_for(7, "other", [&](const Status&) {
    EXPECT_EQ(holding, 2);
    other_ran.set_value();
  });
  EXPECT_EQ(go.wait_for(std::chrono::seconds(60)), std::future_status::ready);
  two.stop(Status(Code::kUnavailable, "stopped"));
}

TEST_F(LongReadsTest, A_client_that_goes_away_does_not_hold_up_its_other_reads) {
  const auto one = std::make_shared<Client>(1);
  add_together(one, {"a", "b", "c"});
  ASSERT_TRUE(eventually([&] { return one->waits(); }));
  one->go_away();
  ASSERT_TRUE(one->waits());
  one->give_room();
  ASSERT_TRUE(eventually([&] { return done().size() == 2; }));
  EXPECT_EQ(done(), (std::vector<std::string>{"a", "c"}));
}

TEST_F(LongReadsTest, A_door_that_is_closed_drops_a_long_line_without_taking_the_stack_for_it) {
  class Closed final : public CallContext {
   public:
    Closed() { connection = 1; }
    void post(absl::AnyInvocable<void()>) override {}
  };
  const auto closed = std::make_shared<Closed>();
  std::promise<void> all_there;
  const std::shared_future<void> there = all_there.get_future().share();
  const auto counted = std::make_shared<int>();
  for (int i = 0; i < 200'000; ++i) {
    reads_.add(closed, [this, there, counted](const Status&) {
      there.wait();
      note("the first");
    });
  }
  all_there.set_value();
  ASSERT_TRUE(eventually([&] { return counted.use_count() == 1; }));
  EXPECT_EQ(done().size(), 1u);
}

TEST_F(LongReadsTest, Stopping_answers_all_that_wait) {
  const auto one = std::make_shared<Client>(1);
  std::promise<void> began, go_on;
  reads_.add(one, [&](const Status& turn) {
    EXPECT_TRUE(turn.ok());
    began.set_value();
    go_on.get_future().wait();
  });
  began.get_future().wait();
  add(one, "behind it");
  add(std::make_shared<Client>(2), "another's");
  std::thread stopping([&] { reads_.stop({Code::kUnavailable, "stopped"}); });
  ASSERT_TRUE(eventually([&] { return done().size() == 2; }));
  go_on.set_value();
  stopping.join();
  add(one, "late");
  EXPECT_EQ(done(), (std::vector<std::string>{"another's: stopped", "behind it: stopped", "late: stopped"}));
}

// ---- in a member ----

class LongReadsMember : public LoneMember {};
INSTANTIATE_TEST_SUITE_P(Pipeline, LongReadsMember, testing::Values(1, 3));

std::string this_thread() {
  char name[16] = "";
  ::pthread_getname_np(::pthread_self(), name, sizeof name);
  return name;
}

TEST_P(LongReadsMember, Only_long_answers_are_made_by_other_threads) {
  const auto member = start_and_wait();
  constexpr int kKeys = 300;
  for (int i = 0; i < kKeys; ++i) {
    const std::string value(i == 0 ? 1'000'000 : 10, 'v');
    ASSERT_TRUE(put(*member, "k/" + std::to_string(1000 + i), value).status.ok());
  }
  using Read = std::pair<std::string, int64_t>;  // the thread that answered, and the count
  const auto read = [&](const std::string& from, const std::string& to, auto change) {
    auto request = std::make_unique<RangeRequest>();
    request->set_key(from);
    request->set_range_end(to);
    change(*request);
    std::promise<Read> answered;
    member->range(std::make_shared<InlineCall>(), std::move(request),
                  [&](const Status& status, const RangeResponse& r) {
                    EXPECT_TRUE(status.ok()) << status.to_string();
                    answered.set_value({this_thread(), r.count()});
                  });
    return answered.get_future().get();
  };
  const auto plain = [](RangeRequest&) {};
  const Read apart{"kvd-reads", 1};
  EXPECT_NE(read("k/1000", "", plain).first, "kvd-reads") << "a single value is only copied";
  EXPECT_NE(read("k/1100", "k/1110", plain).first, "kvd-reads");
  EXPECT_EQ(read("k/1000", "k/1001", plain), apart);
  EXPECT_EQ(read("k/", "k0", plain), Read("kvd-reads", kKeys));
  // Sorted, filtered and cut answers are the same, whichever thread builds them.
  EXPECT_EQ(read("k/", "k0",
                 [](RangeRequest& r) {
                   r.set_min_mod_revision(290);
                   r.set_limit(3);
                 }),
            Read("kvd-reads", kKeys));
  EXPECT_EQ(read("k/1000", "k/1005", [](RangeRequest& r) { r.set_revision(3); }), Read("kvd-reads", 2));
  member->stop(0);
}

TEST_F(LongReadsTest, An_answer_that_found_no_room_is_read_again_only_when_it_can_get_further) {
  MemoryBudget budget(8 << 20);
  DrawnMemory of_others(&budget);
  ASSERT_TRUE(of_others.resize(5 << 20));
  const auto call = std::make_shared<InlineCall>();
  call->memory = &budget;
  std::atomic<int> attempts = 0;
  const auto read_two_megabytes = [&](store::AnswerRoom* room, Done<RangeResponse>& answer) {
    ++attempts;
    if (!room->take(2'000'000) || !room->look(0)) return false;
    answer(Status(), {});
    return true;
  };
  Done<RangeResponse> answered = [this](const Status& status, RangeResponse&&) { note(status.text()); };
  make_long_answer(reads_, call, read_two_megabytes, std::move(answered));
  EXPECT_TRUE(eventually([&] { return budget.refusals() >= 3; }));
  EXPECT_EQ(attempts, 1);
  EXPECT_TRUE(of_others.resize(0));
  ASSERT_TRUE(eventually([&] { return !done().empty(); }));
  reads_.stop(errors::stopped());
  EXPECT_EQ(done(), std::vector<std::string>{""});
  EXPECT_EQ(attempts, 2);
}

}  // namespace
}  // namespace kv::server
