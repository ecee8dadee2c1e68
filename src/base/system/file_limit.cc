#include "base/system/file_limit.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>

namespace kv {
namespace {

constexpr size_t kUnlimited = 1 << 20;

size_t shown(rlim_t limit) { return limit == RLIM_INFINITY ? kUnlimited : std::min<size_t>(limit, kUnlimited); }

}  // namespace

bool reserve_standard_descriptors() {
  for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; ++fd) {
    if (::fcntl(fd, F_GETFD) < 0 && ::open("/dev/null", O_RDWR) != fd) return false;
  }
  return true;
}

size_t raise_file_limit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur < limit.rlim_max) {
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit);  // the limit in force is read below
  }
  return file_limit();
}

size_t file_limit() {
  rlimit limit{};
  return getrlimit(RLIMIT_NOFILE, &limit) == 0 ? shown(limit.rlim_cur) : 1024;
}

size_t files_kept_from_clients() { return std::min<size_t>(file_limit() / 3, 2048); }

size_t files_for_waiting() { return file_limit() / 16; }

size_t files_for_closed() { return std::min<size_t>(file_limit() / 64, 4096); }

}  // namespace kv
