// A backup: one file that holds the state of a member at one revision, in its own format (docs/formats.md, "Backups").
// Inside are the files of a checkpoint of the state, each in pieces with a checksum, and at the end a SHA-256 over
// everything before, where etcd's clients look for it.
//
// This code knows only the format, neither RocksDB nor what the files mean.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "store/backup/backup_bytes.h"

namespace kv::store {

inline constexpr uint32_t kBackupVersion = 1;
inline constexpr size_t kBackupPieceBytes = 1 << 20;

struct BackupInfo {
  uint64_t cluster_id = 0;  // where it was made
  uint64_t member_id = 0;
  uint64_t applied_index = 0;  // the last log entry that it holds
  uint64_t applied_term = 0;
  int64_t revision = 0;
  int64_t compact_revision = 0;  // -1 or 0: nothing was compacted
  uint64_t keys = 0;             // live keys
  int64_t created_ms = 0;        // by the wall clock, since 1970
  std::string storage_version;   // "3.6.0", in etcd's sense; at most 16 bytes

  bool operator==(const BackupInfo&) const = default;
};

struct BackupEntry {
  std::string name;
  uint64_t bytes = 0;
  uint64_t begin = 0;  // of its first piece in the backup; only BackupFile sets it
};

// The bytes of a backup.
class BackupEncoder final : public BackupBytes {
 public:
  // Everything in `directory`, which must not change until the last byte was read. Fails when it holds anything but
  // regular files, or more than the format can hold. `check` gets the path of each file right before the file is read.
  // Its error ends the backup. `locate` gives the path that has the bytes of a file, if that may be another one.
  using Check = std::function<Status(const std::string& path)>;
  using Locate = std::function<std::string(const std::string& path)>;
  static Result<std::unique_ptr<BackupEncoder>> open(const std::string& directory, const BackupInfo& info,
                                                     Check check = {}, const Locate& locate = {});
  ~BackupEncoder() override;

 private:
  BackupEncoder() = default;
  Status make(uint64_t offset, std::string* chunk) override;
  Status read_piece(std::string* piece);

  Check check_;
  std::vector<BackupEntry> files_;
  std::vector<std::string> paths_;  // of those
  std::string head_;                // what comes before the first file, until it is produced
  size_t file_ = 0;                 // the one that is being read
  uint64_t file_offset_ = 0;
  int fd_ = -1;
};

// A backup from outside. Nothing in it is trusted: anything invalid is DataLoss with the offset in the file and, within
// a file of the checkpoint, its name. One thread at a time.
class BackupFile {
 public:
  // Reads and checks what comes before the pieces. NotFound when there is no such file; InvalidArgument when it is not
  // a backup, or one of a newer version.
  static Result<std::unique_ptr<BackupFile>> open(const std::string& path);
  ~BackupFile();
  BackupFile(const BackupFile&) = delete;
  BackupFile& operator=(const BackupFile&) = delete;

  const BackupInfo& info() const { return info_; }
  const std::vector<BackupEntry>& files() const { return files_; }
  uint64_t size_bytes() const { return size_bytes_; }

  // Reads everything once. With `check_sum` the SHA-256 must be right; pieces are always checked.
  Status verify(bool check_sum);
  // The first four bytes of the SHA-256, as verify() computed it: identifies the content.
  uint32_t hash() const { return hash_; }

  // Writes the files into `directory`, which exists and is empty, and syncs them and it. Must be called after verify();
  // checks every piece once more, in case the file has changed since.
  Status extract(const std::string& directory);
  // A part of one of files(), which must lie within that file. Compares no checksum.
  Status read_part(const BackupEntry& file, uint64_t offset, size_t bytes, std::string* out) const;

 private:
  BackupFile() = default;
  Status read_head();
  Status read_table(uint64_t table_bytes, uint64_t count, uint64_t seed);
  Status read_at(uint64_t offset, size_t bytes, std::string* out) const;
  Status read_piece(const BackupEntry& file, uint64_t offset, size_t bytes, std::string* out) const;
  Status damaged(uint64_t offset, const std::string& what) const;

  std::string path_;
  int fd_ = -1;
  uint64_t size_bytes_ = 0;
  BackupInfo info_;
  std::vector<BackupEntry> files_;
  uint64_t pieces_begin_ = 0;  // where the first file's first piece begins
  uint32_t hash_ = 0;
};

}  // namespace kv::store
