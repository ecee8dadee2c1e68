#include "server/leases/lessor.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdio>
#include <map>

#include "base/random.h"
#include "server/call/errors.h"
#include "server/leases/lease_calls.h"

namespace kv::server {
namespace {

using Renewal = Lessor::Renewal;
using raft::Term;

Lessor::Options quick() {
  Lessor::Options options;
  options.checkpoint_interval_ms = 10'000;
  return options;
}

std::vector<int64_t> expired(const std::vector<kvdpb::Command>& commands) {
  std::vector<int64_t> ids;
  for (const auto& command : commands)
    ids.insert(ids.end(), command.lease_expiry().ids().begin(), command.lease_expiry().ids().end());
  return ids;
}

// Tells the lessor what it learns when the command is applied.
void apply(Lessor& lessor, const kvdpb::Command& command) {
  for (const int64_t id : command.lease_expiry().ids()) lessor.revoked(id);
  for (const auto& c : command.lease_checkpoints().checkpoints()) lessor.checkpointed(c.id(), c.remaining_ttl());
  lessor.resolved(command.has_lease_expiry() ? command.lease_expiry().number() : command.lease_checkpoints().number());
}

TEST(Lessor, A_lease_is_due_when_its_time_is_up_and_not_before) {
  Lessor lessor(quick());
  lessor.lead(Term(3), {}, 1000);
  lessor.granted({7, 5, 0}, 1000);
  EXPECT_FALSE(lessor.is_due(5999));
  EXPECT_TRUE(lessor.due(6000).empty());
  const auto commands = lessor.due(6001);
  ASSERT_EQ(expired(commands), std::vector<int64_t>{7});
  EXPECT_EQ(commands[0].lease_expiry().term(), 3u);
  EXPECT_TRUE(lessor.due(6002).empty()) << "it is proposed already";
  EXPECT_EQ(expired(lessor.due(6001 + 3000)), std::vector<int64_t>{7}) << "nothing came of it: again";
}

TEST(Lessor, A_keep_alive_counts_the_time_anew) {
  Lessor lessor(quick());
  lessor.lead(Term(1), {{7, 5, 0}}, 0);
  EXPECT_EQ(lessor.renew(7, 4000), Renewal::kRenewed);
  EXPECT_TRUE(lessor.due(9000).empty());
  EXPECT_EQ(lessor.remaining(7, 8000)->ms, 1001);
  EXPECT_EQ(expired(lessor.due(9001)), std::vector<int64_t>{7});
}

TEST(LeaseCalls, Without_a_leader_only_the_keep_alives_of_clients_that_stay_wait) {
  LeaseCalls calls{LeaseCalls::Options()};
  LeaseCalls::Work work;
  const CallPtr stays = OwnCall::of_member(), leaves = OwnCall::of_member();
  for (const CallPtr& call : {stays, leaves}) {
    auto question = std::make_unique<LeaseCalls::Question>();
    question->request.mutable_lease_keep_alive()->set_id(7);
    question->expires_ms = 7000;
    question->call = call;
    calls.ask(std::move(question), 0, &work);
  }
  leaves->cancel();
  while (calls.next_ms() < 500) calls.tick(calls.next_ms(), &work);
  ASSERT_EQ(work.answer.size(), 1u);
  EXPECT_EQ(work.answer[0].question->call, leaves);
}

void elect(LeaseCalls& calls, Term term) {
  LeaseCalls::Work work;
  calls.soft_state_changed({.role = raft::Role::kLeader, .leader = raft::NodeId(1)}, term, &work);
  LeaseNews news;
  news.term = term;
  EXPECT_TRUE(calls.applied(news, 0));
}

TEST(LeaseCalls, The_time_that_a_new_leader_takes_to_prepare_does_not_count) {
  LeaseCalls calls{LeaseCalls::Options()};
  LeaseCalls::Work work;
  elect(calls, Term(1));
  calls.take_over(calls.prepare(Term(1), {{7, 2, 0}}), 5000, &work);
  EXPECT_EQ(calls.remaining_ms(7, 5000), 2001);
}

TEST(LeaseCalls, Leases_that_were_prepared_for_a_term_that_has_ended_are_discarded) {
  LeaseCalls calls{LeaseCalls::Options()};
  LeaseCalls::Work work;
  elect(calls, Term(1));
  auto prepared = calls.prepare(Term(1), {{7, 2, 0}});
  calls.soft_state_changed({.role = raft::Role::kLeader, .leader = raft::NodeId(1)}, Term(3), &work);
  calls.take_over(std::move(prepared), 0, &work);
  EXPECT_FALSE(calls.counts_in());
  EXPECT_TRUE(work.discard);
}

// A leader whose rounds end only when the test says so. Lease 7 has a TTL of 2 s from time 0.
class SlowRounds : public testing::Test {
 protected:
  SlowRounds() {
    LeaseCalls::Work work;
    elect(calls_, Term(1));
    calls_.take_over(calls_.prepare(Term(1), {{7, 2, 0}}), 0, &work);
  }

  // Returns it while it waits for its round.
  LeaseCalls::QuestionPtr keep_alive(int64_t now_ms) {
    run_until(now_ms);
    auto question = std::make_unique<LeaseCalls::Question>();
    question->request.mutable_lease_keep_alive()->set_id(7);
    question->expires_ms = Lessor::kNever;
    LeaseCalls::Work work;
    calls_.ask(std::move(question), now_ms, &work);
    return std::move(work.confirm.at(0));
  }
  void end_round(LeaseCalls::QuestionPtr question, Status status, int64_t now_ms) {
    run_until(now_ms);
    LeaseCalls::Work work;
    calls_.confirmed(std::move(question), std::move(status), now_ms, &work);
  }
  // Gives the ticks that it asks for, unless the process is paused.
  void run_until(int64_t now_ms) {
    while (!is_paused_ && calls_.next_ms() < now_ms) {
      LeaseCalls::Work work;
      calls_.tick(now_ms_ = std::max(now_ms_, calls_.next_ms()), &work);
    }
    now_ms_ = now_ms;
  }
  bool expires_at(int64_t now_ms) {
    run_until(now_ms);
    LeaseCalls::Work work;
    calls_.round_over(Status(), now_ms, &work);
    return !expired(work.propose).empty();
  }

  LeaseCalls calls_{LeaseCalls::Options()};
  int64_t now_ms_ = 0;
  bool is_paused_ = false;
};

TEST_F(SlowRounds, The_time_in_which_the_leader_is_paused_does_not_count) {
  EXPECT_FALSE(expires_at(1200));
  is_paused_ = true;
  EXPECT_FALSE(expires_at(11'200));
  is_paused_ = false;
  EXPECT_FALSE(expires_at(12'000));
  EXPECT_TRUE(expires_at(12'001));
}

TEST_F(SlowRounds, A_lease_does_not_expire_while_a_keep_alive_waits) {
  auto first = keep_alive(500), second = keep_alive(1000);
  end_round(std::move(first), Status(), 1500);
  EXPECT_FALSE(expires_at(4000));
  EXPECT_FALSE(expires_at(6500));
  end_round(std::move(second), Status(), 7000);
  EXPECT_FALSE(expires_at(9000));
  EXPECT_TRUE(expires_at(9001));
}

TEST_F(SlowRounds, A_client_whose_round_has_failed_has_the_ttl_to_try_again) {
  end_round(keep_alive(500), errors::timed_out(), 7500);
  EXPECT_FALSE(expires_at(9500));
  EXPECT_TRUE(expires_at(9501));
}

TEST(Lessor, A_keep_alive_of_a_lease_whose_end_is_proposed_waits) {
  Lessor lessor(quick());
  lessor.lead(Term(1), {{7, 5, 0}, {8, 5, 0}}, 0);
  const auto commands = lessor.due(6000);
  ASSERT_EQ(expired(commands).size(), 2u);
  EXPECT_EQ(lessor.renew(7, 6000), Renewal::kExpiring);
  apply(lessor, commands[0]);
  EXPECT_EQ(lessor.renew(7, 6000), Renewal::kUnknown);
}

TEST(Lessor, A_proposal_that_came_to_nothing_lets_the_lease_live_on) {
  Lessor lessor(quick());
  lessor.lead(Term(1), {{7, 2, 0}, {8, 2, 0}}, 0);
  const auto lost = lessor.due(2001);
  ASSERT_EQ(expired(lost).size(), 2u);
  // A later command of the same term is applied and 7 is still here: the one before was dropped.
  lessor.revoked(8);
  lessor.granted({9, 60, 0}, 2001);
  EXPECT_EQ(lessor.renew(7, 2002), Renewal::kExpiring);
  lessor.resolved(lost[0].lease_expiry().number() + 1);
  EXPECT_EQ(lessor.renew(7, 2010), Renewal::kRenewed);
  EXPECT_LE(lessor.next_ms(), 4011) << "and it is looked at in time, not at the old proposal's retry";
  EXPECT_EQ(expired(lessor.due(4011)), std::vector<int64_t>{7});
}

TEST(Lessor, A_rest_is_noted_and_a_keep_alive_clears_it_first) {
  Lessor lessor(quick());
  lessor.lead(Term(2), {{7, 60, 0}}, 0);
  EXPECT_TRUE(lessor.due(9'999).empty());
  const auto noted = lessor.due(10'000);
  ASSERT_EQ(noted.size(), 1u);
  EXPECT_EQ(noted[0].lease_checkpoints().term(), 2u);
  EXPECT_EQ(noted[0].lease_checkpoints().checkpoints(0).remaining_ttl(), 51) << "rounded up, never down";
  EXPECT_EQ(lessor.renew(7, 10'001), Renewal::kMustClear) << "it may still come to be in the state";
  const auto clear = lessor.clear({7}, 10'001);
  ASSERT_EQ(clear.size(), 1u);
  EXPECT_TRUE(lessor.clear({7}, 10'002).empty()) << "it is under way";
  apply(lessor, noted[0]);
  EXPECT_EQ(lessor.renew(7, 10'002), Renewal::kMustClear);
  apply(lessor, clear[0]);
  EXPECT_EQ(lessor.renew(7, 10'003), Renewal::kRenewed);
}

TEST(Lessor, A_rest_that_was_noted_after_a_clear_needs_another) {
  Lessor lessor(quick());
  lessor.lead(Term(2), {{7, 60, 30}}, 0);
  EXPECT_EQ(lessor.renew(7, 0), Renewal::kMustClear);
  const auto clear = lessor.clear({7}, 0);
  const auto noted = lessor.due(10'000);
  ASSERT_EQ(noted.size(), 1u);
  apply(lessor, clear[0]);
  EXPECT_EQ(lessor.renew(7, 10'000), Renewal::kMustClear);
  EXPECT_EQ(lessor.clear({7}, 10'000).size(), 1u);
}

TEST(Lessor, A_new_leader_begins_at_the_rest_that_was_noted) {
  Lessor lessor(quick());
  lessor.lead(Term(2), {{7, 60, 5}, {8, 60, 0}}, 1000);
  EXPECT_EQ(lessor.remaining(7, 1000)->ms, 5001);
  EXPECT_EQ(lessor.remaining(7, 1000)->ttl_s, 60);
  EXPECT_EQ(lessor.remaining(8, 1000)->ms, 60'001);
}

TEST(Lessor, Who_does_not_lead_knows_and_proposes_nothing) {
  Lessor lessor(quick());
  lessor.granted({7, 1, 0}, 0);
  EXPECT_EQ(lessor.size(), 0u);
  lessor.lead(Term(2), {{7, 1, 0}}, 0);
  lessor.resign();
  EXPECT_TRUE(lessor.due(1'000'000).empty());
  EXPECT_EQ(lessor.renew(7, 0), Renewal::kUnknown);
  EXPECT_EQ(lessor.next_ms(), Lessor::kNever);
}

TEST(Lessor, A_round_has_a_limit) {
  auto options = quick();
  options.expiries_per_round = 500;
  options.leases_per_command = 200;
  Lessor lessor(options);
  std::vector<store::Lease> leases;
  for (int64_t id = 1; id <= 1200; ++id) leases.push_back({id, 2, 0});
  lessor.lead(Term(1), leases, 0);
  const auto first = lessor.due(5000);
  EXPECT_EQ(first.size(), 3u);
  EXPECT_EQ(expired(first).size(), 500u);
  EXPECT_FALSE(lessor.is_due(5499));
  EXPECT_EQ(lessor.next_ms(), 5500);
  EXPECT_EQ(expired(lessor.due(5500)).size(), 500u);
  EXPECT_EQ(expired(lessor.due(6000)).size(), 200u);
}

TEST(Lessor, Leases_expire_as_fast_as_their_ends_are_applied) {
  auto options = quick();
  options.expiries_per_round = 500;
  Lessor lessor(options);
  std::vector<store::Lease> leases;
  for (int64_t id = 1; id <= 1200; ++id) leases.push_back({id, 2, 0});
  lessor.lead(Term(1), leases, 0);
  for (const size_t next : {500, 500, 200}) {
    const auto commands = lessor.due(5000);
    EXPECT_EQ(expired(commands).size(), next);
    EXPECT_FALSE(lessor.is_due(5000));
    for (const auto& command : commands) apply(lessor, command);
  }
  EXPECT_EQ(lessor.size(), 0u);
}

TEST(Lessor, Checkpoints_that_wait_for_their_round_hold_back_no_expiry) {
  auto options = quick();
  options.checkpoints_per_round = 10;
  Lessor lessor(options);
  std::vector<store::Lease> leases = {{100, 11, 0}};
  for (int64_t id = 1; id <= 50; ++id) leases.push_back({id, 3600, 0});
  lessor.lead(Term(1), leases, 0);
  std::set<int64_t> noted;
  for (int64_t now = 10'000; now <= 12'600; now += 100) {
    for (const auto& command : lessor.due(now)) {
      for (const auto& checkpoint : command.lease_checkpoints().checkpoints()) noted.insert(checkpoint.id());
      apply(lessor, command);
    }
    EXPECT_EQ(lessor.remaining(100, now).has_value(), now <= 11'000) << now;
  }
  noted.erase(100);
  EXPECT_EQ(noted.size(), 50u);
}

TEST(Lessor, Many_leases_that_come_up_at_once_are_checked_in_slices) {
  Lessor::Options options = quick();
  options.checks_per_slice = 100;
  Lessor lessor(options);
  lessor.lead(Term(1), {{1001, 3, 0}}, 0);
  for (int64_t id = 1; id <= 1000; ++id) {
    lessor.granted({id, 2, 0}, 0);
    ASSERT_EQ(lessor.renew(id, 1500), Renewal::kRenewed);
  }
  int64_t now_ms = 3001;
  while (!lessor.is_due(now_ms)) {
    ASSERT_EQ(lessor.next_ms(), now_ms + options.slice_ms);
    now_ms = lessor.next_ms();
  }
  EXPECT_EQ(now_ms, 3001 + 10 * options.slice_ms);
  EXPECT_EQ(expired(lessor.due(now_ms)), std::vector<int64_t>{1001});
}

TEST(Lessor, The_heap_agrees_with_a_list_that_is_searched) {
  Random random(7);
  auto options = quick();
  options.checkpoints = false;
  Lessor lessor(options);
  lessor.lead(Term(1), {}, 0);
  std::map<int64_t, int64_t> ends;
  std::map<int64_t, int64_t> ttls;
  int64_t now = 0;
  for (int step = 0; step < 50'000; ++step) {
    now += static_cast<int64_t>(random.below(40));
    const int64_t id = 1 + static_cast<int64_t>(random.below(200));
    switch (random.below(4)) {
      case 0:
        if (ends.contains(id)) break;
        ttls[id] = 1 + static_cast<int64_t>(random.below(10));
        ends[id] = now + ttls[id] * 1000 + 1;
        lessor.granted({id, ttls[id], 0}, now);
        break;
      case 1:
        if (ends.erase(id) > 0) lessor.revoked(id);
        break;
      default:
        ASSERT_EQ(lessor.renew(id, now), ends.contains(id) ? Renewal::kRenewed : Renewal::kUnknown);
        if (ends.contains(id)) ends[id] = now + ttls[id] * 1000 + 1;
    }
    int64_t first = Lessor::kNever;
    for (const auto& [lease, end] : ends) first = std::min(first, end);
    ASSERT_EQ(lessor.is_due(now), first <= now);
    ASSERT_LE(lessor.next_ms(), first);
    for (const auto& command : lessor.due(now)) {
      for (const int64_t gone : command.lease_expiry().ids()) {
        ASSERT_LE(ends.at(gone), now);
        ends.erase(gone);
      }
      apply(lessor, command);
    }
    for (const auto& [lease, end] : ends) ASSERT_GT(end, now) << "lease " << lease;
    ASSERT_EQ(lessor.size(), ends.size());
  }
}

// Prints what a keep-alive costs with 100,000 leases; fails when it is far from a look-up and a heap operation.
TEST(Lessor, A_hundred_thousand_leases_cost_a_heap_operation_a_keep_alive) {
  constexpr int64_t kLeases = 100'000;
  Lessor lessor({});
  std::vector<store::Lease> leases;
  for (int64_t id = 1; id <= kLeases; ++id) leases.push_back({id * 7919, 60 + id % 60, 0});
  using Clock = std::chrono::steady_clock;
  const auto since = [](Clock::time_point start) {
    return std::chrono::duration<double, std::micro>(Clock::now() - start).count();
  };
  auto start = Clock::now();
  lessor.lead(Term(1), leases, 0);
  const double lead_us = since(start);
  // Ten minutes: every client keeps its lease alive every 20 s, and due leases are looked for every half second.
  Random random(1);
  int64_t renewals = 0, found = 0;
  start = Clock::now();
  for (int64_t now = 0; now < 600'000; now += 500) {
    for (int64_t i = 0; i < kLeases / 40; ++i) {
      renewals += lessor.renew(leases[(now / 500 % 40) * (kLeases / 40) + i].id, now) == Renewal::kRenewed;
    }
    found += static_cast<int64_t>(lessor.due(now).size());
  }
  const double renew_us = since(start);
  EXPECT_EQ(renewals, 600'000 / 500 * (kLeases / 40));
  EXPECT_EQ(found, 0);
  start = Clock::now();
  for (int i = 0; i < 100'000; ++i) found += lessor.is_due(600'000 + i % 10);
  const double idle_us = since(start);
  std::printf(
      "[ figure   ] 100,000 leases: begin to lead %.1f ms; keep-alive %.3f us, all that is due for them "
      "included; a look when nothing is due %.4f us\n",
      lead_us / 1000, renew_us / static_cast<double>(renewals), idle_us / 100'000);
  EXPECT_LT(renew_us / static_cast<double>(renewals), 20.0);
  EXPECT_LT(idle_us / 100'000, 20.0);
}

}  // namespace
}  // namespace kv::server
