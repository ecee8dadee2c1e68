#include "store/mvcc/hash.h"

#include <algorithm>

#include "base/checksum.h"
#include "store/files/errors.h"

namespace kv::store {
namespace {

// Three kinds of things a reader can see, distinguished by seed.
enum Seed : uint64_t { kBaseline = 1, kChange = 2, kPresent = 3 };

// The key's previous revision is left out: it says how to find things, not what they are.
uint64_t hash_record(Seed seed, std::string_view key, const Record& record, std::string* scratch) {
  scratch->clear();
  Record plain = record;
  plain.prev = Rev();
  // The value comes last. A long one is not copied.
  constexpr size_t kLongBytes = 16 << 10;
  const bool is_long = record.value.size() >= kLongBytes && !record.tombstone;
  if (is_long) plain.value = {};
  put_varint(scratch, key.size());
  scratch->append(key);
  encode_record(plain, scratch);
  if (!is_long) return checksum(*scratch, seed);
  Checksum sum(seed);
  sum.add(*scratch);
  sum.add(record.value);
  return sum.value();
}

// Adds up the records' hashes, and reports to the pace how much was read.
class Summer {
 public:
  explicit Summer(const HashPace& pace) : pace_(pace) {}

  // False: give up.
  bool add(Seed seed, std::string_view key, const Record& record) {
    sum_ += hash_record(seed, key, record, &scratch_);
    if (!pace_) return true;
    bytes_ += std::max(scratch_.size(), record.value.size());
    if (bytes_ < kTellEveryBytes) return true;
    given_up_ = !pace_(bytes_);
    bytes_ = 0;
    return !given_up_;
  }
  Status status() const { return given_up_ ? Status(Code::kAborted, "state: the hash was given up") : Status(); }
  uint32_t hash() const { return static_cast<uint32_t>(sum_ ^ (sum_ >> 32)); }

 private:
  static constexpr size_t kTellEveryBytes = 256 << 10;

  const HashPace& pace_;
  uint64_t sum_ = 0;
  size_t bytes_ = 0;
  bool given_up_ = false;
  std::string scratch_;
};

}  // namespace

Result<HashResult> hash_key_space(const Database& database, CommittedView& view, int64_t revision,
                                  const HashPace& pace) {
  HashResult result;
  result.revision = view.current();
  result.compact_revision = view.compact_revision();
  result.hash_revision = revision > 0 ? revision : view.current();
  if (result.hash_revision < result.compact_revision) return compacted_error();
  if (result.hash_revision > view.current()) return future_revision_error();

  const Result<Applied> applied = view.applied();
  if (!applied.ok()) return applied.status();
  result.applied_index = applied->index;
  // While the applier has this record, the revision includes a part of the next entry.
  const std::string part_record = std::string(kMetaRecordPrefix) + "applied/part";
  rocksdb::PinnableSlice part;
  const rocksdb::Status in_part = database.get(database.meta(), part_record, &part, view.snapshot());
  if (!in_part.ok() && !in_part.IsNotFound()) return from_rocksdb(in_part, "state: reading meta");
  if (in_part.ok()) ++result.applied_index;

  Summer summer(pace);
  const std::string zero("\0", 1);
  const KeyRange all = KeyRange::of(zero, zero);
  const auto add_keys_at = [&](Seed seed, int64_t at) {
    KV_RETURN_IF_ERROR(view.scan(all, at, false, Values::kNeeded, [&](std::string_view key, const Record& record) {
      return summer.add(seed, key, record);
    }));
    return summer.status();
  };
  // What a reader at the compact revision sees, each change since, and what a reader at the revision itself sees:
  // history is hashed as watchers read it, and head as readers do.
  if (result.compact_revision > 0) KV_RETURN_IF_ERROR(add_keys_at(kBaseline, result.compact_revision));
  KV_RETURN_IF_ERROR(scan_history(
      view.history_files(), nullptr, std::max<int64_t>(result.compact_revision, 0), result.hash_revision,
      [&](const Change& change, std::string_view) { return summer.add(kChange, change.key, change.record); }));
  KV_RETURN_IF_ERROR(summer.status());
  KV_RETURN_IF_ERROR(add_keys_at(kPresent, result.hash_revision));
  result.hash = summer.hash();
  return result;
}

}  // namespace kv::store
