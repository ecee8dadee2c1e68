#include "base/disk/spare_room.h"

#include <sys/stat.h>

#include <algorithm>
#include <optional>
#include <utility>

namespace kv {
namespace {

std::optional<uint64_t> device_of(const std::string& path) {
  struct stat found {};
  return ::stat(path.c_str(), &found) == 0 ? std::optional<uint64_t>(found.st_dev) : std::nullopt;
}

}  // namespace

void SpareRoom::set(std::initializer_list<OnDisk> disks) {
  std::map<uint64_t, int64_t> by_device;
  for (const OnDisk& disk : disks) {
    const auto device = device_of(disk.path);
    if (!device) continue;
    int64_t& bytes = by_device.try_emplace(*device, disk.bytes).first->second;
    bytes = std::min(bytes, disk.bytes);
  }
  const std::lock_guard lock(mutex_);
  bytes_ = std::move(by_device);
}

bool SpareRoom::take(const std::string& path, uint64_t bytes, uint64_t kept_bytes) {
  const auto device = device_of(path);
  const std::lock_guard lock(mutex_);
  const auto found = device ? bytes_.find(*device) : bytes_.end();
  if (found == bytes_.end()) return true;
  if (std::cmp_less(found->second, bytes + kept_bytes)) return false;
  found->second -= static_cast<int64_t>(bytes);
  return true;
}

}  // namespace kv
