// The endpoints of a cluster from DNS (--discovery-srv): SRV records _etcd-client-ssl._tcp.DOMAIN for those with TLS
// and _etcd-client._tcp.DOMAIN for those without, as etcd's clients look them up.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "base/system/dns_service.h"

namespace kv::kvctl {

// "_etcd-client-ssl-NAME._tcp.DOMAIN"; without a name, no "-NAME".
std::string srv_name(bool tls, const std::string& service_name, const std::string& domain);

// https:// endpoints first, then, unless `only_tls`, http:// ones. With `only_tls`, hosts outside `domain` are left
// out. Unavailable if no endpoint is found.
Result<std::vector<std::string>> discover_endpoints(const std::string& domain, const std::string& service_name,
                                                    bool only_tls);

}  // namespace kv::kvctl
