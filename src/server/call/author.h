// How a caller is named to people: beside its changes, in the audit log and by `kvctl monitor`.
#pragma once

#include <string>
#include <string_view>

#include "server/call/call.h"

namespace kv::server {

// An address without its port.
inline std::string host_of(std::string_view peer) {
  std::string_view host = peer.substr(0, peer.rfind(':'));
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  return std::string(host);
}

// The user; without one, the name in the client's certificate as "CN=name"; without that, the address, without port.
inline std::string author_of(const CallContext& call, const store::Identity& who) {
  if (!who.user.empty()) return who.user;
  if (call.certificate_user && !call.certificate_user->empty()) return "CN=" + *call.certificate_user;
  if (call.by_member) return "kvd";
  return host_of(call.peer);
}
inline std::string author_of(const CallContext& call) { return author_of(call, call.identity); }

}  // namespace kv::server
