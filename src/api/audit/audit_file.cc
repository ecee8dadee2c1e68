#include "api/audit/audit_file.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <string_view>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/system/files.h"

namespace kv::api {

struct AuditFile::Opened {
  explicit Opened(int file) : fd(file) {}
  ~Opened() { ::close(fd); }
  Opened(const Opened&) = delete;
  Opened& operator=(const Opened&) = delete;

  bool is_at(const std::string& path) const {
    struct stat found {};
    return ::stat(path.c_str(), &found) == 0 && found.st_dev == about.st_dev && found.st_ino == about.st_ino;
  }

  Result<size_t> write(std::string_view bytes) const {
    const ssize_t n = ::write(fd, bytes.data(), bytes.size());
    if (n > 0) return static_cast<size_t>(n);
    if (n == 0 || (errno != EINTR && errno != EAGAIN)) return Status(Code::kInternal, std::strerror(errno));
    pollfd pipe{.fd = fd, .events = POLLOUT, .revents = 0};
    ::poll(&pipe, 1, /*timeout=*/100);
    return size_t{0};
  }

  const int fd;
  struct stat about {};
  bool is_torn = false;  // it may end within a line; not for the threads of the guard
};

AuditFile::AuditFile(std::string path, std::chrono::milliseconds patience)
    : path_(std::move(path)), guard_(path_, patience) {}

AuditFile::~AuditFile() {
  if (file_) guard_.release(std::move(file_));
}

Result<std::shared_ptr<AuditFile::Opened>> AuditFile::open_path(const std::string& path, int flags) {
  const auto error = [&] {
    return Status(Code::kInternal, "can't write the audit log " + path + ": " + std::strerror(errno));
  };
  const int fd = ::open(path.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | flags, 0600);
  if (fd < 0) return error();
  auto file = std::make_shared<Opened>(fd);
  if (::fstat(fd, &file->about) != 0) return error();
  ::fcntl(fd, F_SETFL, O_APPEND | O_NONBLOCK);  // it may be a pipe, such as /dev/stdout
  std::string last;
  if (S_ISREG(file->about.st_mode) && file->about.st_size > 0)
    file->is_torn = read_file_part(path, file->about.st_size - 1, 1, &last).ok() && !last.empty() && last != "\n";
  return file;
}

Status AuditFile::open() {
  auto file = open_path(path_, 0);
  if (file.ok()) file_ = *file;
  return file.status();
}

Result<uint64_t> AuditFile::follow_name() {
  auto file = guard_.run([path = path_, old = file_]() -> Result<std::shared_ptr<Opened>> {
    if (old->is_at(path)) return old;
    return open_path(path, O_NONBLOCK);
  });
  if (file.status() == Code::kDeadlineExceeded) return file.status();
  static LogLimit limit;
  if (!file.ok() && limit.next()) log_error(file.status().text());
  if (file.ok() && *file != file_) guard_.release(std::exchange(file_, *std::move(file)));
  return uint64_t{file_->about.st_dev};
}

Result<size_t> AuditFile::write(const std::shared_ptr<const std::string>& lines, size_t offset) {
  if (offset == 0 && file_->is_torn) {
    const Result<size_t> size = guard_.run([file = file_] { return file->write("\n"); });
    if (size.value_or(0) == 0) return size;
    file_->is_torn = false;
  }
  const Result<size_t> size =
      guard_.run([file = file_, lines, offset] { return file->write(std::string_view(*lines).substr(offset)); });
  if (size.value_or(0) > 0) file_->is_torn = (*lines)[offset + *size - 1] != '\n';
  if (size.status() == Code::kDeadlineExceeded) file_->is_torn = true;
  return size;
}

}  // namespace kv::api
