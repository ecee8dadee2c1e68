#include "store/files/table_check.h"

#include <rocksdb/file_system.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/table.h>

#include <algorithm>
#include <filesystem>
#include <memory>

#include "base/system/files.h"
#include "store/files/store_metrics.h"

namespace kv::store {
namespace {

// Has one file, whatever name is asked for.
class OneTable final : public rocksdb::FileSystemWrapper {
 public:
  OneTable(uint64_t size_bytes, const TableBytes& read)
      : FileSystemWrapper(rocksdb::FileSystem::Default()), size_bytes_(size_bytes), read_(read) {}

  const char* Name() const override { return "kvd.OneTable"; }
  const Status& failure() const { return failure_; }

  rocksdb::IOStatus GetFileSize(const std::string&, const rocksdb::IOOptions&, uint64_t* size,
                                rocksdb::IODebugContext*) override {
    *size = size_bytes_;
    return rocksdb::IOStatus::OK();
  }
  rocksdb::IOStatus NewRandomAccessFile(const std::string&, const rocksdb::FileOptions&,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext*) override {
    *file = std::make_unique<File>(*this);
    return rocksdb::IOStatus::OK();
  }

 private:
  class File final : public rocksdb::FSRandomAccessFile {
   public:
    explicit File(OneTable& table) : table_(table) {}
    rocksdb::IOStatus Read(uint64_t offset, size_t bytes, const rocksdb::IOOptions&, rocksdb::Slice* result,
                           char* scratch, rocksdb::IODebugContext*) const override {
      return table_.read(offset, bytes, result, scratch);
    }

   private:
    OneTable& table_;
  };

  rocksdb::IOStatus read(uint64_t offset, size_t bytes, rocksdb::Slice* result, char* scratch) {
    *result = rocksdb::Slice(scratch, 0);
    if (offset >= size_bytes_) return rocksdb::IOStatus::OK();
    bytes = std::min<uint64_t>(bytes, size_bytes_ - offset);
    if (failure_.ok()) failure_ = read_(offset, bytes, &buffer_);
    if (!failure_.ok()) return rocksdb::IOStatus::IOError(failure_.text());
    *result = rocksdb::Slice(scratch, buffer_.copy(scratch, bytes));
    return rocksdb::IOStatus::OK();
  }

  const uint64_t size_bytes_;
  const TableBytes& read_;
  std::string buffer_;
  Status failure_;
};

}  // namespace

Status verify_table(const std::string& name, uint64_t size_bytes, const TableBytes& read) {
  const auto files = std::make_shared<OneTable>(size_bytes, read);
  const auto env = rocksdb::NewCompositeEnv(files);
  rocksdb::Options options;
  options.env = env.get();
  // VerifyChecksum() leaves out the partitions of the filter. With a policy, Open() reads and checks them.
  rocksdb::BlockBasedTableOptions table;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
  options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  rocksdb::ReadOptions reading;
  reading.readahead_size = 256 << 10;
  rocksdb::SstFileReader reader(options);
  rocksdb::Status s = reader.Open("the table");
  if (s.ok()) s = reader.VerifyChecksum(reading);
  KV_RETURN_IF_ERROR(files->failure());
  return s.ok() ? Status() : Status(Code::kDataLoss, name + " is damaged: " + s.ToString());
}

Status verify_table(const std::string& path) {
  std::error_code error;
  const uint64_t size_bytes = std::filesystem::file_size(path, error);
  if (error) return {Code::kInternal, path + ": " + error.message()};
  Status verified = verify_table(path, size_bytes, [&](uint64_t offset, size_t bytes, std::string* out) {
    return read_file_part(path, offset, bytes, out);
  });
  if (!verified.ok()) store_metrics().failed_reads.add();
  return verified;
}

std::string locate_table(const std::string& path, const std::string& shared_tables) {
  if (shared_tables.empty() || !is_table(path)) return path;
  // After an error too. That may fail, but the empty file must never pass for the table.
  std::error_code error;
  if (std::filesystem::file_size(path, error) > 0 && !error) return path;
  return shared_tables / std::filesystem::path(path).filename();
}

}  // namespace kv::store
