#include "store/tables/merge_guard.h"

#include <algorithm>
#include <filesystem>
#include <string_view>
#include <utility>
#include <vector>

namespace kv::store {
namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

constexpr std::string_view kAbandoned = "the merge was abandoned before it filled the disk";

IOStatus abandoned() {
  IOStatus status = IOStatus::IOError(kAbandoned);
  status.SetRetryable(true);
  return status;
}

uint64_t bytes_to_leave(const std::string& directory) {
  std::error_code ignored;
  const std::filesystem::space_info disk = std::filesystem::space(directory, ignored);
  return std::clamp<uint64_t>(std::min(disk.available / 4, disk.capacity / 40), 1 << 20, 128 << 20);
}

}  // namespace

uint64_t free_disk_bytes(const std::string& path) {
  std::error_code error;
  const std::filesystem::space_info disk = std::filesystem::space(path, error);
  return error || disk.capacity == 0 ? UINT64_MAX : disk.available;
}

bool is_abandoned_merge(const rocksdb::Status& status) {
  return status.IsIOError() && status.getState() != nullptr && status.getState() == kAbandoned;
}

struct MergeGuard::Merge {
  std::string directory;
  uint64_t bytes_to_leave = 0;
  std::vector<std::string> tables;  // the last one is being written
};

class MergeGuard::Output final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  Output(std::unique_ptr<FSWritableFile> file, std::shared_ptr<const Merge> merge)
      : FSWritableFileOwnerWrapper(std::move(file)), merge_(std::move(merge)) {}

  IOStatus Append(const rocksdb::Slice& data, const IOOptions& options, IODebugContext* debug) override {
    if (is_abandoned_) return {};
    if (free_disk_bytes(merge_->directory) >= merge_->bytes_to_leave + data.size()) {
      IOStatus written = target()->Append(data, options, debug);
      if (!written.IsNoSpace()) return written;
    }
    is_abandoned_ = true;
    // RocksDB would delete them seconds later, but a flush may need the space now.
    target()->Truncate(0, options, debug).PermitUncheckedError();
    std::error_code ignored;
    for (const std::string& table : merge_->tables) std::filesystem::remove(table, ignored);
    return {};
  }
  IOStatus Append(const rocksdb::Slice& data, const IOOptions& options, const rocksdb::DataVerificationInfo&,
                  IODebugContext* debug) override {
    return Append(data, options, debug);
  }
  IOStatus Sync(const IOOptions& options, IODebugContext* debug) override {
    return is_abandoned_ ? abandoned() : target()->Sync(options, debug);
  }
  IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override {
    return is_abandoned_ ? abandoned() : target()->Fsync(options, debug);
  }
  IOStatus Close(const IOOptions& options, IODebugContext* debug) override {
    const IOStatus closed = target()->Close(options, debug);
    return is_abandoned_ ? abandoned() : closed;
  }

 private:
  const std::shared_ptr<const Merge> merge_;
  bool is_abandoned_ = false;
};

class MergeGuard::Files final : public rocksdb::FileSystemWrapper {
 public:
  Files(const std::shared_ptr<FileSystem>& base, std::shared_ptr<const MergeGuard> guard)
      : FileSystemWrapper(base), guard_(std::move(guard)) {}

  const char* Name() const override { return "kvd.MergeGuard"; }

  IOStatus NewWritableFile(const std::string& name, const rocksdb::FileOptions& options,
                           std::unique_ptr<rocksdb::FSWritableFile>* file, IODebugContext* debug) override {
    IOStatus made = target()->NewWritableFile(name, options, file, debug);
    auto merge = guard_->writer_of(name);
    if (merge && made.IsNoSpace()) return abandoned();
    if (merge && made.ok()) *file = std::make_unique<Output>(std::move(*file), std::move(merge));
    return made;
  }

 private:
  const std::shared_ptr<const MergeGuard> guard_;
};

std::shared_ptr<rocksdb::FileSystem> MergeGuard::wrap(const std::shared_ptr<rocksdb::FileSystem>& files) {
  return std::make_shared<Files>(files, shared_from_this());
}

void MergeGuard::OnTableFileCreationStarted(const rocksdb::TableFileCreationBriefInfo& table) {
  if (table.reason != rocksdb::TableFileCreationReason::kCompaction) return;
  const std::lock_guard lock(mutex_);
  std::shared_ptr<Merge>& merge = merges_[table.job_id];
  if (!merge) merge = std::make_shared<Merge>(Merge{directory_, bytes_to_leave(directory_), {}});
  merge->tables.push_back(table.file_path);
}

void MergeGuard::OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) {
  const std::lock_guard lock(mutex_);
  merges_.erase(merge.job_id);
}

std::shared_ptr<const MergeGuard::Merge> MergeGuard::writer_of(const std::string& path) const {
  const std::lock_guard lock(mutex_);
  for (const auto& [job, merge] : merges_)
    if (merge->tables.back() == path) return merge;
  return nullptr;
}

}  // namespace kv::store
