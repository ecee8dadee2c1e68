#include "kvctl/transfer/snapshot_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "base/system/files.h"

namespace kv::kvctl {
namespace {

// etcd's rule, too: a database is a multiple of the disk sector size, plus the checksum.
constexpr uint64_t kSectorBytes = 512;

}  // namespace

std::string temporary_folder() {
  std::error_code error;
  const std::filesystem::path folder = std::filesystem::temp_directory_path(error);
  return error ? "." : folder.string();
}

bool is_special_file(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::is_other(path, ignored) || path.starts_with("/dev/std") || path.starts_with("/dev/fd/");
}

Status PartFile::open() {
  const std::filesystem::path name(path_);
  auto folder = PinnedDirectory::open(name.has_parent_path() ? name.parent_path() : ".");
  if (folder.status().code() == Code::kFailedPrecondition) return folder.status();
  if (!folder.ok()) return {Code::kInternal, "could not open " + path_ + ".part (" + folder.status().text() + ")"};
  folder_ = *std::move(folder);
  pinned_path_ = folder_->path() / name.filename();
  const std::string part = pinned_part();
  const Status taken(Code::kFailedPrecondition, "another process is writing " + path_ + ".part");
  // A file that is there already is never written to: another user may own it, or have it open.
  const int old = open_regular_file(part);
  const auto lock = [](int fd) {
    return ::flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;
  };  // or has no locks
  const bool is_unused = old >= 0 ? lock(old) : errno != ENOENT;
  if (is_unused) ::unlink(part.c_str());
  if (old >= 0) ::close(old);
  if (old >= 0 && !is_unused) return taken;
  const int fd = ::open(part.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) return error("open");
  // Another process may have taken the new file for an old one.
  if (struct stat file; !lock(fd) || ::fstat(fd, &file) != 0 || file.st_nlink == 0) {
    ::close(fd);
    return taken;
  }
  fd_ = fd;
  return {};
}

PartFile::~PartFile() {
  if (fd_ < 0) return;
  if (!is_in_place_) ::unlink(pinned_part().c_str());
  ::close(fd_);
}

Status PartFile::error(const char* doing) const {
  return {Code::kInternal, std::string("could not ") + doing + " " + path_ + ".part (" + std::strerror(errno) + ")"};
}

Status PartFile::write(std::string_view bytes) { return write_paced(fd_, bytes) ? Status() : error("write"); }

Status PartFile::put_in_place() {
  if (::fsync(fd_) != 0) return error("fsync");
  if (::rename(pinned_part().c_str(), pinned_path_.c_str()) != 0) return error("rename");
  is_in_place_ = true;
  return {};
}

Status PartFile::sync_folder() const { return folder_->with_name(sync_path(folder_->path())); }

Status SnapshotFile::open() {
  if (!is_special_file(file_.path())) return file_.open();
  return {Code::kFailedPrecondition,
          file_.path() + " is a device, a pipe or a socket, and would be replaced by a file"};
}

Status SnapshotFile::add(std::string_view bytes) {
  bytes_ += bytes.size();
  last_ += bytes;
  if (last_.size() > store::kBackupSumBytes) {
    const size_t sure = last_.size() - store::kBackupSumBytes;
    sha_.add(std::string_view(last_).substr(0, sure));
    last_.erase(0, sure);
  }
  return file_.write(bytes);
}

Status SnapshotFile::finish() {
  if (bytes_ % kSectorBytes != store::kBackupSumBytes)
    return {Code::kDataLoss, "sha256 checksum not found [bytes: " + std::to_string(bytes_) + "]"};
  if (sha_.sum() != last_)
    return {Code::kDataLoss, "the received data do not match their SHA-256 [bytes: " + std::to_string(bytes_) + "]"};
  KV_RETURN_IF_ERROR(file_.put_in_place());
  return file_.sync_folder();
}

}  // namespace kv::kvctl
