// Makes the kernel probe a quiet connection.
//
// A firewall or NAT forgets a connection after some minutes of silence. A watch on it then gets neither events nor an
// error. The probes also find a peer whose machine is gone. By default they would begin only after two hours.
#pragma once

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

namespace kv {

// Does nothing if `socket` is not one of TCP.
inline void keep_tcp_alive(int socket) {
  constexpr int kOn = 1, kEverySeconds = 30;  // as in etcd
  (void)::setsockopt(socket, IPPROTO_TCP, TCP_KEEPIDLE, &kEverySeconds, sizeof kEverySeconds);
  (void)::setsockopt(socket, IPPROTO_TCP, TCP_KEEPINTVL, &kEverySeconds, sizeof kEverySeconds);
  (void)::setsockopt(socket, SOL_SOCKET, SO_KEEPALIVE, &kOn, sizeof kOn);
}

}  // namespace kv
