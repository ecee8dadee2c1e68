// How much more a file system can take.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace kv {

struct DiskRoom {
  uint64_t free_bytes = 0;  // for this process, which may not be root
  uint64_t total_bytes = 0;
  uint64_t free_inodes = 0;
  uint64_t total_inodes = 0;  // 0: the file system has no such limit, or does not tell it
  // `free_bytes` is less than `df` shows, because few inodes are left. So whatever guards the space guards those too.
  bool lacks_inodes = false;
};

// Of the file system that holds the directory; nullopt when that can't be determined.
std::optional<DiskRoom> disk_room(const std::string& directory);

}  // namespace kv
