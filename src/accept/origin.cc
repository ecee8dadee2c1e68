#include "accept/origin.h"

#include <netinet/in.h>

#include <cstring>

#include "base/keyed_hash.h"

namespace kv {
namespace {

constexpr uint64_t kIpv4Loopback = 127;
constexpr uint64_t kIpv6Mapped = 0xffff;  // the 32 bits before an IPv4 address that is written as an IPv6 one

uint64_t big_endian(const uint8_t* bytes) {
  uint64_t value = 0;
  for (int i = 0; i < 8; ++i) value = value << 8 | bytes[i];
  return value;
}

// No network of IPv6 has such a number: the addresses from ::/40 on are reserved.
Origin origin_of_ipv4(uint32_t address) { return {uint64_t{1} << 24 | address >> 8, address & 0xff}; }

}  // namespace

bool Origin::is_loopback() const { return network >> 16 == (uint64_t{1} << 8 | kIpv4Loopback) || is_localhost(); }

bool Origin::is_localhost() const { return *this == origin_of_ipv4(INADDR_LOOPBACK) || *this == Origin{0, 1}; }

Origin origin_of_user(uint64_t user, const Origin& origin) {
  if (user == 0) return origin;
  constexpr uint64_t kMulticast = uint64_t{0xff} << 56;  // no connection comes from there
  return {kMulticast | keyed_hash(user) << 16 | (keyed_hash(origin.network) & 0xffff), origin.host};
}

Origin origin_of(const sockaddr& address) {
  if (address.sa_family == AF_INET) {
    sockaddr_in v4{};
    std::memcpy(&v4, &address, sizeof v4);
    return origin_of_ipv4(ntohl(v4.sin_addr.s_addr));
  }
  if (address.sa_family != AF_INET6) return {};
  sockaddr_in6 v6{};
  std::memcpy(&v6, &address, sizeof v6);
  const Origin origin{big_endian(v6.sin6_addr.s6_addr), big_endian(v6.sin6_addr.s6_addr + 8)};
  const bool mapped = origin.network == 0 && origin.host >> 32 == kIpv6Mapped;
  return mapped ? origin_of_ipv4(static_cast<uint32_t>(origin.host)) : origin;
}

}  // namespace kv
