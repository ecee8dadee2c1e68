#include "accept/ip_address.h"

#include <absl/strings/numbers.h>
#include <arpa/inet.h>

#include <algorithm>
#include <cstring>

namespace kv {
namespace {

constexpr std::array<uint8_t, 16> kMappedIpv4 = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

template <typename Host>
std::string_view bytes_in(const Host& host) {
  return {reinterpret_cast<const char*>(&host), sizeof host};
}

}  // namespace

std::optional<IpAddress> IpAddress::of(const sockaddr& address) {
  if (address.sa_family == AF_INET) {
    sockaddr_in v4{};
    std::memcpy(&v4, &address, sizeof v4);
    return of_bytes(bytes_in(v4.sin_addr), ntohs(v4.sin_port));
  }
  if (address.sa_family != AF_INET6) return std::nullopt;
  sockaddr_in6 v6{};
  std::memcpy(&v6, &address, sizeof v6);
  return of_bytes(bytes_in(v6.sin6_addr), ntohs(v6.sin6_port));
}

IpAddress IpAddress::of_bytes(std::string_view host, uint16_t port) {
  IpAddress address{kMappedIpv4, port};
  std::copy_backward(host.begin(), host.end(), address.bytes.end());
  return address;
}

std::optional<IpAddress> IpAddress::of_host(std::string_view text) {
  if (text.size() >= INET6_ADDRSTRLEN || text.find('\0') != std::string_view::npos) return std::nullopt;
  const std::string host(text);
  if (in_addr v4{}; ::inet_pton(AF_INET, host.c_str(), &v4) == 1) return of_bytes(bytes_in(v4), 0);
  if (in6_addr v6{}; ::inet_pton(AF_INET6, host.c_str(), &v6) == 1) return of_bytes(bytes_in(v6), 0);
  return std::nullopt;
}

std::optional<IpAddress> IpAddress::of_name(std::string_view text) {
  // Without a zone, as in "[fe80::1%eth0]".
  const auto bare = [](std::string_view host) {
    if (!host.starts_with('[') || !host.ends_with(']')) return host;
    return host.substr(1, std::min(host.find('%'), host.size() - 1) - 1);
  };
  if (auto address = of_host(bare(text))) return address;
  const size_t colon = text.rfind(':');
  uint32_t port = 0;
  if (colon == std::string_view::npos || !absl::SimpleAtoi(std::string(text.substr(colon + 1)), &port))
    return std::nullopt;
  auto address = of_host(bare(text.substr(0, colon)));
  if (!address || port > UINT16_MAX) return std::nullopt;
  address->port = static_cast<uint16_t>(port);
  return address;
}

bool IpAddress::is_ipv4() const { return std::memcmp(bytes.data(), kMappedIpv4.data(), kIpv4At) == 0; }

Origin IpAddress::origin() const {
  sockaddr_in6 v6{};
  v6.sin6_family = AF_INET6;
  std::memcpy(&v6.sin6_addr, bytes.data(), bytes.size());
  return origin_of(reinterpret_cast<const sockaddr&>(v6));
}

std::string IpAddress::name() const {
  char text[INET6_ADDRSTRLEN];
  const std::string host = is_ipv4() ? std::string(::inet_ntop(AF_INET, &bytes[kIpv4At], text, sizeof text))
                                     : "[" + std::string(::inet_ntop(AF_INET6, bytes.data(), text, sizeof text)) + "]";
  return host + ":" + std::to_string(port);
}

}  // namespace kv
