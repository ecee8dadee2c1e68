// The file that a backup is saved to: FILE.part while it grows, FILE once it is complete, verified and on disk.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/privilege/pinned_directory.h"
#include "base/status.h"
#include "store/backup/backup_file.h"

namespace kv::kvctl {

// The unfinished file of a backup or an export. Root follows links to its folder as PinnedDirectory does.
class PartFile {
 public:
  explicit PartFile(std::string path) : path_(std::move(path)) {}
  ~PartFile();  // removes the .part, unless it was put in place
  PartFile(const PartFile&) = delete;
  PartFile& operator=(const PartFile&) = delete;

  // FailedPrecondition if another process is writing it, or root must not follow a link.
  Status open();
  Status write(std::string_view bytes);
  // Syncs and renames it. An older file is replaced, and may come back after a crash until sync_folder().
  Status put_in_place();
  Status sync_folder() const;

  const std::string& path() const { return path_; }

 private:
  std::string pinned_part() const { return pinned_path_ + ".part"; }
  Status error(const char* doing) const;

  const std::string path_;
  std::unique_ptr<PinnedDirectory> folder_;
  std::string pinned_path_;  // `path_` through `folder_`
  int fd_ = -1;              // holds a lock
  bool is_in_place_ = false;
};

class SnapshotFile {
 public:
  explicit SnapshotFile(std::string path) : file_(std::move(path)) {}

  // FailedPrecondition as for PartFile, and for a special file.
  Status open();
  Status add(std::string_view bytes);
  // Checks the SHA-256 at the end against everything before it, syncs and renames the file. An older FILE is replaced.
  Status finish();

  uint64_t bytes() const { return bytes_; }

 private:
  PartFile file_;
  uint64_t bytes_ = 0;
  store::Sha256 sha_;
  std::string last_;  // the last bytes, as many as a checksum has: if nothing follows, they are the checksum
};

// Whether `path` is a device, a pipe or a socket, or a name such as /dev/stdout. No file may be renamed to it.
bool is_special_file(const std::string& path);

// Where a backup may lie for a moment: $TMPDIR, or if there is no such folder, the current one.
std::string temporary_folder();

}  // namespace kv::kvctl
