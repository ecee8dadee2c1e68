#include "kvctl/template/written_file.h"

#include <absl/cleanup/cleanup.h>
#include <endian.h>
#include <fcntl.h>
#include <linux/limits.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstring>
#include <deque>
#include <filesystem>
#include <set>
#include <utility>

#include "base/log.h"

namespace kv::kvctl {
namespace {

namespace fs = std::filesystem;

// Stands for the owner of a link in a directory such as /tmp.
constexpr auto kAnyUser = static_cast<uid_t>(-1);

constexpr size_t kMostBytes = 16 << 20;

Status file_error(const std::string& path) { return {Code::kInternal, path + ": " + std::strerror(errno)}; }

// Where the link at `path` leads; empty if it is no link. It is opened, since its owner may replace it at any time.
fs::path target_of_link(const fs::path& path, std::set<uid_t>* owners) {
  const int fd = ::open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
  if (fd < 0) return {};
  std::string target(PATH_MAX, '\0');
  struct stat link {};
  const bool is_link = stat_with_real_owner(fd, &link) && S_ISLNK(link.st_mode);
  const ssize_t size = is_link ? ::readlinkat(fd, "", target.data(), target.size()) : 0;
  ::close(fd);
  if (is_link) owners->insert(link.st_uid);
  // The owner of its directory may have moved it there.
  if (struct stat above{}; is_link && ::stat(path.parent_path().c_str(), &above) == 0) {
    owners->insert(above.st_uid);
    if ((above.st_mode & S_ISVTX) != 0 && link.st_uid != above.st_uid && link.st_uid != 0 && link.st_uid != ::geteuid())
      owners->insert(kAnyUser);
  }
  return target.substr(0, static_cast<size_t>(std::max<ssize_t>(size, 0)));
}

// Like realpath(3), but the file need not exist. `owners` gets those of the links on the way, and `far_owners` those
// of the ones that don't lead downwards.
Result<fs::path> without_links(const std::string& path, std::set<uid_t>* owners, std::set<uid_t>* far_owners) {
  constexpr int kMostLinks = 40;  // as in Linux
  std::error_code error;
  const fs::path whole = fs::absolute(path, error);
  if (error) return Status(Code::kInternal, path + ": " + error.message());
  std::deque<fs::path> parts(whole.begin(), whole.end());
  fs::path real;
  for (int links = 0; !parts.empty();) {
    const fs::path part = std::move(parts.front());
    parts.pop_front();
    if (part.empty() || part == ".") continue;
    const fs::path next = part == ".." ? real.parent_path() : real / part;
    std::set<uid_t> found;
    const fs::path target = target_of_link(next, &found);
    owners->insert(found.begin(), found.end());
    if (!leads_downwards(target)) far_owners->insert(found.begin(), found.end());
    if (target.empty()) real = next;
    parts.insert(parts.begin(), target.begin(), target.end());
    if (!target.empty() && ++links > kMostLinks) return Status(Code::kInternal, path + ": " + std::strerror(ELOOP));
  }
  return real;
}

// It begins with a dot, or `include dir/*` would match it. Returns the descriptor, or -1 and sets errno. mkostemp()
// would not do: only open(2) applies the umask or the folder's default ACL.
int create_temporary(const std::string& folder, const std::string& beside, mode_t mode, std::string* name) {
  constexpr size_t kLongestPart = 200;
  uint64_t random = 0;
  if (::getrandom(&random, sizeof random, 0) != sizeof random) return -1;
  const std::string chosen = "." + beside.substr(0, kLongestPart) + "." + hex_id(random);
  const int fd = ::open((folder + "/" + chosen).c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
  if (fd >= 0) *name = chosen;
  return fd;
}

constexpr const char* kAcl = "system.posix_acl_access";

// Empty if it has none. False sets errno.
bool read_acl(const std::string& path, std::string* acl) {
  acl->resize(XATTR_SIZE_MAX);
  const ssize_t size = ::lgetxattr(path.c_str(), kAcl, acl->data(), acl->size());
  acl->resize(static_cast<size_t>(std::max<ssize_t>(size, 0)));
  return size >= 0 || errno == ENODATA || errno == ENOTSUP;
}

// With an ACL, the group's bits of the mode are only its mask. So a file that loses it is open to its group.
// The owning group keeps only those of its rights that are in `group_rights`, from 0 to 7.
bool set_acl_and_mode(int to, std::string acl, mode_t mode, mode_t group_rights) {
  if (acl.empty()) {
    (void)::fremovexattr(to, kAcl);  // the folder's default
    return ::fchmod(to, mode & (~S_IRWXG | group_rights << 3)) == 0;
  }
  posix_acl_xattr_entry entry{};
  for (size_t at = sizeof(posix_acl_xattr_header); at + sizeof entry <= acl.size(); at += sizeof entry) {
    std::memcpy(&entry, &acl[at], sizeof entry);
    if (le16toh(entry.e_tag) == ACL_GROUP_OBJ) entry.e_perm &= htole16(static_cast<uint16_t>(group_rights));
    std::memcpy(&acl[at], &entry, sizeof entry);
  }
  return ::fsetxattr(to, kAcl, acl.data(), acl.size(), 0) == 0 && ::fchmod(to, mode) == 0;
}

// Takes the result of open(2). `name` is for errors. It stops once it has more than `most_bytes`.
Result<std::optional<std::string>> read_text(int fd, const std::string& name, size_t most_bytes) {
  const auto failed = [&name] {
    if (errno == ENXIO) return Status(Code::kInternal, name + " is a device, a pipe or a socket");
    return errno == EISDIR ? Status(Code::kInternal, name + " is a directory") : file_error(name);
  };
  if (fd < 0 && errno == ENOENT) return std::optional<std::string>();
  if (fd < 0) return failed();
  const absl::Cleanup close_file = [fd] { ::close(fd); };
  std::string text;
  for (std::array<char, 16 << 10> buffer;;) {
    const ssize_t size = TEMP_FAILURE_RETRY(::read(fd, buffer.data(), buffer.size()));
    if (size < 0) return failed();
    if (size == 0 || text.size() > most_bytes) return std::optional(std::move(text));
    text.append(buffer.data(), static_cast<size_t>(size));
  }
}

}  // namespace

Result<std::optional<std::string>> read_template(const std::string& path) {
  const auto file = PinnedPath::open(path);
  if (file.status().code() == Code::kNotFound) return std::optional<std::string>();
  if (!file.ok()) return file.status();
  auto text = read_text(::open((*file)->path().c_str(), O_RDONLY | O_CLOEXEC), path, kMostBytes);
  if (text.ok() && *text && (*text)->size() > kMostBytes) return invalid_argument(path + " is larger than 16 MiB");
  return text;
}

WrittenFile::~WrittenFile() {
  if (fd_ >= 0) ::close(fd_);
  if (!temporary_name_.empty()) ::unlink(pinned_temporary().c_str());
}

std::string WrittenFile::temporary() const { return fs::path(path_).replace_filename(temporary_name_); }

std::string WrittenFile::pinned_temporary() const { return fs::path(pinned_path_).replace_filename(temporary_name_); }

Status WrittenFile::pin() {
  std::set<uid_t> link_owners, far_owners;
  const auto real = without_links(path_, &link_owners, &far_owners);
  if (!real.ok()) return real.status();
  link_owners.erase(0);
  link_owners.erase(::geteuid());
  if (link_owners.contains(kAnyUser))
    return {Code::kFailedPrecondition, path_ + " has another user's link, in a directory that users share"};
  has_foreign_link_ = !link_owners.empty();
  auto directory = PinnedDirectory::open(real->parent_path());
  if (!directory.ok()) return directory.status();
  if (::geteuid() == 0) {
    struct stat found {};
    std::error_code ignored;
    // A link may have been laid on the way meanwhile.
    if (::stat((*directory)->path().c_str(), &found) != 0 ||
        fs::canonical((*directory)->path(), ignored) != real->parent_path())
      return {Code::kInternal, path_ + ": its directory has changed"};
    if (std::ranges::any_of(link_owners, [&](uid_t owner) { return owner != found.st_uid; }) ||
        (found.st_uid != 0 && far_owners.contains(found.st_uid) && !owner_has_path_to((*directory)->path())))
      return {Code::kFailedPrecondition, path_ + ": root follows another user's link only into that user's directory"};
  }
  directory_ = *std::move(directory);
  path_ = *real;
  pinned_path_ = fs::path(directory_->path()) / real->filename();
  return {};
}

Result<std::optional<std::string>> WrittenFile::read_old(size_t new_bytes) {
  const Status pinned = pin();
  if (pinned.code() == Code::kNotFound) return std::optional<std::string>();
  KV_RETURN_IF_ERROR(pinned);
  return read_text(open_regular_file(pinned_path_), path_, new_bytes + kMostBytes);
}

Status WrittenFile::write(std::string_view text) {
  if (!directory_) KV_RETURN_IF_ERROR(pin());
  struct stat old {};
  const bool replaces = ::lstat(pinned_path_.c_str(), &old) == 0 && S_ISREG(old.st_mode);
  // Any user may have laid it there, to get the new text. Linux has the same rule: fs.protected_regular.
  if (struct stat above{}; replaces && ::stat(directory_->path().c_str(), &above) == 0 &&
                           (above.st_mode & S_ISVTX) != 0 && old.st_uid != above.st_uid && old.st_uid != ::geteuid())
    return {Code::kFailedPrecondition, path_ + " belongs to another user, in a directory that users share"};
  if (replaces && !read_acl(pinned_path_, &old_acl_)) return file_error(path_);
  const int fd =
      create_temporary(directory_->path(), fs::path(path_).filename(), replaces ? 0600 : 0644, &temporary_name_);
  if (fd < 0) return file_error(path_);
  Status status;
  while (status.ok() && !text.empty()) {
    const ssize_t n = ::write(fd, text.data(), text.size());
    if (n < 0 && errno != EINTR) status = file_error(temporary());
    if (n > 0) text.remove_prefix(static_cast<size_t>(n));
  }
  fd_ = fd;
  if (replaces) old_ = old;
  // Root's check reads the file next. No other user may write to it until then.
  const bool gets_rights_now =
      !replaces || ::geteuid() != 0 || (old.st_uid == 0 && (old.st_mode & (S_IWGRP | S_IWOTH)) == 0);
  if (status.ok() && gets_rights_now && !set_rights()) status = file_error(temporary());
  if (status.ok() && ::fsync(fd) != 0) status = file_error(temporary());
  // A check can't execute a file that is open for writing.
  if (gets_rights_now) ::close(std::exchange(fd_, -1));
  return status;
}

bool WrittenFile::set_rights() const {
  if (!old_) return true;
  if (::geteuid() == 0 && ::fchown(fd_, old_->st_uid, old_->st_gid) != 0) return false;
  // Any other user can keep only a group that it belongs to. Its own group then gets no more than it had.
  const bool keeps_group = ::geteuid() == 0 || ::fchown(fd_, ::geteuid(), old_->st_gid) == 0;
  // Without the set-user-ID bit: the old file may be a hard link to a program of root.
  return set_acl_and_mode(fd_, old_acl_, old_->st_mode & 0777, keeps_group ? S_IRWXO : old_->st_mode & S_IRWXO);
}

Status WrittenFile::put_in_place() {
  if (fd_ >= 0 && (!set_rights() || ::fsync(fd_) != 0)) return file_error(temporary());
  if (::rename(pinned_temporary().c_str(), pinned_path_.c_str()) != 0) return file_error(path_);
  temporary_name_.clear();
  return {};
}

}  // namespace kv::kvctl
