#include "api/net/io/io_thread.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <boost/asio/post.hpp>
#include <chrono>
#include <functional>
#include <future>
#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "api/net/io/work_line.h"

namespace kv::api {
namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

// Always has more to do.
class BusyMember : public TurnMember {
 public:
  static constexpr auto kWork = milliseconds(2);

  BusyMember(IoThread& thread, const Origin& origin, std::vector<uint64_t>& served)
      : thread_(thread), origin_(origin), served_(served) {}

  void end_of_turn() override { go_on(); }
  void go_on() override {
    served_.push_back(origin_.network);
    const auto end = steady_clock::now() + kWork;
    while (steady_clock::now() < end) {
    }
    thread_.line_up(*this);
  }
  void abandon() override { thread_.release(this); }
  const Origin& origin() const override { return origin_; }

 private:
  IoThread& thread_;
  const Origin origin_;
  std::vector<uint64_t>& served_;
};

TEST(IoThread, A_released_member_is_in_no_line_and_joins_none) {
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->start();
  std::promise<void> checked;
  thread->post([&] {
    for (const bool in_handshake : {false, true}) {
      const auto member = std::make_shared<BusyMember>(*thread, Origin{1, 1}, served);
      thread->adopt(member);
      const long owners = member.use_count();
      in_handshake ? thread->line_up_handshake(*member, HostClass::kUnknown) : thread->line_up(*member);
      thread->release(member.get());
      thread->line_up(*member);
      EXPECT_EQ(member.use_count(), owners);
      EXPECT_EQ(thread->hosts_in_handshake(HostClass::kUnknown), 0U);
    }
    checked.set_value();
  });
  checked.get_future().wait();
  thread->stop();
  EXPECT_TRUE(served.empty());
}

TEST(IoThread, Members_with_much_to_do_delay_no_one_and_take_turns_by_network) {
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->start();
  std::promise<size_t> between;
  thread->post([&] {
    for (int i = 0; i < 50; ++i) {
      const auto member = std::make_shared<BusyMember>(*thread, Origin{i < 49 ? 1U : 2U, 1}, served);
      thread->adopt(member);
      thread->line_up(*member);
    }
    thread->post([&] {
      const size_t before = served.size();
      thread->post([&, before] { between.set_value(served.size() - before); });
    });
  });
  // In four milliseconds of a turn.
  EXPECT_LE(between.get_future().get(), 2U);
  std::promise<void> enough;
  const std::function<void()> look = [&] { served.size() < 20 ? thread->post(look) : enough.set_value(); };
  thread->post(look);
  enough.get_future().wait();
  thread->stop();
  // Every second turn is that of the network with a single member.
  for (size_t i = 0; i + 1 < 20; ++i) EXPECT_NE(served[i], served[i + 1]) << i;
}

TEST(IoThread, The_waits_for_neighbours_and_for_other_networks_do_not_multiply) {
  class Victim final : public BusyMember {
   public:
    using BusyMember::BusyMember;
    void go_on() override { turn.set_value(slices->size()); }
    const std::vector<uint64_t>* slices = nullptr;
    std::promise<size_t> turn;
  };
  constexpr uint64_t kEach = 20;
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  const auto victim = std::make_shared<Victim>(*thread, Origin{0, kEach}, served);
  victim->slices = &served;
  std::future<size_t> slices_before_it = victim->turn.get_future();
  thread->start();
  thread->post([&] {
    const auto join = [&](const std::shared_ptr<TurnMember>& member) {
      thread->adopt(member);
      thread->line_up(*member);
    };
    for (uint64_t i = 0; i < kEach; ++i) {
      join(std::make_shared<BusyMember>(*thread, Origin{0, i}, served));
      join(std::make_shared<BusyMember>(*thread, Origin{1 + i, 0}, served));
    }
    join(victim);
  });
  EXPECT_LE(slices_before_it.get(), 2 * (kEach + kEach) + 1);
  thread->stop();
}

TEST(IoThread, The_cheap_members_of_a_network_share_one_turn) {
  class CheapMember final : public BusyMember {
   public:
    CheapMember(IoThread& thread, const Origin& origin, std::vector<uint64_t>& served, std::function<void()> done)
        : BusyMember(thread, origin, served), done_(std::move(done)) {}
    void go_on() override { done_(); }

   private:
    const std::function<void()> done_;
  };
  constexpr uint64_t kCheap = 1000;
  std::vector<uint64_t> served;  // on the thread
  uint64_t left = kCheap;        // likewise
  std::promise<size_t> slices_of_others;
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->start();
  thread->post([&] {
    const auto join = [&](const std::shared_ptr<TurnMember>& member) {
      thread->adopt(member);
      thread->line_up(*member);
    };
    join(std::make_shared<BusyMember>(*thread, Origin{1, 1}, served));
    for (uint64_t i = 0; i < kCheap; ++i) {
      join(std::make_shared<CheapMember>(*thread, Origin{2, i % 100}, served, [&] {
        if (--left == 0) slices_of_others.set_value(served.size());
      }));
    }
  });
  EXPECT_LT(slices_of_others.get_future().get(), kCheap / 2);
  thread->stop();
}

TEST(IoThread, A_user_does_not_wait_for_the_networks_of_strangers) {
  struct BusyUser final : BusyMember {
    using BusyMember::BusyMember;
    uint64_t user() const override { return 1; }
  };
  constexpr uint64_t kUsersNetwork = 100;
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->start();
  thread->post([&] {
    for (uint64_t network = 1; network <= kUsersNetwork; ++network) {
      const auto member = network == kUsersNetwork ? std::make_shared<BusyUser>(*thread, Origin{network, 1}, served)
                                                   : std::make_shared<BusyMember>(*thread, Origin{network, 1}, served);
      thread->adopt(member);
      thread->line_up(*member);
    }
  });
  std::promise<void> enough;
  const std::function<void()> look = [&] { served.size() < 20 ? thread->post(look) : enough.set_value(); };
  thread->post(look);
  enough.get_future().wait();
  thread->stop();
  EXPECT_GE(std::count(served.begin(), served.end(), kUsersNetwork), 5);
}

TEST(IoThread, A_user_does_not_wait_for_the_networks_of_another_user) {
  constexpr uint64_t kNetworks = 1000;  // the last one is the other user's
  struct BusyUser final : BusyMember {
    using BusyMember::BusyMember;
    uint64_t user() const override { return origin().network == kNetworks ? 1 : 2; }
  };
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->start();
  thread->post([&] {
    for (uint64_t network = 1; network <= kNetworks; ++network) {
      const auto member = std::make_shared<BusyUser>(*thread, Origin{network, 1}, served);
      thread->adopt(member);
      thread->line_up(*member);
    }
  });
  std::promise<void> enough;
  const std::function<void()> look = [&] { served.size() < 40 ? thread->post(look) : enough.set_value(); };
  thread->post(look);
  enough.get_future().wait();
  thread->stop();
  EXPECT_GE(std::count(served.begin(), served.end(), kNetworks), 5);
}

TEST(TurnDebt, A_connection_is_light_after_a_short_turn_and_until_a_long_one) {
  using std::chrono::microseconds;
  TurnDebt debt;
  EXPECT_FALSE(debt.is_light());
  debt.charge(microseconds(20));
  EXPECT_TRUE(debt.is_light());
  debt.charge(std::chrono::seconds(1));
  int turns = 0;
  for (; !debt.is_light(); ++turns) debt.charge(microseconds(20));
  EXPECT_GE(turns, 10);
  EXPECT_LE(turns, 30);
}

TEST(IoThread, A_light_member_does_not_wait_for_the_busy_ones_of_its_host) {
  constexpr size_t kBusy = 500;
  struct Charged final : BusyMember {
    using BusyMember::BusyMember;
    TurnDebt* debt() const override { return &own; }
    void go_on() override { instead ? instead() : BusyMember::go_on(); }
    mutable TurnDebt own;
    std::function<void()> instead;
  };
  std::vector<uint64_t> served;  // on the thread
  std::promise<size_t> turns_before;
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->start();
  thread->post([&] {
    const auto light = std::make_shared<Charged>(*thread, Origin{1, 1}, served);
    light->instead = [&] { turns_before.set_value(served.size()); };
    thread->charge(*light, [] {});
    for (size_t i = 0; i < kBusy; ++i) thread->line_up(*std::make_shared<Charged>(*thread, Origin{1, 1}, served));
    thread->line_up(*light);
  });
  EXPECT_LE(turns_before.get_future().get(), 2U);
  thread->stop();
}

TEST(IoThread, Members_that_are_woken_together_write_in_turns) {
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->start();
  std::promise<size_t> first_turn;
  thread->post([&] {
    for (int i = 0; i < 50; ++i) thread->mark_dirty(*std::make_shared<BusyMember>(*thread, Origin{1, 1}, served));
    thread->post([&] { first_turn.set_value(served.size()); });
  });
  EXPECT_LE(first_turn.get_future().get(), 2U);
  thread->stop();
}

TEST(IoThread, Work_for_one_connection_takes_turns_and_keeps_its_order) {
  constexpr size_t kWorks = 50;
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  const CallLine line(std::make_shared<WorkLine>(*thread, Origin{1, 1}, nullptr));
  size_t done = 0;  // on the thread
  for (size_t i = 0; i < kWorks; ++i) {
    line.post([&, i] {
      std::this_thread::sleep_for(BusyMember::kWork);
      EXPECT_EQ(done++, i);
    });
  }
  std::promise<size_t> before_another, at_last;
  thread->post([&] {
    before_another.set_value(done);
    line.post([&] { at_last.set_value(done); });
  });
  thread->start();
  EXPECT_LE(before_another.get_future().get(), 2U);
  EXPECT_EQ(at_last.get_future().get(), kWorks);
  thread->stop();
}

TEST(IoThread, The_work_of_clients_that_have_left_delays_no_other) {
  constexpr size_t kWorks = 50;
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  size_t done = 0;  // on the thread
  std::promise<size_t> before_another;
  std::promise<void> all_done;
  for (size_t i = 0; i < kWorks; ++i) {
    thread->post([&, i] {
      thread->run_when_free([&, i] {
        std::this_thread::sleep_for(BusyMember::kWork);
        EXPECT_EQ(done++, i);
        if (done == kWorks) all_done.set_value();
      });
    });
  }
  thread->post([&] { before_another.set_value(done); });
  thread->start();
  EXPECT_LE(before_another.get_future().get(), 2U);
  all_done.get_future().wait();
  thread->stop();
}

TEST(IoThread, The_work_of_a_user_does_not_wait_for_the_networks_of_strangers) {
  constexpr size_t kNetworks = 100;
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  const auto user = std::make_shared<ClientRecord>();
  user->note_user(1);
  thread->post([&] {
    for (uint64_t network = 0; network < kNetworks; ++network)
      thread->line_up(*std::make_shared<BusyMember>(*thread, Origin{network, 1}, served));
    std::this_thread::sleep_for(5 * BusyMember::kWork);  // uses up the time of the inbox
    thread->refresh_now();
  });
  const CallLine line(std::make_shared<WorkLine>(*thread, Origin{kNetworks, 1}, user));
  std::promise<size_t> served_before;
  for (int i = 0; i < 20; ++i) line.post([] {});
  line.post([&] { served_before.set_value(served.size()); });
  thread->start();
  EXPECT_LT(served_before.get_future().get(), kNetworks / 2);
  thread->stop();
}

TEST(IoThread, The_work_of_a_closed_call_does_not_wait_for_a_crowd) {
  constexpr size_t kNetworks = 100;
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  thread->post([&] {
    for (uint64_t network = 0; network < kNetworks; ++network)
      thread->line_up(*std::make_shared<BusyMember>(*thread, Origin{network, 1}, served));
    std::this_thread::sleep_for(5 * BusyMember::kWork);  // uses up the time of the inbox
  });
  const auto connection = std::make_shared<WorkLine>(*thread, Origin{kNetworks, 1}, nullptr);
  const CallLine closed(connection), open(connection);
  std::promise<size_t> first, second, of_open;
  open.post([&] { of_open.set_value(served.size()); });
  closed.post([&] { first.set_value(served.size()); });
  thread->post([&] { closed.leave(); });
  closed.post([&] { second.set_value(served.size()); });
  thread->start();
  const size_t before_first = first.get_future().get(), before_second = second.get_future().get();
  EXPECT_LE(before_first, before_second);
  EXPECT_LT(before_second, kNetworks / 2);
  EXPECT_GT(of_open.get_future().get(), before_second);
  thread->stop();
}

constexpr Origin kPriorityClient{99, 1};

// Counts as a connection that is in use, or idle since then.
class QuietMember final : public TurnMember {
 public:
  QuietMember(IoThread& thread, const Origin& origin, std::optional<int64_t> idle_since_ms)
      : thread_(thread), origin_(origin), idle_since_ms_(idle_since_ms) {}
  void end_of_turn() override {}
  void go_on() override {}
  void abandon() override {
    gone = true;
    thread_.release(this);
  }
  std::optional<int64_t> idle_since_ms() const override { return idle_since_ms_; }
  const Origin& origin() const override { return origin_; }

  uint64_t user() const override { return logged_in ? 1 : 0; }
  bool logs_in() const override { return waits_for_login; }
  bool has_priority() const override { return origin_ == kPriorityClient; }

  bool gone = false;
  bool logged_in = false;
  bool waits_for_login = false;

 private:
  IoThread& thread_;
  const Origin origin_;
  const std::optional<int64_t> idle_since_ms_;
};

// As the acceptor in a flood.
TEST(IoThread, A_slow_handler_that_is_always_ready_does_not_stop_the_lines) {
  std::vector<uint64_t> served;  // on the thread, as the next three
  size_t turns = 0, calls_without_turn = 0, most = 0;
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  std::promise<void> ended;
  std::function<void(int)> accept = [&](int left) {
    if (left == 0) return ended.set_value();
    if (std::exchange(turns, served.size()) != served.size()) calls_without_turn = 0;
    most = std::max(most, ++calls_without_turn);
    std::this_thread::sleep_for(milliseconds(20));
    boost::asio::post(thread->context(), [&accept, left] { accept(left - 1); });
  };
  thread->start();
  thread->post([&] {
    for (int i = 0; i < 200; ++i) {
      const auto member = std::make_shared<BusyMember>(*thread, Origin{1, 1}, served);
      thread->adopt(member);
      thread->line_up(*member);
    }
    accept(100);
  });
  ended.get_future().wait();
  thread->stop();
  EXPECT_LT(most, 30U);  // a loaded machine only makes them fewer
}

TEST(IoThread, The_lines_get_more_time_when_other_work_makes_the_turns_long) {
  struct Timed final : BusyMember {
    using BusyMember::BusyMember;
    void go_on() override {
      const auto began = steady_clock::now();
      BusyMember::go_on();
      time += steady_clock::now() - began;
    }
    steady_clock::duration time{};
  };
  std::vector<uint64_t> served;  // on the thread
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  const auto member = std::make_shared<Timed>(*thread, Origin{1, 1}, served);
  std::promise<void> ended;
  std::function<void(int)> admit = [&](int left) {
    if (left == 0) return ended.set_value();
    std::this_thread::sleep_for(milliseconds(200));
    thread->post([&admit, left] { admit(left - 1); });
  };
  thread->start();
  thread->post([&] {
    thread->line_up(*member);
    admit(5);
  });
  ended.get_future().wait();
  thread->stop();
  EXPECT_GT(member->time, milliseconds(250));  // about 500
}

TEST(IoThread, Priority_clients_do_not_wait_for_a_backlog_of_Asio) {
  struct Probe final : BusyMember {
    using BusyMember::BusyMember;
    bool has_priority() const override { return true; }
    void look_for_input() override { ++looks; }
    int looks = 0;
  };
  std::vector<uint64_t> served;
  const auto thread = std::make_shared<IoThread>("test", nullptr);
  const auto probe = std::make_shared<Probe>(*thread, kPriorityClient, served);
  thread->adopt(probe);
  std::promise<int> looks;
  for (int i = 0; i < 1000; ++i) boost::asio::post(thread->context(), [] {});
  boost::asio::post(thread->context(), [&] { looks.set_value(probe->looks); });
  thread->start();
  EXPECT_GT(looks.get_future().get(), 10);
  thread->stop();
}

class MakePlace : public testing::Test {
 protected:
  std::shared_ptr<QuietMember> add(const Origin& origin, std::optional<int64_t> idle_since_ms = {}) {
    auto member = std::make_shared<QuietMember>(*thread_, origin, idle_since_ms);
    thread_->adopt(member);
    members_.push_back(member);
    return member;
  }
  int64_t now_ms() const { return thread_->now_ms(); }
  ~MakePlace() override {
    for (const auto& member : members_) thread_->release(member.get());
  }

  const std::shared_ptr<IoThread> thread_ = std::make_shared<IoThread>("test", nullptr);  // not started
  std::vector<std::shared_ptr<QuietMember>> members_;
};

TEST_F(MakePlace, The_host_with_most_connections_gives_one_up_though_all_are_in_use) {
  for (int i = 0; i < 10; ++i) add({1, 1});
  const auto idle = add({1, 1}, thread_->now_ms());
  const auto neighbour = add({1, 2}, 0);
  const auto other = add({2, 1}, 0);
  EXPECT_TRUE(thread_->make_place({{3, 1}, now_ms()}));
  EXPECT_TRUE(idle->gone);
  EXPECT_TRUE(thread_->make_place({{1, 3}, now_ms()})) << "a host of the same network";
  EXPECT_TRUE(members_[0]->gone);
  EXPECT_FALSE(thread_->make_place({{1, 1}, now_ms()})) << "it would only replace its own, which are in use";
  EXPECT_FALSE(neighbour->gone);
  EXPECT_FALSE(other->gone);
}

TEST_F(MakePlace, A_short_call_takes_the_place_of_no_other_while_one_is_free) {
  const auto probe = add({1, 1});
  EXPECT_TRUE(thread_->make_place({.newcomer = {2, 1}, .idle_before_ms = now_ms(), .short_call_places = 2}));
  EXPECT_FALSE(probe->gone);
  EXPECT_TRUE(thread_->make_place({.newcomer = {2, 1}, .idle_before_ms = now_ms(), .short_call_places = 1}));
  EXPECT_TRUE(probe->gone);
}

TEST_F(MakePlace, A_crowd_of_strangers_gives_way_though_each_has_its_own_network) {
  for (int i = 0; i < 3; ++i) add({1, 1}, 0)->logged_in = true;
  for (uint64_t network = 2; network < 7; ++network) add({network, 1});
  for (size_t oldest : {3U, 4U}) {
    EXPECT_TRUE(thread_->make_place({.newcomer = {30, 1}, .idle_before_ms = now_ms(), .users_first = true}));
    EXPECT_TRUE(members_[oldest]->gone);
  }
  EXPECT_TRUE(thread_->make_place({.newcomer = {30, 1}, .idle_before_ms = now_ms(), .users_first = true}));
  EXPECT_FALSE(members_[5]->gone) << "they are no crowd any more";
}

class MakePlaceAmongStrangers : public MakePlace {
 protected:
  MakePlaceAmongStrangers() {
    for (int i = 0; i < 30; ++i) add({1, 1})->logged_in = true;
  }
  std::shared_ptr<QuietMember> arrive(uint64_t network) {
    EXPECT_TRUE(thread_->make_place({.newcomer = {network, 1}, .idle_before_ms = now_ms(), .users_first = true}));
    return add({network, 1});
  }
};

TEST_F(MakePlaceAmongStrangers, A_network_that_has_many_gives_way_before_an_older_stranger) {
  const auto honest = add({2, 1});
  for (uint64_t i = 0; i < 40; ++i) add({3 + i % 2, 1})->waits_for_login = true;
  for (uint64_t i = 0; i < 200; ++i) arrive(3 + i % 2);
  EXPECT_FALSE(honest->gone);
}

TEST_F(MakePlaceAmongStrangers, A_waiting_login_outlasts_a_flood_that_never_repeats_a_network) {
  const auto honest = add({2, 1});
  honest->waits_for_login = true;
  for (uint64_t network = 100; network < 140; ++network) add({network, 1});
  for (uint64_t network = 200; network < 400; ++network) arrive(network);
  EXPECT_FALSE(honest->gone);
}

TEST_F(MakePlace, So_do_several_logins_of_the_busiest_host) {
  for (int i = 0; i < 4; ++i) add({2, 1})->waits_for_login = true;
  for (uint64_t network = 100; network < 140; ++network) add({network, 1});
  EXPECT_TRUE(thread_->make_place({.newcomer = {3, 1}, .idle_before_ms = now_ms(), .users_first = true}));
  EXPECT_TRUE(members_[4]->gone);
}

TEST_F(MakePlace, In_a_crowd_of_logins_the_busiest_host_gives_way) {
  const auto honest = add({2, 1});
  for (uint64_t i = 0; i < 90; ++i) add({100 + i / 3, 1});
  for (const auto& one : members_) one->waits_for_login = true;
  EXPECT_TRUE(thread_->make_place({.newcomer = {3, 1}, .idle_before_ms = now_ms(), .users_first = true}));
  EXPECT_FALSE(honest->gone);
}

TEST_F(MakePlaceAmongStrangers, New_connections_get_their_time_in_such_a_flood_of_logins) {
  for (uint64_t network = 100; network < 140; ++network) add({network, 1})->waits_for_login = true;
  const std::vector honest = {arrive(2), arrive(2), arrive(2)};
  for (uint64_t network = 200; network < 400; ++network) arrive(network)->waits_for_login = true;
  for (const auto& one : honest) EXPECT_FALSE(one->gone);
}

TEST_F(MakePlace, Priority_clients_get_and_keep_three_quarters) {
  for (uint64_t network = 1; network <= 40; ++network) add({network, 1});
  while (thread_->make_place({kPriorityClient, now_ms()}, /*has_priority=*/true)) add(kPriorityClient);
  const auto of_priority = [this] {
    return std::ranges::count_if(members_, [](const auto& one) { return one->has_priority() && !one->gone; });
  };
  EXPECT_EQ(of_priority(), 31);
  for (uint64_t network = 100; network < 200; ++network)
    if (thread_->make_place({{network, 1}, now_ms()})) add({network, 1}, 0);
  EXPECT_EQ(of_priority(), 30);
}

TEST_F(MakePlace, Among_equals_the_connection_goes_that_has_been_idle_for_longest) {
  for (uint64_t network = 1; network <= 20; ++network)
    add({network, 1}, now_ms() - static_cast<int64_t>(network) * 100);
  EXPECT_FALSE(thread_->make_place({{30, 1}, now_ms() - 5'000}));
  EXPECT_TRUE(thread_->make_place({{30, 1}, now_ms() - 1'000}));
  EXPECT_TRUE(members_.back()->gone);
}

}  // namespace
}  // namespace kv::api
