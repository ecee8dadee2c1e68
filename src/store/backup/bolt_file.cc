#include "store/backup/bolt_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <optional>

#include "base/system/files.h"
#include "store/backup/backup_layout.h"
#include "store/backup/bolt_layout.h"

namespace kv::store {

using namespace bolt;

namespace {

constexpr int kMaxDepth = 64;
constexpr uint32_t kMaxPageBytes = 1 << 20;

// Little-endian, as bbolt writes on all machines that etcd runs on.
template <typename T>
T number(std::string_view bytes, size_t at) {
  T value;
  std::memcpy(&value, bytes.data() + at, sizeof value);
  return value;
}

}  // namespace

BoltFile::~BoltFile() {
  if (fd_ >= 0) ::close(fd_);
}

Result<std::unique_ptr<BoltFile>> BoltFile::open(const std::string& path) {
  std::unique_ptr<BoltFile> file(new BoltFile());
  file->path_ = path;
  file->fd_ = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  struct stat found {};
  if (file->fd_ < 0 || ::fstat(file->fd_, &found) != 0)
    return Status(errno == ENOENT ? Code::kNotFound : Code::kInternal, path + ": " + std::strerror(errno));
  file->size_bytes_ = static_cast<uint64_t>(found.st_size);
  // A backup of kvd has clients' values where the second meta is searched for.
  if (std::string magic; file->read(0, backup::kBackupMagic.size(), &magic).ok() && magic == backup::kBackupMagic)
    return Status(Code::kInvalidArgument, path + " is a backup of kvd, not a database of etcd");
  // The second meta is after the first page. The first meta contains the page size; without it the
  // second must be searched for.
  Status disk_error;  // the meta that can't be read may be the newer one
  bool good = file->read_meta(0, &disk_error);
  if (good) {
    good = file->read_meta(file->page_size_, &disk_error) || good;
  } else {
    for (uint64_t size = 1024; size <= kMaxPageBytes && !good; size *= 2) good = file->read_meta(size, &disk_error);
  }
  KV_RETURN_IF_ERROR(disk_error);
  if (!good) return Status(Code::kInvalidArgument, path + " is not a database of etcd");
  if (file->pages_ > file->size_bytes_ / file->page_size_) {
    return Status(Code::kDataLoss, path + " is cut off: it has " +
                                       std::to_string(file->size_bytes_ / file->page_size_) + " of its " +
                                       std::to_string(file->pages_) + " pages");
  }
  return file;
}

bool BoltFile::is_one(const std::string& path) {
  constexpr size_t kBytes = kPageHeaderBytes + sizeof kBoltMagic;
  std::string head;
  return read_file_part(path, 0, kBytes, &head).ok() && head.size() == kBytes && number<uint64_t>(head, 0) == 0 &&
         number<uint32_t>(head, kPageHeaderBytes) == kBoltMagic;
}

// Uses the meta if it is valid and not older than the current one.
bool BoltFile::read_meta(uint64_t offset, Status* disk_error) {
  std::string bytes;
  if (Status got = read(offset + kPageHeaderBytes, kMetaBytes, &bytes); !got.ok()) {
    if (got.code() != Code::kDataLoss) *disk_error = std::move(got);  // otherwise the file ends before
    return false;
  }
  if (number<uint32_t>(bytes, 0) != kBoltMagic || number<uint32_t>(bytes, 4) != kVersion) return false;
  if (number<uint64_t>(bytes, 56) != fnv1a(std::string_view(bytes).substr(0, 56))) return false;
  const auto page_size = number<uint32_t>(bytes, 8);
  const auto transaction = number<uint64_t>(bytes, 48);
  if (page_size < 1024 || page_size > kMaxPageBytes || (offset != 0 && offset != page_size)) return false;
  if (page_size_ != 0 && transaction < transaction_) return false;
  page_size_ = page_size;
  root_ = number<uint64_t>(bytes, 16);
  pages_ = number<uint64_t>(bytes, 40);
  transaction_ = transaction;
  return true;
}

Status BoltFile::damaged(uint64_t page, const std::string& what) const {
  return {Code::kDataLoss, path_ + ": page " + std::to_string(page) + ": " + what};
}

Status BoltFile::read(uint64_t offset, size_t bytes, std::string* out) const {
  out->resize(bytes);
  for (size_t done = 0; done < bytes;) {
    const ssize_t n = ::pread(fd_, out->data() + done, bytes - done, static_cast<off_t>(offset + done));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return {Code::kInternal, path_ + ": " + std::strerror(errno)};
    if (n == 0) return {Code::kDataLoss, path_ + " ends at " + std::to_string(offset + done)};
    done += static_cast<size_t>(n);
  }
  return {};
}

Status BoltFile::read_page(uint64_t page, std::string* out) const {
  if (page < 2 || page >= pages_) return damaged(page, "there is no such page");
  KV_RETURN_IF_ERROR(read(page * page_size_, kPageHeaderBytes, out));
  const uint64_t more = number<uint32_t>(*out, 12);
  if (number<uint64_t>(*out, 0) != page || more >= pages_ - page) return damaged(page, "its header is not valid");
  return read(page * page_size_, (1 + more) * page_size_, out);
}

Status BoltFile::elements(std::string_view bytes, uint64_t page, ElementVisitor visit) const {
  if (bytes.size() < kPageHeaderBytes) return damaged(page, "it is too short");
  const auto kind = number<uint16_t>(bytes, 8);
  const size_t count = number<uint16_t>(bytes, 10);
  if (kind != kBranch && kind != kLeaf) return damaged(page, "it is neither leaf nor branch");
  if (count * kElementBytes > bytes.size() - kPageHeaderBytes) return damaged(page, "it has too many elements");
  if (kind == kBranch && count == 0) return damaged(page, "it is a branch without elements");
  // Keys and values follow the elements without a gap, and zeros follow them. That shows a damaged count or size.
  size_t end = kPageHeaderBytes + count * kElementBytes;
  for (size_t i = 0; i < count; ++i) {
    const size_t at = kPageHeaderBytes + i * kElementBytes;
    const auto first = number<uint32_t>(bytes, at), second = number<uint32_t>(bytes, at + 4);
    Element element;
    const size_t offset = kind == kLeaf ? second : first;
    const size_t key_size = kind == kLeaf ? number<uint32_t>(bytes, at + 8) : second;
    const size_t value_size = kind == kLeaf ? number<uint32_t>(bytes, at + 12) : 0;
    if (offset > bytes.size() - at || key_size > bytes.size() - at - offset ||
        value_size > bytes.size() - at - offset - key_size)
      return damaged(page, "element " + std::to_string(i) + " reaches beyond it");
    if (at + offset != end) return damaged(page, "its count of elements, or the size of one, is wrong");
    end += key_size + value_size;
    element.key = bytes.substr(at + offset, key_size);
    element.value = bytes.substr(at + offset + key_size, value_size);
    element.is_bucket = kind == kLeaf && (first & kBucketFlag) != 0;
    if (kind == kBranch) element.page = number<uint64_t>(bytes, at + 8);
    if (kind == kBranch && element.page == 0) return damaged(page, "element " + std::to_string(i) + " leads nowhere");
    KV_RETURN_IF_ERROR(visit(element));
  }
  if (bytes.substr(end, kElementBytes).find_first_not_of('\0') != std::string_view::npos)
    return damaged(page, "it has more than its elements say");
  return {};
}

// `visited` counts all visited pages: more than the file has means that there is a cycle.
Status BoltFile::walk(uint64_t page, int depth, uint64_t* visited, ElementVisitor visit) const {
  std::string bytes;
  KV_RETURN_IF_ERROR(read_page(page, &bytes));
  *visited += bytes.size() / page_size_;
  if (depth > kMaxDepth || *visited > pages_) return damaged(page, "the tree has a cycle");
  return elements(bytes, page, [&](const Element& element) {
    return element.page != 0 ? walk(element.page, depth + 1, visited, visit) : visit(element);
  });
}

Status BoltFile::each_bucket(absl::FunctionRef<Status(std::string_view name)> visit) const {
  uint64_t visited = 0;
  int buckets = 0;
  return walk(root_, 0, &visited, [&](const Element& element) {
    if (!element.is_bucket) return damaged(root_, "the root has a key that is not a bucket");
    // etcd has about twelve buckets. each() searches the whole list, so a long list would take quadratic time.
    constexpr int kMaxBuckets = 1000;
    return ++buckets > kMaxBuckets ? damaged(root_, "there are too many buckets") : visit(element.key);
  });
}

Status BoltFile::each(std::string_view bucket, Visitor visit) const {
  std::optional<std::string> found;
  uint64_t visited = 0;
  KV_RETURN_IF_ERROR(walk(root_, 0, &visited, [&](const Element& element) {
    if (!element.is_bucket) return damaged(root_, "the root has a key that is not a bucket");
    if (element.key == bucket) found = element.value;
    return Status();
  }));
  if (!found) return {};
  if (found->size() < kBucketBytes) return damaged(root_, "bucket \"" + std::string(bucket) + "\" is too short");
  const auto page = number<uint64_t>(*found, 0);
  const auto tell = [&](const Element& element) {
    return element.is_bucket ? damaged(page, "bucket \"" + std::string(bucket) + "\" has a bucket in it")
                             : visit(element.key, element.value);
  };
  visited = 0;
  if (page != 0) return walk(page, 0, &visited, tell);
  // A small bucket is a single page within the bucket's own value, and that page is a leaf.
  return elements(std::string_view(*found).substr(kBucketBytes), root_, [&](const Element& element) {
    return element.page != 0 ? damaged(root_, "a bucket within the root has branches") : tell(element);
  });
}

}  // namespace kv::store
