#include "api/audit/syslog_socket.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <syslog.h>
#include <unistd.h>

#include <cerrno>
#include <ctime>

namespace kv::api {

SyslogSocket::SyslogSocket() {
  error_ = connect(SOCK_DGRAM);
  is_stream_ = error_ == EPROTOTYPE;
  if (is_stream_) error_ = connect(SOCK_STREAM);

  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  ::localtime_r(&now, &parts);
  char time[32];
  const std::string time_text(time, std::strftime(time, sizeof time, "%b %e %T", &parts));
  head_ =
      "<" + std::to_string(LOG_AUTHPRIV | LOG_INFO) + ">" + time_text + " kvd[" + std::to_string(::getpid()) + "]: ";
}

SyslogSocket::~SyslogSocket() {
  if (socket_ >= 0) ::close(socket_);
}

int SyslogSocket::connect(int type) {
  if (socket_ >= 0) ::close(socket_);
  socket_ = ::socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
  if (socket_ < 0) return errno;
  const timeval patience{.tv_sec = 2, .tv_usec = 0};
  if (::setsockopt(socket_, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience) != 0) return errno;
  const sockaddr_un address{AF_UNIX, _PATH_LOG};
  return ::connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 ? 0 : errno;
}

int SyslogSocket::send(std::string_view message) {
  if (error_ != 0) return error_;
  std::string bytes = head_;
  bytes += message;
  if (is_stream_) bytes += '\0';
  for (std::string_view rest = bytes; !rest.empty();) {
    const ssize_t sent = ::send(socket_, rest.data(), rest.size(), MSG_NOSIGNAL);
    if (sent < 0 && errno == EINTR) continue;
    if (sent < 0) return errno == EAGAIN ? ETIMEDOUT : errno;
    rest.remove_prefix(static_cast<size_t>(sent));
  }
  return 0;
}

}  // namespace kv::api
