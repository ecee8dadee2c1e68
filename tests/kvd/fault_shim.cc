// Simulates a failing disk for tests: preloaded into a process (LD_PRELOAD), it makes calls fail with EIO on files
// below a directory named "log" or "state", while the file named by KVD_TEST_FAULT exists. The first word of that file
// selects the calls: "sync" or "write". With "hang", syncs do not return until the file changes or is removed. With
// "full", writes fail with ENOSPC, and no disk has free space. With "hang-state", only the syncs below "state" wait.
// With "hang-reads", the reads of the threads that apply the log wait as the syncs do with "hang". With "hang-all",
// the reads of the thread of watches and all syncs wait. With "slow", each sync of the log takes 1.1 s.
// With "cold", the kernel has cached nothing, and all reads wait. Their threads are listed in that file's name plus
// ".read". With "step", only sync_file_range fails.
//
// The wall clock is ahead by an hour for each byte of the file named by KVD_TEST_CLOCK.
//
// Each call that waits until a file is written adds a line to the file named by KVD_TEST_SYNCS: the file's inode, its
// size and its path.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <fstream>
#include <string>

#include "harness/real_path.h"

namespace {

bool is_on(const char* kind) {
  const char* trigger = std::getenv("KVD_TEST_FAULT");
  if (trigger == nullptr) return false;
  const int saved = errno;
  char word[16] = "";
  if (FILE* file = std::fopen(trigger, "r")) {
    if (std::fscanf(file, "%15s", word) != 1) word[0] = 0;
    std::fclose(file);
  }
  errno = saved;
  return std::strcmp(word, kind) == 0;
}

using kv::test::real_path_of;

void note_sync(int fd) {
  const char* const notes = std::getenv("KVD_TEST_SYNCS");
  if (struct stat file{}; notes != nullptr && fstat(fd, &file) == 0 && S_ISREG(file.st_mode))
    std::ofstream(notes, std::ios::app) << file.st_ino << ' ' << file.st_size << ' ' << real_path_of(fd).data() << '\n';
}

bool is_fault(int fd, const char* kind) {
  const int saved = errno;
  bool fault = false;
  if (is_on(kind)) {
    const auto path = real_path_of(fd);
    fault = (std::strstr(path.data(), "/state/") != nullptr && std::strcmp(kind, "slow") != 0) ||
            (std::strstr(path.data(), "/log/") != nullptr && std::strcmp(kind, "hang-state") != 0);
  }
  errno = fault ? EIO : saved;
  return fault;
}

bool sync_fails(int fd) {
  while (is_fault(fd, "hang-state") || is_fault(fd, "hang") || is_fault(fd, "hang-all")) usleep(10'000);
  if (is_fault(fd, "slow")) usleep(1'100'000);
  return is_fault(fd, "sync");
}

bool write_fails(int fd) {
  if (is_fault(fd, "write")) return true;
  if (!is_fault(fd, "full")) return false;
  errno = ENOSPC;
  return true;
}

template <typename Function>
Function* next(const char* name) {
  return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, name));
}

}  // namespace

extern "C" {

int fsync(int fd) {
  note_sync(fd);
  return sync_fails(fd) ? -1 : next<int(int)>("fsync")(fd);
}
int fdatasync(int fd) {
  note_sync(fd);
  return sync_fails(fd) ? -1 : next<int(int)>("fdatasync")(fd);
}
int sync_file_range(int fd, off64_t offset, off64_t bytes, unsigned flags) {
  if (offset == 0 && (flags & SYNC_FILE_RANGE_WAIT_BEFORE) != 0) note_sync(fd);
  // Without flags it does nothing, which works on any disk: that is how RocksDB checks whether the call exists.
  if (flags != 0 && (sync_fails(fd) || is_fault(fd, "step"))) return -1;
  return next<int(int, off64_t, off64_t, unsigned)>("sync_file_range")(fd, offset, bytes, flags);
}
ssize_t pread(int fd, void* data, size_t size, off_t at) {
  char thread[16] = "";
  prctl(PR_GET_NAME, thread);
  const bool applies = std::strcmp(thread, "kvd-apply") == 0 || std::strcmp(thread, "kvd-engine") == 0;
  while (applies && is_fault(fd, "hang-reads")) usleep(10'000);
  while (std::strcmp(thread, "kvd-watch") == 0 && is_fault(fd, "hang-all")) usleep(10'000);
  if (is_fault(fd, "cold"))
    std::ofstream(std::string(std::getenv("KVD_TEST_FAULT")) + ".read", std::ios::app) << thread << '\n';
  while (is_fault(fd, "cold")) usleep(10'000);
  return next<ssize_t(int, void*, size_t, off_t)>("pread")(fd, data, size, at);
}
// It never fails for RWF_NOWAIT itself, so tests need no file system that has it.
ssize_t preadv2(int fd, const iovec* buffers, int count, off_t at, int flags) {
  if ((flags & RWF_NOWAIT) == 0) return pread(fd, buffers->iov_base, buffers->iov_len, at);
  if (!is_fault(fd, "cold")) return preadv(fd, buffers, count, at);
  errno = EAGAIN;
  return -1;
}
ssize_t pwrite(int fd, const void* data, size_t size, off_t at) {
  return write_fails(fd) ? -1 : next<ssize_t(int, const void*, size_t, off_t)>("pwrite")(fd, data, size, at);
}
ssize_t pwrite64(int fd, const void* data, size_t size, off64_t at) {
  return write_fails(fd) ? -1 : next<ssize_t(int, const void*, size_t, off64_t)>("pwrite64")(fd, data, size, at);
}
// RocksDB writes its tables with this call; "write" is only about the raft log, which is written at an offset.
ssize_t write(int fd, const void* data, size_t size) {
  if (is_on("full") && write_fails(fd)) return -1;
  return next<ssize_t(int, const void*, size_t)>("write")(fd, data, size);
}
int statvfs(const char* path, struct statvfs* found) {
  const int result = next<int(const char*, struct statvfs*)>("statvfs")(path, found);
  if (result == 0 && is_on("full")) found->f_bfree = found->f_bavail = 0;
  return result;
}
// An allocator may ask for the time, so this must not allocate, as dlsym does.
int clock_gettime(clockid_t clock, timespec* now) {
  const auto result = static_cast<int>(syscall(SYS_clock_gettime, clock, now));
  const char* const hours = result == 0 && clock == CLOCK_REALTIME ? std::getenv("KVD_TEST_CLOCK") : nullptr;
  if (struct stat file{}; hours != nullptr && stat(hours, &file) == 0) now->tv_sec += 3600 * file.st_size;
  return result;
}

}  // extern "C"
