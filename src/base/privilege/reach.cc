#include "base/privilege/reach.h"

#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <linux/landlock.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstring>

namespace kv {
namespace {

// Version 1 of Landlock allows no rename from one directory to another.
constexpr long kOldestLandlock = 2;
constexpr uint64_t kRightsOfVersion2 = (LANDLOCK_ACCESS_FS_REFER << 1) - 1;
constexpr uint64_t kTruncateRight = 1 << 14;  // since version 3
constexpr uint64_t kReadRights = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR;
constexpr uint64_t kFileRights = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE | kTruncateRight;

Status landlock_failed() { return {Code::kInternal, std::string("Landlock: ") + std::strerror(errno)}; }

Status allow(int rules, const std::string& path, uint64_t rights) {
  const int fd = ::open(path.c_str(), O_PATH | O_CLOEXEC);
  if (fd < 0) return {};
  const absl::Cleanup close_fd = [fd] { ::close(fd); };
  if (struct stat found{}; ::fstat(fd, &found) != 0 || !S_ISDIR(found.st_mode)) rights &= kFileRights;
  const landlock_path_beneath_attr rule{.allowed_access = rights, .parent_fd = fd};
  return ::syscall(SYS_landlock_add_rule, rules, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0 ? Status()
                                                                                            : landlock_failed();
}

}  // namespace

bool Reach::has_descriptor(int fd) const {
  const std::string path = "/proc/self/fd/" + std::to_string(fd);
  return std::ranges::count(writes, path) + std::ranges::count(reads, path) > 0;
}

Status limit_to(const Reach& reach) {
  const long version = ::syscall(SYS_landlock_create_ruleset, nullptr, 0, LANDLOCK_CREATE_RULESET_VERSION);
  if (version < kOldestLandlock) return {};
  landlock_ruleset_attr limited{};
  limited.handled_access_fs = kRightsOfVersion2 | (version > kOldestLandlock ? kTruncateRight : 0);
  const int rules = static_cast<int>(::syscall(SYS_landlock_create_ruleset, &limited, sizeof limited, 0));
  if (rules < 0) return landlock_failed();
  const absl::Cleanup close_rules = [rules] { ::close(rules); };
  for (const std::string& path : reach.writes) KV_RETURN_IF_ERROR(allow(rules, path, limited.handled_access_fs));
  for (const std::string& path : reach.reads) KV_RETURN_IF_ERROR(allow(rules, path, kReadRights));
  return ::syscall(SYS_landlock_restrict_self, rules, 0) == 0 ? Status() : landlock_failed();
}

}  // namespace kv
