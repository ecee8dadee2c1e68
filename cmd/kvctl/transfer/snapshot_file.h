// The file that a backup is saved to: FILE.part while it grows, FILE once it is complete, verified and on disk.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"
#include "store/backup/backup_file.h"

namespace kv::kvctl {

class SnapshotFile {
 public:
  explicit SnapshotFile(std::string path) : path_(std::move(path)) {}
  ~SnapshotFile();  // removes the .part, unless finish() has renamed it
  SnapshotFile(const SnapshotFile&) = delete;
  SnapshotFile& operator=(const SnapshotFile&) = delete;

  // FailedPrecondition if another process is writing the file.
  Status open();
  Status add(std::string_view bytes);
  // Checks the SHA-256 at the end against everything before it, syncs and renames the file. An older FILE is replaced.
  Status finish();

  uint64_t bytes() const { return bytes_; }

 private:
  std::string part() const { return path_ + ".part"; }
  Status error(const char* doing) const;

  const std::string path_;
  int fd_ = -1;
  bool finished_ = false;
  uint64_t bytes_ = 0;
  store::Sha256 sha_;
  std::string last_;  // the last bytes, as many as a checksum has: if nothing follows, they are the checksum
};

// Whether `path` is a device, a pipe or a socket, or a name such as /dev/stdout. No file may be renamed to it.
bool is_special_file(const std::string& path);

// Creates the unfinished file of a backup or an export, and returns its descriptor. That holds a lock, so rename or
// remove the file before closing it. FailedPrecondition if another process is writing it.
Result<int> create_part(const std::string& part);

// Where a backup may lie for a moment: $TMPDIR, or if there is no such folder, the current one.
std::string temporary_folder();

}  // namespace kv::kvctl
