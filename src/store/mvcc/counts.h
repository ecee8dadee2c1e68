// How many keys there are, without scanning them: a count per block of some 256 neighbouring keys, in memory. The count
// of a range is the sum of its whole blocks and a short scan at each end.
//
// The counts belong to one revision, the newest; a reader at another one adds the difference from the history in
// between. The blocks' bounds are found in the background, never by the apply thread.
//
// After a restart the counts are restored from a checkpoint in meta and the history since then.
#pragma once

#include <absl/container/flat_hash_set.h>
#include <absl/functional/function_ref.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/keyed_hash.h"
#include "base/status.h"
#include "store/files/encoding.h"
#include "store/keys/key_range.h"

namespace kv::store {

// What a change does to the number of keys.
inline int count_delta(const Record& record) { return record.tombstone ? -1 : record.version == 1 ? 1 : 0; }

class BlockCounts {
 public:
  // Blocks with more than twice `keys_per_block` keys are split into blocks of that many; those with less than a
  // quarter of it are joined.
  struct Sizes {
    size_t keys_per_block = 256;
    size_t blocks_per_chunk = 256;
  };

  struct Block {
    std::string begin;  // the lowest key that would belong here; empty for the very first block
    int64_t keys = 0;
    int64_t cut_above = 0;  // of a large block that could not be split: it is tried again with more keys. Not saved
  };
  // Blocks in order. Chunks are immutable once a checkpoint refers to them: later changes are made to a copy.
  struct Chunk {
    std::vector<Block> blocks;
    int64_t keys = 0;
    uint64_t epoch = 0;
  };
  using Chunks = std::vector<std::shared_ptr<const Chunk>>;

  BlockCounts(int64_t revision, Sizes sizes);

  // ---- asking: any thread ----
  // The whole blocks within a range, which is not single.
  struct Inner {
    int64_t revision = 0;  // of the counts
    bool any = false;      // false: the range contains no whole block, and the other fields have no meaning
    int64_t keys = 0;
    std::string begin, end;  // the keys that the blocks cover
    bool unbounded = false;  // ... to the last one
    bool contains(std::string_view key) const { return key >= begin && (unbounded || key < end); }
  };
  Inner inner(const KeyRange& range) const;
  int64_t total() const;

  struct Position {
    size_t chunk, block;
    bool operator==(const Position&) const = default;
  };

  // ---- changing: the apply thread, before it publishes `revision` ----
  // Holds the lock; must not live long.
  class Update {
   public:
    explicit Update(BlockCounts& counts) : counts_(counts), lock_(counts.mutex_) {}
    void add(std::string_view key, int delta) {
      // Neighbouring keys mostly arrive together.
      if (!at_ || !counts_.is_in(*at_, key)) at_ = counts_.locate(key);
      counts_.add(*at_, delta);
    }
    // True when the housekeeper has something to do here.
    bool finish(int64_t revision) {
      counts_.revision_ = revision;
      return !counts_.oversized_.empty() || !counts_.undersized_.empty();
    }

   private:
    BlockCounts& counts_;
    const std::lock_guard<std::mutex> lock_;
    std::optional<Position> at_;
  };

  // The same for an update that takes long. `add` changes a copy, so only the housekeeper waits for it. Returns what
  // Update::finish() does.
  Result<bool> update_slowly(int64_t revision, absl::FunctionRef<Status(Update&)> add);

  // ---- housekeeping: one thread in the background ----
  struct Range {
    std::string begin, end;  // end empty: to the last key
    bool contains(std::string_view key) const { return key >= begin && (end.empty() || key < end); }
  };
  // A block to be split, if there is one.
  std::optional<Range> take_oversized();
  // Joins small neighbouring blocks.
  void merge_undersized();
  int64_t keys_per_block() const { return keys_per_block_; }
  int64_t merge_below() const { return keys_per_block_ / 4; }
  int64_t revision() const;
  // Replaces the block that begins at `begin` by `pieces`, the first of which begins there too. Their keys are counted
  // as of `revision`; `difference` is called with the lock held, to add what has changed from `revision` to that of the
  // counts. If it fails, nothing is changed.
  using Difference = std::function<Status(int64_t from, int64_t to, std::vector<Block>* pieces)>;
  Status split(const std::string& begin, std::vector<Block> pieces, int64_t revision, const Difference& difference);

  // All counts as of one revision.
  Chunks checkpoint(int64_t* revision);
  // At open: restores what checkpoint() returned.
  void restore(std::vector<Block> blocks);

 private:
  using MutableChunks = std::vector<std::shared_ptr<Chunk>>;

  // All with mutex_ held.
  void add(Position p, int delta);
  bool is_in(Position p, std::string_view key) const;
  Position locate(std::string_view key) const;
  const Block& block(Position p) const { return chunks_[p.chunk]->blocks[p.block]; }
  bool next(Position* p) const;
  Chunk& writable(size_t chunk);
  void divide_chunk(size_t chunk);
  int64_t most_keys(const Block& b) const { return std::max(2 * keys_per_block_, b.cut_above); }
  // Joins the block with the one before it, unless that would be too large.
  bool join(Position second);

  const int64_t keys_per_block_;
  const size_t blocks_per_chunk_;

  std::mutex reshaping_;      // held while blocks are split or joined, or a copy is changed; taken before mutex_
  mutable std::mutex mutex_;  // guards all below
  MutableChunks chunks_;      // never empty, nor is any chunk
  int64_t revision_;
  uint64_t epoch_ = 1;
  absl::flat_hash_set<std::string, KeyedHash> oversized_, undersized_;  // first keys of blocks
};

// Finds the bounds of blocks among ascending keys. Bounds stay in memory, and keys may be long. So a bound is only as
// long as it must be, and a long one needs a block of as many keys as it has bytes.
class BlockCutter {
 public:
  explicit BlockCutter(int64_t keys_per_block) : keys_per_block_(keys_per_block) {}

  // Must see each key. Returns the bound, a prefix of `key`, if a new block should begin there. `keys_before`: of the
  // present block.
  std::optional<std::string_view> bound_at(std::string_view key, int64_t keys_before);

 private:
  const int64_t keys_per_block_;
  std::string previous_;
};

// A checkpoint in meta: which one is in force, and its chunks under its number.
constexpr std::string_view kMetaCounts = "counts";
constexpr std::string_view kCountsChunkPrefix = "c/";
std::string counts_mark(uint64_t checkpoint, int64_t revision);
std::string counts_chunk_key(uint64_t checkpoint, size_t chunk);
std::string encode_chunk(const BlockCounts::Chunk& chunk);
[[nodiscard]] bool decode_chunk(std::string_view bytes, std::vector<BlockCounts::Block>* blocks);

}  // namespace kv::store
