#include "base/memory_budget.h"

#include <gtest/gtest.h>

#include "api/net/io/shared_pieces.h"
#include "api/net/wire/read_pace.h"
#include "api/net/wire/stream_room.h"

namespace kv::api {
namespace {

constexpr size_t kMiB = 1 << 20;

TEST(MemoryBudget, The_more_is_used_the_less_one_connection_may_have) {
  MemoryBudget budget(64 * kMiB);
  EXPECT_EQ(budget.share(8 * kMiB), 8 * kMiB);
  EXPECT_EQ(budget.share(64 * kMiB), 16 * kMiB);
  {
    MemoryAccount one(budget), two(budget);
    one.add(32 * kMiB);
    EXPECT_EQ(budget.share(64 * kMiB), 8 * kMiB);
    two.add(40 * kMiB);
    EXPECT_EQ(budget.share(64 * kMiB), MemoryBudget::kLeastShare) << "what everybody may have";
    one.add(-32 * static_cast<ptrdiff_t>(kMiB));
    EXPECT_EQ(budget.used(), 40 * kMiB);
    EXPECT_EQ(one.held(), 0);
  }
  EXPECT_EQ(budget.used(), 0u) << "a connection that goes gives everything back";
}

TEST(MemoryBudget, A_long_answer_yields_to_other_answers_but_not_to_idle_watches) {
  MemoryBudget budget(256 * kMiB, 1024 * kMiB);
  DrawnMemory other(&budget), answer(&budget);
  other.force(170 * kMiB);
  answer.stretch(170 * kMiB);
  EXPECT_FALSE(answer.crowds_out(170 * kMiB));
  other.stretch(170 * kMiB);
  EXPECT_TRUE(answer.crowds_out(170 * kMiB));
  other.force(100 * kMiB);
  EXPECT_FALSE(answer.crowds_out(170 * kMiB)) << "there is room for both";
}

TEST(ReadPace, A_slow_reader_is_steady_and_one_that_trickles_after_a_quick_start_is_not) {
  api::ReadPace slow, trickler;
  EXPECT_FALSE(slow.is_steady(0));
  trickler.add(30 * kMiB, 32 * kMiB, 0);
  for (int64_t now_ms = 1000; now_ms <= 10'000; now_ms += 1000) {
    slow.add(kMiB, 32 * kMiB, now_ms);
    trickler.add(17 << 10, 32 * kMiB, now_ms);
    EXPECT_TRUE(slow.is_steady(now_ms + 999));
    EXPECT_EQ(trickler.is_steady(now_ms), now_ms <= 2000);
  }
}

TEST(MemoryBudget, Shrinks_to_what_the_process_leaves_but_by_half_at_most) {
  MemoryBudget budget(64 * kMiB);
  DrawnMemory memory(&budget);
  budget.fit_into(45 * kMiB);
  EXPECT_EQ(budget.ceiling(), 45 * kMiB);
  EXPECT_FALSE(memory.resize(41 * kMiB));
  EXPECT_TRUE(memory.resize(30 * kMiB));
  EXPECT_TRUE(budget.is_short());
  budget.fit_into(0);
  EXPECT_EQ(budget.max(), 32 * kMiB);
  memory.stretch(16 * kMiB);
  EXPECT_EQ(budget.max(), 32 * kMiB);
  memory.stretch(50 * kMiB);
  EXPECT_EQ(budget.max(), 64 * kMiB);
  budget.fit_into(1000 * kMiB);
  EXPECT_EQ(budget.max(), 64 * kMiB);
  EXPECT_FALSE(budget.is_short());
}

TEST(MemoryBudget, What_is_lent_counts_only_while_the_process_needs_it) {
  MemoryBudget budget(64 * kMiB);
  DrawnMemory memory(&budget);
  budget.fit_into(0, 20 * kMiB);
  EXPECT_EQ(budget.max(), 22 * kMiB);
  EXPECT_FALSE(budget.is_squeezed());
  memory.stretch(50 * kMiB);
  EXPECT_EQ(budget.max(), 44 * kMiB);
  EXPECT_FALSE(budget.never_fits(50 * kMiB)) << "it may wait";
  budget.fit_into(0, 1000 * kMiB);
  EXPECT_EQ(budget.max(), 16 * kMiB);
  budget.fit_into(63 * kMiB, 1000 * kMiB);
  EXPECT_EQ(budget.max(), 56 * kMiB);
  budget.squeeze({kMiB});
  EXPECT_EQ(budget.max(), kMiB) << "an answer does not lift that";
}

TEST(MemoryBudget, A_burst_hides_only_small_changes_and_only_until_its_end) {
  MemoryBudget budget(64 * kMiB);
  MemoryAccount account(budget);
  {
    const MemoryAccount::Burst burst(account);
    account.add(100);
    EXPECT_EQ(budget.used(), 0u);
    for (int i = 0; i < 1000; ++i) {
      account.add(100);
      ASSERT_LT(account.held() - static_cast<ptrdiff_t>(budget.used()), MemoryAccount::kMostUnreported);
    }
  }
  EXPECT_EQ(budget.used(), 100'100u);
  account.add(-100);
  EXPECT_EQ(budget.used(), 100'000u);
}

TEST(SharedPieces, Tails_of_one_chunk_count_as_the_longest_until_the_last_is_sent) {
  MemoryBudget budget(64 << 20);
  SharedPieces pieces(budget);
  const auto chunk = std::make_shared<std::string>(100'000, 'x');
  const std::string_view all = *chunk;
  auto shorter = pieces.count(chunk, all.substr(20'000));
  auto longest = pieces.count(chunk, all);
  auto shortest = pieces.count(chunk, all.substr(30'000));
  EXPECT_EQ(budget.used(), SharedPieces::counted_bytes(all));
  longest = shorter = nullptr;
  EXPECT_EQ(budget.used(), SharedPieces::counted_bytes(all));
  shortest = nullptr;
  EXPECT_EQ(budget.used(), 0U);
  EXPECT_EQ(chunk.use_count(), 1);
}

TEST(StreamRoom, Whoever_was_refused_is_told_when_there_is_room_again) {
  const auto budget = std::make_shared<MemoryBudget>(64 * kMiB);
  StreamRoom room(budget, kMiB);
  EXPECT_FALSE(room.add(3 * kMiB));
  EXPECT_FALSE(room.add(-static_cast<ptrdiff_t>(kMiB) - 1)) << "nobody had to wait";
  EXPECT_EQ(room.seen(10), 10u) << "a short queue goes on up to twice the limit";
  EXPECT_GT(room.seen(100'000), 100 * kMiB);
  EXPECT_TRUE(room.add(-1));
  EXPECT_FALSE(room.add(-1)) << "they are told once";
}

// Other connections take what is left; when they release it, this connection's streams continue.
TEST(StreamRoom, Its_limit_follows_the_budget) {
  const auto budget = std::make_shared<MemoryBudget>(64 * kMiB);
  StreamRoom room(budget, 8 * kMiB);
  room.add(4 * kMiB);
  EXPECT_EQ(room.seen(kMiB), kMiB);
  {
    MemoryAccount others(*budget);
    others.add(60 * kMiB);
    EXPECT_GT(room.seen(kMiB), 100 * kMiB);
    EXPECT_FALSE(room.add(-1));
  }
  EXPECT_TRUE(room.add(-1));
}

TEST(MemoryBudget, Grows_for_one_long_answer_only_and_shrinks_after_it) {
  MemoryBudget budget(100, 1000);
  DrawnMemory first(&budget), second(&budget);
  first.stretch(500);
  ASSERT_TRUE(first.resize(500));
  EXPECT_FALSE(budget.is_short());
  second.stretch(400);
  EXPECT_FALSE(second.resize(400));
  ASSERT_TRUE(first.resize(0));
  first.stretch(0);
  second.stretch(0);
  budget.relax(1000);
  budget.relax(2000);
  EXPECT_EQ(budget.max(), 100u);
  first.stretch(5000);
  EXPECT_EQ(budget.max(), 1100u);
}

TEST(MemoryBudget, The_room_of_a_long_answer_ends_with_it_though_others_have_filled_it) {
  MemoryBudget budget(100, 1000);
  MemoryAccount others(budget);
  {
    DrawnMemory answer(&budget);
    answer.stretch(500);
    for (const int64_t now_ms : {1000, 2000, 3000}) budget.relax(now_ms);
    EXPECT_EQ(budget.max(), 600u);
  }
  others.add(600);
  for (const int64_t now_ms : {4000, 4500}) budget.relax(now_ms);
  EXPECT_EQ(budget.max(), 600u);  // the answer may be on its way to its connection
  budget.relax(5000);
  EXPECT_EQ(budget.max(), 100u);
}

}  // namespace
}  // namespace kv::api
