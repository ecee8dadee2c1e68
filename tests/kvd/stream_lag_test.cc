#include "proxy/stream_lag.h"

#include <gtest/gtest.h>

namespace kv::proxy {
namespace {

using Payer = WatchShares::Payer;
constexpr Payer kHeavy{1, 1, 1};

// Returns whether the last of them gets the blame.
bool count(StreamLag& lag, const Payer& payer, int responses, int64_t revision = 10, size_t bytes = 100) {
  bool is_to_blame = false;
  for (int i = 0; i < responses; ++i) is_to_blame = lag.count(payer, revision, bytes);
  return is_to_blame;
}

// A busy stream, whose cluster was at revision 10 a period ago.
StreamLag busy() {
  StreamLag lag;
  EXPECT_FALSE(count(lag, kHeavy, 1000));
  EXPECT_TRUE(lag.next_period());
  lag.heard(10);
  EXPECT_FALSE(count(lag, kHeavy, 1000));
  EXPECT_TRUE(lag.next_period());
  return lag;
}

TEST(StreamLag, A_stream_that_keeps_up_blames_no_one) {
  StreamLag lag = busy();
  EXPECT_FALSE(count(lag, kHeavy, 100'000, 11));
}

TEST(StreamLag, The_heavy_are_to_blame_but_not_their_neighbours) {
  StreamLag lag = busy();
  EXPECT_TRUE(count(lag, kHeavy, 1000));
  for (const Payer& light : {Payer{2, 2, 2}, Payer{1, 2, 2}, Payer{1, 1, 2}}) EXPECT_FALSE(count(lag, light, 400));
  EXPECT_TRUE(count(lag, {3, 3, 3}, 1000));
}

TEST(StreamLag, Many_light_streams_of_one_host_are_heavy) {
  StreamLag lag = busy();
  for (uint64_t stream = 0; stream < 1000; ++stream) count(lag, {1, 1, stream}, 1);
  EXPECT_TRUE(count(lag, {1, 1, 1000}, 1));
  EXPECT_FALSE(count(lag, {1, 2, 1001}, 1));
}

TEST(StreamLag, Long_responses_weigh_more) {
  StreamLag lag = busy();
  EXPECT_FALSE(count(lag, {2, 2, 2}, 100));
  EXPECT_TRUE(count(lag, kHeavy, 5, 10, 1 << 20));
}

TEST(StreamLag, The_victims_are_not_blamed_when_the_culprit_has_left) {
  StreamLag lag = busy();
  EXPECT_TRUE(count(lag, kHeavy, 20'000));
  for (int period = 0; period < 10; ++period) {
    EXPECT_TRUE(lag.next_period());
    EXPECT_FALSE(count(lag, {2, 2, 2}, 150));
    EXPECT_FALSE(count(lag, {1, 1, 2}, 150));
  }
  for (int period = 0; period < 100; ++period) (void)lag.next_period();
  EXPECT_TRUE(lag.is_idle());
}

TEST(StreamLag, Many_hosts_with_few_events_are_not_blamed) {
  StreamLag lag = busy();
  for (uint64_t host = 0; host < 1000; ++host) EXPECT_FALSE(count(lag, {host, host, host}, 10));
}

TEST(StreamLag, A_quiet_period_ends_the_blame) {
  StreamLag lag = busy();
  EXPECT_FALSE(lag.next_period());
  EXPECT_FALSE(count(lag, kHeavy, 1000));
}

}  // namespace
}  // namespace kv::proxy
