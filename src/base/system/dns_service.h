// SRV records (RFC 2782) and host names, by which the members and the clients of a cluster find it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace kv {

struct SrvRecord {
  uint16_t priority = 0;
  uint16_t weight = 0;
  uint16_t port = 0;
  std::string host{};

  bool operator==(const SrvRecord&) const = default;
};

// The SRV records of an answer, by priority and then by weight, the heaviest first. InvalidArgument for bytes that are
// not a valid answer. Records whose target is not a host name, or whose port is 0, are left out.
Result<std::vector<SrvRecord>> srv_records(std::span<const unsigned char> answer);

// Whether `host` is `domain` or below it. DNS is not authenticated, so TLS proves nothing about any other host that a
// record names.
bool is_in_domain(std::string_view host, std::string_view domain);

// Asks the system's name servers for records like "_etcd-server._tcp.example.com". Empty when the name doesn't exist or
// no name server answers. Blocks.
std::vector<SrvRecord> look_up_srv(const std::string& name);

// Whether two hosts, each a name or an address, are equal or have an address in common. Blocks if their texts differ.
bool is_same_host(const std::string& one, const std::string& other);
// Whether two URLs have the same scheme, port and addresses. etcd resolves peer URLs too. One address in common is not
// enough: a name with several may stand for several members. Blocks if their hosts differ.
bool is_same_url(const std::string& one, const std::string& other);

}  // namespace kv
