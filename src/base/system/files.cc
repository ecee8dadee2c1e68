#include "base/system/files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <utility>

#include "base/checksum.h"
#include "base/system/access.h"

namespace kv {
namespace {

namespace fs = std::filesystem;

class Descriptor {
 public:
  Descriptor(const std::string& path, int flags) : fd_(::open(path.c_str(), flags | O_CLOEXEC, 0600)) {}
  ~Descriptor() {
    if (fd_ >= 0) ::close(fd_);
  }
  Descriptor(const Descriptor&) = delete;
  Descriptor& operator=(const Descriptor&) = delete;
  int get() const { return fd_; }
  // Closing may report an error that writing did not.
  int close() { return ::close(std::exchange(fd_, -1)); }

 private:
  int fd_;
};

// Waits for the writes that the last call began, and begins those of all newer bytes.
bool write_back(int fd) {
  if (::sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) == 0) return true;
  // The system lacks the call, or a filter forbids it. Any other error is the disk's, and is reported only this once.
  return errno == ENOSYS || errno == EOPNOTSUPP || errno == EPERM || errno == EINVAL || errno == ESPIPE;
}

std::string parent_of(const std::string& path) {
  fs::path p(path);
  if (!p.has_filename()) p = p.parent_path();
  return p.has_parent_path() ? p.parent_path().string() : ".";
}

}  // namespace

Status path_error(const char* what, const std::string& path, int error) {
  return {error == ENOENT ? Code::kNotFound : Code::kInternal,
          std::string(what) + " " + path + ": " + std::strerror(error) +
              (error == EACCES || error == EPERM ? owner_in_the_way(path) : "")};
}

bool write_paced(int fd, std::string_view bytes) {
  constexpr size_t kStepBytes = 1 << 20;
  size_t in_step = static_cast<size_t>(std::max<off_t>(::lseek(fd, 0, SEEK_CUR), 0)) % kStepBytes;
  while (!bytes.empty()) {
    const ssize_t n = TEMP_FAILURE_RETRY(::write(fd, bytes.data(), std::min(bytes.size(), kStepBytes - in_step)));
    if (n < 0) return false;
    bytes.remove_prefix(static_cast<size_t>(n));
    in_step = (in_step + static_cast<size_t>(n)) % kStepBytes;
    if (in_step == 0 && !write_back(fd)) return false;
  }
  return true;
}

Status sync_path(const std::string& path) {
  const Descriptor file(path, O_RDONLY);
  if (file.get() < 0) return path_error("opening", path, errno);
  if (::fsync(file.get()) != 0) return path_error("syncing", path, errno);
  return {};
}

void drop_from_cache(const std::string& path) {
  const Descriptor file(path, O_RDONLY);
  if (file.get() >= 0) (void)::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
}

Status sync_tree(const std::string& path) {
  std::error_code error;
  fs::recursive_directory_iterator it(path, error);
  for (; !error && it != fs::recursive_directory_iterator(); it.increment(error))
    KV_RETURN_IF_ERROR(sync_path(it->path()));
  if (error) return path_error("listing", path, error.value());
  KV_RETURN_IF_ERROR(sync_path(path));
  return sync_path(parent_of(path));
}

Status rename_durably(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) return path_error("renaming", from, errno);
  KV_RETURN_IF_ERROR(sync_path(parent_of(to)));
  return parent_of(from) == parent_of(to) ? Status() : sync_path(parent_of(from));
}

Status remove_durably(const std::string& path) {
  std::error_code error;
  if (fs::remove_all(path, error) == 0 && !error) return {};
  if (error) return path_error("removing", path, error.value());
  return sync_path(parent_of(path));
}

Status write_file_durably(const std::string& path, std::string_view bytes) {
  const std::string unfinished = path + ".tmp";
  {
    ::unlink(unfinished.c_str());  // it may be a link to another file
    Descriptor file(unfinished, O_WRONLY | O_CREAT | O_EXCL);
    if (file.get() < 0) return path_error("creating", unfinished, errno);
    if (!write_paced(file.get(), bytes)) return path_error("writing", unfinished, errno);
    if (::fsync(file.get()) != 0) return path_error("syncing", unfinished, errno);
    if (file.close() != 0) return path_error("closing", unfinished, errno);
  }
  return rename_durably(unfinished, path);
}

Status read_file(const std::string& path, std::string* bytes) {
  const Descriptor file(path, O_RDONLY);
  if (file.get() < 0) return path_error("opening", path, errno);
  bytes->clear();
  char buffer[16 << 10];
  while (true) {
    const ssize_t n = ::read(file.get(), buffer, sizeof buffer);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return path_error("reading", path, errno);
    if (n == 0) return {};
    bytes->append(buffer, static_cast<size_t>(n));
  }
}

Status read_file_part(const std::string& path, uint64_t offset, size_t size, std::string* bytes) {
  const Descriptor file(path, O_RDONLY);
  if (file.get() < 0) return path_error("opening", path, errno);
  bytes->resize(size);
  size_t done = 0;
  while (done < size) {
    const ssize_t n = ::pread(file.get(), bytes->data() + done, size - done, static_cast<off_t>(offset + done));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return path_error("reading", path, errno);
    if (n == 0) break;
    done += static_cast<size_t>(n);
  }
  bytes->resize(done);
  return {};
}

Status append_to_file(const std::string& path, std::string_view bytes) {
  Descriptor file(path, O_WRONLY | O_CREAT | O_APPEND);
  if (file.get() < 0) return path_error("opening", path, errno);
  (void)::lseek(file.get(), 0, SEEK_END);  // write_paced() counts from there
  if (!write_paced(file.get(), bytes)) return path_error("writing", path, errno);
  if (file.close() != 0) return path_error("closing", path, errno);
  return {};
}

Status make_private_directory(const std::string& path) {
  for (size_t at = path.find('/', 1);; at = path.find('/', at + 1)) {
    const std::string part = path.substr(0, at);
    if (::mkdir(part.c_str(), 0700) != 0 && errno != EEXIST) return path_error("creating the directory", path, errno);
    if (at == std::string::npos) return {};
  }
}

Status list_directory(const std::string& path, std::vector<std::string>* names) {
  names->clear();
  std::error_code error;
  for (fs::directory_iterator it(path, error), end; !error && it != end; it.increment(error))
    names->push_back(it->path().filename());
  if (error) return path_error("listing", path, error.value());
  std::sort(names->begin(), names->end());
  return {};
}

Status give_to_owner_of(const std::string& directory, const std::string& path) {
  struct stat owner {};
  if (::stat(directory.c_str(), &owner) != 0) return path_error("checking", directory, errno);
  if (::geteuid() != 0 || owner.st_uid == 0) return {};
  const auto give = [&owner](const std::string& name) {
    return ::lchown(name.c_str(), owner.st_uid, owner.st_gid) == 0 ? Status()
                                                                   : path_error("changing the owner of", name, errno);
  };
  std::error_code error;
  fs::recursive_directory_iterator it(path, error);
  for (; !error && it != fs::recursive_directory_iterator(); it.increment(error)) KV_RETURN_IF_ERROR(give(it->path()));
  if (error) return path_error("listing", path, error.value());
  return give(path);
}

Status checksum_file(const std::string& path, uint64_t* sum) {
  const Descriptor file(path, O_RDONLY);
  if (file.get() < 0) return path_error("opening", path, errno);
  Checksum running;
  std::string buffer(256 << 10, '\0');
  while (true) {
    const ssize_t n = ::read(file.get(), buffer.data(), buffer.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return path_error("reading", path, errno);
    if (n == 0) break;
    running.add(std::string_view(buffer).substr(0, static_cast<size_t>(n)));
  }
  *sum = running.value();
  return {};
}

}  // namespace kv
