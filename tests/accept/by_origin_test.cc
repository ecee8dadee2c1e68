#include "accept/by_origin.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>

#include <array>
#include <string>
#include <utility>
#include <vector>

#include "accept/recent_origins.h"

namespace kv {
namespace {

Origin origin_of_text(const std::string& address) {
  sockaddr_storage storage{};
  if (address.find(':') == std::string::npos) {
    auto& v4 = reinterpret_cast<sockaddr_in&>(storage);
    v4.sin_family = AF_INET;
    EXPECT_EQ(::inet_pton(AF_INET, address.c_str(), &v4.sin_addr), 1);
  } else {
    auto& v6 = reinterpret_cast<sockaddr_in6&>(storage);
    v6.sin6_family = AF_INET6;
    EXPECT_EQ(::inet_pton(AF_INET6, address.c_str(), &v6.sin6_addr), 1);
  }
  return origin_of(reinterpret_cast<const sockaddr&>(storage));
}

TEST(Origin, Networks_are_24_bits_of_IPv4_and_64_bits_of_IPv6) {
  const Origin one = origin_of_text("192.0.2.1");
  EXPECT_EQ(one.network, origin_of_text("192.0.2.255").network);
  EXPECT_NE(one.host, origin_of_text("192.0.2.255").host);
  EXPECT_NE(one.network, origin_of_text("192.0.3.1").network);
  EXPECT_EQ(one, origin_of_text("::ffff:192.0.2.1"));
  EXPECT_EQ(origin_of_text("2001:db8::1").network, origin_of_text("2001:db8::2:0:0:1").network);
  EXPECT_NE(origin_of_text("2001:db8::1").network, origin_of_text("2001:db8:0:1::1").network);
}

TEST(Origin, Loopback_is_known_in_both_families) {
  for (const char* address : {"127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"})
    EXPECT_TRUE(origin_of_text(address).is_loopback()) << address;
  for (const char* address : {"128.0.0.1", "126.255.255.255", "::2", "2001:db8::1", "0.0.0.1"})
    EXPECT_FALSE(origin_of_text(address).is_loopback()) << address;
}

TEST(Origin, Localhost_is_one_address_in_each_family) {
  for (const char* address : {"127.0.0.1", "::1", "::ffff:127.0.0.1"})
    EXPECT_TRUE(origin_of_text(address).is_localhost()) << address;
  for (const char* address : {"127.0.0.2", "127.0.1.1", "::2"})
    EXPECT_FALSE(origin_of_text(address).is_localhost()) << address;
}

TEST(RecentOrigins, What_is_seen_again_keeps_its_count_and_the_rest_is_forgotten) {
  RecentOrigins recent(4);
  const Origin regular{1, 1}, once{1, 2};
  recent.add(once);
  for (uint64_t round = 1; round <= 20; ++round) {
    EXPECT_EQ(recent.add(regular), round);
    EXPECT_EQ(recent.add({2, round}), 1U);
    EXPECT_TRUE(round > 3 || recent.contains(once));
  }
  EXPECT_FALSE(recent.contains(once));
}

std::vector<std::string> take_all(ByOrigin<std::string>& things) {
  std::vector<std::string> taken;
  while (!things.empty()) taken.push_back(things.take_next());
  return taken;
}

TEST(ByOrigin, Networks_take_turns_and_so_do_their_hosts) {
  ByOrigin<std::string> things;
  for (const char* name : {"a1", "a2", "a3"}) things.add({1, 1}, name);
  things.add({1, 2}, "b1");
  for (const char* name : {"c1", "c2"}) things.add({2, 1}, name);
  EXPECT_EQ(take_all(things), (std::vector<std::string>{"a1", "c1", "b1", "c2", "a2", "a3"}));
}

TEST(ByOrigin, Tells_how_many_come_before_a_new_host) {
  ByOrigin<std::string> things;
  EXPECT_EQ(things.ahead_of_new_host(1), 0U);
  for (const char* name : {"a1", "a2", "a3"}) things.add({1, 1}, name);
  things.add({1, 2}, "b1");
  for (const char* name : {"c1", "c2", "c3", "c4"}) things.add({2, 1}, name);
  EXPECT_EQ(things.ahead_of_new_host(3), 2U) << "one of each network";
  EXPECT_EQ(things.ahead_of_new_host(1), 5U) << "one of each host, and one of the other network before each turn";
}

TEST(ByOrigin, The_busiest_host_of_the_busiest_network_gives_way) {
  ByOrigin<std::string> things;
  EXPECT_FALSE(things.take_from_busier_than({1, 1}));
  for (const char* name : {"a1", "a2", "a3"}) things.add({1, 1}, name);
  things.add({1, 2}, "b1");
  for (const char* name : {"c1", "c2"}) things.add({2, 1}, name);
  EXPECT_EQ(things.take_from_busier_than({3, 1}), "a3");
  // Three of four are still of that network, and the newcomer is one of its hosts.
  EXPECT_EQ(things.take_from_busier_than({1, 3}), "a2");
  EXPECT_FALSE(things.take_from_busier_than({1, 1})) << "nobody has more than it would have";
  EXPECT_FALSE(things.take_from_busier_than({2, 1}));
  EXPECT_EQ(things.take_from_busier_than({3, 1}), "a1") << "the first of two networks that have the same";
  EXPECT_EQ(things.size(), 3U);
}

TEST(ByOrigin, Removed_things_leave_nothing_behind) {
  ByOrigin<int> things;
  std::vector<ByOrigin<int>::Place> places;
  for (int i = 0; i < 60; ++i)
    places.push_back(things.add({static_cast<uint64_t>(i % 4), static_cast<uint64_t>(i % 3)}, i));
  for (int i = 0; i < 60; i += 2) EXPECT_EQ(things.remove(places[static_cast<size_t>(i)]), i);
  EXPECT_EQ(things.size(), 30U);
  EXPECT_EQ(things.of({0, 0}), nullptr);
  ASSERT_NE(things.of({1, 1}), nullptr);
  EXPECT_EQ(things.of({1, 1})->size(), 5U);
  for (int i = 1; i < 60; i += 2) things.remove(places[static_cast<size_t>(i)]);
  EXPECT_TRUE(things.empty());
  EXPECT_EQ(things.busier_than({9, 9}), nullptr);
}

TEST(ByOrigin, A_site_with_most_items_gives_way_though_each_has_its_own_network) {
  const auto of_crowd = [](int network) { return origin_of_text("2001:db8:0:" + std::to_string(network) + "::1"); };
  const Origin honest = origin_of_text("2001:db8:1:5::1");
  ByOrigin<int> things;
  for (int i = 0; i < 10; ++i) things.add(honest, -1);
  for (int network = 0; network < 100; ++network) things.add(of_crowd(network), network);
  EXPECT_EQ(things.take_from_busier_than(of_crowd(100)), std::nullopt) << "nor does it take the places of others";
  EXPECT_EQ(things.take_from_busier_than(honest), 0);
  EXPECT_EQ(things.take_from_busier_than(origin_of_text("192.0.2.1")), 1);
  for (int i = 0; i < 30; ++i) things.add(honest, -1);
  EXPECT_EQ(things.take_from_busier_than(of_crowd(100)), -1) << "the crowd may be the honest ones";
}

// How many of the next 100 turns each of two kinds gets, if every item lines up again after its turn.
std::array<int, 2> turns_of(const std::array<std::vector<Origin>, 2>& kinds) {
  ByOrigin<std::pair<size_t, Origin>> things;
  for (const size_t kind : {0, 1})
    for (const Origin& origin : kinds[kind]) things.add(origin, {kind, origin});
  std::array<int, 2> turns{};
  for (int i = 0; i < 100; ++i) {
    const auto next = things.take_next();
    ++turns[next.first];
    things.add(next.second, next);
  }
  return turns;
}

std::vector<Origin> networks(int count, const std::string& before, const std::string& after) {
  std::vector<Origin> all;
  for (int i = 0; i < count; ++i) all.push_back(origin_of_text(before + std::to_string(i) + after));
  return all;
}

TEST(ByOrigin, A_site_with_thousands_of_networks_leaves_turns_to_others) {
  for (const char* other : {"2001:db8:1::1", "192.0.2.1"})
    EXPECT_GE(turns_of({networks(3000, "2001:db8:0:", "::1"), {origin_of_text(other)}})[1], 49) << other;
}

TEST(ByOrigin, A_site_of_honest_networks_keeps_half_of_its_share_beside_a_crowd) {
  EXPECT_GE(turns_of({networks(20, "10.0.", ".1"), networks(20, "2001:db8:0:", "::1")})[1], 20);
}

TEST(ByOrigin, The_networks_of_a_user_count_as_one_site) {
  std::vector<Origin> many = networks(250, "10.0.", ".1");
  for (Origin& origin : many) origin = origin_of_user(1, origin);
  EXPECT_GE(turns_of({many, {origin_of_user(2, origin_of_text("10.0.7.1"))}})[1], 49);
}

TEST(ByOrigin, A_spared_network_outlasts_a_crowd_unless_it_has_many_itself) {
  constexpr size_t kMany = 4;
  for (const size_t own : {kMany - 1, kMany}) {
    ByOrigin<int> things;
    for (size_t i = 0; i < own; ++i) things.add({1, 1}, -1);
    things.add({2, 1}, 2);
    things.spare_oldest(kMany, [](int item) { return item < 0; });
    EXPECT_EQ(things.oldest_or_own({3, 1}, kMany), own < kMany ? 2 : -1);
  }
}

TEST(ByOrigin, This_machine_gets_and_keeps_an_eighth_of_the_places_in_any_crowd) {
  const Origin local = origin_of_text("127.0.0.1");
  ByOrigin<int> things;
  for (int network = 0; network < 100; ++network)
    things.add(origin_of_text("10.0." + std::to_string(network) + ".1"), network);
  EXPECT_EQ(things.take_from_busier_than(origin_of_text("192.0.2.1")), std::nullopt);
  for (int network = 0; network < 12; ++network) {
    EXPECT_EQ(things.take_from_busier_than(local), network);
    things.add(local, -1);
  }
  EXPECT_EQ(things.take_from_busier_than(local), std::nullopt);
  EXPECT_EQ(things.take_from_busier_than(origin_of_text("192.0.2.1")), std::nullopt);
}

}  // namespace
}  // namespace kv
