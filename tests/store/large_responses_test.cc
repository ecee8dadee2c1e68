// Large responses of history: the line alone, and in the hub.
#include "store/watch/large_responses.h"

#include <gmock/gmock.h>

#include "watch_hub_fixture.h"

namespace kv::store {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::Pair;

constexpr uint64_t kCaller = 7, kOther = 8;
constexpr int64_t kSlowMs = LargeResponses::kQuickMs + 1;
constexpr int64_t kStallMs = LargeResponses::kQuickMs + LargeResponses::kStillMs;

uint64_t moving(uint64_t) {
  static uint64_t sent = 0;
  return ++sent;
}

// Those that are invited next, and when.
std::pair<std::vector<uint64_t>, int64_t> next_invited(LargeResponses& large) {
  while (true) {
    const int64_t now_ms = large.next_ms();
    if (auto invited = large.invite(now_ms); !invited.empty() || now_ms == INT64_MAX) return {invited, now_ms};
  }
}

TEST(LargeResponses, Wait_until_an_earlier_one_is_sent) {
  LargeResponses large(200, moving);
  EXPECT_TRUE(large.admit(1, kCaller, 100, 0));
  EXPECT_TRUE(large.admit(2, kCaller, 100, 0));
  EXPECT_FALSE(large.admit(3, kCaller, 100, 0));
  EXPECT_THAT(large.invite(kSlowMs), IsEmpty());
  large.finish(1);
  EXPECT_FALSE(large.admit(4, kCaller, 1, kSlowMs)) << "it has passed the line";
  EXPECT_THAT(large.invite(kSlowMs), ElementsAre(3));
  EXPECT_TRUE(large.admit(3, kCaller, 100, kSlowMs));
}

TEST(LargeResponses, No_caller_waits_for_another_but_their_shares_shrink) {
  LargeResponses large(200, moving);
  EXPECT_TRUE(large.admit(1, kCaller, 1000, 0));
  EXPECT_TRUE(large.admit(2, kOther, 100, 0));
  EXPECT_FALSE(large.admit(3, kOther, 100, 0));
}

TEST(LargeResponses, Unread_ones_count_only_for_a_while_and_the_newest_gets_every_second_place) {
  LargeResponses large(200, [](uint64_t) { return 0; });
  for (uint64_t stream = 1; stream <= 9; ++stream) EXPECT_EQ(large.admit(stream, kCaller, 100, 0), stream <= 2);
  EXPECT_THAT(next_invited(large), Pair(ElementsAre(3, 9), kStallMs));
  EXPECT_THAT(next_invited(large), Pair(ElementsAre(4, 8), 2 * kStallMs)) << "invitations that are not used end too";
  EXPECT_TRUE(large.admit(3, kCaller, 100, large.next_ms())) << "but their streams need not wait again";
}

TEST(LargeResponses, One_that_trickles_counts_for_longer_but_not_for_ever) {
  LargeResponses large(100, moving);
  EXPECT_TRUE(large.admit(1, kCaller, 100, 0));
  EXPECT_FALSE(large.admit(2, kCaller, 100, 0));
  EXPECT_THAT(next_invited(large), Pair(ElementsAre(2), LargeResponses::kCountedMs));
}

TEST(LargeResponses, Few_begin_while_overdue_ones_still_move) {
  bool moves = true;
  LargeResponses large(800, [&](uint64_t stream) { return moves ? moving(stream) : 0; });
  for (uint64_t stream = 1; stream <= 30; ++stream) EXPECT_EQ(large.admit(stream, kCaller, 100, 0), stream <= 8);
  EXPECT_THAT(next_invited(large), Pair(ElementsAre(9), LargeResponses::kCountedMs));
  moves = false;
  size_t most = 0;
  for (int round = 0; round < 6; ++round) most = std::max(most, next_invited(large).first.size());
  EXPECT_GE(most, 7u) << "clients that have stopped reading are no slow link";
}

TEST(LargeResponses, A_quick_stream_passes_until_it_is_slow) {
  LargeResponses large(100, moving);
  EXPECT_TRUE(large.admit(1, kCaller, 100, 0));
  large.finish(1);
  EXPECT_THAT(large.invite(1), IsEmpty());
  EXPECT_TRUE(large.admit(2, kCaller, 100, 1));
  EXPECT_TRUE(large.admit(1, kCaller, 200, 1));
  large.finish(1);
  EXPECT_THAT(large.invite(1 + kSlowMs), IsEmpty());
  EXPECT_FALSE(large.admit(1, kCaller, 100, 1 + kSlowMs));
}

TEST(LargeResponses, Closed_streams_leave_nothing) {
  LargeResponses large(100, moving);
  for (uint64_t stream = 1; stream <= 3; ++stream) EXPECT_EQ(large.admit(stream, kCaller, 100, 0), stream == 1);
  large.forget(2);
  large.forget(1);
  EXPECT_THAT(large.invite(0), ElementsAre(3));
  large.forget(3);
  EXPECT_THAT(large.invite(0), IsEmpty());
  EXPECT_EQ(large.next_ms(), INT64_MAX);
}

class LargeHistory : public WatchHubTest {
 protected:
  LargeHistory() { options_.large_bytes_max = 100'000; }

  // Its key has one large revision.
  Open watch_large(const std::string& key, uint64_t caller = 0) {
    store_.put(key, std::string(60'000, 'v'));
    return watch(key, caller);
  }
  Open watch(const std::string& key, uint64_t caller = 0) {
    Open o = open();
    o.sink->caller_number = caller;
    o.sink->limit = 4'000;
    hub().create(o.stream, {.key = key, .start_revision = 2});
    return o;
  }
};

TEST_F(LargeHistory, A_watcher_that_waits_holds_up_no_other_of_its_stream) {
  Open first = watch_large("a"), second = watch_large("b");
  settle();
  store_.put("small", "v");
  hub().create(second.stream, {.key = "small", .start_revision = 2});
  EXPECT_EQ(told(second), (Told{"created 0@3", "created 1@4", "1: put small=v@4"}));
  EXPECT_EQ(told(first).size(), 2U);
  EXPECT_EQ(told(second).size(), 1U);
}

TEST_F(LargeHistory, Nor_its_own_cancellation) {
  const Open first = watch_large("a");
  Open second = watch_large("b");
  EXPECT_EQ(told(second).size(), 1U);
  second.sink->forbidden = "b";
  ++rights_;
  EXPECT_THAT(told(second), ElementsAre(testing::HasSubstr("permission denied")));
}

TEST_F(LargeHistory, Watchers_that_share_its_bytes_do_not_wait) {
  const Open first = watch_large("a");
  Open second = watch("a");
  EXPECT_EQ(told(second).size(), 2U);
}

TEST_F(LargeHistory, Unless_others_wait_already) {
  const Open first = watch_large("a"), waiting = watch_large("b");
  settle();
  Open of_other_caller = watch_large("c", kOther), second = watch("c");
  (void)hub().step(now_ms_);
  ASSERT_EQ(of_other_caller.sink->replies.size(), 2U);
  EXPECT_EQ(told(second).size(), 1U);
}

TEST_F(LargeHistory, The_line_moves_on_when_the_queues_have_grown_meanwhile) {
  Open first = watch_large("a");
  const Open second = watch_large("b");
  Open third = watch_large("c"), fourth = watch_large("d");
  settle();
  for (const Open& o : {second, third, fourth}) o.sink->limit = SIZE_MAX;
  for (Open* const o : {&first, &third, &fourth}) EXPECT_EQ(told(*o).size(), 2U);
}

TEST_F(LargeHistory, And_when_its_watchers_are_compacted) {
  Open first = watch_large("a"), second = watch_large("b"), third = watch_large("c");
  settle();
  store_.put("later", "v");
  ASSERT_TRUE(store_.compact(5).ok());
  (void)told(first);
  for (Open* const o : {&second, &third}) EXPECT_THAT(told(*o).back(), testing::HasSubstr("compacted 5"));
}

TEST_F(LargeHistory, The_hub_wakes_up_when_an_unread_one_no_longer_counts) {
  const Open first = watch_large("a");
  Open second = watch_large("b");
  EXPECT_EQ(told(second).size(), 1U);
  for (; second.sink->replies.empty(); settle()) ASSERT_LE(now_ms_ = hub().next_ms(), kStallMs);
}

TEST_F(LargeHistory, None_waits_while_memory_is_ample) {
  const Open first = watch_large("a");
  Open second = watch_large("b");
  second.sink->is_roomy = true;
  EXPECT_EQ(told(second).size(), 2U);
}

}  // namespace
}  // namespace kv::store
