// Abandons a merge of tables before it fills the disk, which would stop the member at each start.
//
// How much space a merge needs is not known in advance: that depends on how much of its input is dead. So each may try,
// and the free space is checked before each write. A merge leaves a quarter of what was free when it began, or a
// fortieth of the disk, or 128 MiB, whichever is least.
//
// RocksDB can't cancel its own merges, and Debian's build aborts after a failed append. So the rest of the table is
// discarded, and its sync fails with an error that RocksDB takes for a passing one. The input stays as it is.
#pragma once

#include <rocksdb/file_system.h>
#include <rocksdb/listener.h>

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>

namespace kv::store {

// Of the disk that holds `path`. UINT64_MAX if the file system does not tell.
uint64_t free_disk_bytes(const std::string& path);

// Whether that is how an abandoned merge ends.
bool is_abandoned_merge(const rocksdb::Status& status);

// Give RocksDB both the listener and the file system. Any thread, but each merge must use only one.
class MergeGuard final : public rocksdb::EventListener, public std::enable_shared_from_this<MergeGuard> {
 public:
  explicit MergeGuard(std::string directory) : directory_(std::move(directory)) {}

  std::shared_ptr<rocksdb::FileSystem> wrap(const std::shared_ptr<rocksdb::FileSystem>& files);

  void OnTableFileCreationStarted(const rocksdb::TableFileCreationBriefInfo& table) override;
  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) override;

 private:
  struct Merge;
  class Output;
  class Files;

  // Null if no merge is about to write that table.
  std::shared_ptr<const Merge> writer_of(const std::string& path) const;

  const std::string directory_;
  mutable std::mutex mutex_;                      // guards all below
  std::map<int, std::shared_ptr<Merge>> merges_;  // by job
};

}  // namespace kv::store
