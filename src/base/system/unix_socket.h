// What a listener on a Unix socket must guard against.
#pragma once

#include <sys/socket.h>

namespace kv {

// Keeps the clients of `listener` from passing descriptors. The thread that reads or closes a connection closes those
// too, and a socket that lingers holds it up for as long as the client likes. False before Linux 6.16.
inline bool refuse_descriptors(int listener) {
  constexpr int kPassRights = 83;  // SO_PASSRIGHTS; accepted sockets inherit it
  const int off = 0;
  return ::setsockopt(listener, SOL_SOCKET, kPassRights, &off, sizeof off) == 0;
}

}  // namespace kv
