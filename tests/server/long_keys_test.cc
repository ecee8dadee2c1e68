// When a member defragments for the first and last keys of its tables.
#include "server/guards/long_keys.h"

#include <gtest/gtest.h>

namespace kv::server {
namespace {

class LongKeysTest : public testing::Test {
 protected:
  static constexpr uint64_t kLimit = 1000;

  // How long it takes until a defragmentation begins, while these keys take `bytes`.
  int64_t ms_until_begun(uint64_t bytes) {
    const int64_t since_ms = now_ms_;
    while (!keys_.begins(bytes, now_ms_) && now_ms_ < since_ms + 3'600'000) now_ms_ += 500;
    return now_ms_ - since_ms;
  }
  void end_after(int64_t ms, uint64_t bytes) { keys_.ended(bytes, now_ms_ += ms); }

  LongKeys keys_{kLimit};
  int64_t now_ms_ = 1;
};

TEST_F(LongKeysTest, One_begins_at_the_limit_and_runs_alone) {
  EXPECT_FALSE(keys_.begins(kLimit - 1, now_ms_));
  EXPECT_TRUE(keys_.begins(kLimit, now_ms_));
  EXPECT_FALSE(keys_.begins(10 * kLimit, now_ms_ + 3'600'000));
}

TEST_F(LongKeysTest, A_writer_keeps_it_busy_for_a_fifth_of_the_time_at_most) {
  ASSERT_EQ(ms_until_begun(kLimit), 0);
  for (const uint64_t refilled : {kLimit, 10 * kLimit}) {
    end_after(60'000, kLimit / 10);
    EXPECT_EQ(ms_until_begun(refilled), 240'000);
  }
}

TEST_F(LongKeysTest, Those_that_free_nothing_are_repeated_ever_more_rarely) {
  ASSERT_EQ(ms_until_begun(kLimit), 0);
  for (const int64_t pause_ms : {10'000, 20'000, 40'000}) {
    end_after(500, kLimit);
    EXPECT_EQ(ms_until_begun(kLimit), pause_ms);
  }
  end_after(500, kLimit);
  EXPECT_EQ(ms_until_begun(2 * kLimit), 2000);
}

TEST_F(LongKeysTest, One_has_helped_although_the_keys_were_back_before_its_end) {
  ASSERT_EQ(ms_until_begun(kLimit), 0);
  ASSERT_FALSE(keys_.begins(kLimit - 1, now_ms_));
  end_after(500, kLimit);
  EXPECT_EQ(ms_until_begun(kLimit), 2000);
}

TEST_F(LongKeysTest, Room_that_an_operator_has_made_ends_the_long_pause) {
  ASSERT_EQ(ms_until_begun(kLimit), 0);
  end_after(500, kLimit);
  ASSERT_FALSE(keys_.begins(kLimit - 1, now_ms_));
  EXPECT_EQ(ms_until_begun(kLimit), 2000);
}

}  // namespace
}  // namespace kv::server
