// Preloaded into a process (LD_PRELOAD), this records in $CRASH_RECORD_TO everything that the process does to the files
// below $CRASH_RECORD_ROOT, in order: writes, syncs, creations, renames and removals. disk.py computes from that what a
// disk may hold after a crash at any of these steps.
//
// A record is a header (struct Record), its two paths and its bytes. Zeros are only counted, because a log's spare
// files contain many. Calls run one at a time, so that the recorded order is the real one.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdarg>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <mutex>
#include <string>

#include "harness/real_path.h"

namespace {

// disk.py uses the same numbers.
enum class Kind : uint32_t { kWrite, kZeros, kTruncate, kSyncFile, kMake, kMakeDirectory, kRename, kLink, kRemove };

struct Record {
  Kind kind;
  uint32_t path_bytes;
  uint32_t other_path_bytes;
  uint32_t bytes;
  uint64_t file;    // its inode
  uint64_t offset;  // kTruncate: the size; kZeros: where they begin
  uint64_t count;   // kZeros
};

template <typename Function>
Function* next(const char* name) {
  return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, name));
}

std::recursive_mutex& mutex() {
  static std::recursive_mutex mutex;
  return mutex;
}

const std::string& root() {
  static const std::string root = [] {
    const char* const given = std::getenv("CRASH_RECORD_ROOT");
    return std::string(given != nullptr ? given : "") + "/";
  }();
  return root;
}

int recording() {
  static const int fd = [] {
    const char* const to = std::getenv("CRASH_RECORD_TO");
    if (to == nullptr) return -1;
    return next<int(const char*, int, ...)>("open")(to, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
  }();
  return fd;
}

void put(const void* data, size_t size) {
  const char* at = static_cast<const char*>(data);
  while (size > 0) {
    const ssize_t n = next<ssize_t(int, const void*, size_t)>("write")(recording(), at, size);
    if (n <= 0) std::abort();
    at += n;
    size -= static_cast<size_t>(n);
  }
}

// The path relative to the root; nothing for a path outside it.
std::string under_root(const std::string& path) {
  if (root().size() < 2 || path.compare(0, root().size(), root()) != 0) return {};
  return path.substr(root().size());
}

std::string path_of(int fd) { return kv::test::real_path_of(fd).data(); }

// The absolute path: relative to the given directory, and without "//" and "/.".
std::string absolute(int directory, const char* path) {
  std::string whole = path;
  if (path[0] != '/') {
    char here[4096];
    const std::string base = directory == AT_FDCWD ? std::string(getcwd(here, sizeof here)) : path_of(directory);
    whole = base + "/" + path;
  }
  // Root reaches directories by their descriptors (base/privilege/pinned_directory.h).
  if (int fd = 0, end = 0; std::sscanf(path, "/proc/self/fd/%d%n", &fd, &end) == 1) whole = path_of(fd) + (path + end);
  std::string out;
  for (size_t i = 0; i < whole.size();) {
    const size_t end = std::min(whole.find('/', i), whole.size());
    const std::string part = whole.substr(i, end - i);
    if (!part.empty() && part != ".") out += "/" + part;
    i = end + 1;
  }
  return out;
}

void note(Record record, const std::string& path = {}, const std::string& other = {}, const void* data = nullptr) {
  if (recording() < 0) return;
  record.path_bytes = static_cast<uint32_t>(path.size());
  record.other_path_bytes = static_cast<uint32_t>(other.size());
  put(&record, sizeof record);
  put(path.data(), path.size());
  put(other.data(), other.size());
  if (record.bytes > 0) put(data, record.bytes);
}

// Preserves the errno of the call.
class Call {
 public:
  Call() : lock_(mutex()) {}
  ~Call() { errno = saved_; }
  template <typename T>
  T returned(T value) {
    saved_ = errno;
    return value;
  }

 private:
  const std::lock_guard<std::recursive_mutex> lock_;
  int saved_ = errno;
};

uint64_t inode(int fd) {
  struct stat found {};
  return fstat(fd, &found) == 0 ? found.st_ino : 0;
}

bool watched(int fd) {
  struct stat found {};
  if (fstat(fd, &found) != 0 || (!S_ISREG(found.st_mode) && !S_ISDIR(found.st_mode))) return false;
  std::string path = path_of(fd);
  return !under_root(path).empty() || path + "/" == root();
}

void written(int fd, const void* data, size_t size, uint64_t offset) {
  const char* const bytes = static_cast<const char*>(data);
  const bool zeros = size >= 4096 && bytes[0] == 0 && std::memcmp(bytes, bytes + 1, size - 1) == 0;
  if (zeros) return note({.kind = Kind::kZeros, .file = inode(fd), .offset = offset, .count = size});
  note({.kind = Kind::kWrite, .bytes = static_cast<uint32_t>(size), .file = inode(fd), .offset = offset}, {}, {}, data);
}

int open_any(const char* name, int directory, const char* path, int flags, mode_t mode) {
  Call call;
  const std::string whole = absolute(directory, path);
  const bool ours = !under_root(whole).empty() && (flags & (O_CREAT | O_TRUNC)) != 0;
  struct stat before {};
  const bool there = ours && stat(whole.c_str(), &before) == 0;
  const int fd = call.returned(next<int(int, const char*, int, ...)>(name)(directory, path, flags, mode));
  if (fd < 0 || !ours) return fd;
  if (!there) note({.kind = Kind::kMake, .file = inode(fd)}, under_root(whole));
  if (there && (flags & O_TRUNC) != 0) note({.kind = Kind::kTruncate, .file = inode(fd)});
  return fd;
}

mode_t mode_of(int flags, va_list arguments) {
  return (flags & O_CREAT) != 0 ? static_cast<mode_t>(va_arg(arguments, int)) : 0;
}

template <typename Sync>
int sync_any(int fd, Sync sync) {
  Call call;
  const int result = call.returned(sync());
  if (result == 0 && watched(fd)) note({.kind = Kind::kSyncFile, .file = inode(fd)}, under_root(path_of(fd) + "/"));
  return result;
}

template <typename Resize>
int resize(int fd, off64_t size, Resize change) {
  Call call;
  const int result = call.returned(change());
  if (result == 0 && watched(fd))
    note({.kind = Kind::kTruncate, .file = inode(fd), .offset = static_cast<uint64_t>(size)});
  return result;
}

int remove_any(int directory, const char* path, int flags) {
  Call call;
  const std::string whole = absolute(directory, path);
  const int result = call.returned(next<int(int, const char*, int)>("unlinkat")(directory, path, flags));
  if (result == 0 && !under_root(whole).empty()) note({.kind = Kind::kRemove}, under_root(whole));
  return result;
}

int rename_any(int from_directory, const char* from, int to_directory, const char* to) {
  Call call;
  const std::string old_name = under_root(absolute(from_directory, from));
  const std::string new_name = under_root(absolute(to_directory, to));
  const int result =
      call.returned(next<int(int, const char*, int, const char*)>("renameat")(from_directory, from, to_directory, to));
  if (result == 0 && !(old_name + new_name).empty()) note({.kind = Kind::kRename}, old_name, new_name);
  return result;
}

}  // namespace

extern "C" {

int open(const char* path, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  const mode_t mode = mode_of(flags, arguments);
  va_end(arguments);
  return open_any("openat", AT_FDCWD, path, flags, mode);
}
int open64(const char* path, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  const mode_t mode = mode_of(flags, arguments);
  va_end(arguments);
  return open_any("openat64", AT_FDCWD, path, flags, mode);
}
int openat(int directory, const char* path, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  const mode_t mode = mode_of(flags, arguments);
  va_end(arguments);
  return open_any("openat", directory, path, flags, mode);
}
int openat64(int directory, const char* path, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  const mode_t mode = mode_of(flags, arguments);
  va_end(arguments);
  return open_any("openat64", directory, path, flags, mode);
}

ssize_t write(int fd, const void* data, size_t size) {
  if (!watched(fd)) return next<ssize_t(int, const void*, size_t)>("write")(fd, data, size);
  Call call;
  const bool appends = (fcntl(fd, F_GETFL) & O_APPEND) != 0;
  const off64_t at = lseek64(fd, 0, appends ? SEEK_END : SEEK_CUR);
  const ssize_t n = call.returned(next<ssize_t(int, const void*, size_t)>("write")(fd, data, size));
  if (n > 0) written(fd, data, static_cast<size_t>(n), static_cast<uint64_t>(at));
  return n;
}
ssize_t writev(int fd, const struct iovec* parts, int count) {
  if (!watched(fd)) return next<ssize_t(int, const struct iovec*, int)>("writev")(fd, parts, count);
  ssize_t total = 0;
  for (int i = 0; i < count; ++i) {
    const ssize_t n = write(fd, parts[i].iov_base, parts[i].iov_len);
    if (n < 0) return total > 0 ? total : n;
    total += n;
  }
  return total;
}
ssize_t pwrite64(int fd, const void* data, size_t size, off64_t at) {
  Call call;
  const ssize_t n = call.returned(next<ssize_t(int, const void*, size_t, off64_t)>("pwrite64")(fd, data, size, at));
  if (n > 0 && watched(fd)) written(fd, data, static_cast<size_t>(n), static_cast<uint64_t>(at));
  return n;
}
ssize_t pwrite(int fd, const void* data, size_t size, off_t at) { return pwrite64(fd, data, size, at); }

int fsync(int fd) {
  return sync_any(fd, [&] { return next<int(int)>("fsync")(fd); });
}
int fdatasync(int fd) {
  return sync_any(fd, [&] { return next<int(int)>("fdatasync")(fd); });
}
int ftruncate(int fd, off_t size) {
  return resize(fd, size, [&] { return next<int(int, off_t)>("ftruncate")(fd, size); });
}
int ftruncate64(int fd, off64_t size) {
  return resize(fd, size, [&] { return next<int(int, off64_t)>("ftruncate64")(fd, size); });
}
// Refused: the simulation does not cover its effects on a file's size and blocks, and all callers work without it.
int fallocate(int, int, off_t, off_t) {
  errno = EOPNOTSUPP;
  return -1;
}
int fallocate64(int, int, off64_t, off64_t) {
  errno = EOPNOTSUPP;
  return -1;
}
int posix_fallocate(int, off_t, off_t) { return EOPNOTSUPP; }
ssize_t copy_file_range(int, off64_t*, int, off64_t*, size_t, unsigned) {
  errno = EXDEV;
  return -1;
}
ssize_t sendfile(int, int, off_t*, size_t) {
  errno = EINVAL;
  return -1;
}
ssize_t sendfile64(int, int, off64_t*, size_t) {
  errno = EINVAL;
  return -1;
}

int mkdirat(int directory, const char* path, mode_t mode) {
  Call call;
  const int result = call.returned(next<int(int, const char*, mode_t)>("mkdirat")(directory, path, mode));
  const std::string name = under_root(absolute(directory, path));
  if (result == 0 && !name.empty()) note({.kind = Kind::kMakeDirectory}, name);
  return result;
}
int mkdir(const char* path, mode_t mode) { return mkdirat(AT_FDCWD, path, mode); }
int rename(const char* from, const char* to) { return rename_any(AT_FDCWD, from, AT_FDCWD, to); }
int renameat(int from_directory, const char* from, int to_directory, const char* to) {
  return rename_any(from_directory, from, to_directory, to);
}
int linkat(int from_directory, const char* from, int to_directory, const char* to, int flags) {
  Call call;
  const int result = call.returned(
      next<int(int, const char*, int, const char*, int)>("linkat")(from_directory, from, to_directory, to, flags));
  const std::string name = under_root(absolute(to_directory, to));
  if (result == 0 && !name.empty()) note({.kind = Kind::kLink}, under_root(absolute(from_directory, from)), name);
  return result;
}
int link(const char* from, const char* to) { return linkat(AT_FDCWD, from, AT_FDCWD, to, 0); }
int unlinkat(int directory, const char* path, int flags) { return remove_any(directory, path, flags); }
int unlink(const char* path) { return remove_any(AT_FDCWD, path, 0); }
int rmdir(const char* path) { return remove_any(AT_FDCWD, path, AT_REMOVEDIR); }
int remove(const char* path) {
  const int result = unlink(path);
  return result == 0 || (errno != EISDIR && errno != EPERM) ? result : rmdir(path);
}

}  // extern "C"
