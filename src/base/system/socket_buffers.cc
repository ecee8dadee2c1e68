#include "base/system/socket_buffers.h"

#include <fcntl.h>
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <cstring>

#include "base/system/machine_memory.h"

namespace kv {
namespace {

constexpr size_t kTimeWaitBytes = 300;  // measured

std::array<uint32_t, SK_MEMINFO_VARS> memory_of(int socket) {
  std::array<uint32_t, SK_MEMINFO_VARS> info{};
  socklen_t size = sizeof info;
  (void)::getsockopt(socket, SOL_SOCKET, SO_MEMINFO, info.data(), &size);
  return info;
}

tcp_info tcp_info_of(int socket) {
  tcp_info info{};
  socklen_t size = sizeof info;
  (void)::getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size);
  return info;
}

}  // namespace

size_t buffered_bytes(int socket) {
  const auto info = memory_of(socket);
  const auto reserved = static_cast<int32_t>(info[SK_MEMINFO_FWD_ALLOC]);  // it can be negative for a moment
  return size_t{info[SK_MEMINFO_RMEM_ALLOC]} + info[SK_MEMINFO_WMEM_QUEUED] + info[SK_MEMINFO_BACKLOG] +
         static_cast<size_t>(std::max(reserved, 0));
}

bool would_keep_output(int socket) {
  if (memory_of(socket)[SK_MEMINFO_WMEM_QUEUED] == 0) return false;
  int unread = 0;
  return ::ioctl(socket, SIOCINQ, &unread) == 0 && unread == 0;
}

bool has_buffered_input(int socket) { return memory_of(socket)[SK_MEMINFO_RMEM_ALLOC] > 0; }

Traffic traffic_of(int socket) {
  const tcp_info info = tcp_info_of(socket);
  return {info.tcpi_bytes_acked, info.tcpi_bytes_received};
}

size_t output_bytes(int socket) {
  int bytes = 0;
  (void)::ioctl(socket, SIOCOUTQ, &bytes);
  return static_cast<size_t>(bytes);
}

int64_t unacknowledged_ms(int socket) {
  const tcp_info info = tcp_info_of(socket);
  return info.tcpi_retransmits > 0 ? info.tcpi_last_ack_recv : 0;
}

void limit_unsent(int socket, unsigned bytes) {
  (void)::setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
}

void limit_stall(int socket, unsigned ms) { (void)::setsockopt(socket, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, sizeof ms); }

// See connect(2): this address dissolves the association.
void reset_connection(int socket) {
  const sockaddr none{.sa_family = AF_UNSPEC, .sa_data = {}};
  (void)::connect(socket, &none, sizeof none);
}

std::optional<MachineTcp> machine_tcp() {
  static const int file = ::open("/proc/self/net/sockstat", O_RDONLY | O_CLOEXEC);
  char text[512] = {};
  const char* const line = ::pread(file, text, sizeof text - 1, 0) > 0 ? std::strstr(text, "TCP:") : nullptr;
  size_t orphans = 0, time_waits = 0, pages = 0;
  if (line == nullptr ||
      std::sscanf(line, "TCP: inuse %*u orphan %zu tw %zu alloc %*u mem %zu", &orphans, &time_waits, &pages) != 3)
    return std::nullopt;
  // Each core reports its pages only in steps (net.core.mem_pcpu_rsv).
  static const size_t unreported_bytes = static_cast<size_t>(::sysconf(_SC_NPROCESSORS_CONF)) << 20;
  return MachineTcp{pages * static_cast<size_t>(::sysconf(_SC_PAGESIZE)) + unreported_bytes,
                    orphans * kOrphanBytes + time_waits * kTimeWaitBytes};
}

size_t connections_within_memory() { return machine_memory() / 16 / kEmptySocketBytes; }

}  // namespace kv
