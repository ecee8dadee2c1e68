// How RocksDB reads the tables of a state.
//
// Under a ReadLimit that forbids the disk, a read gets only what is in the kernel's cache (RWF_NOWAIT), and no table is
// opened. Some file systems can't tell what is cached. There the read waits.
//
// The files usually don't offer to prefetch. With that offer, RocksDB makes one system call for each block of 4 KiB.
// Without it, its iterators read growing pieces of up to 256 KiB. A list of 2 KB objects then costs a fifth less CPU.
// But an iterator keeps a buffer for each sorted run that it has passed, as large as the largest value there.
#pragma once

#include <rocksdb/file_system.h>

#include <memory>
#include <string>
#include <utility>

namespace kv::store {

class TableFiles final : public rocksdb::FileSystemWrapper {
 public:
  // For both, see StoreOptions.
  explicit TableFiles(std::string shared_tables = {}, bool saves_memory = false)
      : FileSystemWrapper(rocksdb::FileSystem::Default()),
        shared_tables_(std::move(shared_tables)),
        saves_memory_(saves_memory) {}

  const char* Name() const override { return "kvd.TableFiles"; }

  rocksdb::IOStatus NewRandomAccessFile(const std::string& name, const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus NewSequentialFile(const std::string& name, const rocksdb::FileOptions& options,
                                      std::unique_ptr<rocksdb::FSSequentialFile>* file,
                                      rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus LinkFile(const std::string& from, const std::string& to, const rocksdb::IOOptions& options,
                             rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus GetFileSize(const std::string& name, const rocksdb::IOOptions& options, uint64_t* size_bytes,
                                rocksdb::IODebugContext* debug) override;

 private:
  const std::string shared_tables_;
  const bool saves_memory_;
};

// The error of such a read. RocksDB expects this code of any read, because its own deadlines have it.
inline rocksdb::IOStatus not_in_memory() { return rocksdb::IOStatus::TimedOut("the read would wait for the disk"); }

}  // namespace kv::store
