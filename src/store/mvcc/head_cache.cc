#include "store/mvcc/head_cache.h"

#include <algorithm>
#include <cstring>

#include "base/check.h"
#include "base/checksum.h"

namespace kv::store {
namespace {

// In front of each entry in the ring.
struct EntrySizes {
  uint16_t key;
  uint16_t value;
};

constexpr int kTagBits = 8;
constexpr uint64_t kTagMask = (1 << kTagBits) - 1;
constexpr size_t kTableBytesPerEntry = 16;  // the table is half full, so that few buckets overflow
constexpr size_t kLeastEntries = 8;         // no entry takes more of the ring than this part
constexpr size_t kLeastCacheBytes = 1024;
constexpr size_t kReadShards = 16;
constexpr size_t kTypicalReadBytes = 160;

}  // namespace

HeadCache::HeadCache(size_t max_bytes, size_t entry_bytes)
    : bucket_count_(1 + max_bytes / (entry_bytes + kTableBytesPerEntry) * kTableBytesPerEntry / sizeof(Bucket)),
      ring_bytes_(std::max(max_bytes, kLeastCacheBytes) - bucket_count_ * sizeof(Bucket)),
      buckets_(static_cast<Bucket*>(std::calloc(bucket_count_, sizeof(Bucket)))),
      ring_(static_cast<char*>(std::malloc(ring_bytes_))),
      end_(2 * ring_bytes_) {
  KV_CHECK(buckets_ && ring_, "no memory");
}

HeadCache::Entry HeadCache::entry_at(Slot slot) const {
  const char* at = ring_.get() + (slot >> kTagBits) % ring_bytes_;
  EntrySizes sizes;
  std::memcpy(&sizes, at, sizeof sizes);
  at += sizeof sizes;
  return {{at, sizes.key}, {at + sizes.key, sizes.value}};
}

HeadCache::Slot* HeadCache::slot_of(std::string_view key, uint64_t hash) const {
  for (Slot& slot : bucket(hash)) {
    if (((slot ^ hash) & kTagMask) != 0) continue;
    const bool overwritten = (slot >> kTagBits) + ring_bytes_ < end_;
    if (!overwritten && entry_at(slot).key == key) return &slot;
  }
  return nullptr;
}

std::optional<std::string_view> HeadCache::find(std::string_view key) const {
  const Slot* const slot = slot_of(key, checksum(key));
  if (slot == nullptr) return std::nullopt;
  return entry_at(*slot).value;
}

void HeadCache::set(std::string_view key, std::string_view value) {
  const uint64_t hash = checksum(key);
  if (Slot* const slot = slot_of(key, hash)) {
    // A key that changes often must not push all others out.
    if (const std::string_view old = entry_at(*slot).value; old.size() == value.size()) {
      value.copy(const_cast<char*>(old.data()), value.size());
      return;
    }
    *slot = 0;
  }
  const size_t bytes = sizeof(EntrySizes) + key.size() + value.size();
  if (bytes > std::min<size_t>(UINT16_MAX, ring_bytes_ / kLeastEntries)) return;
  if (const size_t left = ring_bytes_ - end_ % ring_bytes_; left < bytes) end_ += left;
  char* const at = ring_.get() + end_ % ring_bytes_;
  const EntrySizes sizes{static_cast<uint16_t>(key.size()), static_cast<uint16_t>(value.size())};
  std::memcpy(at, &sizes, sizeof sizes);
  key.copy(at + sizeof sizes, key.size());
  value.copy(at + sizeof sizes + key.size(), value.size());
  Bucket& slots = bucket(hash);
  *std::min_element(slots.begin(), slots.end()) = end_ << kTagBits | (hash & kTagMask);
  end_ += bytes;
}

void HeadCache::erase(std::string_view key) {
  if (Slot* const slot = slot_of(key, checksum(key))) *slot = 0;
}

void HeadCache::prefetch(std::span<const std::string_view> keys) const {
  for (const std::string_view key : keys) __builtin_prefetch(&bucket(checksum(key)));
  for (const std::string_view key : keys) {
    const uint64_t hash = checksum(key);
    for (const Slot slot : bucket(hash))
      if (((slot ^ hash) & kTagMask) == 0) __builtin_prefetch(ring_.get() + (slot >> kTagBits) % ring_bytes_);
  }
}

ReadCache::Shard::Shard(size_t max_bytes) : cache(max_bytes, kTypicalReadBytes) {}

ReadCache::ReadCache(size_t max_bytes) {
  for (size_t i = 0; i < kReadShards; ++i) shards_.emplace_back(max_bytes / kReadShards);
}

ReadCache::Shard& ReadCache::shard_of(std::string_view key) { return shards_[(checksum(key) >> 56) % kReadShards]; }

bool ReadCache::find(std::string_view key, std::string* record, uint64_t* ticket) {
  Shard& shard = shard_of(key);
  const std::lock_guard lock(shard.mutex);
  *ticket = shard.erased;
  const std::optional<std::string_view> found = shard.cache.find(key);
  if (found) record->assign(*found);
  return found.has_value();
}

void ReadCache::add(std::string_view key, std::string_view record, uint64_t ticket) {
  Shard& shard = shard_of(key);
  const std::lock_guard lock(shard.mutex);
  if (shard.erased != ticket) return;
  shard.used = true;
  shard.cache.set(key, record);
}

void ReadCache::erase(std::string_view key) {
  Shard& shard = shard_of(key);
  const std::lock_guard lock(shard.mutex);
  ++shard.erased;
  if (shard.used) shard.cache.erase(key);
}

void ReadCache::clear() {
  for (Shard& shard : shards_) {
    const std::lock_guard lock(shard.mutex);
    ++shard.erased;
    shard.cache.clear();
  }
}

}  // namespace kv::store
