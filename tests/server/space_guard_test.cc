#include "server/guards/space_guard.h"

#include <gtest/gtest.h>

#include <map>

#include "server/call/call_turns.h"
#include "server/call/shared_pace.h"

#include <chrono>
#include <future>

#include "server/apply/commands.h"
#include "server/members/downgrade.h"

namespace kv::server {
namespace {

using Verdict = SpaceGuard::Verdict;

class SpaceGuardTest : public testing::Test {
 protected:
  struct HandClock final : Clock {
    int64_t monotonic_ms() const override { return now_ms; }
    int64_t wall_ms() const override { return now_ms; }
    int64_t now_ms = 1000;
  };

  SpaceGuard guard(int64_t quota_bytes, int64_t min_free_bytes) {
    SpaceGuard::Ports ports;
    ports.state = [this] {
      ++measured_;
      return state_;
    };
    ports.disk = [this] { return disk_; };
    ports.clock = &clock_;
    return SpaceGuard({.quota_bytes = quota_bytes, .min_free_bytes = min_free_bytes}, ports);
  }

  HandClock clock_;
  SpaceGuard::StateSize state_;
  std::optional<DiskRoom> disk_ = DiskRoom{.free_bytes = 1 << 30, .total_bytes = uint64_t{1} << 32};
  int measured_ = 0;
};

TEST_F(SpaceGuardTest, Copies_may_take_a_part_of_the_space_that_is_left) {
  auto g = guard(9000, 0);
  state_.bytes = 1000;
  EXPECT_EQ(g.room_for_copies(0), 1000U);
  state_.bytes = 8200;
  EXPECT_EQ(g.room_for_copies(600), 1000U);
  EXPECT_EQ(g.room_for_copies(600), 100U) << "measured again when they may have used it";
}

TEST_F(SpaceGuardTest, A_state_that_may_shrink_can_have_twice_the_quota) {
  auto g = guard(1000, 0);
  state_ = {.bytes = 1900, .may_shrink = true};
  EXPECT_EQ(g.look(), Verdict::kRoom);
  state_.bytes = 2000;
  EXPECT_EQ(g.look(), Verdict::kQuotaForNow);
  state_ = {.bytes = 1000};
  EXPECT_EQ(g.look(), Verdict::kQuota);
}

TEST_F(SpaceGuardTest, One_copy_needs_the_disk_for_its_worst_case) {
  auto g = guard(0, 1 << 20);
  state_.bytes = 100 << 20;
  disk_->free_bytes = 200 << 20;
  g.look();
  EXPECT_TRUE(g.has_disk_for_copy(30 << 20, 3));
  EXPECT_FALSE(g.has_disk_for_copy(35 << 20, 3));
  EXPECT_FALSE(g.has_disk_for_copy(35 << 20, 1));
  EXPECT_FALSE(g.has_disk_for_copy(30 << 20, 5)) << "each member may admit one";
  state_.bytes = 1 << 20;
  g.look();
  EXPECT_TRUE(g.has_disk_for_copy(128 << 20, 3)) << "there is little to copy";
}

TEST_F(SpaceGuardTest, The_headroom_is_kept_from_growth_but_not_from_deletions) {
  auto g = guard(0, 1000);
  disk_->free_bytes = 10'000;
  state_.headroom = 8700;
  EXPECT_EQ(g.ask(100), Verdict::kDisk);
  EXPECT_EQ(g.ask(99), Verdict::kRoom);
  EXPECT_FALSE(g.disk_is_well());
  EXPECT_EQ(g.headroom_bytes(), 8700U);
  state_.headroom = 20'000;
  EXPECT_EQ(g.look(), Verdict::kDisk);
  EXPECT_TRUE(g.admit_to_log(2000));
}

TEST_F(SpaceGuardTest, Writes_that_cost_nothing_may_use_half_of_the_reserve_for_the_log) {
  auto g = guard(1, 1000);
  disk_->free_bytes = 1100;
  EXPECT_TRUE(g.admit_to_log(200));
  EXPECT_FALSE(g.admit_to_log(200));
}

CallPtr call_from(std::string peer, uint64_t connection, std::string user = "") {
  const auto call = OwnCall::of_member();
  call->peer = std::move(peer);
  call->connection = connection;
  if (!user.empty()) call->identity = {.user = std::move(user), .revision = 1};
  return call;
}

TEST(CallTurns, Begin_in_order_when_there_is_room) {
  CallTurns turns(10);
  std::string begun;
  std::map<char, CallTurns::TurnPtr> all;
  for (const char name : std::string("abcde"))
    turns.line_up(*call_from("192.0.2.1:1", 1), all[name] = turns.make(6), [&, name] { begun += name; });
  EXPECT_EQ(begun, "ab");
  all.erase('c');
  all.erase('a');
  EXPECT_EQ(begun, "abd");

  turns.keep_until(std::move(all['b']), 7);
  turns.applied(6);
  EXPECT_EQ(begun, "abd") << "a write that has timed out may still be applied";
  turns.applied(7);
  EXPECT_EQ(begun, "abde");
}

TEST(SharedPace, Turns_end_only_as_fast_as_the_others_confirm) {
  CallTurns turns(2);
  std::deque<std::function<void(bool)>> questions;
  SharedPace pace(4, [&](auto answer) { questions.push_back(std::move(answer)); });
  const auto answer = [&](bool keep_up) {
    ASSERT_EQ(questions.size(), 1U);
    std::exchange(questions, {}).front()(keep_up);
  };
  // Returns how many writes could be applied one after the other.
  const auto write = [&] {
    for (int written = 0;; ++written) {
      const CallTurns::TurnPtr turn = turns.make(1);
      turns.line_up(*call_from("192.0.2.1:1", 1), turn, [] {});
      if (!turns.has_begun(*turn)) return written;
      pace.add(turn, 1);
    }
  };
  EXPECT_EQ(write(), 6);
  answer(false);
  EXPECT_EQ(write(), 0);
  EXPECT_TRUE(questions.empty()) << "a question that has failed is not repeated at once";
  pace.ask_again();
  answer(true);
  EXPECT_EQ(write(), 6);
  answer(true);
  EXPECT_EQ(write(), 2) << "it was asked after two of them";
}

TEST(SharedPace, A_poll_needs_the_leader_and_a_quorum) {
  const auto results = [](uint64_t leader, const std::vector<std::pair<uint64_t, bool>>& answers) {
    CatchUpPoll poll({1, 2, 3, 4}, 2, leader);
    std::string told;
    for (const auto& [member, keeps_up] : answers) {
      const std::optional<bool> result = poll.count(member, keeps_up);
      told += !result ? '-' : *result ? 'y' : 'n';
    }
    return told;
  };
  EXPECT_EQ(results(9, {{1, true}, {2, false}, {3, true}, {4, true}}), "--y-");
  EXPECT_EQ(results(4, {{1, true}, {2, true}, {3, true}, {4, true}}), "---y");
  EXPECT_EQ(results(2, {{1, true}, {2, false}, {3, true}, {4, true}}), "-n--");
  EXPECT_EQ(results(4, {{1, false}, {2, false}, {3, false}, {4, true}}), "--n-");
}

TEST(CallTurns, Those_that_end_while_they_wait_do_not_pile_up) {
  CallTurns turns(1);
  const CallPtr call = call_from("192.0.2.1:1", 1);
  const CallTurns::TurnPtr first = turns.make(1);
  turns.line_up(*call, first, [] {});
  for (int i = 0; i < 10'000; ++i) turns.line_up(*call, turns.make(1), [] {});
  EXPECT_LT(turns.waiting_of(*call), 100U);
}

TEST(CallTurns, Connections_take_turns) {
  CallTurns turns([](size_t) { return 0; });
  std::string begun;
  std::map<char, CallTurns::TurnPtr> all;
  for (const char name : std::string("abcdX"))
    turns.line_up(*call_from("192.0.2.1:1", name == 'X' ? 2 : 1), all[name] = turns.make(1),
                  [&, name] { begun += name; });
  for (int i = 0; i < 4; ++i) all.erase(begun.back());
  EXPECT_EQ(begun, "abXcd");
}

TEST(CallTurns, Many_connections_give_a_user_or_a_network_no_more_turns) {
  for (const bool with_users : {false, true}) {
    CallTurns turns([](size_t) { return 0; });
    std::string begun;
    std::map<char, CallTurns::TurnPtr> all;
    for (const char name : std::string("abcdX")) {
      const auto number = static_cast<uint64_t>(name);
      const std::string who = name == 'X' ? "1" : "2", each = std::to_string(number);
      const CallPtr call = with_users ? call_from("10.0." + each + ".1:1", number, who)
                                      : call_from("[2001:db8:" + who + "::" + each + "]:1", number);
      turns.line_up(*call, all[name] = turns.make(1), [&, name] { begun += name; });
    }
    for (int i = 0; i < 4; ++i) all.erase(begun.back());
    EXPECT_EQ(begun, "abXcd") << with_users;
  }
}

TEST(CallTurns, Only_so_many_begin_however_much_room_there_is) {
  CallTurns turns([](size_t) { return SIZE_MAX; }, 128);
  size_t begun = 0;  // outlives the turns: those that wait begin as the others end
  std::vector<CallTurns::TurnPtr> all(1000);
  for (auto& turn : all) turns.line_up(*call_from("192.0.2.1:1", 1), turn = turns.make(1), [&] { ++begun; });
  EXPECT_EQ(begun, 128);
  all.front().reset();
  EXPECT_EQ(begun, 129);
}

TEST(CallTurns, Only_waiting_turns_are_taken_out_when_they_are_unwanted) {
  CallTurns turns(1);
  std::string begun;
  std::vector<CallTurns::TurnPtr> all(5);
  for (uint64_t i = 0; i < all.size(); ++i)
    turns.line_up(
        *call_from("192.0.2.1:1", 1), all[i] = turns.make(1), [&, i] { begun += std::to_string(i + 1); }, i + 1);
  EXPECT_EQ(turns.take_unwanted([](uint64_t number) { return number % 2 == 0; }), (std::vector<uint64_t>{3, 5}));
  for (auto& turn : all) turn.reset();
  EXPECT_EQ(begun, "124");
}

TEST(CallTurns, The_last_waiting_turn_may_be_taken_out_while_the_room_is_measured) {
  std::vector<uint64_t> taken;
  CallTurns turns([&](size_t) {
    taken = turns.take_unwanted([](uint64_t) { return false; });
    return SIZE_MAX;
  });
  const auto turn = turns.make(1);
  turns.line_up(
      *call_from("192.0.2.1:1", 1), turn, [] { FAIL() << "it was taken out"; }, 7);
  EXPECT_EQ(taken, std::vector<uint64_t>{7});
}

TEST(CallTurns, Many_that_end_at_once_need_no_deep_stack) {
  CallTurns turns([](size_t) { return 0; });
  std::vector<CallTurns::TurnPtr> all(100'000);
  for (size_t i = 0; i < all.size(); ++i) {
    turns.line_up(*call_from("192.0.2.1:1", 1), all[i] = turns.make(1), [&all, i] {
      if (i > 0) all[i].reset();
    });
  }
  all.front().reset();
  EXPECT_EQ(all.back(), nullptr);
}

TEST_F(SpaceGuardTest, A_write_must_fit_in_with_the_state) {
  auto g = guard(1000, 0);
  state_.bytes = 400;
  EXPECT_EQ(g.ask(599), Verdict::kRoom);
  clock_.now_ms += 1000;
  EXPECT_EQ(g.ask(600), Verdict::kQuota) << "etcd: size plus cost is to be less than the quota";
  EXPECT_EQ(g.ask(0), Verdict::kRoom) << "what costs nothing is never refused";
  state_.bytes = 300;
  EXPECT_EQ(g.ask(600), Verdict::kRoom) << "a refusal is never given on an old measurement";
}

TEST_F(SpaceGuardTest, What_was_let_in_counts_until_it_is_measured) {
  auto g = guard(1000, 0);
  EXPECT_EQ(g.ask(600), Verdict::kRoom);
  // None of it is applied yet, so a measurement does not show it; the time that it needs is short.
  EXPECT_EQ(g.ask(100), Verdict::kRoom);
  EXPECT_EQ(measured_, 1) << "one measurement serves for a while";
  clock_.now_ms += 1000;
  EXPECT_EQ(g.ask(100), Verdict::kRoom);
  EXPECT_EQ(measured_, 2);
}

TEST_F(SpaceGuardTest, No_write_is_let_in_while_the_first_measurement_runs) {
  std::promise<void> began, may_end;
  SpaceGuard::Ports ports;
  ports.state = [&, ends = may_end.get_future().share()] {
    if (measured_++ == 0) began.set_value();
    ends.wait();
    return SpaceGuard::StateSize{.bytes = 2000};
  };
  ports.clock = &clock_;
  SpaceGuard g({.quota_bytes = 1000, .min_free_bytes = 0}, ports);
  const auto first = std::async(std::launch::async, [&] { return g.look(); });
  began.get_future().wait();
  auto write = std::async(std::launch::async, [&] { return g.ask(1); });
  (void)write.wait_for(std::chrono::milliseconds(100));  // its chance to answer too early
  may_end.set_value();
  EXPECT_EQ(write.get(), Verdict::kQuota);
}

// etcd did not count them before 3.7.1, so the quota did not limit what nested transactions wrote.
TEST(SpaceCost, Transactions_within_transactions_cost_what_they_write) {
  const auto put = [](etcdserverpb::RequestOp* op) {
    op->mutable_request_put()->set_key("key");
    op->mutable_request_put()->set_value(std::string(1000, 'v'));
  };
  kvdpb::Command plain;
  put(plain.mutable_txn()->add_success());
  const size_t one = space_cost(plain);
  EXPECT_GE(one, 1003u);
  kvdpb::Command deep;
  etcdserverpb::TxnRequest* txn = deep.mutable_txn();
  for (int depth = 1; depth <= 5; ++depth) {
    txn = txn->add_failure()->mutable_request_txn();
    put(txn->add_success());
    put(txn->add_failure());
    EXPECT_EQ(space_cost(deep), static_cast<size_t>(depth) * one) << "one way of each is taken";
  }
}

TEST_F(SpaceGuardTest, Without_limits_nothing_is_measured) {
  auto g = guard(0, 0);
  EXPECT_EQ(g.ask(1 << 30), Verdict::kRoom);
  auto negative = guard(-1, 0);
  EXPECT_EQ(negative.ask(1 << 30), Verdict::kRoom);
  EXPECT_EQ(measured_, 0);
}

TEST_F(SpaceGuardTest, The_reserve_of_the_disk_stays_free_of_what_waits_in_memory_too) {
  auto g = guard(0, 1000);
  disk_ = DiskRoom{.free_bytes = 2000, .total_bytes = 10000};
  EXPECT_EQ(g.look(), Verdict::kRoom);
  EXPECT_TRUE(g.disk_is_well());
  EXPECT_EQ(g.ask(400), Verdict::kDisk) << "written three times it would go into the reserve";
  EXPECT_EQ(g.ask(300), Verdict::kRoom);
  state_ = {.bytes = 5000, .in_memory = 1000};
  EXPECT_EQ(g.look(), Verdict::kDisk);
  EXPECT_EQ(g.ask(1), Verdict::kDisk);
  state_.in_memory = 600;
  EXPECT_EQ(g.look(), Verdict::kRoom);
  EXPECT_FALSE(g.disk_is_well()) << "not before there is half a reserve more";
  state_.in_memory = 500;
  EXPECT_EQ(g.look(), Verdict::kRoom);
  EXPECT_TRUE(g.disk_is_well());
}

TEST_F(SpaceGuardTest, A_small_disk_keeps_a_twentieth_free_and_a_large_one_256_MiB) {
  EXPECT_EQ(default_reserve_bytes(64 << 20), (64u << 20) / 20);
  EXPECT_EQ(default_reserve_bytes(uint64_t{1} << 40), 256u << 20);
  auto g = guard(0, -1);
  disk_ = DiskRoom{.free_bytes = 4 << 20, .total_bytes = 64 << 20};
  EXPECT_EQ(g.look(), Verdict::kRoom);
  disk_->free_bytes = 3 << 20;
  EXPECT_EQ(g.look(), Verdict::kDisk);
}

TEST_F(SpaceGuardTest, A_file_system_that_says_nothing_stops_nobody) {
  auto g = guard(0, 1000);
  disk_ = std::nullopt;
  EXPECT_EQ(g.look(), Verdict::kRoom);
  disk_ = DiskRoom{};
  EXPECT_EQ(g.look(), Verdict::kRoom);
}

TEST(DiskRoom, Is_that_of_the_file_system) {
  const auto room = disk_room("/tmp");
  ASSERT_TRUE(room.has_value());
  EXPECT_GT(room->total_bytes, 0u);
  EXPECT_LE(room->free_bytes, room->total_bytes);
  EXPECT_FALSE(disk_room("/nowhere/at/all").has_value());
}

TEST(Downgrade, Versions_are_read_as_etcd_reads_them) {
  EXPECT_EQ(parse_cluster_version("3.5").value(), "3.5.0");
  EXPECT_EQ(parse_cluster_version("3.5.4").value(), "3.5.0");
  EXPECT_EQ(parse_cluster_version("3.5.4-rc.1+git").value(), "3.5.0");
  for (const char* wrong : {"", "3", "v3.5.0", "3.5.x", "3.05.0", "3.5.0.1", "three", "3.5.0-", "3..0", "-1.5.0"}) {
    const auto version = parse_cluster_version(wrong);
    EXPECT_EQ(version.status().text(), "etcdserver: wrong downgrade target version format") << wrong;
    EXPECT_EQ(version.status().code(), Code::kInvalidArgument);
  }
  EXPECT_EQ(short_version("3.6.0"), "3.6");
}

TEST(Downgrade, Goes_to_the_minor_version_before_and_one_at_a_time) {
  EXPECT_TRUE(check_downgrade("3.5.0", "3.6.0", false).ok());
  for (const char* wrong : {"3.6.0", "3.4.0", "3.7.0", "2.5.0"}) {
    EXPECT_EQ(check_downgrade(wrong, "3.6.0", true),
              Status(Code::kInvalidArgument, "etcdserver: invalid downgrade target version"))
        << wrong;
  }
  EXPECT_EQ(check_downgrade("3.5.0", "3.6.0", true),
            Status(Code::kFailedPrecondition, "etcdserver: cluster has a downgrade job in progress"));
}

}  // namespace
}  // namespace kv::server
