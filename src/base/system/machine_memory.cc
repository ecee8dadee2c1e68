#include "base/system/machine_memory.h"

#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <fstream>
#include <string>

namespace kv {
namespace {

// The number in the first line of a file; SIZE_MAX for "max", and when there is none.
size_t limit_in(const std::string& path) {
  std::ifstream file(path);
  std::string text;
  std::getline(file, text);
  size_t limit = SIZE_MAX;
  std::from_chars(text.data(), text.data() + text.size(), limit);
  return limit;
}

// Where this process is below /sys/fs/cgroup; "" when that can't be determined.
std::string own_group(const std::string& controller) {
  std::ifstream file("/proc/self/cgroup");  // ID:CONTROLLERS:PATH
  for (std::string line; std::getline(file, line);) {
    const size_t first = line.find(':'), second = line.find(':', first + 1);
    if (second == std::string::npos) continue;
    const std::string controllers = "," + line.substr(first + 1, second - first - 1) + ",";
    if (controller.empty() ? controllers == ",," : controllers.find("," + controller + ",") != std::string::npos)
      return line.substr(second + 1);
  }
  return {};
}

size_t least_limit(const std::string& root, std::string group, const std::string& file) {
  size_t least = limit_in(root + "/" + file);
  for (; group.size() > 1; group.resize(group.rfind('/'))) least = std::min(least, limit_in(root + group + "/" + file));
  return least;
}

}  // namespace

size_t host_memory() {
  const long pages = ::sysconf(_SC_PHYS_PAGES), page = ::sysconf(_SC_PAGESIZE);
  return pages > 0 && page > 0 ? static_cast<size_t>(pages) * static_cast<size_t>(page) : SIZE_MAX;
}

size_t tmpfs_bytes() {
  static const auto* const group = new std::string(own_group(""));  // threads may ask while the process exits
  std::ifstream file("/sys/fs/cgroup" + *group + "/memory.stat");
  if (!file.is_open()) file.open("/sys/fs/cgroup/memory.stat");  // a container may see only its own group
  size_t bytes = 0;
  for (std::string name; file >> name >> bytes;)
    if (name == "shmem") return bytes;
  return 0;
}

size_t machine_memory() {
  return std::min({host_memory(), least_limit("/sys/fs/cgroup", own_group(""), "memory.max"),
                   least_limit("/sys/fs/cgroup/memory", own_group("memory"), "memory.limit_in_bytes")});
}

}  // namespace kv
