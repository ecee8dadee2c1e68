#include "service_manager.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cstddef>
#include <cstdlib>
#include <cstring>

namespace kvd {

void tell_service_manager(const std::string& state) {
  const char* const path = std::getenv("NOTIFY_SOCKET");
  sockaddr_un address{};
  if (path == nullptr || (path[0] != '/' && path[0] != '@') || std::strlen(path) >= sizeof address.sun_path) return;
  address.sun_family = AF_UNIX;
  std::strcpy(address.sun_path, path);
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + std::strlen(path));
  if (path[0] == '@') address.sun_path[0] = '\0';  // Linux's abstract names
  const int fd = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return;
  // Errors are ignored: the daemon also runs without a manager.
  (void)::sendto(fd, state.data(), state.size(), MSG_NOSIGNAL, reinterpret_cast<const sockaddr*>(&address), length);
  ::close(fd);
}

int64_t watchdog_interval_ms() {
  const char* const microseconds = std::getenv("WATCHDOG_USEC");
  const char* const process = std::getenv("WATCHDOG_PID");
  if (microseconds == nullptr || (process != nullptr && std::atol(process) != ::getpid())) return 0;
  const int64_t period_ms = std::atoll(microseconds) / 1000;
  return period_ms <= 0 ? 0 : std::max<int64_t>(1, period_ms / 2);
}

void be_ready_until(const sigset_t& stops) {
  tell_service_manager("READY=1");
  const int64_t ms = watchdog_interval_ms();
  const timespec interval{.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
  do {
    if (ms > 0) tell_service_manager("WATCHDOG=1");
  } while (sigtimedwait(&stops, nullptr, ms > 0 ? &interval : nullptr) < 0);
  tell_service_manager("STOPPING=1");
}

}  // namespace kvd
