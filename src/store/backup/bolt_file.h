// Reads the database files of etcd, which are bbolt's: a tree of pages with buckets of keys and values. Only reads, and
// only files that are not written to.
//
// Nothing in a file is trusted: anything invalid is DataLoss with the page's number.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::store {

// One thread at a time.
class BoltFile {
 public:
  // NotFound when there is no such file; InvalidArgument when it is not a bbolt file; DataLoss when it is cut off.
  static Result<std::unique_ptr<BoltFile>> open(const std::string& path);
  // Whether a file begins like a bbolt file. False also when it can't be read. Unlike open(), this never looks for the
  // second meta page: in a file of another format, those bytes may be a client's value.
  static bool is_one(const std::string& path);
  ~BoltFile();
  BoltFile(const BoltFile&) = delete;
  BoltFile& operator=(const BoltFile&) = delete;

  // Calls `visit` for each key of a bucket, in order, until it returns an error, which this call then returns. The
  // bytes are valid during the call. Ok when there is no such bucket. A nested bucket is DataLoss: etcd has none.
  using Visitor = absl::FunctionRef<Status(std::string_view key, std::string_view value)>;
  Status each(std::string_view bucket, Visitor visit) const;
  // All buckets, by name.
  Status each_bucket(absl::FunctionRef<Status(std::string_view name)> visit) const;

  // Any bytes of the file. DataLoss if it ends before them.
  Status read(uint64_t offset, size_t bytes, std::string* out) const;

  const std::string& path() const { return path_; }
  uint64_t size_bytes() const { return size_bytes_; }
  // The size of the database in the file; any bytes after it are not bbolt's.
  uint64_t database_bytes() const { return pages_ * page_size_; }

 private:
  struct Element {
    std::string_view key;
    std::string_view value;  // of a leaf
    uint64_t page = 0;       // of a branch
    bool is_bucket = false;
  };
  using ElementVisitor = absl::FunctionRef<Status(const Element&)>;

  BoltFile() = default;
  bool read_meta(uint64_t offset, Status* disk_error);
  // The page with its overflow pages.
  Status read_page(uint64_t page, std::string* out) const;
  Status walk(uint64_t page, int depth, uint64_t* visited, ElementVisitor visit) const;
  // `bytes`: a page; `visit` gets its elements, of leaves and branches.
  Status elements(std::string_view bytes, uint64_t page, ElementVisitor visit) const;
  Status damaged(uint64_t page, const std::string& what) const;

  std::string path_;
  int fd_ = -1;
  uint64_t size_bytes_ = 0;
  uint32_t page_size_ = 0;
  uint64_t root_ = 0;
  uint64_t pages_ = 0;
  uint64_t transaction_ = 0;
};

}  // namespace kv::store
