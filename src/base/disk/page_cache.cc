#include "base/disk/page_cache.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <random>
#include <utility>

#include "base/system/thread.h"

namespace kv {
namespace {

// Returns how many bytes it has tried.
uint64_t warm_file(int fd, uint64_t max_bytes, const std::stop_token& stop) {
  constexpr off_t kStepBytes = 128 << 10;  // the kernel may cut a longer advice short
  struct stat file {};
  if (::fstat(fd, &file) != 0) return 0;
  const auto end = static_cast<off_t>(std::min(static_cast<uint64_t>(file.st_size), max_bytes));
  std::minstd_rand random(std::random_device{}());
  for (off_t at = 0; at < end && !stop.stop_requested(); at += kStepBytes) {
    // Reading cached pages would make them active, and so count as the memory that a container needs. So only one byte
    // is read, to wait for the step. A fixed one might still be cached from the last start.
    const off_t bytes = std::min(kStepBytes, end - at);
    (void)::posix_fadvise(fd, at, bytes, POSIX_FADV_WILLNEED);
    if (char byte = 0; ::pread(fd, &byte, 1, at + static_cast<off_t>(random()) % bytes) < 0) break;
  }
  return static_cast<uint64_t>(end);
}

}  // namespace

std::jthread warm_page_cache(std::vector<std::string> paths, uint64_t max_bytes) {
  return std::jthread([paths = std::move(paths), left = max_bytes](const std::stop_token& stop) mutable {
    name_this_thread("kvd-warm");
    for (const std::string& path : paths) {
      if (left == 0 || stop.stop_requested()) return;
      const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
      if (fd < 0) continue;
      left -= warm_file(fd, left, stop);
      ::close(fd);
    }
  });
}

}  // namespace kv
