// The hosts that may say who their clients are (--trusted-proxies). Otherwise all clients of a proxy have one address,
// and share its limits. A proxy of TCP says it once for a connection (proxy_header.h). A proxy of HTTP or gRPC says it
// for each request, in X-Forwarded-For.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "accept/address_list.h"
#include "accept/ip_address.h"
#include "base/status.h"

namespace kv {

// Does not change, so any thread may use it.
class TrustedProxies {
 public:
  static constexpr std::string_view kHeader = "x-forwarded-for";
  using Headers = std::vector<std::pair<std::string, std::string>>;  // names in lower case

  // See AddressList::parse().
  static Result<TrustedProxies> parse(const std::vector<std::string>& entries);

  bool empty() const { return hosts_.empty(); }
  bool contains(const IpAddress& address) const { return hosts_.contains(address); }
  // Who a proxy's client is, given the address that the proxy has named. The loopback address of another machine says
  // no more than the proxy's own, and must not pass for that of this machine.
  static IpAddress client_behind(const IpAddress& proxy, const std::optional<IpAddress>& named);
  // Who has sent a request that came from `peer`; both as in IpAddress::name(). Only the last address in the header
  // counts, because the proxy's client may have written the others.
  std::string client_of(const std::string& peer, const Headers& headers) const {
    const auto client = empty() ? std::nullopt : forwarded_client(peer, headers);
    return client ? client->name() : peer;
  }
  // The same as an origin. Empty: it is that of the connection.
  std::optional<Origin> origin_of(const std::string& peer, const Headers& headers) const {
    const auto client = empty() ? std::nullopt : forwarded_client(peer, headers);
    return client ? std::optional(client->origin()) : std::nullopt;
  }

 private:
  std::optional<IpAddress> forwarded_client(const std::string& peer, const Headers& headers) const;

  AddressList hosts_;
};

}  // namespace kv
