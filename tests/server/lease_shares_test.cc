#include "server/leases/lease_shares.h"

#include <gtest/gtest.h>

#include <set>
#include <vector>

namespace kv::server {
namespace {

class LeaseSharesTest : public ::testing::Test {
 protected:
  static constexpr size_t kMax = 6400, kShare = kMax / LeaseShares::kShares;
  using Kind = LeaseEvent::Kind;

  std::unique_ptr<LeaseShares::Grant> admit(const std::string& user, bool replaces = false) {
    return shares_->admit(user, {leases_.size(), applied_index_, commit_index_, now_ms_}, replaces);
  }
  std::vector<std::unique_ptr<LeaseShares::Grant>> burst(const std::string& user) {
    std::vector<std::unique_ptr<LeaseShares::Grant>> under_way;
    while (auto grant = under_way.size() < kMax ? admit(user) : nullptr) under_way.push_back(std::move(grant));
    return under_way;
  }
  // The log grants a lease, whichever member has admitted it.
  void grant(const std::string& user, int64_t replaced = 0) {
    leases_.insert(++id_);
    news_.events.push_back({Kind::kGranted, {.id = id_}, LeaseEvent::number_of(user), replaced});
    if (replaced != 0) revoke(replaced);
  }
  void revoke(int64_t id) {
    if (leases_.erase(id) > 0) news_.events.push_back({Kind::kRevoked, {.id = id}});
  }
  void end_batch() { shares_->applied(std::exchange(news_, {}), leases_.size()); }
  // One after the other, until it is refused.
  size_t grant_all(const std::string& user, bool replaces = false) {
    const size_t before = leases_.size();
    for (; leases_.size() < kMax && admit(user, replaces); end_batch()) grant(user);
    return leases_.size() - before;
  }

  const std::shared_ptr<LeaseShares> shares_ = std::make_shared<LeaseShares>(kMax);
  std::set<int64_t> leases_;
  LeaseNews news_;
  int64_t id_ = 0;
  uint64_t applied_index_ = 1;
  uint64_t commit_index_ = 1;
  int64_t now_ms_ = 0;
};

TEST_F(LeaseSharesTest, The_last_quarter_is_shared_out) {
  EXPECT_EQ(grant_all("a"), kMax / 4 * 3 + kShare);
  EXPECT_EQ(grant_all("b"), kShare);
  EXPECT_EQ(grant_all("a"), 0U);
}

TEST_F(LeaseSharesTest, Grants_of_other_members_count_and_only_those_in_that_quarter) {
  while (leases_.size() < kMax / 4 * 3 + 10) grant("a");
  end_batch();
  EXPECT_EQ(grant_all("a"), kShare - 10);
}

TEST_F(LeaseSharesTest, A_lease_that_has_ended_no_longer_counts) {
  grant_all("a");
  for (size_t i = 0; i < 10 * kShare; ++i) {
    ASSERT_TRUE(admit("b")) << i;
    revoke(id_);
    grant("b");
    end_batch();
  }
}

TEST_F(LeaseSharesTest, Refreshes_go_on_when_the_share_is_full_and_free_none_of_it) {
  grant_all("a");
  for (size_t i = 0; i < 10 * kShare; ++i) {
    ASSERT_TRUE(admit("a", /*replaces=*/true)) << i;
    grant("a", *std::prev(leases_.end(), kShare));
    end_batch();
  }
  EXPECT_EQ(grant_all("a"), 0U);
}

TEST_F(LeaseSharesTest, A_refresh_keeps_the_charge_as_it_was) {
  grant_all("a");
  for (size_t i = 0; i < kMax; ++i) grant("b", *leases_.begin());
  end_batch();
  EXPECT_EQ(grant_all("a"), 0U);
  EXPECT_EQ(grant_all("b"), kShare);
}

TEST_F(LeaseSharesTest, Those_that_replace_nothing_have_a_limit) {
  grant_all("a");
  EXPECT_EQ(grant_all("a", /*replaces=*/true), kShare);
}

TEST_F(LeaseSharesTest, Also_if_each_of_them_is_refreshed) {
  grant_all("a");
  const size_t before = leases_.size();
  for (bool adds = true; leases_.size() < kMax && admit("a", /*replaces=*/true); adds = !adds) {
    grant("a", adds ? 0 : id_);
    end_batch();
  }
  EXPECT_EQ(leases_.size() - before, kShare);
}

TEST_F(LeaseSharesTest, A_burst_counts_before_it_is_applied) {
  const auto under_way = burst("a");
  EXPECT_EQ(under_way.size(), kMax / 4);
  EXPECT_TRUE(admit("b"));
}

TEST_F(LeaseSharesTest, A_member_that_lags_takes_only_a_share_of_it) {
  ASSERT_TRUE(admit("a"));
  commit_index_ = 9;
  now_ms_ += LeaseShares::kLagMs - 1;
  EXPECT_EQ(burst("a").size(), kMax / 4);
  ++now_ms_;
  EXPECT_EQ(burst("a").size(), kShare);
  applied_index_ = 9;
  commit_index_ = 10;
  EXPECT_EQ(burst("a").size(), kMax / 4);
}

TEST_F(LeaseSharesTest, Grants_that_have_timed_out_there_count_until_it_has_caught_up) {
  commit_index_ = 20;
  for (const auto& grant : burst("a")) grant->keep_until(9);
  applied_index_ = 8;
  EXPECT_FALSE(admit("a"));
  applied_index_ = 9;
  EXPECT_EQ(burst("a").size(), kShare);
}

}  // namespace
}  // namespace kv::server
