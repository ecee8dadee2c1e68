#include "base/disk/spare_room.h"

#include <sys/stat.h>

#include <algorithm>
#include <utility>

namespace kv {

void SpareRoom::set(std::initializer_list<OnDisk> disks) {
  std::map<uint64_t, int64_t> by_device;
  for (const OnDisk& disk : disks) {
    struct stat found {};
    if (::stat(disk.path.c_str(), &found) != 0) continue;
    int64_t& bytes = by_device.try_emplace(found.st_dev, disk.bytes).first->second;
    bytes = std::min(bytes, disk.bytes);
  }
  const std::lock_guard lock(mutex_);
  bytes_ = std::move(by_device);
}

bool SpareRoom::take(uint64_t device, uint64_t bytes, uint64_t kept_bytes) {
  const std::lock_guard lock(mutex_);
  const auto found = bytes_.find(device);
  if (found == bytes_.end()) return true;
  if (std::cmp_less(found->second, bytes + kept_bytes)) return false;
  found->second -= static_cast<int64_t>(bytes);
  return true;
}

}  // namespace kv
