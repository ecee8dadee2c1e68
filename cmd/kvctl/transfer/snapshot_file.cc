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

Result<int> create_part(const std::string& part) {
  const Status taken(Code::kFailedPrecondition, "another process is writing " + part);
  // A file that is there already is never written to: another user may own it, or have it open.
  const int old = ::open(part.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC | O_NOFOLLOW);
  const auto lock = [](int fd) {
    return ::flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;
  };  // or has no locks
  const bool is_unused = old >= 0 ? lock(old) : errno != ENOENT;
  if (is_unused) ::unlink(part.c_str());
  if (old >= 0) ::close(old);
  if (old >= 0 && !is_unused) return taken;
  const int fd = ::open(part.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) return Status(Code::kInternal, "could not open " + part + " (" + std::strerror(errno) + ")");
  // Another process may have taken the new file for an old one.
  if (struct stat file; !lock(fd) || ::fstat(fd, &file) != 0 || file.st_nlink == 0) {
    ::close(fd);
    return taken;
  }
  return fd;
}

SnapshotFile::~SnapshotFile() {
  if (fd_ < 0) return;
  if (!finished_) ::unlink(part().c_str());
  ::close(fd_);
}

Status SnapshotFile::error(const char* doing) const {
  return {Code::kInternal, std::string("could not ") + doing + " " + part() + " (" + std::strerror(errno) + ")"};
}

Status SnapshotFile::open() {
  if (is_special_file(path_))
    return {Code::kFailedPrecondition, path_ + " is a device, a pipe or a socket, and would be replaced by a file"};
  const auto fd = create_part(part());
  if (!fd.ok()) return fd.status();
  fd_ = *fd;
  return {};
}

Status SnapshotFile::add(std::string_view bytes) {
  bytes_ += bytes.size();
  last_ += bytes;
  if (last_.size() > store::kBackupSumBytes) {
    const size_t sure = last_.size() - store::kBackupSumBytes;
    sha_.add(std::string_view(last_).substr(0, sure));
    last_.erase(0, sure);
  }
  return write_paced(fd_, bytes) ? Status() : error("write");
}

Status SnapshotFile::finish() {
  if (bytes_ % kSectorBytes != store::kBackupSumBytes)
    return {Code::kDataLoss, "sha256 checksum not found [bytes: " + std::to_string(bytes_) + "]"};
  if (sha_.sum() != last_)
    return {Code::kDataLoss, "the received data do not match their SHA-256 [bytes: " + std::to_string(bytes_) + "]"};
  if (::fsync(fd_) != 0) return error("fsync");
  KV_RETURN_IF_ERROR(rename_durably(part(), path_));
  finished_ = true;
  return {};
}

}  // namespace kv::kvctl
