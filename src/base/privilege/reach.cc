#include "base/privilege/reach.h"

#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <linux/landlock.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstring>

namespace kv {
namespace {

// Version 1 of Landlock allows no rename from one directory to another.
constexpr int kOldestLandlock = 2;
constexpr uint64_t kRightsOfVersion2 = (LANDLOCK_ACCESS_FS_REFER << 1) - 1;
constexpr uint64_t kTruncateRight = 1 << 14;  // since version 3
constexpr uint64_t kReadRights = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR;
constexpr uint64_t kFileRights = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE | kTruncateRight;

// A filter of system calls may kill the caller, as systemd's does by default. So a child tries the call first, with
// invalid arguments.
bool survives_call(long number) {
  if (::prctl(PR_GET_SECCOMP, 0, 0, 0, 0) <= 0) return true;
  void* const shared = ::mmap(nullptr, 1, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (shared == MAP_FAILED) return true;
  const absl::Cleanup unmap = [shared] { ::munmap(shared, 1); };
  auto* const is_in_call = static_cast<volatile bool*>(shared);  // the exit status is lost if SIGCHLD is ignored
  const pid_t child = ::fork();
  if (child == 0) {
    ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);  // no core file
    *is_in_call = true;
    ::syscall(number, -1, -1, -1, -1, -1);
    *is_in_call = false;
    ::_exit(0);
  }
  if (child > 0) TEMP_FAILURE_RETRY(::waitpid(child, nullptr, 0));
  return !*is_in_call;
}

Status mount_failed(int error) {
  if (error == ENOSPC) return {Code::kResourceExhausted, "the limit user.max_mnt_namespaces is reached"};
  const bool is_lasting = error == ENOSYS || error == EPERM || error == EACCES || error == EINVAL;
  return {is_lasting ? Code::kUnimplemented : Code::kInternal, std::strerror(error)};
}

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

int landlock_version() {
  static const long version = survives_call(SYS_landlock_create_ruleset)
                                  ? ::syscall(SYS_landlock_create_ruleset, nullptr, 0, LANDLOCK_CREATE_RULESET_VERSION)
                                  : -1;
  return static_cast<int>(version);
}

Status limit_to(const Reach& reach) {
  const int version = landlock_version();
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

Result<int> open_sealed(int directory) {
  static const bool may_mount = survives_call(SYS_open_tree) && survives_call(SYS_mount_setattr);
  if (!may_mount) return mount_failed(EPERM);
  constexpr unsigned kWholeTree = AT_EMPTY_PATH | AT_RECURSIVE;
  const int tree = ::open_tree(directory, "", kWholeTree | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
  // A link through /proc can lead to such a mount.
  if (tree < 0 && errno == EINVAL)
    return Status(Code::kFailedPrecondition, "its mount is of another namespace, or is unbindable");
  if (tree < 0) return mount_failed(errno);
  mount_attr rules{.attr_set = MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSYMFOLLOW};
  if (::mount_setattr(tree, "", kWholeTree, &rules, sizeof rules) == 0) return tree;
  const Status failed = mount_failed(errno);
  ::close(tree);
  return failed;
}

}  // namespace kv
