#include "accept/trusted_proxies.h"

#include <absl/strings/ascii.h>

#include <algorithm>

namespace kv {

Result<TrustedProxies> TrustedProxies::parse(const std::vector<std::string>& entries) {
  auto hosts = AddressList::parse(entries);
  if (!hosts.ok()) return hosts.status();
  TrustedProxies proxies;
  proxies.hosts_ = *std::move(hosts);
  return proxies;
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
