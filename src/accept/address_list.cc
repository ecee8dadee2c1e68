#include "accept/address_list.h"

#include <absl/strings/numbers.h>

#include <algorithm>

namespace kv {
namespace {

constexpr size_t kAddressBits = 128;
constexpr size_t kIpv4Bits = 32;

bool have_same_prefix(const IpAddress& a, const IpAddress& b, size_t bits) {
  const size_t whole = bits / 8;
  return std::equal(a.bytes.begin(), a.bytes.begin() + whole, b.bytes.begin()) &&
         (bits % 8 == 0 || (a.bytes[whole] ^ b.bytes[whole]) >> (8 - bits % 8) == 0);
}

}  // namespace

Result<AddressList> AddressList::parse(const std::vector<std::string>& entries) {
  AddressList list;
  for (const std::string& entry : entries) {
    const size_t slash = entry.find('/');
    const auto address = IpAddress::of_host(entry.substr(0, slash));
    const size_t all_bits = entry.find(':') == std::string::npos ? kIpv4Bits : kAddressBits;
    size_t bits = all_bits;
    if (!address || (slash != std::string::npos && !absl::SimpleAtoi(entry.substr(slash + 1), &bits)) ||
        bits > all_bits)
      return invalid_argument("\"" + entry + "\" is no address or network, such as 192.0.2.1 or 10.1.0.0/24");
    const Network network{*address, kAddressBits - all_bits + bits};
    // IPv4 is mapped to IPv6, so "::1/64" would name all hosts of IPv4 too. Only "::/0" is meant that way.
    if (network.bits > 0 && network.bits < kAddressBits - kIpv4Bits &&
        have_same_prefix(network.address, *IpAddress::of_host("0.0.0.0"), network.bits))
      return invalid_argument("\"" + entry + "\" includes all addresses of IPv4: give a longer prefix");
    list.networks_.push_back(network);
  }
  return list;
}

bool AddressList::contains(const std::optional<IpAddress>& address) const {
  return address && std::ranges::any_of(networks_, [&address](const Network& one) {
           return have_same_prefix(one.address, *address, one.bits);
         });
}

}  // namespace kv
