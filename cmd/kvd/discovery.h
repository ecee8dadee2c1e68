// The first members of a cluster from DNS (--discovery-srv): SRV records _etcd-server-ssl._tcp.DOMAIN for https peer
// URLs and _etcd-server._tcp.DOMAIN for http ones, as etcd looks them up.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/system/dns_service.h"
#include "server/cluster/options.h"

namespace kvd {

// Sets initial_cluster from these records. This member is the one whose initial_advertise_peer_urls have the host and
// port of a record, or the same address; it then advertises what the record says, as the others know it by that.
// A record with this member's address and another scheme is left out. InvalidArgument when no record is for this
// member.
kv::Status take_members(std::span<const kv::SrvRecord> https, std::span<const kv::SrvRecord> http,
                        kv::server::MemberOptions* options);

// Does this with what DNS has. `service_name`: see --discovery-srv-name. Unavailable when there are no records.
kv::Status discover_members(const std::string& domain, const std::string& service_name,
                            kv::server::MemberOptions* options);

// The peer URLs in these records, for a process that is no member.
std::vector<std::string> discover_peer_urls(const std::string& domain, const std::string& service_name);

}  // namespace kvd
