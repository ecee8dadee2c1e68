#include "proxy/watch_shares.h"

#include <gtest/gtest.h>

namespace kv::proxy {
namespace {

TEST(WatchShares, The_newest_group_of_the_heaviest_stream_of_the_heaviest_host_gives_way) {
  WatchShares shares;
  shares.add({1, 1, 1}, 1, 300);
  shares.add({1, 2, 2}, 2, 150);
  shares.add({1, 2, 2}, 3, 100);
  shares.add({1, 2, 3}, 4, 100);
  shares.add({2, 1, 4}, 5, 100);
  EXPECT_EQ(shares.victim_for({2, 1, 4}), 3U);
  shares.remove({1, 2, 2}, 3, 100);
  EXPECT_EQ(shares.victim_for({2, 1, 4}), 1U);
}

TEST(WatchShares, Clients_of_similar_weight_leave_each_other_alone) {
  WatchShares shares;
  shares.add({1, 1, 1}, 1, 200);
  shares.add({2, 1, 2}, 2, 100);
  EXPECT_EQ(shares.victim_for({1, 1, 1}), std::nullopt);
  EXPECT_EQ(shares.victim_for({2, 1, 2}), std::nullopt);
}

TEST(WatchShares, A_light_stream_of_a_heavy_host_takes_only_from_that_host) {
  WatchShares shares;
  shares.add({1, 1, 1}, 1, 1000);
  shares.add({2, 1, 2}, 2, 600);
  shares.add({2, 1, 3}, 3, 10);
  EXPECT_EQ(shares.victim_for({2, 1, 3}), 2U);
}

TEST(WatchShares, Nothing_remains_of_a_removed_group) {
  WatchShares shares;
  shares.add({1, 1, 1}, 1, 1000);
  shares.remove({1, 1, 1}, 1, 1000);
  EXPECT_EQ(shares.victim_for({2, 1, 2}), std::nullopt);
}

}  // namespace
}  // namespace kv::proxy
