// Fills the kernel's cache with files. After a reboot, a list of large values would otherwise wait for the disk once
// for each key, and cloud disks serve only some hundred such reads a second. etcd reads its whole database before it
// starts.
#pragma once

#include <cstdint>
#include <string>
#include <thread>
#include <vector>

namespace kv {

// Reads the first `max_bytes` of these files on the returned thread, until that is destroyed. One short read is under
// way at a time, so other users of the disk wait little. Files that can't be read are skipped.
[[nodiscard]] std::jthread warm_page_cache(std::vector<std::string> paths, uint64_t max_bytes);

}  // namespace kv
