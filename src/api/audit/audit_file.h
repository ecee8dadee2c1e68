// The file or pipe of the audit log. A file system that hangs causes errors, and is tried again with the next lines.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>

#include "base/disk/hang_guard.h"
#include "base/status.h"

namespace kv::api {

// One thread at a time, but for cancel().
class AuditFile {
 public:
  // `patience`: as for HangGuard.
  AuditFile(std::string path, std::chrono::milliseconds patience);
  ~AuditFile();
  AuditFile(const AuditFile&) = delete;
  AuditFile& operator=(const AuditFile&) = delete;

  // For the start: it waits for the reader of a named pipe.
  Status open();
  // Call it before each batch of lines. The file may have been renamed, by logrotate for example: then a new one
  // begins. If that fails, the old one is used further. Returns the file's st_dev.
  Result<uint64_t> follow_name();
  // Appends some of `lines` from `offset` on, and returns how many bytes. 0: a pipe has stayed full for a moment.
  // After an error, `lines` must not be changed any more.
  Result<size_t> write(const std::shared_ptr<const std::string>& lines, size_t offset);
  // See HangGuard.
  void cancel(std::chrono::milliseconds grace) { guard_.cancel(grace); }

 private:
  struct Opened;

  static Result<std::shared_ptr<Opened>> open_path(const std::string& path, int flags);

  const std::string path_;
  HangGuard guard_;
  std::shared_ptr<Opened> file_;
};

}  // namespace kv::api
