#include "store/tables/block_policy.h"

#include <rocksdb/comparator.h>
#include <rocksdb/table.h>

#include <algorithm>
#include <cstring>
#include <string>
#include <string_view>
#include <utility>

namespace kv::store {
namespace {

constexpr size_t kBlockPerSeparator = 32;  // the least ratio of their sizes
constexpr size_t kLargestBlock = 2 << 20;  // a get reads a whole block
constexpr size_t kKeyTrailerBytes = 8;     // RocksDB's sequence number and type

// Of the shortest key between the two. RocksDB compares byte by byte, so it is shown only the part where they differ.
size_t separator_bytes(std::string_view before, rocksdb::Slice after) {
  constexpr size_t kStride = 128;
  const size_t most = std::min(before.size(), after.size());
  size_t same = 0;
  while (same + kStride < most && std::memcmp(before.data() + same, after.data() + same, kStride) == 0) same += kStride;
  std::string rest(before.substr(same));
  after.remove_prefix(same);
  rocksdb::BytewiseComparator()->FindShortestSeparator(&rest, after);
  return same + rest.size();
}

class SeparatorPolicy final : public rocksdb::FlushBlockPolicy {
 public:
  SeparatorPolicy(const rocksdb::BlockBasedTableOptions& options, const rocksdb::BlockBuilder& block)
      : block_(block),
        usual_(by_size(options.block_size, options.block_size_deviation)),
        usual_block_bytes_(options.block_size),
        short_key_bytes_(options.block_size / kBlockPerSeparator) {}

  // True when the block ends before this entry.
  bool Update(const rocksdb::Slice& key, const rocksdb::Slice& value) override {
    const rocksdb::Slice row(key.data(), key.size() - kKeyTrailerBytes);
    const bool is_first = std::exchange(is_empty_, false);
    const bool is_long = !is_first && row.size() > usual_block_bytes_;
    const bool has_long_value = !is_first && value.size() >= kValueWithOwnBlockBytes;
    bool ends = is_long || has_long_value || usual_->Update(key, value);
    if (ends && !previous_.empty()) {
      const size_t least_bytes = std::min(separator_bytes(previous_, row) * kBlockPerSeparator, kLargestBlock);
      ends = (is_long && least_bytes <= row.size()) || by_size(least_bytes, 0)->Update(key, value);
    }
    previous_.assign(row.data(), row.size() > short_key_bytes_ ? row.size() : 0);
    return ends;
  }

 private:
  // Only RocksDB's own policy can ask a block for its size.
  std::unique_ptr<rocksdb::FlushBlockPolicy> by_size(size_t bytes, int deviation) const {
    return std::unique_ptr<rocksdb::FlushBlockPolicy>(
        rocksdb::FlushBlockBySizePolicyFactory::NewFlushBlockPolicy(bytes, deviation, block_));
  }

  const rocksdb::BlockBuilder& block_;
  const std::unique_ptr<rocksdb::FlushBlockPolicy> usual_;
  const size_t usual_block_bytes_;
  const size_t short_key_bytes_;
  bool is_empty_ = true;
  std::string previous_;  // empty if that key was short: a separator is never longer than the key before it
};

class SeparatorPolicies final : public rocksdb::FlushBlockPolicyFactory {
 public:
  const char* Name() const override { return "kvd.BlocksWithSmallIndex"; }
  rocksdb::FlushBlockPolicy* NewFlushBlockPolicy(const rocksdb::BlockBasedTableOptions& options,
                                                 const rocksdb::BlockBuilder& block) const override {
    return new SeparatorPolicy(options, block);
  }
};

}  // namespace

std::shared_ptr<rocksdb::FlushBlockPolicyFactory> blocks_with_small_index() {
  return std::make_shared<SeparatorPolicies>();
}

}  // namespace kv::store
