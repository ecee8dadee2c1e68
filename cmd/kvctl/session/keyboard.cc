#include "kvctl/session/keyboard.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "base/check.h"

namespace kv::kvctl {

Keyboard::Keyboard() : wake_(::eventfd(0, EFD_CLOEXEC)) {
  KV_CHECK(wake_ >= 0, "no file descriptor for the keyboard");
  // A process in the background would be stopped for changing the terminal.
  is_terminal_ = ::tcgetattr(STDIN_FILENO, &before_) == 0 && ::tcgetpgrp(STDIN_FILENO) == ::getpgrp();
  if (!is_terminal_) return;
  termios single = before_;
  single.c_lflag &= ~static_cast<tcflag_t>(ECHO | ICANON);
  ::tcsetattr(STDIN_FILENO, TCSANOW, &single);
}

Keyboard::~Keyboard() {
  if (is_terminal_) ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &before_);
  ::close(wake_);
}

std::optional<char> Keyboard::next(std::chrono::steady_clock::time_point deadline, const std::stop_token& stop) {
  const std::stop_callback wakes(stop, [this] {
    const uint64_t one = 1;
    (void)!::write(wake_, &one, sizeof one);
  });
  while (!stop.stop_requested()) {
    if (!typed_.empty()) {
      const char key = typed_.front();
      typed_.erase(0, 1);
      return key;
    }
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now()).count();
    if (left <= 0) return std::nullopt;
    std::array<pollfd, 2> files{pollfd{wake_, POLLIN, 0}, pollfd{is_terminal_ ? STDIN_FILENO : -1, POLLIN, 0}};
    if (::poll(files.data(), files.size(), static_cast<int>(std::min<int64_t>(left, 60'000))) <= 0) continue;
    if (files[1].revents == 0) continue;
    char typed[16];
    const ssize_t n = ::read(STDIN_FILENO, typed, sizeof typed);
    if (n <= 0) is_terminal_ = false;  // it was closed
    constexpr char kEscape = '\x1b';   // begins what arrows send
    if (n > 0 && typed[0] != kEscape) typed_.assign(typed, static_cast<size_t>(n));
  }
  return std::nullopt;
}

// Only a shell with job control gives a command its own process group within the shell's session.
bool typed_at_a_prompt() { return ::getpgrp() == ::getpid() && ::getsid(0) != ::getpid(); }

}  // namespace kv::kvctl
