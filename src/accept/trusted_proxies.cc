#include "accept/trusted_proxies.h"

#include <absl/strings/ascii.h>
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

Result<TrustedProxies> TrustedProxies::parse(const std::vector<std::string>& entries) {
  TrustedProxies proxies;
  for (const std::string& entry : entries) {
    const size_t slash = entry.find('/');
    const auto address = IpAddress::of_host(entry.substr(0, slash));
    const size_t all_bits = entry.find(':') == std::string::npos ? 32 : kAddressBits;
    size_t bits = all_bits;
    if (!address || (slash != std::string::npos && !absl::SimpleAtoi(entry.substr(slash + 1), &bits)) ||
        bits > all_bits)
      return invalid_argument("\"" + entry + "\" is no address or network, such as 192.0.2.1 or 10.1.0.0/24");
    proxies.networks_.push_back({*address, kAddressBits - all_bits + bits});
  }
  return proxies;
}

bool TrustedProxies::contains(const IpAddress& address) const {
  return std::ranges::any_of(
      networks_, [&address](const Network& one) { return have_same_prefix(one.address, address, one.bits); });
}

IpAddress TrustedProxies::client_behind(const IpAddress& proxy, const std::optional<IpAddress>& named) {
  if (!named || named->origin().is_unix()) return proxy;  // "::" has the origin of a Unix socket
  return named->origin().is_loopback() && !proxy.origin().is_loopback() ? proxy : *named;
}

std::optional<IpAddress> TrustedProxies::forwarded_client(const std::string& peer, const Headers& headers) const {
  const auto last =
      std::find_if(headers.rbegin(), headers.rend(), [](const auto& one) { return one.first == kHeader; });
  if (last == headers.rend()) return std::nullopt;
  const auto proxy = IpAddress::of_name(peer);
  if (!proxy || !contains(*proxy)) return std::nullopt;
  std::string named = last->second.substr(last->second.rfind(',') + 1);
  absl::StripAsciiWhitespace(&named);
  return client_behind(*proxy, IpAddress::of_name(named));
}

}  // namespace kv
