// For preloaded libraries: the path of an open file. Include it in one source only.
//
// Root's kvctl works on detached mounts (base/privilege/reach.h), whose paths in /proc begin anew at "/". So this
// replaces open_tree(), to note which directory each of them stands for.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstring>

namespace kv::test {

using Path = std::array<char, 4096>;

struct DetachedMount {
  uint64_t id;
  Path path;
};
inline std::array<DetachedMount, 16> detached_mounts;
inline std::atomic<size_t> detached_count;

inline uint64_t mount_of(int fd) {
  struct statx found {};
  return ::syscall(SYS_statx, fd, "", AT_EMPTY_PATH, STATX_MNT_ID, &found) == 0 ? found.stx_mnt_id : 0;
}

// Empty if it is unknown.
inline Path real_path_of(int fd) {
  Path path{};
  for (size_t i = detached_count; i > 0 && path[0] == 0; --i)
    if (detached_mounts[i - 1].id == mount_of(fd)) path = detached_mounts[i - 1].path;
  const size_t size = std::strlen(path.data());
  char link[64];
  std::snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  if (::readlink(link, &path[size], path.size() - size - 1) == 1 && size > 0) path[size] = 0;  // the mount's own "/"
  return path;
}

}  // namespace kv::test

extern "C" int open_tree(int directory, const char* name, unsigned flags) {
  using namespace kv::test;
  const int tree = static_cast<int>(::syscall(SYS_open_tree, directory, name, flags));
  if (tree < 0) return tree;
  detached_mounts.at(detached_count) = {mount_of(tree), real_path_of(directory)};
  ++detached_count;
  return tree;
}
