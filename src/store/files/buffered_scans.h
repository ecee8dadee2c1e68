// Makes RocksDB's iterators read a table in growing pieces, of up to 256 KiB.
//
// Where the file system offers to prefetch, RocksDB asks the kernel to, and then makes one system call for each block
// of 4 KiB. Without the offer it reads ahead into a buffer of its own. A list of 2 KB objects then costs a fifth less
// CPU.
#pragma once

#include <rocksdb/file_system.h>

#include <memory>
#include <string>
#include <utility>

namespace kv::store {

class BufferedScans final : public rocksdb::FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  const char* Name() const override { return "kvd.BufferedScans"; }

  rocksdb::IOStatus NewRandomAccessFile(const std::string& name, const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override {
    rocksdb::IOStatus opened = target()->NewRandomAccessFile(name, options, file, debug);
    if (opened.ok()) *file = std::make_unique<File>(std::move(*file));
    return opened;
  }

 private:
  class File final : public rocksdb::FSRandomAccessFileOwnerWrapper {
   public:
    using FSRandomAccessFileOwnerWrapper::FSRandomAccessFileOwnerWrapper;
    rocksdb::IOStatus Prefetch(uint64_t, size_t, const rocksdb::IOOptions&, rocksdb::IODebugContext*) override {
      return rocksdb::IOStatus::NotSupported();
    }
  };
};

}  // namespace kv::store
