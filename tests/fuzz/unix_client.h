// A connection to a server's Unix socket. Errors are ignored, since the server may close it at any time.
#pragma once

#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <string>
#include <string_view>

#include "base/check.h"

namespace kv::fuzz {

class UnixClient {
 public:
  explicit UnixClient(const std::string& path) : fd_(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
    path.copy(address.sun_path, sizeof address.sun_path - 1);
    KV_CHECK(::connect(fd_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0, "the port is open");
  }
  ~UnixClient() { ::close(fd_); }
  UnixClient(const UnixClient&) = delete;
  UnixClient& operator=(const UnixClient&) = delete;

  void send(std::string_view bytes) { (void)::send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL | MSG_DONTWAIT); }

  // Empty: nothing arrived in time, or the server has closed. -1 waits without a limit.
  std::string receive(int wait_ms) {
    pollfd readable{.fd = fd_, .events = POLLIN, .revents = 0};
    std::array<char, 16384> buffer;
    const ssize_t n = ::poll(&readable, 1, wait_ms) > 0 ? ::read(fd_, buffer.data(), buffer.size()) : 0;
    return {buffer.data(), n > 0 ? static_cast<size_t>(n) : 0};
  }

  // Waits until the server has read everything and has closed its side too.
  void finish() {
    ::shutdown(fd_, SHUT_WR);
    while (!receive(-1).empty()) {
    }
  }

 private:
  const int fd_;
};

}  // namespace kv::fuzz
