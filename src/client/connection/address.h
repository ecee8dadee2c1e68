// Parses an endpoint as users write it.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/connection/options.h"

namespace kv::client {

enum class Security : uint8_t {
  kPlain,       // http://
  kTls,         // https://, unixs:
  kAsOptioned,  // no scheme, unix: as TlsOptions say
};

struct Address {
  std::string target{};     // what gRPC dials: host:port or unix:path
  std::string authority{};  // the name in the certificate and in :authority; empty: gRPC's choice
  Security security = Security::kAsOptioned;
};

// "kvd-relay://NAME/AUTHORITY" is the abstract socket of a relay, which adds TLS (proxy/tls_relay.h).
inline constexpr std::string_view kRelayScheme = "kvd-relay://";

// Reads host:port, http://host:port, https://host:port (a path after it and a user before it are ignored), unix:path,
// unix://path, unix:///path and unixs: likewise. A host without a port is an error: etcd has no default port either.
Result<Address> parse_address(std::string_view endpoint);

bool uses_tls(const Address& address, const TlsOptions& tls);
// The TLS options for all endpoints. As in etcd, "https://a:2379,b:2379" asks for TLS with both.
TlsOptions tls_for_endpoints(const ClientOptions& options);
// Those of `names` that a client with these options may use. As in etcd, one whose first endpoint has TLS sends nothing
// in clear, whatever a member advertises later. InvalidArgument if none is left.
Result<std::vector<std::string>> usable_endpoints(const ClientOptions& options, std::vector<std::string> names);

}  // namespace kv::client
