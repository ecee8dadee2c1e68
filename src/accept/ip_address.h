// An address of IPv4 or IPv6 with a port, as the headers of proxies name it.
#pragma once

#include <sys/socket.h>

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "accept/origin.h"

namespace kv {

struct IpAddress {
  static constexpr size_t kIpv4At = 12;  // in `bytes`

  std::array<uint8_t, 16> bytes{};  // IPv4 is mapped to IPv6, as in "::ffff:192.0.2.1"
  uint16_t port = 0;

  // nullopt for a Unix socket.
  static std::optional<IpAddress> of(const sockaddr& address);
  // `host`: 4 or 16 bytes in network order.
  static IpAddress of_bytes(std::string_view host, uint16_t port);
  // "192.0.2.1" or "2001:db8::1", without a port.
  static std::optional<IpAddress> of_host(std::string_view text);
  // The same, or what name() returns.
  static std::optional<IpAddress> of_name(std::string_view text);

  bool operator==(const IpAddress&) const = default;
  bool is_ipv4() const;
  Origin origin() const;
  // "192.0.2.1:51234" or "[2001:db8::1]:51234"
  std::string name() const;
};

}  // namespace kv
