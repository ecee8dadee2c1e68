#include "store/backup/bolt_encoder.h"

#include <algorithm>
#include <cstring>

#include "base/check.h"
#include "store/backup/bolt_layout.h"

namespace kv::store {

using namespace bolt;

namespace {

constexpr uint32_t kPageBytes = 4096;
// Leaves are larger than bbolt's own, so that there is less to remember. bbolt splits what it changes.
constexpr size_t kLeafBytes = 64 << 10;
// The plan keeps the first key of each leaf. So a leaf that begins with a long key is larger still.
constexpr size_t kLeafBytesPerKeyByte = 1024;
// And leaves grow with their bucket, from 512 MiB on. The plan of 16 GiB then has under 80,000 of them.
constexpr size_t kBucketBytesPerLeafByte = 8192;
constexpr size_t kLargestLeafBytes = 4 << 20;
constexpr uint16_t kElementsMax = 0xFFFE;
constexpr uint64_t kFreelistPage = 2;

template <typename T>
void append(std::string& out, T value) {
  out.append(reinterpret_cast<const char*>(&value), sizeof value);
}

uint32_t pages_for(size_t bytes) { return static_cast<uint32_t>((bytes + kPageBytes - 1) / kPageBytes); }

void append_header(std::string& out, uint64_t id, uint16_t kind, uint16_t count, uint32_t pages) {
  append(out, id);
  append(out, kind);
  append(out, count);
  append(out, pages - 1);
}

// Appends the elements of a page to its header. Their keys and values follow after the last element.
class Elements {
 public:
  // `page` has only its header so far. It takes `pages` pages in the end.
  Elements(std::string* page, uint32_t pages, size_t count)
      : page_(*page), bytes_(size_t{pages} * kPageBytes), next_(page->size()), end_(next_ + count * kElementBytes) {
    page_.reserve(bytes_);
    page_.resize(end_);
  }

  void add_row(uint32_t flags, std::string_view key, std::string_view value) {
    add_element(flags, offset(), static_cast<uint32_t>(key.size()), static_cast<uint32_t>(value.size()));
    page_.append(key).append(value);
  }
  void add_page(std::string_view key, uint64_t page) {
    add_element(offset(), static_cast<uint32_t>(key.size()), page);
    page_.append(key);
  }
  void finish() {
    KV_CHECK(next_ == end_ && page_.size() <= bytes_, "a page is as it was planned");
    page_.resize(bytes_, '\0');
  }

 private:
  // From the next element to its key.
  uint32_t offset() const { return static_cast<uint32_t>(page_.size() - next_); }

  template <typename... Fields>
  void add_element(Fields... fields) {
    static_assert((sizeof fields + ...) == kElementBytes);
    KV_CHECK(next_ < end_, "a page is as it was planned");
    ((std::memcpy(&page_[next_], &fields, sizeof fields), next_ += sizeof fields), ...);
  }

  std::string& page_;
  const size_t bytes_;
  size_t next_;
  const size_t end_;  // of the elements
};

class FewRows final : public BoltRows {
 public:
  explicit FewRows(std::vector<std::pair<std::string, std::string>> rows) : rows_(std::move(rows)) {
    std::sort(rows_.begin(), rows_.end());
  }
  Status rewind() override {
    next_ = 0;
    return {};
  }
  Result<bool> next(std::string* key, std::string* value) override {
    if (next_ == rows_.size()) return false;
    std::tie(*key, *value) = rows_[next_++];
    return true;
  }

 private:
  std::vector<std::pair<std::string, std::string>> rows_;
  size_t next_ = 0;
};

}  // namespace

std::unique_ptr<BoltRows> bolt_rows(std::vector<std::pair<std::string, std::string>> rows) {
  return std::make_unique<FewRows>(std::move(rows));
}

Result<std::unique_ptr<BoltEncoder>> BoltEncoder::open(std::vector<BoltBucket> buckets) {
  std::unique_ptr<BoltEncoder> encoder(new BoltEncoder(std::move(buckets)));
  KV_RETURN_IF_ERROR(encoder->plan());
  return encoder;
}

// ---- where everything will be ----

Status BoltEncoder::plan() {
  next_page_ = kFreelistPage + 1;
  size_t root_bytes = kPageHeaderBytes;
  for (const BoltBucket& bucket : buckets_) {
    Tree& tree = trees_.emplace_back();
    KV_RETURN_IF_ERROR(plan_leaves(*bucket.rows, &tree.levels.emplace_back()));
    plan_branches(&tree);
    KV_RETURN_IF_ERROR(bucket.rows->rewind());
    root_bytes += kElementBytes + bucket.name.size() + kBucketBytes;
  }
  KV_CHECK(root_bytes <= kPageBytes, "there are few buckets");
  root_ = next_page_++;
  begin(next_page_ * kPageBytes);
  return {};
}

Status BoltEncoder::plan_leaves(BoltRows& rows, std::vector<Page>* leaves) {
  KV_RETURN_IF_ERROR(rows.rewind());
  const uint64_t first_page = next_page_;
  Page page{.id = next_page_};
  size_t bytes = kPageHeaderBytes;
  const auto end_page = [&] {
    page.pages = pages_for(bytes);
    next_page_ += page.pages;
    leaves->push_back(std::move(page));
  };
  std::string key, value;
  while (true) {
    const Result<bool> found = rows.next(&key, &value);
    if (!found.ok()) return found.status();
    if (!*found) break;
    const size_t more = kElementBytes + key.size() + value.size();
    const size_t by_bucket = (next_page_ - first_page) * kPageBytes / kBucketBytesPerLeafByte;
    const size_t room =
        std::clamp(std::max(page.first_key.size() * kLeafBytesPerKeyByte, by_bucket), kLeafBytes, kLargestLeafBytes);
    if (page.elements > 0 && (bytes + more > room || page.elements == kElementsMax)) {
      end_page();
      page = {.id = next_page_};
      bytes = kPageHeaderBytes;
    }
    if (page.elements++ == 0) page.first_key = key;
    bytes += more;
  }
  end_page();  // an empty bucket has one without elements
  return {};
}

void BoltEncoder::plan_branches(Tree* tree) {
  while (tree->levels.back().size() > 1) {
    std::vector<Page> level;
    size_t bytes = 0;
    for (const Page& child : tree->levels.back()) {
      const size_t more = kElementBytes + child.first_key.size();
      // A branch takes two children however long their keys are. Otherwise no level would be shorter than the last.
      // So the last child begins no branch either: etcd panics when it rebalances below one with a single child.
      const bool last = &child == &tree->levels.back().back();
      if (level.empty() || (!last && level.back().elements >= 2 && bytes + more > kPageBytes)) {
        level.push_back({.id = next_page_, .first_key = child.first_key});
        bytes = kPageHeaderBytes;
      }
      Page& branch = level.back();
      ++branch.elements;
      bytes += more;
      branch.pages = pages_for(bytes);
      next_page_ = branch.id + branch.pages;
    }
    tree->levels.push_back(std::move(level));
  }
}

// ---- the bytes ----

Status BoltEncoder::make(uint64_t offset, std::string* chunk) {
  if (offset == 0) {
    make_head(chunk);
    return {};
  }
  if (bucket_ == buckets_.size()) {
    make_root(chunk);
    return {};
  }
  const Tree& tree = trees_[bucket_];
  const Page& page = tree.levels[level_][page_];
  if (level_ == 0) {
    KV_RETURN_IF_ERROR(make_leaf(page, *buckets_[bucket_].rows, chunk));
  } else {
    make_branch(page, &tree.levels[level_ - 1][child_], chunk);
    child_ += page.elements;
  }
  if (++page_ == tree.levels[level_].size()) {
    page_ = child_ = 0;
    if (++level_ == tree.levels.size()) {
      level_ = 0;
      ++bucket_;
    }
  }
  return {};
}

// Both metas have the same content; the newer one counts.
void BoltEncoder::make_head(std::string* chunk) const {
  for (uint64_t transaction = 2; transaction <= 3; ++transaction) {
    std::string meta;
    append(meta, kBoltMagic);
    append(meta, kVersion);
    append(meta, kPageBytes);
    append(meta, uint32_t{0});
    append(meta, root_);
    append(meta, uint64_t{0});
    append(meta, kFreelistPage);
    append(meta, next_page_);
    append(meta, transaction);
    append(meta, fnv1a(meta));
    append_header(*chunk, transaction - 2, kMeta, 0, 1);
    chunk->append(meta);
    chunk->resize((transaction - 1) * kPageBytes, '\0');
  }
  append_header(*chunk, kFreelistPage, kFreelist, 0, 1);
  chunk->resize((kFreelistPage + 1) * kPageBytes, '\0');
}

Status BoltEncoder::make_leaf(const Page& page, BoltRows& rows, std::string* chunk) {
  append_header(*chunk, page.id, kLeaf, page.elements, page.pages);
  Elements elements(chunk, page.pages, page.elements);
  std::string key, value;
  for (size_t i = 0; i < page.elements; ++i) {
    const Result<bool> found = rows.next(&key, &value);
    if (!found.ok()) return found.status();
    KV_CHECK(*found, "the rows are the same each time");
    elements.add_row(0, key, value);
  }
  elements.finish();
  return {};
}

void BoltEncoder::make_branch(const Page& page, const Page* children, std::string* chunk) const {
  append_header(*chunk, page.id, kBranch, page.elements, page.pages);
  Elements elements(chunk, page.pages, page.elements);
  for (size_t i = 0; i < page.elements; ++i) elements.add_page(children[i].first_key, children[i].id);
  elements.finish();
}

void BoltEncoder::make_root(std::string* chunk) const {
  append_header(*chunk, root_, kLeaf, static_cast<uint16_t>(buckets_.size()), 1);
  Elements elements(chunk, 1, buckets_.size());
  for (size_t i = 0; i < buckets_.size(); ++i) {
    std::string bucket;
    append(bucket, trees_[i].levels.back().front().id);
    append(bucket, uint64_t{0});
    elements.add_row(kBucketFlag, buckets_[i].name, bucket);
  }
  elements.finish();
}

}  // namespace kv::store
