#include "base/disk/disk_room.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

namespace kv {
namespace {

// What a free inode counts as, at least. A member's files are larger on average.
constexpr uint64_t kBytesPerInode = 256 << 10;

// Some network file systems always report that no inode is free.
bool has_run_out_of_inodes(const std::string& directory) {
  const int fd = ::open(directory.c_str(), O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
  if (fd >= 0) ::close(fd);
  return fd < 0 && errno == ENOSPC;
}

}  // namespace

std::optional<DiskRoom> disk_room(const std::string& directory) {
  struct statvfs found {};
  if (statvfs(directory.c_str(), &found) != 0) return std::nullopt;
  const uint64_t block = found.f_frsize != 0 ? found.f_frsize : found.f_bsize;
  DiskRoom room{.free_bytes = found.f_bavail * block, .total_bytes = found.f_blocks * block};
  // File systems that make inodes as they need them have none when they are full.
  if (found.f_files == 0 || room.free_bytes == 0) return room;
  if (found.f_favail == 0 && !has_run_out_of_inodes(directory)) return room;
  room.free_inodes = found.f_favail;
  room.total_inodes = found.f_files;
  const uint64_t bytes_per_inode = std::max(kBytesPerInode, room.total_bytes / room.total_inodes * 2);
  room.lacks_inodes = room.free_inodes < room.free_bytes / bytes_per_inode;
  if (room.lacks_inodes) room.free_bytes = room.free_inodes * bytes_per_inode;
  return room;
}

}  // namespace kv
