// Where a connection comes from: its network, which is an IPv4 /24 or an IPv6 /64, and the host in it.
#pragma once

#include <sys/socket.h>

#include <cstdint>

namespace kv {

struct Origin {
  uint64_t network = 0;
  uint64_t host = 0;

  bool operator==(const Origin&) const = default;
  bool is_loopback() const;
  // 127.0.0.1 or ::1, where the connections of this machine come from unless they choose an address.
  bool is_localhost() const;
  // A Unix socket, which only this machine can reach.
  bool is_unix() const { return *this == Origin(); }
  bool is_local() const { return is_localhost() || is_unix(); }
};

// The site of a network: its IPv6 /48, which one customer gets with 65,536 networks. 0 for IPv4.
inline uint64_t site_of(uint64_t network) { return network >> 32 == 0 ? 0 : network >> 16; }

// The origin under which a connection takes its turns. All networks of a user form one site, whatever their addresses
// are; rarely two of them count as one network. `user` is a hash of the name, or 0 for none, which changes nothing.
Origin origin_of_user(uint64_t user, const Origin& origin);

// An IPv4 address has the same origin when it is written as an IPv6 address ("::ffff:192.0.2.1"). Of a Unix socket:
// Origin().
Origin origin_of(const sockaddr& address);

}  // namespace kv
