// Caches of keys' newest records. A get from RocksDB costs more than all the rest of a put or a read.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace kv::store {

// A map of byte strings that forgets its oldest entries. They lie one after the other in a ring, and a table of small
// buckets points into it (the cache mode of MICA: Lim et al., NSDI 2014). So an entry costs no allocation, and keys
// with chosen hashes can only displace each other.
//
// It takes at most `max_bytes`, and only the pages that it has used. Not thread-safe.
class HeadCache {
 public:
  // `entry_bytes`: the size of a typical key with its value. It decides how large the table is.
  HeadCache(size_t max_bytes, size_t entry_bytes);

  // Valid until the next call of set().
  std::optional<std::string_view> find(std::string_view key) const;
  // Replaces the key's entry. One that is too large for this cache is left out.
  void set(std::string_view key, std::string_view value);
  void erase(std::string_view key);
  void clear() { end_ += ring_bytes_; }  // all entries count as overwritten
  // Starts to load what find() will read into the CPU's cache.
  void prefetch(std::span<const std::string_view> keys) const;

 private:
  // A slot has 8 bits of the key's hash, and the entry's position: the bytes that the ring had taken before it.
  using Slot = uint64_t;
  using Bucket = std::array<Slot, 8>;
  struct Entry {
    std::string_view key;
    std::string_view value;
  };
  struct Free {
    void operator()(void* memory) const { std::free(memory); }
  };

  Bucket& bucket(uint64_t hash) const { return buckets_[(hash >> 8) % bucket_count_]; }
  Entry entry_at(Slot slot) const;
  // Null when the cache lacks the key.
  Slot* slot_of(std::string_view key, uint64_t hash) const;

  const size_t bucket_count_;
  const size_t ring_bytes_;
  const std::unique_ptr<Bucket[], Free> buckets_;
  const std::unique_ptr<char[], Free> ring_;
  uint64_t end_;  // the next entry's position; starts so high that a slot of 0 counts as overwritten
};

// Encoded records, with their values, of keys that were read. Any thread.
//
// A commit erases its keys after the database has them and before its revision is published. So a record that is found
// here was the newest at a time when the revision that the reader knows was already published.
class ReadCache {
 public:
  explicit ReadCache(size_t max_bytes);

  // False: the caller reads the database, and passes what it found to add() with `*ticket`.
  bool find(std::string_view key, std::string* record, uint64_t* ticket);
  // Does nothing if the key may have changed since the ticket was given.
  void add(std::string_view key, std::string_view record, uint64_t ticket);
  void erase(std::string_view key);
  void clear();

 private:
  struct alignas(64) Shard {
    explicit Shard(size_t max_bytes);
    std::mutex mutex;  // guards all below
    uint64_t erased = 0;
    bool used = false;
    HeadCache cache;
  };
  Shard& shard_of(std::string_view key);

  std::deque<Shard> shards_;
};

}  // namespace kv::store
