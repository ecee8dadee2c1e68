#include "kvctl/template/written_file.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <tuple>

namespace kv::kvctl {
namespace {

// umask() can't be read without changing it, which other threads would see.
mode_t mode_of_new_file() {
  std::ifstream status("/proc/self/status");
  mode_t mask = 0;
  for (std::string word; status >> word;)
    if (word == "Umask:") status >> std::oct >> mask;
  return 0644 & ~mask;
}

}  // namespace

Result<std::optional<std::string>> read_rendered(const std::string& path) {
  std::error_code error;
  if (std::filesystem::is_directory(path, error)) return Status(Code::kInternal, path + " is a directory");
  std::ifstream file(path, std::ios::binary);
  if (!file && errno == ENOENT) return std::optional<std::string>();
  std::string text((std::istreambuf_iterator<char>(file)), std::istreambuf_iterator<char>());
  if (!file && !file.eof()) return Status(Code::kInternal, path + ": " + std::strerror(errno));
  return std::optional<std::string>(std::move(text));
}

WrittenFile::WrittenFile(std::string path) {
  std::error_code error;
  const std::filesystem::path real = std::filesystem::canonical(path, error);
  path_ = error ? std::move(path) : real.string();
}

WrittenFile::~WrittenFile() {
  if (!temporary_.empty()) ::unlink(temporary_.c_str());
}

Status WrittenFile::error(const std::string& path) const {
  return {Code::kInternal, path + ": " + std::strerror(errno)};
}

Status WrittenFile::write(std::string_view text) {
  std::string name = path_ + ".XXXXXX";
  const int fd = ::mkostemp(name.data(), O_CLOEXEC);
  if (fd < 0) return error(path_);
  temporary_ = name;
  struct stat old {};
  const bool replaces = ::stat(path_.c_str(), &old) == 0;
  Status status;
  while (status.ok() && !text.empty()) {
    const ssize_t n = ::write(fd, text.data(), text.size());
    if (n < 0 && errno != EINTR) status = error(temporary_);
    if (n > 0) text.remove_prefix(static_cast<size_t>(n));
  }
  if (status.ok() && replaces && ::geteuid() == 0 && ::fchown(fd, old.st_uid, old.st_gid) != 0) {
    status = error(temporary_);
  }
  // Any other user can keep only a group that it belongs to.
  if (replaces && ::geteuid() != 0) std::ignore = ::fchown(fd, ::geteuid(), old.st_gid);
  if (status.ok() && ::fchmod(fd, replaces ? old.st_mode & 07777 : mode_of_new_file()) != 0) status = error(temporary_);
  if (status.ok() && ::fsync(fd) != 0) status = error(temporary_);
  ::close(fd);
  return status;
}

Status WrittenFile::put_in_place() {
  if (::rename(temporary_.c_str(), path_.c_str()) != 0) return error(path_);
  temporary_.clear();
  return {};
}

}  // namespace kv::kvctl
