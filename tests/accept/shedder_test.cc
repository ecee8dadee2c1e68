#include "accept/shedder.h"

#include <gtest/gtest.h>

namespace kv {
namespace {

class ShedderTest : public ::testing::Test {
 protected:
  // Whether the present round goes on after that time. If none is under way, one begins then.
  bool after(int ms, uint32_t length) {
    now_ += std::chrono::milliseconds(ms);
    if (!goes_on_) shedder_.begin_round(now_);
    return goes_on_ = shedder_.goes_on({length, 4096}, now_);
  }
  void begin_flood() {
    ASSERT_FALSE(after(0, 4000));
    ASSERT_FALSE(after(1000, 4000));
    ASSERT_TRUE(after(0, 4000));
    ASSERT_EQ(kept_of_hundred(1), Shedder::kFloodOfHost);
  }
  uint64_t kept_of_hundred(uint64_t host) {
    uint64_t kept = 0;
    for (int i = 0; i < 100; ++i) kept += !shedder_.is_surplus({.network = 1, .host = host});
    return kept;
  }

  Shedder shedder_;
  Shedder::Time now_;
  bool goes_on_ = false;
};

TEST_F(ShedderTest, Bursts_and_a_queue_with_room_lose_nothing) {
  EXPECT_FALSE(after(0, 4000));
  EXPECT_FALSE(after(900, 4000));
  EXPECT_FALSE(after(50, 2000));
  EXPECT_FALSE(after(500, 4000));
  shedder_.interrupt();
  EXPECT_FALSE(after(5000, 4000));
  EXPECT_FALSE(after(0, 4000));
  EXPECT_FALSE(after(60'000, 3000));
  EXPECT_FALSE(after(0, 3000));
  EXPECT_EQ(kept_of_hundred(1), 100);
}

TEST_F(ShedderTest, Only_a_host_that_has_flooded_is_cut_to_a_small_share) {
  begin_flood();
  EXPECT_FALSE(after(1, 500));
  EXPECT_FALSE(after(1, 500));
  EXPECT_EQ(kept_of_hundred(1), Shedder::kHostShare);
  EXPECT_EQ(kept_of_hundred(2), Shedder::kFloodOfHost);
}

TEST_F(ShedderTest, Open_connections_get_time_between_rounds) {
  begin_flood();
  EXPECT_TRUE(after(39, 4000));
  EXPECT_FALSE(after(1, 4000));
  EXPECT_FALSE(after(19, 4000));
  EXPECT_TRUE(after(1, 4000));
}

TEST_F(ShedderTest, The_queue_is_kept_short_until_the_flood_is_over) {
  begin_flood();
  EXPECT_FALSE(after(1, 500));
  EXPECT_TRUE(after(900, 600));
  EXPECT_FALSE(after(1, 500));
  for (int i = 0; i < 3; ++i) {
    EXPECT_FALSE(after(900, 0));
    EXPECT_EQ(kept_of_hundred(1), Shedder::kHostShare);
  }
  EXPECT_FALSE(after(1000, 4000));
  EXPECT_EQ(kept_of_hundred(1), 100);
}

}  // namespace
}  // namespace kv
