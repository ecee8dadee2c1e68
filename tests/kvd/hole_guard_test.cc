// When clients must give way because of the allocator's holes.
#include "hole_guard.h"

#include <gtest/gtest.h>

namespace kvd {
namespace {

class HoleGuardTest : public testing::Test {
 protected:
  // All in MiB. 0: no limit.
  double limit(size_t process, size_t holes, size_t clients, int64_t later_ms = 500) {
    const auto bytes = guard_.limit({process << 20, holes << 20, clients << 20}, now_ms_ += later_ms);
    return static_cast<double>(bytes.value_or(0)) / (1 << 20);
  }

  HoleGuard guard_{128 << 20};
  int64_t now_ms_ = 0;
};

TEST_F(HoleGuardTest, Holes_within_the_budget_and_an_excess_without_holes_limit_no_client) {
  EXPECT_EQ(limit(110, 80, 20), 0);
  EXPECT_EQ(limit(300, 30, 20), 0);
}

TEST_F(HoleGuardTest, The_limit_is_halved_until_the_pages_are_free) {
  EXPECT_EQ(limit(200, 130, 20), 10);
  EXPECT_EQ(limit(200, 130, 10, 100), 10) << "the connections need time to close";
  EXPECT_EQ(limit(170, 110, 10), 5);
  EXPECT_EQ(limit(120, 60, 5, 10), 0);
}

TEST_F(HoleGuardTest, Holes_that_are_not_of_clients_are_left_alone_until_they_grow) {
  EXPECT_EQ(limit(200, 130, 2), 1);
  EXPECT_EQ(limit(200, 130, 2), 0.5);
  EXPECT_EQ(limit(200, 130, 2), 0);
  EXPECT_EQ(limit(210, 140, 20), 0);
  EXPECT_EQ(limit(220, 150, 20), 10);
  EXPECT_EQ(limit(100, 10, 20), 0);
  EXPECT_EQ(limit(200, 130, 20), 10) << "the old ones were gone";
}

}  // namespace
}  // namespace kvd
