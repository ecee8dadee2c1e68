#include "server/recipes/locks.h"

#include <gtest/gtest.h>

#include <thread>
#include <vector>

#include "recipes_fixture.h"
#include "server/call/call_turns.h"

namespace kv::server {
namespace {

using v3lockpb::LockRequest;
using v3lockpb::LockResponse;
using v3lockpb::UnlockRequest;

// A call's claim, without its wait and its clean-up: the test decides when that arrives.
Claim put_claim_at(Member& member, Claim claim) {
  std::promise<Claim> put;
  put_claim(member, std::make_shared<OwnCall>(), std::move(claim), "",
            [&](const Status&, Claimed claimed) { put.set_value(std::move(claimed.claim)); });
  return put.get_future().get();
}

class LocksTest : public RecipeTest {
 protected:
  Begun<LockResponse> lock(const std::string& name, int64_t lease) {
    LockRequest request;
    request.set_name(name);
    request.set_lease(lease);
    return begin(locks(), &Locks::lock, request);
  }
  Status unlock(const std::string& key) {
    UnlockRequest request;
    request.set_key(key);
    return begin(locks(), &Locks::unlock, request).get().status;
  }
  // A contender that waits has its key in the store.
  bool contend(const std::string& name, size_t contenders) {
    return eventually([&] { return count(name + "/") == contenders; });
  }
  Claim claim(const std::string& name, int64_t lease) { return put_claim_at(*member_, Claim::of(name, lease)); }
  void clean_up(const Claim& claim) {
    withdraw(*member_, std::make_shared<OwnCall>(), claim);
    grant();  // is applied after the withdrawal
  }
  // The key is written although the call is cancelled. A tick of the replica may drop such a write, so it is repeated.
  Status lock_and_leave(const std::string& name, int64_t lease) {
    const int64_t before = revision();
    Status status;
    EXPECT_TRUE(eventually([&] {
      status = lock_cancelled(name, lease);
      return revision() > before;
    }));
    return status;
  }
  int64_t revision() {
    etcdserverpb::RangeRequest request;
    request.set_key("any");
    return begin(*member_, &Member::range, request).get().response.header().revision();
  }
  Status lock_cancelled(const std::string& name, int64_t lease) {
    auto request = std::make_unique<LockRequest>();
    request->set_name(name);
    request->set_lease(lease);
    const auto gone = OwnCall::of_member();  // takes no turn, which would drop it at once
    gone->cancel();
    std::promise<Status> ended;
    locks().lock(gone, std::move(request), [&](Status status, LockResponse&&) { ended.set_value(std::move(status)); });
    return ended.get_future().get();
  }
  mvccpb::KeyValue stored(const std::string& key) {
    etcdserverpb::RangeRequest request;
    request.set_key(key);
    const auto found = begin(*member_, &Member::range, request).get().response;
    return found.kvs_size() > 0 ? found.kvs(0) : mvccpb::KeyValue();
  }
  Locks& locks() {
    if (!locks_) locks_.emplace(*member_);
    return *locks_;
  }

  std::optional<Locks> locks_;
};

TEST_F(LocksTest, A_free_lock_is_had_at_once_and_by_its_holder_again) {
  const int64_t lease = grant();
  const auto first = lock("l", lease).get();
  ASSERT_TRUE(first.status.ok()) << first.status.to_string();
  char key[40];
  std::snprintf(key, sizeof key, "l/%lx", static_cast<unsigned long>(lease));
  EXPECT_EQ(first.response.key(), key) << "the layout that other contenders know";
  EXPECT_EQ(first.response.header().revision(), 2);
  const auto again = lock("l", lease).get();
  ASSERT_TRUE(again.status.ok());
  EXPECT_EQ(again.response.key(), key);
  EXPECT_EQ(again.response.header().revision(), 3) << "the call has taken the key over";
  EXPECT_EQ(stored(key).create_revision(), 2) << "the fencing token stays";
}

TEST_F(LocksTest, Contenders_have_it_in_the_order_in_which_they_came) {
  std::vector<Begun<LockResponse>> contenders;
  for (size_t i = 0; i < 4; ++i) {
    contenders.push_back(lock("l", grant()));
    ASSERT_TRUE(contend("l", i + 1));
  }
  for (size_t i = 0; i < contenders.size(); ++i) {
    const auto held = contenders[i].get();
    ASSERT_TRUE(held.status.ok()) << held.status.to_string();
    for (size_t j = i + 1; j < contenders.size(); ++j) EXPECT_FALSE(contenders[j].is_ready()) << i << " " << j;
    ASSERT_TRUE(unlock(held.response.key()).ok());
  }
}

TEST_F(LocksTest, The_next_has_it_when_the_holders_lease_ends) {
  const int64_t lease = grant();
  ASSERT_TRUE(lock("l", lease).get().status.ok());
  auto next = lock("l", grant());
  ASSERT_TRUE(contend("l", 2));
  EXPECT_FALSE(next.is_ready());
  revoke(lease);
  EXPECT_TRUE(next.get().status.ok());
}

TEST_F(LocksTest, A_contender_that_left_before_its_key_was_written_leaves_none) {
  EXPECT_FALSE(lock_and_leave("l", grant(3600)).ok());
  EXPECT_TRUE(contend("l", 0));
}

TEST_F(LocksTest, The_late_clean_up_of_a_first_call_does_not_take_the_lock_from_the_second) {
  const int64_t lease = grant();
  const Claim first = claim("l", lease);
  ASSERT_TRUE(lock("l", lease).get().status.ok());
  clean_up(first);
  EXPECT_EQ(count("l/"), 1u);
}

TEST_F(LocksTest, Nor_does_that_of_a_call_which_has_arrived_second) {
  const auto holder = lock("l", grant()).get();
  const int64_t lease = grant();
  auto waits = lock("l", lease);
  ASSERT_TRUE(contend("l", 2));
  const Claim late = claim("l", lease);
  ASSERT_TRUE(unlock(holder.response.key()).ok());
  ASSERT_TRUE(waits.get().status.ok());
  clean_up(late);
  EXPECT_EQ(count("l/"), 1u);
}

TEST_F(LocksTest, Nor_does_a_late_unlock_that_was_given_up) {
  const int64_t lease = grant();
  const Claim first = claim("l", lease);
  ASSERT_TRUE(lock("l", lease).get().status.ok());
  const auto release_first = [&](const CallPtr& call, int64_t retry_until_ms = INT64_MAX) {
    std::promise<Status> ended;
    attempt_release(*member_, call, {.key = first.key, .written = first.written, .retry_until_ms = retry_until_ms},
                    [&](Status status, etcdserverpb::ResponseHeader&&) { ended.set_value(std::move(status)); });
    return ended.get_future().get();
  };
  const auto gone = std::make_shared<OwnCall>();
  gone->cancel();
  EXPECT_FALSE(release_first(gone).ok());
  EXPECT_EQ(release_first(std::make_shared<OwnCall>(), 0), errors::timed_out()) << "at a member that was cut off";
  EXPECT_EQ(count("l/"), 1u);
  EXPECT_TRUE(release_first(std::make_shared<OwnCall>()).ok()) << "at a member that is behind";
  EXPECT_EQ(count("l/"), 0u);
}

TEST_F(LocksTest, Nor_does_one_that_has_waited_at_the_gate_meanwhile) {
  const int64_t lease = grant();
  const Claim first = claim("l", lease), second = claim("l", lease);
  const auto release_held_at = [&](int64_t revision) {
    const auto call = std::make_shared<OwnCall>();
    call->gate_wait = {.since_ms = Clock::system().monotonic_ms() - 60'000, .revision = revision};
    std::promise<Status> ended;
    release(*member_, call, first.key, first.revision,
            [&](Status status, etcdserverpb::ResponseHeader&&) { ended.set_value(std::move(status)); });
    return ended.get_future().get();
  };
  EXPECT_EQ(release_held_at(first.written), errors::timed_out());
  EXPECT_EQ(count("l/"), 1u);
  EXPECT_TRUE(release_held_at(second.written).ok());
  EXPECT_EQ(count("l/"), 0u);
}

TEST_F(LocksTest, A_repeated_call_keeps_the_place_until_it_gives_up_too) {
  ASSERT_TRUE(lock("l", grant(3600)).get().status.ok());
  const int64_t lease = grant(3600);
  const Claim first = claim("l", lease);
  const Claim second = claim("l", lease);
  clean_up(first);
  EXPECT_EQ(stored(first.key).create_revision(), first.revision);
  clean_up(second);
  EXPECT_EQ(count("l/"), 1u);

  claim("l", lease);
  EXPECT_FALSE(lock_and_leave("l", lease).ok());
  EXPECT_TRUE(contend("l", 1));
}

TEST_F(LocksTest, Repeated_calls_that_give_up_together_all_leave) {
  ASSERT_TRUE(lock("l", grant(3600)).get().status.ok());
  std::vector<Claim> repeated;
  for (int i = 0; i < 100; ++i) {
    const int64_t lease = grant(3600);
    claim("l", lease);
    repeated.push_back(claim("l", lease));
  }
  for (const Claim& one : repeated) withdraw(*member_, std::make_shared<OwnCall>(), one);
  EXPECT_TRUE(contend("l", 1));
}

TEST_F(LocksTest, A_caller_whose_withdrawals_pile_up_gets_no_lock_with_a_long_name) {
  const int64_t lease = grant(3600);
  claim("l", lease);
  const Claim repeated = claim("l", lease);
  CallTurns::TurnPtr slow = member_->clean_up_turns().make(1);
  member_->clean_up_turns().line_up(OwnCall(), slow, [] {});
  for (int i = 0; i < 32; ++i) withdraw(*member_, std::make_shared<OwnCall>(), repeated);
  const std::string long_name(1000, 'n');
  EXPECT_EQ(lock(long_name, lease).get().status, errors::too_many_requests());
  EXPECT_TRUE(lock("short", lease).get().status.ok());
  for (int i = 0; i < 1000; ++i) withdraw(*member_, std::make_shared<OwnCall>(), repeated);
  EXPECT_EQ(lock("short", lease).get().status, errors::too_many_requests()) << "nor any other, if they are very many";
  slow.reset();
  EXPECT_TRUE(eventually([&] { return lock(long_name, lease).get().status.ok(); }));
}

class CrowdedLocksTest : public LocksTest {
 protected:
  void adjust(MemberOptions* options) override { options->max_pending_calls = 1; }
};

TEST_F(CrowdedLocksTest, A_withdrawal_outlasts_a_time_in_which_writes_are_refused) {
  const Claim gone = claim("l", grant(3600));
  etcdserverpb::PutRequest put;
  put.set_key("k");
  // The answer to one put stops the thread that applies. So the next put keeps the only place.
  std::promise<void> has_stopped, may_go_on;
  member_->put(std::make_shared<OwnCall>(), std::make_unique<etcdserverpb::PutRequest>(put),
               [&has_stopped, go_on = may_go_on.get_future()](const Status&, etcdserverpb::PutResponse&&) {
                 has_stopped.set_value();
                 go_on.wait();
               });
  has_stopped.get_future().wait();
  auto waits = begin(*member_, &Member::put, put);
  EXPECT_EQ(begin(*member_, &Member::put, put).get().status, errors::too_many_requests());
  withdraw(*member_, std::make_shared<OwnCall>(), gone);
  may_go_on.set_value();
  EXPECT_TRUE(contend("l", 0));
}

TEST_F(LocksTest, A_repeated_call_learns_of_its_leases_end_after_a_compaction) {
  ASSERT_TRUE(lock("l", grant(3600)).get().status.ok());
  const int64_t lease = grant();
  const Claim first = claim("l", lease);
  claim("other", lease);
  etcdserverpb::CompactionRequest compaction;
  compaction.set_revision(claim("other", lease).written);
  ASSERT_TRUE(begin(*member_, &Member::compact, compaction).get().status.ok());
  auto waits = lock("l", lease);
  ASSERT_TRUE(eventually([&] { return stored(first.key).version() == 2; }));
  revoke(lease);
  EXPECT_EQ(waits.get().status.text(), "mutex: session is expired");
}

TEST_F(LocksTest, A_contender_that_gives_up_leaves_nothing_behind) {
  const auto holder = lock("l", grant()).get();
  auto gives_up = lock("l", grant());
  ASSERT_TRUE(contend("l", 2));
  auto patient = lock("l", grant());
  ASSERT_TRUE(contend("l", 3));
  gives_up.call->cancel();
  EXPECT_EQ(gives_up.get().status.code(), Code::kCanceled);
  EXPECT_TRUE(contend("l", 2));
  EXPECT_FALSE(patient.is_ready());
  ASSERT_TRUE(unlock(holder.response.key()).ok());
  EXPECT_TRUE(patient.get().status.ok());
}

TEST_F(LocksTest, A_contender_whose_lease_ends_is_told_at_once) {
  const auto holder = lock("l", grant()).get();
  const int64_t lease = grant();
  auto waits = lock("l", lease);
  ASSERT_TRUE(contend("l", 2));
  revoke(lease);
  const auto ended = waits.get();
  EXPECT_EQ(ended.status.code(), Code::kUnknown);
  EXPECT_EQ(ended.status.text(), "mutex: session is expired");
}

TEST_F(LocksTest, Without_a_lease_one_of_a_minute_is_granted) {
  ASSERT_TRUE(lock("l", 0).get().status.ok());
  etcdserverpb::RangeRequest request;
  request.set_key("l/");
  request.set_range_end("l0");
  const auto found = begin(*member_, &Member::range, request).get();
  ASSERT_EQ(found.response.kvs_size(), 1);
  etcdserverpb::LeaseTimeToLiveRequest ask;
  ask.set_id(found.response.kvs(0).lease());
  EXPECT_EQ(begin(*member_, &Member::lease_time_to_live, ask).get().response.grantedttl(), 60);
}

TEST_F(LocksTest, An_unknown_lease_is_refused) {
  EXPECT_EQ(lock("l", 12345).get().status.text(), "etcdserver: requested lease not found");
  EXPECT_EQ(count("l/"), 0u);
}

TEST_F(LocksTest, One_at_a_time_has_it) {
  constexpr int kThreads = 8;
  constexpr int kTurns = 20;
  std::atomic<int> inside{0};
  std::atomic<int> had{0};
  std::vector<std::thread> threads;
  for (int t = 0; t < kThreads; ++t) {
    threads.emplace_back([&, lease = grant()] {
      for (int i = 0; i < kTurns; ++i) {
        const auto held = lock("l", lease).get();
        ASSERT_TRUE(held.status.ok()) << held.status.to_string();
        EXPECT_EQ(inside.fetch_add(1), 0);
        had.fetch_add(1);
        inside.fetch_sub(1);
        ASSERT_TRUE(unlock(held.response.key()).ok());
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(had.load(), kThreads * kTurns);
}

TEST_F(LocksTest, A_member_that_stops_ends_the_wait) {
  const auto holder = lock("l", grant()).get();
  auto waits = lock("l", grant());
  ASSERT_TRUE(contend("l", 2));
  member_->stop(0);
  EXPECT_EQ(waits.get().status.code(), Code::kUnavailable);
}

using LocksOfThree = ThreeMembers;

TEST_F(LocksOfThree, A_contender_that_gives_up_without_a_quorum_is_withdrawn_later) {
  Member& alone = *members_[0];
  const auto contenders = [&] {
    etcdserverpb::RangeRequest all = oldest_of("l/");
    all.set_serializable(true);
    return begin(alone, &Member::range, all).get().response.count();
  };
  const Claim claim = put_claim_at(alone, Claim::of("l", /*lease=*/0));
  ASSERT_EQ(contenders(), 1);

  members_[1] = members_[2] = nullptr;
  ASSERT_TRUE(eventually([&] { return alone.leader() == 0; }));
  static MemoryBudget budget(1 << 20);
  const auto contender = std::make_shared<OwnCall>();
  contender->memory = &budget;
  withdraw(alone, contender, claim);
  // This one times out after the withdrawal.
  ASSERT_FALSE(begin(alone, &Member::lease_grant, etcdserverpb::LeaseGrantRequest()).get().status.ok());
  EXPECT_GT(budget.used(), 0u) << "a withdrawal counts while it waits";
  members_[1] = start(options_[1]);
  EXPECT_TRUE(eventually([&] { return contenders() == 0 && budget.used() == 0; }));
}

}  // namespace
}  // namespace kv::server
