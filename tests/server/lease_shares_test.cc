#include "server/leases/lease_shares.h"

#include <gtest/gtest.h>

#include <set>

namespace kv::server {
namespace {

class LeaseSharesTest : public ::testing::Test {
 protected:
  static constexpr size_t kMax = 6400, kShare = kMax / LeaseShares::kShares;

  bool admit(const std::string& user) {
    return shares_.admit(user, ++id_, {leases_.size(), kMax, [this](int64_t id) { return leases_.contains(id); }},
                         now_ms_);
  }
  // One in a second, until it is refused.
  size_t grant_all(const std::string& user) {
    const size_t before = leases_.size();
    for (; leases_.size() < kMax && admit(user); now_ms_ += 1000) leases_.insert(id_);
    return leases_.size() - before;
  }

  LeaseShares shares_;
  std::set<int64_t> leases_;
  int64_t id_ = 0;
  int64_t now_ms_ = 0;
};

TEST_F(LeaseSharesTest, The_last_quarter_is_shared_out) {
  EXPECT_NEAR(static_cast<double>(grant_all("a")), kMax / 4 * 3 + kShare, 5);
  EXPECT_EQ(grant_all("b"), kShare);
  now_ms_ += 3'600'000;
  EXPECT_EQ(grant_all("a"), 0U);
}

TEST_F(LeaseSharesTest, A_lease_that_has_ended_no_longer_counts) {
  grant_all("a");
  for (size_t i = 0; i < 10 * kShare; ++i, now_ms_ += 1000) {
    ASSERT_TRUE(admit("b")) << i;
    leases_.erase(id_ - 1);
    leases_.insert(id_);
  }
}

TEST_F(LeaseSharesTest, A_burst_counts_before_it_is_applied) {
  size_t admitted = 0;
  while (admitted < kMax && admit("a")) ++admitted;
  EXPECT_EQ(admitted, kMax / 4 + kShare);
  EXPECT_TRUE(admit("b"));
}

}  // namespace
}  // namespace kv::server
