#include "server/leases/lease_shares.h"

#include <gtest/gtest.h>

#include <set>
#include <vector>

namespace kv::server {
namespace {

class LeaseSharesTest : public ::testing::Test {
 protected:
  static constexpr size_t kMax = 6400, kShare = kMax / LeaseShares::kShares;

  std::unique_ptr<LeaseShares::Grant> admit(const std::string& user, bool replaces = false) {
    return shares_->admit(user, ++id_, {leases_.size(), kMax, [this](int64_t id) { return leases_.contains(id); }},
                          replaces);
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

TEST_F(LeaseSharesTest, Refreshes_go_on_when_the_share_is_full_and_free_none_of_it) {
  grant_all("a");
  for (size_t i = 0; i < 10 * kShare; ++i) {
    const auto grant = admit("a", /*replaces=*/true);
    ASSERT_TRUE(grant) << i;
    leases_.erase(std::prev(leases_.end(), kShare));
    leases_.insert(id_);
    grant->set_outcome(/*has_added=*/false);
  }
  EXPECT_EQ(grant_all("a"), 0U);
}

TEST_F(LeaseSharesTest, Those_that_replace_nothing_have_a_limit) {
  grant_all("a");
  const size_t before = leases_.size();
  while (leases_.size() < kMax && admit("a", /*replaces=*/true)) leases_.insert(id_);
  EXPECT_EQ(leases_.size() - before, kShare);
}

TEST_F(LeaseSharesTest, Also_if_each_of_them_is_refreshed) {
  grant_all("a");
  const size_t before = leases_.size();
  for (bool adds = true; leases_.size() < kMax; adds = !adds) {
    const auto grant = admit("a", /*replaces=*/true);
    if (!grant) break;
    if (!adds) leases_.erase(id_ - 1);
    leases_.insert(id_);
    grant->set_outcome(adds);
  }
  EXPECT_EQ(leases_.size() - before, kShare);
}

TEST_F(LeaseSharesTest, A_burst_counts_before_it_is_applied) {
  std::vector<std::unique_ptr<LeaseShares::Grant>> under_way;
  while (auto grant = under_way.size() < kMax ? admit("a") : nullptr) under_way.push_back(std::move(grant));
  EXPECT_EQ(under_way.size(), kMax / 4 + kShare);
  EXPECT_TRUE(admit("b"));
}

}  // namespace
}  // namespace kv::server
