#include "base/system/file_limit.h"

#include <sys/resource.h>

#include <algorithm>

namespace kv {
namespace {

constexpr size_t kUnlimited = 1 << 20;

size_t shown(rlim_t limit) { return limit == RLIM_INFINITY ? kUnlimited : std::min<size_t>(limit, kUnlimited); }

}  // namespace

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

}  // namespace kv
