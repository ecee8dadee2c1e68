#include "server/leases/lease_shares.h"

#include <gtest/gtest.h>

#include <set>
#include <vector>

namespace kv::server {
namespace {

class LeaseSharesTest : public ::testing::Test {
 protected:
  static constexpr size_t kMax = 6400, kShare = kMax / LeaseShares::kShares;

  std::shared_ptr<void> admit(const std::string& user) {
    return shares_->admit(user, ++id_, {leases_.size(), kMax, [this](int64_t id) { return leases_.contains(id); }});
  }
  // One after the other, until it is refused.
  size_t grant_all(const std::string& user) {
    const size_t before = leases_.size();
    while (leases_.size() < kMax && admit(user)) leases_.insert(id_);
    return leases_.size() - before;
  }

  const std::shared_ptr<LeaseShares> shares_ = std::make_shared<LeaseShares>();
  std::set<int64_t> leases_;
  int64_t id_ = 0;
};

TEST_F(LeaseSharesTest, The_last_quarter_is_shared_out) {
  EXPECT_EQ(grant_all("a"), kMax / 4 * 3 + kShare);
  EXPECT_EQ(grant_all("b"), kShare);
  EXPECT_EQ(grant_all("a"), 0U);
}

TEST_F(LeaseSharesTest, A_lease_that_has_ended_no_longer_counts) {
  grant_all("a");
  for (size_t i = 0; i < 10 * kShare; ++i) {
    ASSERT_TRUE(admit("b")) << i;
    leases_.erase(id_ - 1);
    leases_.insert(id_);
  }
}

TEST_F(LeaseSharesTest, A_burst_counts_before_it_is_applied) {
  std::vector<std::shared_ptr<void>> under_way;
  while (auto grant = under_way.size() < kMax ? admit("a") : nullptr) under_way.push_back(std::move(grant));
  EXPECT_EQ(under_way.size(), kMax / 4 + kShare);
  EXPECT_TRUE(admit("b"));
}

}  // namespace
}  // namespace kv::server
