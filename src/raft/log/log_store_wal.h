// The file layer under the log's RocksDB: what RocksDB writes to its write-ahead log goes to disk in frames of our own,
// in files that are reused.
//
// Frames, because RocksDB's own format can't tell a torn tail (a write that a crash cut short) from damage to synced
// data: in both cases a record does not match its checksum. A frame is what one sync made durable, and the next
// begins only after that sync has succeeded. So a bad frame with no good one after it is a torn tail; a bad frame
// before a good one is damage.
//
// Reused files, because overwriting blocks that a file already has needs no commit of the file system's journal: a sync
// takes about half the time, and does not wait for the commits of others. RocksDB's own recycling is off in every
// recovery mode that keeps synced data.
//
// Format: docs/formats.md, "The log's frames".
#pragma once

#include <absl/functional/function_ref.h>
#include <rocksdb/file_system.h>

#include <atomic>
#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <vector>

namespace kv::raft {

class WalFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  // `directory` holds the write-ahead logs; all other files pass through to `base`. When there is no file to reuse, a
  // thread of this object prepares one of `prepared_bytes` zeros, but only after the current file has used a good
  // part of its space; 0: never.
  WalFileSystem(std::shared_ptr<rocksdb::FileSystem> base, std::string directory, size_t prepared_bytes);
  ~WalFileSystem() override;

  const char* Name() const override { return "kvd.WalFileSystem"; }

  // The newest file in which a torn tail was found while reading; empty: none.
  std::string last_torn() const;

  rocksdb::IOStatus NewSequentialFile(const std::string& name, const rocksdb::FileOptions& options,
                                      std::unique_ptr<rocksdb::FSSequentialFile>* file,
                                      rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus NewWritableFile(const std::string& name, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override;
  // A write-ahead log is never written again after a restart, nor truncated to the size that RocksDB believes it has.
  rocksdb::IOStatus ReopenWritableFile(const std::string& name, const rocksdb::FileOptions& options,
                                       std::unique_ptr<rocksdb::FSWritableFile>* file,
                                       rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus ReuseWritableFile(const std::string& name, const std::string& old_name,
                                      const rocksdb::FileOptions& options,
                                      std::unique_ptr<rocksdb::FSWritableFile>* file,
                                      rocksdb::IODebugContext* debug) override;
  // Keeps a few write-ahead logs as spares, but only those that this object has written without an error. After a
  // failed write, ext4 can acknowledge later writes of those blocks, and still read zeros there after the next mount.
  rocksdb::IOStatus DeleteFile(const std::string& name, const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override;

  // True once, when the current file grows block by block (as a new log's first file does) and a prepared one is ready:
  // it is worth switching to the next file now.
  bool take_switch_hint();

  // Whether a write-ahead log that RocksDB has read or written is gone, although it has not deleted it.
  bool misses_a_file() const;

  // For the files.
  void note_torn(const std::string& name);
  void note_failure();
  void want_spare();

 private:
  // Calls `prepare` for a spare file and renames that file to `name`. Returns false if no spare is usable.
  bool reuse_spare(const std::string& name, absl::FunctionRef<rocksdb::IOStatus(const std::string& spare)> prepare);

  std::string new_spare_name() const;
  void prepare_spares();
  rocksdb::IOStatus write_zeros(const std::string& name);

  const std::string directory_;
  const size_t prepared_bytes_;
  std::atomic<bool> switch_hint_{false};
  std::atomic<bool> stopping_{false};

  mutable std::mutex mutex_;         // guards what follows
  std::vector<std::string> spares_;  // full paths
  std::set<uint64_t> reusable_;      // numbers of write-ahead logs
  std::map<uint64_t, std::string> in_use_;  // the paths of write-ahead logs, by number
  std::string last_torn_;
  bool grows_ = false;   // the newest file has no blocks of its own yet
  bool wanted_ = false;  // the preparer must check whether a spare is missing
  std::condition_variable changed_;
  std::thread preparer_;  // started when first needed
};

}  // namespace kv::raft
