#include "base/system/memory_brake.h"

#include <gtest/gtest.h>

namespace kv {
namespace {

class MemoryBrakeTest : public testing::Test {
 protected:
  MemoryBrakeTest() { brake_.set_marks(100 << 20); }

  bool is_on_at(size_t mib, std::chrono::milliseconds later = std::chrono::milliseconds(10)) {
    resident_ = mib << 20;
    return brake_.is_on(now_ += later);
  }

  size_t resident_ = 0;
  MemoryBrake brake_{[this] { return resident_; }};
  MemoryBrake::Time now_ = std::chrono::steady_clock::now();
};

TEST_F(MemoryBrakeTest, A_pause_lasts_until_the_process_is_below_the_mark) {
  EXPECT_FALSE(is_on_at(50));
  EXPECT_TRUE(is_on_at(105));
  EXPECT_TRUE(is_on_at(101));
  EXPECT_FALSE(is_on_at(100));
  EXPECT_TRUE(is_on_at(101));
}

TEST_F(MemoryBrakeTest, A_process_that_stays_above_it_pauses_only_when_it_grows) {
  EXPECT_TRUE(is_on_at(110));
  EXPECT_FALSE(is_on_at(110, MemoryBrake::kLongestPause));
  EXPECT_FALSE(is_on_at(105));
  EXPECT_FALSE(is_on_at(110)) << "a request has come and gone";
  EXPECT_TRUE(is_on_at(111));
  EXPECT_FALSE(is_on_at(105, std::chrono::minutes(1)));
  EXPECT_TRUE(is_on_at(106)) << "an old peak is forgotten";
}

TEST_F(MemoryBrakeTest, A_pause_wakes_the_thread_that_lowers_the_limits) {
  EXPECT_TRUE(is_on_at(110));
  brake_.sleep({}, std::chrono::hours(1));
}

TEST(MemoryBrake, What_is_claimed_is_not_left_for_others) {
  MemoryBrake brake([] { return 70; });
  EXPECT_EQ(brake.unclaimed_bytes(), SIZE_MAX);
  brake.set_marks(100, 120);
  EXPECT_EQ(brake.unclaimed_bytes(), 30u);
  MemoryBrake::Claim claim(brake);
  EXPECT_TRUE(claim.resize(40));
  EXPECT_EQ(brake.unclaimed_bytes(), 0u);
}

TEST(MemoryBrake, A_wait_ends_although_the_process_keeps_growing) {
  MemoryBrake brake([bytes = size_t{0}]() mutable { return bytes += MemoryBrake::kStepBytes; });
  EXPECT_FALSE(brake.is_on()) << "it has no mark";
  brake.set_marks(1);
  brake.wait();
  EXPECT_TRUE(brake.is_on());
}

TEST(MemoryClaims, Count_together_until_they_end) {
  MemoryBrake brake([] { return 100; });
  MemoryBrake::Claim first(brake);
  EXPECT_TRUE(first.resize(1000)) << "it has no marks yet";
  brake.set_marks(110, 120);
  EXPECT_TRUE(first.resize(15));
  {
    MemoryBrake::Claim second(brake);
    EXPECT_TRUE(second.resize(5));
    EXPECT_FALSE(second.resize(6, /*has_waited=*/true));
  }
  EXPECT_TRUE(first.resize(20));
  EXPECT_FALSE(first.resize(21));
  EXPECT_TRUE(first.resize(30, /*has_waited=*/true));
  EXPECT_FALSE(first.resize(31, /*has_waited=*/true));
}

}  // namespace
}  // namespace kv
