#include "base/system/pinned_directory.h"

#include <fcntl.h>
#include <grp.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cctype>
#include <cerrno>
#include <cstring>

#include "base/check.h"

namespace kv {

Result<std::unique_ptr<PinnedDirectory>> PinnedDirectory::open(const std::string& path) {
  std::unique_ptr<PinnedDirectory> directory(new PinnedDirectory(path));
  KV_RETURN_IF_ERROR(directory->pin(0));
  return directory;
}

Result<std::unique_ptr<PinnedDirectory>> PinnedDirectory::open(const std::string& parent, const std::string& name) {
  std::unique_ptr<PinnedDirectory> directory(new PinnedDirectory(parent + "/" + name));
  struct stat above {};
  const bool roots_alone =
      ::stat(parent.c_str(), &above) == 0 && above.st_uid == 0 && (above.st_mode & (S_IWGRP | S_IWOTH)) == 0;
  if (!roots_alone) KV_RETURN_IF_ERROR(directory->pin(O_NOFOLLOW));
  return directory;
}

Status PinnedDirectory::pin(int flags) {
  if (::geteuid() != 0) return {};
  fd_ = ::open(name_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
  if (fd_ < 0 && (flags & O_NOFOLLOW) != 0 && (errno == ENOTDIR || errno == ELOOP))
    return {Code::kFailedPrecondition, name_ + " is no directory. Root follows no link in a directory of another user"};
  if (fd_ < 0) return {Code::kInternal, name_ + ": " + std::strerror(errno)};
  const std::string by_descriptor = "/proc/self/fd/" + std::to_string(fd_);
  if (::access(by_descriptor.c_str(), F_OK) == 0) path_ = by_descriptor;
  return {};
}

PinnedDirectory::~PinnedDirectory() {
  if (fd_ >= 0) ::close(fd_);
}

Status PinnedDirectory::with_name(const Status& status) const {
  if (status.ok()) return status;
  std::string text = status.text();
  for (size_t at = 0; (at = text.find(path_, at)) != std::string::npos;) {
    const bool other_descriptor = std::isdigit(static_cast<unsigned char>(text[at + path_.size()])) != 0;
    if (!other_descriptor) text.replace(at, path_.size(), name_);
    at += other_descriptor ? path_.size() : name_.size();
  }
  return {status.code(), std::move(text)};
}

void PinnedDirectory::lock_others_out() const {
  // These fail only on a file system that has no owners, or where root has no special rights.
  if (fd_ >= 0 && ::fchown(fd_, 0, 0) == 0) (void)::fchmod(fd_, 0700);
}

Result<std::unique_ptr<OwnerRights>> OwnerRights::take(const PinnedDirectory& of, const PinnedDirectory* workplace) {
  std::unique_ptr<OwnerRights> rights(new OwnerRights());
  if (of.fd_ < 0) return rights;
  struct stat owner {};
  KV_CHECK(::fstat(of.fd_, &owner) == 0, "the directory is open");
  if (owner.st_uid == 0) return rights;
  // That fails on a file system without owners, whose modes then decide.
  if (workplace != nullptr) (void)!::fchown(workplace->fd_, owner.st_uid, owner.st_gid);

  const gid_t group = rights->group_ = ::getegid();
  std::vector<gid_t>& groups = rights->groups_;
  groups.resize(static_cast<size_t>(::getgroups(0, nullptr)));
  KV_CHECK(::getgroups(static_cast<int>(groups.size()), groups.data()) >= 0, "the groups have not changed");
  if (::setgroups(0, nullptr) != 0 || ::setegid(owner.st_gid) != 0 || ::seteuid(owner.st_uid) != 0) {
    const Status refused(Code::kPermissionDenied,
                         "can't act as the owner of " + of.name_ + ": " + std::strerror(errno));
    if (::setegid(group) == 0) (void)::setgroups(groups.size(), groups.data());
    return refused;
  }
  rights->is_taken_ = true;
  return rights;
}

OwnerRights::~OwnerRights() {
  if (!is_taken_) return;
  KV_CHECK(::seteuid(0) == 0 && ::setegid(group_) == 0 && ::setgroups(groups_.size(), groups_.data()) == 0,
           "root can take its rights back");
}

}  // namespace kv
