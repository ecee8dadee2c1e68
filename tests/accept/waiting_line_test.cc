#include "accept/waiting_line.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <netinet/in.h>

#include <cstdint>
#include <set>

namespace kv {
namespace {

constexpr size_t kRoom = 64;
constexpr uint32_t kCrowd = 200;
constexpr uint32_t kClient = 5000;

// A connection without a socket.
Accepted from_network(uint32_t network) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(10 << 24 | network << 8 | 1);
  return Accepted(-1, reinterpret_cast<const sockaddr&>(address));
}

class WaitingLineTest : public ::testing::Test {
 protected:
  void come(uint32_t network) { line_.add(from_network(network), now_); }
  // Ten come for each one that is taken.
  void flood(uint32_t arrivals) {
    for (uint32_t i = 1; i <= arrivals; ++i) {
      come(next_++ % kCrowd);
      if (i % 10 == 0) taken_.insert(line_.take_next().origin().network);
    }
  }
  bool was_taken(uint32_t network) const { return taken_.contains(from_network(network).origin().network); }

  WaitingLine line_{kRoom};
  WaitingLine::Time now_ = std::chrono::steady_clock::now();
  uint32_t next_ = 0;
  std::set<uint64_t> taken_;
};

TEST_F(WaitingLineTest, A_network_that_comes_rarely_passes_a_crowd) {
  flood(5 * kCrowd);
  for (int attempt = 0; attempt < 3; ++attempt) {
    taken_.clear();
    come(kClient);
    flood(20);
    EXPECT_TRUE(was_taken(kClient));
  }
}

TEST_F(WaitingLineTest, It_also_passes_a_few_sites_that_never_repeat_a_network) {
  for (uint32_t i = 1; i <= 2020; ++i) {
    sockaddr_in6 address{};
    address.sin6_family = AF_INET6;
    address.sin6_addr.s6_addr32[0] = htonl(0x20010db8);
    address.sin6_addr.s6_addr32[1] = htonl(i % 3 << 16 | i);
    line_.add(Accepted(-1, reinterpret_cast<const sockaddr&>(address)), now_);
    if (i % 10 == 0) taken_.insert(line_.take_next().origin().network);
    if (i == 2000) come(kClient);
  }
  EXPECT_TRUE(was_taken(kClient));
}

TEST_F(WaitingLineTest, New_networks_get_only_every_second_turn) {
  flood(kCrowd);
  const uint64_t first_new = from_network(kClient).origin().network;
  int of_others = 0;
  for (uint32_t i = 0; i < 20; ++i) {
    come(kClient + i);
    of_others += line_.take_next().origin().network < first_new;
  }
  EXPECT_EQ(of_others, 10);
}

TEST_F(WaitingLineTest, An_old_crowd_is_forgotten) {
  flood(kCrowd);
  for (int i = 0; i < 100; ++i) come(kClient);
  while (!line_.empty()) line_.take_next();
  now_ += 2 * WaitingLine::kCrowdGone;
  flood(3 * kCrowd);
  taken_.clear();
  come(kClient);
  flood(20);
  EXPECT_TRUE(was_taken(kClient));
}

TEST_F(WaitingLineTest, It_loses_nothing_while_it_has_room_and_keeps_its_limit) {
  for (uint32_t network = 0; network < kRoom; ++network) EXPECT_TRUE(line_.add(from_network(network), now_));
  while (!line_.empty()) taken_.insert(line_.take_next().origin().network);
  EXPECT_EQ(taken_.size(), kRoom);
  flood(10 * kCrowd);
  EXPECT_LE(line_.size(), kRoom);
}

}  // namespace
}  // namespace kv
