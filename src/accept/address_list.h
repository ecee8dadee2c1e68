// Addresses and networks that an operator has named in a flag.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "accept/ip_address.h"
#include "base/status.h"

namespace kv {

// Does not change, so any thread may use it.
class AddressList {
 public:
  struct Network {
    IpAddress address;
    size_t bits;  // of the prefix; IPv4 counts as mapped to IPv6
  };

  // Each entry is an address or a network: "192.0.2.1", "10.1.0.0/24", "2001:db8::/64". InvalidArgument for
  // anything else, and for a network of IPv6 that is wider than all of IPv4 and includes it, except "::/0".
  static Result<AddressList> parse(const std::vector<std::string>& entries);

  const std::vector<Network>& networks() const { return networks_; }
  bool empty() const { return networks_.empty(); }
  // Looks at each entry. A Unix socket has no address, and is in no list.
  bool contains(const std::optional<IpAddress>& address) const;

 private:
  std::vector<Network> networks_;
};

}  // namespace kv
