#include "store/files/watched_files.h"

#include <string_view>
#include <utility>

#include "store/files/errors.h"
#include "store/tables/merge_guard.h"

namespace kv::store {
namespace {

using rocksdb::FileOptions;
using rocksdb::FSWritableFile;
using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;

struct Watcher {
  std::string what;
  std::function<void(Status)> failed;
  Appended appended;
};

// Passes a status on, and reports it when it is a failure.
IOStatus tell(IOStatus status, const Watcher& watcher) {
  if (!status.ok() && !status.IsNotSupported() && !is_abandoned_merge(status))
    watcher.failed(from_rocksdb(status, watcher.what));
  return status;
}

class WatchedFile final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  WatchedFile(std::unique_ptr<FSWritableFile>&& file, std::string name, const Watcher& watcher)
      : FSWritableFileOwnerWrapper(std::move(file)), name_(std::move(name)), watcher_(watcher) {}

  IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* debug) override {
    return count(target()->Append(data, options, debug), data);
  }
  IOStatus Append(const Slice& data, const IOOptions& options, const rocksdb::DataVerificationInfo& info,
                  IODebugContext* debug) override {
    return count(target()->Append(data, options, info, debug), data);
  }
  IOStatus PositionedAppend(const Slice& data, uint64_t offset, const IOOptions& options,
                            IODebugContext* debug) override {
    return tell(target()->PositionedAppend(data, offset, options, debug), watcher_);
  }
  IOStatus PositionedAppend(const Slice& data, uint64_t offset, const IOOptions& options,
                            const rocksdb::DataVerificationInfo& info, IODebugContext* debug) override {
    return tell(target()->PositionedAppend(data, offset, options, info, debug), watcher_);
  }
  IOStatus Flush(const IOOptions& options, IODebugContext* debug) override {
    return tell(target()->Flush(options, debug), watcher_);
  }
  IOStatus Sync(const IOOptions& options, IODebugContext* debug) override {
    return tell(target()->Sync(options, debug), watcher_);
  }
  IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override {
    return tell(target()->Fsync(options, debug), watcher_);
  }
  IOStatus RangeSync(uint64_t offset, uint64_t bytes, const IOOptions& options, IODebugContext* debug) override {
    return tell(target()->RangeSync(offset, bytes, options, debug), watcher_);
  }
  IOStatus Close(const IOOptions& options, IODebugContext* debug) override {
    return tell(target()->Close(options, debug), watcher_);
  }

 private:
  IOStatus count(IOStatus status, const Slice& data) const {
    if (status.ok() && watcher_.appended) watcher_.appended(name_, data.size());
    return tell(std::move(status), watcher_);
  }

  const std::string name_;
  const Watcher& watcher_;  // the file system's, which outlives its files
};

class WatchedFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  WatchedFileSystem(std::shared_ptr<rocksdb::FileSystem> base, std::string directory, Watcher watcher)
      : FileSystemWrapper(std::move(base)), directory_(std::move(directory) + "/"), watcher_(std::move(watcher)) {}

  const char* Name() const override { return "kvd.WatchedFileSystem"; }

  IOStatus NewWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                           IODebugContext* debug) override {
    // The name may be a link to the table of another directory, such as that of a backup.
    if (name.ends_with(".sst")) target()->DeleteFile(name, options.io_options, debug).PermitUncheckedError();
    return watch(name, target()->NewWritableFile(name, options, file, debug), file);
  }
  IOStatus ReopenWritableFile(const std::string& name, const FileOptions& options,
                              std::unique_ptr<FSWritableFile>* file, IODebugContext* debug) override {
    return watch(name, target()->ReopenWritableFile(name, options, file, debug), file);
  }

 private:
  IOStatus watch(const std::string& name, IOStatus made, std::unique_ptr<FSWritableFile>* file) const {
    const std::string_view path = name;
    if (!path.starts_with(directory_)) return made;
    const std::string_view short_name = path.substr(directory_.size());
    if (!short_name.ends_with(".sst") && !short_name.starts_with("MANIFEST")) return made;
    if (!made.ok()) return tell(std::move(made), watcher_);
    *file = std::make_unique<WatchedFile>(std::move(*file), name, watcher_);
    return made;
  }

  const std::string directory_;
  const Watcher watcher_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> watch_files(std::shared_ptr<rocksdb::FileSystem> base, std::string directory,
                                                 std::string what, std::function<void(Status)> failed,
                                                 Appended appended) {
  return std::make_shared<WatchedFileSystem>(std::move(base), std::move(directory),
                                             Watcher{std::move(what), std::move(failed), std::move(appended)});
}

}  // namespace kv::store
