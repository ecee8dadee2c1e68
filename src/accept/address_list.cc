#include "accept/address_list.h"

#include <absl/strings/numbers.h>

#include <algorithm>

namespace kv {
namespace {

constexpr size_t kAddressBits = 128;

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
    const size_t all_bits = entry.find(':') == std::string::npos ? 32 : kAddressBits;
    size_t bits = all_bits;
    if (!address || (slash != std::string::npos && !absl::SimpleAtoi(entry.substr(slash + 1), &bits)) ||
        bits > all_bits)
      return invalid_argument("\"" + entry + "\" is no address or network, such as 192.0.2.1 or 10.1.0.0/24");
    list.networks_.push_back({*address, kAddressBits - all_bits + bits});
  }
  return list;
}

bool AddressList::contains(const std::optional<IpAddress>& address) const {
  return address && std::ranges::any_of(networks_, [&address](const Network& one) {
           return have_same_prefix(one.address, *address, one.bits);
         });
}

}  // namespace kv
