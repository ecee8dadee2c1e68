#include "store/files/table_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <utility>

#include "store/files/read_limit.h"
#include "store/files/table_check.h"

namespace kv::store {
namespace {

using rocksdb::IOStatus;

IOStatus failure(int error, const std::string& what, const std::string& name) {
  if (error == ENOENT) return IOStatus::PathNotFound(what + " " + name, std::strerror(error));
  return IOStatus::IOError(what + " " + name, std::strerror(error));
}

IOStatus miss() {
  ReadLimit::miss();
  return not_in_memory();
}

class Table final : public rocksdb::FSRandomAccessFile {
 public:
  Table(std::string name, bool prefetches) : name_(std::move(name)), prefetches_(prefetches) {}
  ~Table() override {
    if (fd_ >= 0) ::close(fd_);
  }

  IOStatus open() {
    fd_ = TEMP_FAILURE_RETRY(::open(name_.c_str(), O_RDONLY | O_CLOEXEC));
    struct stat file {};
    if (fd_ < 0 || ::fstat(fd_, &file) != 0) return failure(errno, "can't open", name_);
    size_bytes_ = static_cast<uint64_t>(file.st_size);
    // Recording the time of an access may wait for the journal. Only the file's owner can turn that off.
    (void)::fcntl(fd_, F_SETFL, O_NOATIME);
    return IOStatus::OK();
  }

  IOStatus Read(uint64_t offset, size_t bytes, const rocksdb::IOOptions&, rocksdb::Slice* result, char* scratch,
                rocksdb::IODebugContext*) const override {
    bytes = std::min<uint64_t>(bytes, size_bytes_ - std::min(offset, size_bytes_));
    const auto at = static_cast<off_t>(offset);
    const bool is_limited = ReadLimit::forbids_disk() && knows_cache_.load(std::memory_order_relaxed);
    IOStatus status = is_limited ? read_cached(at, bytes, scratch) : read(at, bytes, scratch);
    *result = rocksdb::Slice(scratch, status.ok() ? bytes : 0);
    return status;
  }

  IOStatus Prefetch(uint64_t offset, size_t bytes, const rocksdb::IOOptions&, rocksdb::IODebugContext*) override {
    if (!prefetches_) return IOStatus::NotSupported();
    if (!ReadLimit::forbids_disk())
      (void)::posix_fadvise(fd_, static_cast<off_t>(offset), static_cast<off_t>(bytes), POSIX_FADV_WILLNEED);
    return IOStatus::OK();
  }

  void Hint(AccessPattern pattern) override {
    if (pattern == kRandom || pattern == kNormal)
      (void)::posix_fadvise(fd_, 0, 0, pattern == kRandom ? POSIX_FADV_RANDOM : POSIX_FADV_NORMAL);
  }

 private:
  IOStatus read(off_t at, size_t bytes, char* into) const {
    while (bytes > 0) {
      const ssize_t got = TEMP_FAILURE_RETRY(::pread(fd_, into, bytes, at));
      if (got < 0) return failure(errno, "can't read", name_);
      // RocksDB 7.8 does not look at how much its buffer got, and would take the bytes of an earlier read for a block.
      if (got == 0) return IOStatus::Corruption("a read ended before the end of the file", name_);
      at += got;
      into += got;
      bytes -= static_cast<size_t>(got);
    }
    return IOStatus::OK();
  }

  IOStatus read_cached(off_t at, size_t bytes, char* into) const {
    const iovec buffer{into, bytes};
    const ssize_t got = ::preadv2(fd_, &buffer, 1, at, RWF_NOWAIT);
    if (got == static_cast<ssize_t>(bytes)) return IOStatus::OK();
    // EPERM is from a filter of system calls. A real error shows again when the read is repeated.
    if (got < 0 && (errno == EOPNOTSUPP || errno == ENOSYS || errno == EPERM)) knows_cache_ = false;
    return miss();
  }

  const std::string name_;
  const bool prefetches_;
  int fd_ = -1;
  uint64_t size_bytes_ = 0;
  mutable std::atomic<bool> knows_cache_{true};  // its file system has RWF_NOWAIT
};

}  // namespace

IOStatus TableFiles::NewRandomAccessFile(const std::string& name, const rocksdb::FileOptions&,
                                         std::unique_ptr<rocksdb::FSRandomAccessFile>* file, rocksdb::IODebugContext*) {
  if (ReadLimit::forbids_disk()) return miss();
  auto table = std::make_unique<Table>(locate_table(name, shared_tables_), /*prefetches=*/saves_memory_);
  IOStatus opened = table->open();
  if (opened.ok()) *file = std::move(table);
  return opened;
}

// A checkpoint copies its tables by this, on a file system without hard links.
IOStatus TableFiles::NewSequentialFile(const std::string& name, const rocksdb::FileOptions& options,
                                       std::unique_ptr<rocksdb::FSSequentialFile>* file,
                                       rocksdb::IODebugContext* debug) {
  return target()->NewSequentialFile(locate_table(name, shared_tables_), options, file, debug);
}

// The copy of a state may be on FAT or FUSE, which refuse with EPERM. RocksDB copies only after NotSupported.
IOStatus TableFiles::LinkFile(const std::string& from, const std::string& to, const rocksdb::IOOptions& options,
                              rocksdb::IODebugContext* debug) {
  IOStatus linked = target()->LinkFile(from, to, options, debug);
  return linked.ok() || shared_tables_.empty() ? linked : IOStatus::NotSupported(linked.ToString());
}

IOStatus TableFiles::GetFileSize(const std::string& name, const rocksdb::IOOptions& options, uint64_t* size_bytes,
                                 rocksdb::IODebugContext* debug) {
  return target()->GetFileSize(locate_table(name, shared_tables_), options, size_bytes, debug);
}

}  // namespace kv::store
