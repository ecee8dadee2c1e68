#include "base/privilege/pinned_directory.h"

#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <climits>
#include <cstdio>
#include <cstring>
#include <deque>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

namespace kv {
namespace {

namespace fs = std::filesystem;

constexpr int kMostLinks = 40;                         // as in Linux
constexpr auto kUnknownUser = static_cast<uid_t>(-2);  // owns no file

std::string descriptor_path(int fd) { return "/proc/self/fd/" + std::to_string(fd); }

// The links of /proc lead to open files, whatever their text says.
bool is_in_proc(int fd) {
  struct statfs system {};
  return ::fstatfs(fd, &system) == 0 && system.f_type == PROC_SUPER_MAGIC;
}

struct Mounter {
  uid_t user = 0;
  gid_t group = 0;
};

// Who has mounted the file system of `fd` by FUSE. Root for any other kind.
Mounter mounter_of(int fd, dev_t device) {
  if (struct statfs system{}; ::fstatfs(fd, &system) == 0 && system.f_type != FUSE_SUPER_MAGIC) return {};
  const std::string wanted = std::to_string(major(device)) + ":" + std::to_string(minor(device));
  std::ifstream mounts("/proc/self/mountinfo");
  for (std::string line; std::getline(mounts, line);) {
    std::string id, parent, found;
    if (!(std::istringstream(line) >> id >> parent >> found) || found != wanted) continue;
    // The last field has the file system's options. Those before it have names that the user has chosen.
    const size_t at = line.find(",user_id=", line.rfind(' '));
    Mounter mounter;
    if (at == line.npos) return {};
    if (std::sscanf(line.c_str() + at, ",user_id=%u,group_id=%u", &mounter.user, &mounter.group) == 2) return mounter;
  }
  return {kUnknownUser, kUnknownUser};  // its user may have unmounted it meanwhile
}

// Whether root alone can change a file, or the names in a directory. Those of a sticky one belong to their owners.
bool is_roots_alone(int fd, bool may_be_sticky) {
  struct stat found {};
  if (!stat_with_real_owner(fd, &found) || found.st_uid != 0) return false;
  return (found.st_mode & (S_IWGRP | S_IWOTH)) == 0 || (may_be_sticky && (found.st_mode & S_ISVTX) != 0);
}

bool is_public(const struct stat& directory) {
  return (directory.st_mode & S_ISVTX) != 0 && (directory.st_mode & (S_IWGRP | S_IWOTH)) != 0;
}

// Whether any user could have taken that name first: it is in a directory such as /tmp, and belongs neither to root nor
// to that directory's owner. Linux has this rule in fs.protected_symlinks and fs.protected_regular.
bool is_strangers(int fd, int above) {
  struct stat own {};
  struct stat parent {};
  if (!stat_with_real_owner(fd, &own) || !stat_with_real_owner(above, &parent)) return true;
  return is_public(parent) && own.st_uid != 0 && own.st_uid != parent.st_uid;
}

// Whether is_strangers() holds for the working directory, or for one above it.
bool works_in_strangers_directory() {
  std::error_code ignored;
  bool found = false;
  for (fs::path path = fs::current_path(ignored); !found && path.has_relative_path(); path = path.parent_path()) {
    const int own = ::open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
    const int above = ::open(path.parent_path().c_str(), O_PATH | O_CLOEXEC);
    found = is_strangers(own, above);
    for (const int fd : {own, above})
      if (fd >= 0) ::close(fd);
  }
  return found;
}

bool is_stray_device(int fd) {
  struct stat found {};
  if (::fstat(fd, &found) != 0 || (!S_ISCHR(found.st_mode) && !S_ISBLK(found.st_mode))) return false;
  std::error_code error;  // without /proc, only root can have laid it
  return !fs::read_symlink(descriptor_path(fd), error).native().starts_with("/dev/") && !error;
}

// Such as `latest.db -> 17.db`. A user who moves that link reaches no more than by renaming what is beside it.
bool names_neighbour(const fs::path& target) {
  return leads_downwards(target) && !(target / "").parent_path().has_parent_path();
}

// Who can change where a path leads.
struct Way {
  std::set<uid_t> link_owners;      // and those of their directories, who can move a link; without root
  bool has_far_link = false;        // one of theirs does not lead downwards
  bool has_strangers_link = false;  // see is_strangers()
  bool has_strangers_part = false;  // a link or not
  bool is_shared = false;           // another user can write in a directory on the way, or in the file itself
};

// Opens `path` with O_PATH, part by part. -1 sets errno. That is EXDEV if another user's link leads into /proc: behind
// it, that user can have mounts of its own.
int walk(const fs::path& path, Way* way) {
  std::deque<fs::path> parts(path.begin(), path.end());
  int at = ::open(path.empty() ? "" : path.is_absolute() ? "/" : ".", O_PATH | O_CLOEXEC);
  for (int links = 0; at >= 0 && !parts.empty();) {
    const fs::path part = std::move(parts.front());
    parts.pop_front();
    if (part.empty()) continue;
    way->is_shared |= !is_roots_alone(at, true);
    const bool in_proc = is_in_proc(at);
    if (in_proc && !way->link_owners.empty()) {
      ::close(at);
      errno = EXDEV;
      return -1;
    }
    int next = ::openat(at, part.c_str(), O_PATH | O_CLOEXEC | (in_proc ? 0 : O_NOFOLLOW));
    const bool is_strangers_part = next >= 0 && is_strangers(next, at);
    way->has_strangers_part |= is_strangers_part;
    if (struct stat link{}, above{};
        next >= 0 && stat_with_real_owner(at, &above) && stat_with_real_owner(next, &link) && S_ISLNK(link.st_mode)) {
      std::string text(PATH_MAX, '\0');
      const ssize_t size = ::readlinkat(next, "", text.data(), text.size());
      ::close(std::exchange(next, -1));
      if (size > 0 && ++links <= kMostLinks) {
        const fs::path target = text.substr(0, static_cast<size_t>(size));
        if (link.st_uid != 0 || !names_neighbour(target)) way->link_owners.insert({link.st_uid, above.st_uid});
        way->link_owners.erase(0);
        way->has_far_link |= (link.st_uid != 0 || above.st_uid != 0) && !leads_downwards(target);
        way->has_strangers_link |= is_strangers_part;
        way->has_strangers_part |= is_public(above);  // a user may have moved a link of root there
        parts.insert(parts.begin(), target.begin(), target.end());
        continue;
      }
      errno = ELOOP;
    }
    ::close(std::exchange(at, next));
  }
  if (at >= 0) way->is_shared |= !is_roots_alone(at, true);
  return at;
}

// A descriptor with O_PATH.
Result<int> open_named(const std::string& path, bool* passes_stranger = nullptr) {
  Way way;
  const int found = walk(path, &way);
  if (passes_stranger != nullptr) *passes_stranger = way.has_strangers_part;
  if (found < 0 && errno != EXDEV)
    return Status(errno == ENOENT ? Code::kNotFound : Code::kInternal, path + ": " + std::strerror(errno));
  if (found >= 0) {
    if (struct stat own{}; stat_with_real_owner(found, &own)) way.link_owners.erase(own.st_uid);
    if (way.link_owners.empty() && !way.has_strangers_link &&
        (!way.has_far_link || owner_has_path_to(descriptor_path(found))))
      return found;
    ::close(found);
  }
  return Status(Code::kFailedPrecondition,
                path + ": root does not follow another user's link there. Give the real path");
}

}  // namespace

bool stat_with_real_owner(int fd, struct stat* found) {
  if (::fstat(fd, found) != 0) return false;
  if (const Mounter mounter = mounter_of(fd, found->st_dev); mounter.user != 0) {
    found->st_uid = mounter.user;
    found->st_gid = mounter.group;
  }
  return true;
}

int open_regular_file(const std::string& path) {
  const int named = ::open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
  if (named < 0) return -1;
  const absl::Cleanup close_named = [named] { ::close(named); };
  if (struct stat found{}; ::fstat(named, &found) != 0 || !S_ISREG(found.st_mode)) {
    errno = S_ISLNK(found.st_mode) ? ELOOP : S_ISDIR(found.st_mode) ? EISDIR : ENXIO;
    return -1;
  }
  constexpr int kFlags = O_RDONLY | O_NONBLOCK | O_CLOEXEC;
  const int fd = ::open(descriptor_path(named).c_str(), kFlags);
  return fd >= 0 || ::access("/proc/self/fd", F_OK) == 0 ? fd : ::open(path.c_str(), kFlags | O_NOFOLLOW);
}

bool leads_downwards(const fs::path& target) {
  return target.is_relative() && std::find(target.begin(), target.end(), "..") == target.end();
}

bool owner_has_path_to(const std::string& pinned) {
  const int fd = ::open(pinned.c_str(), O_PATH | O_CLOEXEC);
  if (fd < 0) return false;
  const absl::Cleanup close_fd = [fd] { ::close(fd); };
  struct stat file {};
  std::error_code error;
  const fs::path real = fs::read_symlink(descriptor_path(fd), error);
  if (error || !stat_with_real_owner(fd, &file)) return false;
  const auto look = [&](const AskParent&) {
    struct stat found {};
    const bool is_there =
        ::stat(real.c_str(), &found) == 0 && found.st_dev == file.st_dev && found.st_ino == file.st_ino;
    return to_result(is_there ? Status() : Status(Code::kNotFound, real));
  };
  return run_as(Owner{file.st_uid, file.st_gid}, {}, look).ok();
}

Result<std::unique_ptr<PinnedPath>> PinnedPath::open(const std::string& path) {
  std::unique_ptr<PinnedPath> file(new PinnedPath(path));
  if (::geteuid() != 0) return file;
  const auto found = open_named(path);
  if (!found.ok()) return found.status();
  KV_RETURN_IF_ERROR(file->pin(*found));
  if (is_stray_device(*found)) return Status(Code::kFailedPrecondition, path + " is a device");
  return file;
}

Status PinnedPath::pin(int fd) {
  fd_ = fd;
  const std::string by_descriptor = descriptor_path(fd_);
  if (::access(by_descriptor.c_str(), F_OK) == 0) {
    path_ = by_descriptor;
    return {};
  }
  Way way;
  const int found = walk(name_, &way);
  if (found >= 0) ::close(found);
  if (found >= 0 && !way.is_shared && way.link_owners.empty()) return {};
  return {Code::kFailedPrecondition, "another user can change " + name_ + ": mount /proc, or run this as that user"};
}

Result<std::unique_ptr<PinnedDirectory>> PinnedDirectory::open(const std::string& path) {
  std::unique_ptr<PinnedDirectory> directory(new PinnedDirectory(path));
  if (::geteuid() != 0) return directory;
  const auto found = open_named(path, &directory->passes_stranger_);
  if (!found.ok()) return found.status();
  directory->passes_stranger_ |= fs::path(path).is_relative() && works_in_strangers_directory();
  const absl::Cleanup close_found = [&found] { ::close(*found); };
  KV_RETURN_IF_ERROR(directory->open_at(*found, ".", 0));
  return directory;
}

Result<std::unique_ptr<PinnedDirectory>> PinnedDirectory::open(const std::string& parent, const std::string& name) {
  std::unique_ptr<PinnedDirectory> directory(new PinnedDirectory(parent + "/" + name));
  // A child of run_as() pins what is below root's directories. A third user may be able to write there.
  if (::geteuid() != 0 && !parent.starts_with("/proc/self/fd/")) return directory;
  // The name of the parent may lead elsewhere the next time.
  const int above = ::open(parent.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC);
  if (above < 0) return Status(Code::kInternal, parent + ": " + std::strerror(errno));
  const absl::Cleanup close_above = [above] { ::close(above); };
  KV_RETURN_IF_ERROR(directory->open_at(above, name, O_NOFOLLOW));
  directory->passes_stranger_ = is_strangers(directory->fd_, above);
  return directory;
}

Status PinnedDirectory::open_at(int at, const std::string& path, int flags) {
  const int fd = ::openat(at, path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
  if (fd < 0 && (flags & O_NOFOLLOW) != 0 && (errno == ENOTDIR || errno == ELOOP))
    return {Code::kFailedPrecondition, name_ + " is no directory. Root follows no link there"};
  if (fd < 0) return {Code::kInternal, name_ + ": " + std::strerror(errno)};
  return pin(fd);
}

PinnedPath::~PinnedPath() {
  if (fd_ >= 0) ::close(fd_);
}

Status PinnedPath::with_name(const Status& status) const {
  if (status.ok() || path_ == name_) return status;
  std::string text = status.text();
  for (size_t at = 0; (at = text.find(path_, at)) != std::string::npos;) {
    const bool other_descriptor = std::isdigit(static_cast<unsigned char>(text[at + path_.size()])) != 0;
    if (!other_descriptor) text.replace(at, path_.size(), name_);
    at += other_descriptor ? path_.size() : name_.size();
  }
  return {status.code(), std::move(text)};
}

std::optional<Owner> PinnedPath::other_owner() const {
  if (fd_ < 0) return std::nullopt;
  struct stat found {};
  if (!stat_with_real_owner(fd_, &found)) return Owner{kUnknownUser, kUnknownUser};
  return found.st_uid == 0 ? std::nullopt : std::optional(Owner{found.st_uid, found.st_gid});
}

Status PinnedDirectory::seal() const {
  if (fd_ < 0) return {};
  const auto sealed = open_sealed(fd_);
  if (sealed.status().code() == Code::kUnimplemented) return {};
  if (!sealed.ok())
    return {sealed.status().code(), "root can't mount " + name_ + " to work there safely: " + sealed.status().text()};
  const absl::Cleanup close_sealed = [&sealed] { ::close(*sealed); };
  return ::dup3(*sealed, fd_, O_CLOEXEC) < 0 ? Status(Code::kInternal, name_ + ": " + std::strerror(errno)) : Status();
}

bool PinnedDirectory::is_shared() const { return fd_ >= 0 && !is_roots_alone(fd_, false); }

Status PinnedDirectory::lock_others_out() const {
  if (fd_ < 0) return {};
  struct stat own {};
  const bool is_childs = ::geteuid() != 0 && ::fstat(fd_, &own) == 0 && own.st_uid == ::geteuid() &&
                         (own.st_mode & (S_IWGRP | S_IWOTH)) == 0;
  if (::geteuid() == 0 ? is_shared() : !is_childs)
    return {Code::kFailedPrecondition, "another user can write in " + name_ +
                                           ", so root can't work there. Remove it if no restore is running, or run "
                                           "this as that user"};
  (void)::fchmod(fd_, 0700);  // fails only on a file system without modes
  return {};
}

}  // namespace kv
