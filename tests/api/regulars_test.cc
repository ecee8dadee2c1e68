#include "api/net/io/regulars.h"

#include <gtest/gtest.h>

namespace kv::api {
namespace {

class RegularHosts : public testing::Test {
 protected:
  static constexpr Origin kEarly{.network = 1, .host = 1}, kLate{.network = 2, .host = 1};

  void stay_calm(int64_t ms) {
    for (const int64_t end_ms = now_ms_ + ms; now_ms_ < end_ms;) regulars_.look(/*is_calm=*/true, now_ms_ += 250);
  }

  Regulars regulars_;
  int64_t now_ms_ = 0;
};

TEST_F(RegularHosts, The_first_hosts_of_a_flood_do_not_count) {
  regulars_.saw(kEarly, now_ms_);
  stay_calm(2 * Regulars::kPeriodMs);
  regulars_.saw(kLate, now_ms_);
  stay_calm(Regulars::kPeriodMs);
  regulars_.look(/*is_calm=*/false, now_ms_);
  stay_calm(60'000);
  EXPECT_TRUE(regulars_.contains(kEarly));
  EXPECT_FALSE(regulars_.contains(kLate));
}

TEST_F(RegularHosts, Nor_do_those_that_come_soon_after_trouble) {
  regulars_.look(/*is_calm=*/false, now_ms_);
  stay_calm(Regulars::kWaryMs / 2);
  regulars_.saw(kEarly, now_ms_);
  stay_calm(Regulars::kWaryMs / 2);
  regulars_.saw(kLate, now_ms_);
  stay_calm(2 * Regulars::kPeriodMs);
  EXPECT_FALSE(regulars_.contains(kEarly));
  EXPECT_TRUE(regulars_.contains(kLate));
}

TEST_F(RegularHosts, Thousands_cannot_be_introduced_at_once) {
  for (uint64_t network = 0; network < 3000; ++network) regulars_.saw({network, 1}, now_ms_);
  stay_calm(60'000);
  size_t counted = 0;
  for (uint64_t network = 0; network < 3000; ++network) counted += regulars_.contains({network, 1});
  EXPECT_EQ(counted, Regulars::kNewInPeriod);
}

}  // namespace
}  // namespace kv::api
