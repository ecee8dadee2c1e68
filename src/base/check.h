// Assertions for programming errors. They stay on in release builds: a member that has lost track of its own state must
// stop, not continue (docs/design.md, "Safety").
#pragma once

#include <poll.h>

#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>

namespace kv {

// Waits up to a second until standard error can take a line. A process that must end does not wait for a stuck reader.
inline bool stderr_has_room() {
  pollfd error{.fd = ::fileno(stderr), .events = POLLOUT, .revents = 0};
  return ::poll(&error, 1, 1000) != 0;
}

[[noreturn]] inline void check_failed(const char* file, int line, const char* condition, std::string_view why) {
  if (stderr_has_room()) {
    std::fprintf(stderr, "%s:%d: check failed: %s: %.*s\n", file, line, condition, static_cast<int>(why.size()),
                 why.data());
    std::fflush(stderr);
  }
  std::abort();
}

}  // namespace kv

// KV_CHECK(condition, why): aborts with the place, the condition and `why`, which is evaluated only then.
#define KV_CHECK(condition, why)                                                       \
  do {                                                                                 \
    if (!(condition)) [[unlikely]]                                                     \
      ::kv::check_failed(__FILE__, __LINE__, #condition, std::string_view(std::string(why))); \
  } while (false)
