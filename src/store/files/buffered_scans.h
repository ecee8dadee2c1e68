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
    uint64_t size_bytes = 0;
    if (opened.ok()) opened = target()->GetFileSize(name, options.io_options, &size_bytes, debug);
    if (opened.ok()) *file = std::make_unique<File>(std::move(*file), name, size_bytes);
    return opened;
  }

 private:
  class File final : public rocksdb::FSRandomAccessFileOwnerWrapper {
   public:
    File(std::unique_ptr<rocksdb::FSRandomAccessFile> file, std::string name, uint64_t size_bytes)
        : FSRandomAccessFileOwnerWrapper(std::move(file)), name_(std::move(name)), size_bytes_(size_bytes) {}

    // RocksDB 7.8 does not look at how much its buffer got, and would take the bytes of an earlier read for a block.
    rocksdb::IOStatus Read(uint64_t offset, size_t bytes, const rocksdb::IOOptions& options, rocksdb::Slice* result,
                           char* scratch, rocksdb::IODebugContext* debug) const override {
      rocksdb::IOStatus read = target()->Read(offset, bytes, options, result, scratch, debug);
      if (!read.ok() || result->size() == bytes || offset + result->size() >= size_bytes_) return read;
      return rocksdb::IOStatus::Corruption("a read ended before the end of the file", name_);
    }
    rocksdb::IOStatus Prefetch(uint64_t, size_t, const rocksdb::IOOptions&, rocksdb::IODebugContext*) override {
      return rocksdb::IOStatus::NotSupported();
    }

   private:
    const std::string name_;
    const uint64_t size_bytes_;
  };
};

}  // namespace kv::store
