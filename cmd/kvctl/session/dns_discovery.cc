#include "kvctl/session/dns_discovery.h"

namespace kv::kvctl {

std::string srv_name(bool tls, const std::string& service_name, const std::string& domain) {
  return std::string(tls ? "_etcd-client-ssl" : "_etcd-client") + (service_name.empty() ? "" : "-" + service_name) +
         "._tcp." + domain;
}

Result<std::vector<std::string>> discover_endpoints(const std::string& domain, const std::string& service_name,
                                                    bool only_tls) {
  std::vector<std::string> endpoints;
  for (const bool tls : {true, false}) {
    if (!tls && only_tls) break;
    for (const SrvRecord& record : look_up_srv(srv_name(tls, service_name, domain))) {
      if (only_tls && !is_in_domain(record.host, domain)) continue;
      endpoints.push_back((tls ? "https://" : "http://") + record.host + ":" + std::to_string(record.port));
    }
  }
  if (endpoints.empty()) {
    return Status(Code::kUnavailable, "no endpoints in the SRV records of " + srv_name(true, service_name, domain) +
                                          (only_tls ? " that name a host in that domain"
                                                    : " and " + srv_name(false, service_name, domain)));
  }
  return endpoints;
}

}  // namespace kv::kvctl
