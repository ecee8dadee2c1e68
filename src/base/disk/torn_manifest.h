// Lets RocksDB open a database whose MANIFEST ends in a torn write.
//
// After a power cut, or on a thin volume that has run out, a file can have its new size but not its last sectors. They
// read as zeros. RocksDB forgives a last record that is cut short, but calls this one corrupt. So this file system ends
// the file before that record. Damage can look the same: the caller must check that no synced data is missing, as it
// must for a MANIFEST that is cut short.
#pragma once

#include <rocksdb/file_system.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/crc32c.h"
#include "base/log.h"

namespace kv {

// Finds such a record in RocksDB's log format: blocks of 32 KiB, with records of checksum, length, type and payload.
class TornRecordFinder {
 public:
  static constexpr size_t kBlockBytes = 32 << 10;

  // The next block of the file. Only the last one may be shorter.
  void add(std::string_view block) {
    for (size_t at = 0; !bad_ && at + kHeaderBytes <= block.size();) {
      uint32_t stored = 0;
      uint16_t length = 0;
      std::memcpy(&stored, &block[at], sizeof stored);
      std::memcpy(&length, &block[at + sizeof stored], sizeof length);
      const size_t end = at + kHeaderBytes + length;
      if (end > block.size() || masked(crc32c(0, block.substr(at + kHeaderBytes - 1, 1 + size_t{length}))) != stored)
        bad_ = {size_ + at, size_ + end};
      at = end;
    }
    if (const size_t last = block.find_last_not_of('\0'); last != block.npos) zeros_from_ = size_ + last + 1;
    size_ += block.size();
  }

  // Where the first bad record begins, if the file has only zeros from a sector within that record on.
  std::optional<uint64_t> torn_at() const {
    constexpr uint64_t kSectorBytes = 512;
    const uint64_t sector = (zeros_from_ + kSectorBytes - 1) / kSectorBytes * kSectorBytes;
    if (!bad_ || sector >= std::min(bad_->second, size_)) return std::nullopt;
    return bad_->first;
  }

 private:
  static constexpr size_t kHeaderBytes = 7;
  static uint32_t masked(uint32_t crc) { return (crc >> 15 | crc << 17) + 0xa282ead8; }

  uint64_t size_ = 0;
  uint64_t zeros_from_ = 0;
  std::optional<std::pair<uint64_t, uint64_t>> bad_;  // its beginning and its end
};

// It changes no file. RocksDB begins a new MANIFEST when it opens a database for writing.
class TornManifestFiles final : public rocksdb::FileSystemWrapper {
 public:
  using File = std::unique_ptr<rocksdb::FSSequentialFile>;
  using FileSystemWrapper::FileSystemWrapper;
  const char* Name() const override { return "kvd.TornManifestFiles"; }

  rocksdb::IOStatus NewSequentialFile(const std::string& name, const rocksdb::FileOptions& options, File* file,
                                      rocksdb::IODebugContext* debug) override {
    rocksdb::IOStatus status = target()->NewSequentialFile(name, options, file, debug);
    if (!status.ok() || !name.substr(name.rfind('/') + 1).starts_with("MANIFEST-")) return status;
    TornRecordFinder finder;
    std::string buffer(TornRecordFinder::kBlockBytes, '\0');
    rocksdb::Slice block;
    do {
      status = (*file)->Read(buffer.size(), {}, &block, buffer.data(), debug);
      if (!status.ok()) return status;
      finder.add(block.ToStringView());
    } while (block.size() == buffer.size());
    status = target()->NewSequentialFile(name, options, file, debug);
    if (const auto torn_at = finder.torn_at(); torn_at && status.ok()) {
      log_warning("ignoring the torn last record of a MANIFEST", {{"file", name}, {"offset", *torn_at}});
      *file = std::make_unique<Prefix>(std::move(*file), *torn_at);
    }
    return status;
  }

 private:
  class Prefix final : public rocksdb::FSSequentialFileOwnerWrapper {
   public:
    Prefix(File file, uint64_t bytes) : FSSequentialFileOwnerWrapper(std::move(file)), left_(bytes) {}

    rocksdb::IOStatus Read(size_t bytes, const rocksdb::IOOptions& options, rocksdb::Slice* result, char* scratch,
                           rocksdb::IODebugContext* debug) override {
      rocksdb::IOStatus status = target()->Read(std::min<uint64_t>(bytes, left_), options, result, scratch, debug);
      if (status.ok()) left_ -= result->size();
      return status;
    }

   private:
    uint64_t left_;
  };
};

}  // namespace kv
