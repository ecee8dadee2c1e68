// `kvd gateway start`: a TCP proxy on a client's machine, as `etcd gateway start` is one. Programs there use one fixed
// address, and their connections go to the members in turn, past those that are down. It does not look into the
// connections, so TLS is between the program and the member.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/status.h"

namespace kvd {

// 15,000, or one for each 128 KiB of the machine or container.
size_t default_gateway_connections();

// Addresses are "host:port", or URLs.
struct GatewaySetup {
  std::vector<std::string> listen;
  int64_t retry_delay_ms = 0;  // how long a member that could not be reached is left out
  bool only_get = false;       // a connection carries one GET of plain HTTP/1, and nothing else
  bool names_clients = false;  // by the PROXY protocol; members must list the gateway in --trusted-proxies
  // Otherwise a member sees one host, so only the gateway can share connections fairly. It must be full before a member
  // is.
  size_t max_connections = default_gateway_connections();
  // By endpoint, as in SRV records; 0 if not named. One is dialled only if all with a lower number are down.
  std::map<std::string, uint16_t> priorities{};
};

// Names the members that new connections go to. Clients wait until the first call.
using SetEndpoints = std::function<void(const std::vector<std::string>&)>;

// Runs a gateway on another thread, until `work` returns.
kv::Status run_gateway_during(const GatewaySetup& setup, const std::function<void(const SetEndpoints&)>& work);

// `argv` begins with "gateway". Returns the process's exit code, after SIGTERM or SIGINT.
int run_gateway(int argc, const char* const* argv);

}  // namespace kvd
