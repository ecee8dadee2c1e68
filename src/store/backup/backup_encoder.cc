#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <set>
#include <utility>

#include "store/backup/backup_layout.h"

namespace kv::store {

using namespace backup;

namespace {

// The files of a directory by name, so that the same directory always gives the same bytes.
Result<std::vector<BackupEntry>> list_files(const std::string& directory, const BackupEncoder::Locate& path_of) {
  std::vector<BackupEntry> files;
  std::error_code error;
  for (std::filesystem::directory_iterator it(directory, error), end; !error && it != end; it.increment(error)) {
    BackupEntry file{.name = it->path().filename()};
    const std::string shown = path_of(file.name);
    if (!std::filesystem::is_regular_file(shown, error) || !is_file_name(file.name))
      return Status(Code::kInternal, "backup: " + shown + " can't be part of a backup");
    file.bytes = std::filesystem::file_size(shown, error);
    if (error) break;
    if (file.bytes > kFileMaxBytes) return Status(Code::kInternal, "backup: " + shown + " is too large");
    files.push_back(std::move(file));
  }
  if (error) return Status(Code::kInternal, "backup: " + directory + ": " + error.message());
  if (files.size() > kFilesMax) return Status(Code::kInternal, "backup: " + directory + " holds too many files");
  std::sort(files.begin(), files.end(), [](const auto& a, const auto& b) { return a.name < b.name; });
  return files;
}

std::string encode_table(const std::vector<BackupEntry>& files) {
  std::string table;
  for (const BackupEntry& file : files) {
    append_u64(table, file.bytes);
    append_u16(table, static_cast<uint16_t>(file.name.size()));
    table += file.name;
  }
  return table;
}

std::string encode_header(const BackupInfo& info, size_t files, size_t table_bytes, uint64_t size_bytes) {
  std::string header(kBackupMagic);
  append_u32(header, kBackupVersion);
  append_u32(header, static_cast<uint32_t>(files));
  append_u64(header, size_bytes);
  append_u64(header, table_bytes);
  append_u64(header, info.cluster_id);
  append_u64(header, info.member_id);
  append_u64(header, info.applied_index);
  append_u64(header, info.applied_term);
  append_u64(header, static_cast<uint64_t>(info.revision));
  append_u64(header, static_cast<uint64_t>(info.compact_revision));
  append_u64(header, info.keys);
  append_u64(header, static_cast<uint64_t>(info.created_ms));
  std::string version = info.storage_version;
  version.resize(kVersionTextBytes, '\0');
  header += version;
  header.resize(kHeaderSummedBytes, '\0');
  append_u64(header, checksum(header, kHeaderSeed));
  return header;
}

}  // namespace

Result<std::unique_ptr<BackupEncoder>> BackupEncoder::open(const std::string& directory, const BackupInfo& info,
                                                           Check check, const Locate& locate) {
  KV_CHECK(info.storage_version.size() <= kVersionTextBytes, "the storage version is too long for a backup");
  const auto path_of = [&](const std::string& name) {
    return locate ? locate(directory + "/" + name) : directory + "/" + name;
  };
  auto files = list_files(directory, path_of);
  if (!files.ok()) return files.status();
  std::unique_ptr<BackupEncoder> encoder(new BackupEncoder());
  encoder->check_ = std::move(check);
  encoder->files_ = *std::move(files);
  for (const BackupEntry& file : encoder->files_) encoder->paths_.push_back(path_of(file.name));
  std::string table = encode_table(encoder->files_);
  if (table.size() > kTableMaxBytes) return Status(Code::kInternal, "backup: the names of the files are too long");
  uint64_t bytes = kHeaderBytes + table.size() + kSumBytes;
  for (const BackupEntry& file : encoder->files_) bytes += stored_bytes(file);
  encoder->begin(padded(bytes));

  std::string& head = encoder->head_;
  head = encode_header(info, encoder->files_.size(), table.size(), encoder->size_bytes());
  const uint64_t table_sum = checksum(table, load<uint64_t>(head, kHeaderSummedBytes));
  head += table;
  append_u64(head, table_sum);
  return encoder;
}

BackupEncoder::~BackupEncoder() {
  if (fd_ >= 0) ::close(fd_);
}

Status BackupEncoder::make(uint64_t offset, std::string* chunk) {
  if (offset == 0) {
    *chunk = std::exchange(head_, {});
    return {};
  }
  while (file_ < files_.size() && files_[file_].bytes == file_offset_) {
    if (fd_ >= 0) ::close(fd_);
    fd_ = -1;
    ++file_;
    file_offset_ = 0;
  }
  if (file_ == files_.size()) {
    chunk->assign(content_bytes() - offset, '\0');
    return {};
  }
  KV_RETURN_IF_ERROR(read_piece(chunk));
  append_u64(*chunk, piece_checksum(*chunk, offset));
  return {};
}

Status BackupEncoder::read_piece(std::string* piece) {
  const BackupEntry& file = files_[file_];
  const std::string& path = paths_[file_];
  if (fd_ < 0 && check_) KV_RETURN_IF_ERROR(check_(path));
  if (fd_ < 0) fd_ = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd_ < 0) return {Code::kInternal, "backup: " + path + ": " + std::strerror(errno)};
  const size_t want = piece_bytes(file, file_offset_);
  piece->resize(want);
  for (size_t have = 0; have < want;) {
    const ssize_t n = ::pread(fd_, piece->data() + have, want - have, static_cast<off_t>(file_offset_ + have));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return {Code::kInternal, "backup: " + path + ": " + std::strerror(errno)};
    if (n == 0) return {Code::kInternal, "backup: " + path + " became shorter while it was read"};
    have += static_cast<size_t>(n);
  }
  file_offset_ += want;
  return {};
}

}  // namespace kv::store
