#include "api/audit/syslog_socket.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <syslog.h>
#include <unistd.h>

#include <cerrno>
#include <ctime>
#include <utility>

namespace kv::api {
namespace {

std::string with_head(std::string_view message) {
  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  ::localtime_r(&now, &parts);
  char time[32];
  std::string bytes = "<" + std::to_string(LOG_AUTHPRIV | LOG_INFO) + ">";
  bytes.append(time, std::strftime(time, sizeof time, "%b %e %T", &parts));
  return bytes.append(" kvd[").append(std::to_string(::getpid())).append("]: ").append(message);
}

}  // namespace

int SyslogSocket::send(std::string_view message) {
  if (socket_ >= 0) {
    const int error = write(with_head(message));
    if (error == 0 || error == ETIMEDOUT) return error;
  }
  int error = connect(SOCK_DGRAM);
  if (error == EPROTOTYPE) error = connect(SOCK_STREAM);
  return error != 0 ? error : write(with_head(message));
}

int SyslogSocket::connect(int type) {
  const timeval patience{.tv_sec = 2, .tv_usec = 0};
  const sockaddr_un address{AF_UNIX, _PATH_LOG};
  is_stream_ = type == SOCK_STREAM;
  socket_ = ::socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
  if (socket_ >= 0 && ::setsockopt(socket_, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience) == 0 &&
      ::connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0)
    return 0;
  const int error = errno;
  close();
  return error;
}

int SyslogSocket::write(std::string bytes) {
  if (is_stream_) bytes += '\0';
  for (std::string_view rest = bytes; !rest.empty();) {
    const ssize_t sent = ::send(socket_, rest.data(), rest.size(), MSG_NOSIGNAL);
    if (sent >= 0) {
      rest.remove_prefix(static_cast<size_t>(sent));
    } else if (const int error = errno; error != EINTR) {
      close();
      return error == EAGAIN ? ETIMEDOUT : error;
    }
  }
  return 0;
}

void SyslogSocket::close() {
  if (socket_ >= 0) ::close(std::exchange(socket_, -1));
}

}  // namespace kv::api
