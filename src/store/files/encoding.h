// The bytes of the state: revisions, records of the two column families head and history, and the small records of
// meta. docs/formats.md describes the same in prose.
//
// A Record says what a change made of a key. Its encoding is the value in `head`, and, with the key in front of it, one
// change in `history`; so a change is encoded once and stored in both. Only a large value is left out of head.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace kv::store {

// etcd's revision: main counts transactions that changed something, sub the changes within one.
struct Rev {
  int64_t main = 0;
  uint32_t sub = 0;

  // {0,0} is not a revision: the first change of a store has main 2.
  bool none() const { return main == 0; }
  auto operator<=>(const Rev&) const = default;
};

struct Record {
  Rev mod;                 // of this change
  Rev prev;                // the key's change before this one; none when there is none, or only a tombstone at or
                           // below the compact revision of that time
  bool tombstone = false;  // the key was deleted; everything below is then empty
  bool value_in_history = false;  // `value` is empty: the change at `mod` in history has it
  int64_t create_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;
  std::string_view value;
};

void encode_record(const Record& record, std::string* out);
// False when the bytes are not a valid record. `value` points into `bytes`.
[[nodiscard]] bool decode_record(std::string_view bytes, Record* record);

inline Record tombstone() {
  Record record;
  record.tombstone = true;
  return record;
}

// The record as head has it when its value is large.
inline Record without_value(Record record) {
  record.value = {};
  record.value_in_history = true;
  return record;
}

// A change in history: the key, then the record's encoding.
struct Change {
  std::string_view key;
  Record record;
  std::string_view encoded;  // the record's encoding, as stored in head
};
[[nodiscard]] bool decode_change(std::string_view bytes, Change* change);

// Keys of history: main and sub, big-endian, so that bytes sort as revisions do.
constexpr size_t kHistoryKeySize = 12;
std::string history_key(Rev rev);
[[nodiscard]] bool decode_history_key(std::string_view bytes, Rev* rev);

// Builds the value of one history record, change by change, in ascending order of revision.
class HistoryBuilder {
 public:
  // Offsets into bytes(), which may move as it grows but keeps its contents.
  struct Place {
    uint32_t offset = 0;  // of the change: length of the key, key, record
    uint32_t size = 0;
  };

  // A record ends when it reaches this size (the last change may exceed it) or has this many changes.
  static constexpr size_t kMaxBytes = 64 << 10;
  static constexpr size_t kMaxChanges = 256;

  HistoryBuilder();
  // Whether a change with a value of `value_bytes` may be added. A value of `large_value_bytes` or more has a record
  // of its own, so that it is read and removed alone.
  bool takes(size_t value_bytes, size_t large_value_bytes) const;
  Place add(std::string_view key, const Record& record);
  // Adds a change in the encoded form that another record had.
  void add_encoded(Rev mod, std::string_view change_bytes);
  // Drops the changes added after the first `count`, whose bytes end at `size`.
  void truncate(size_t count, size_t size);

  size_t count() const { return index_.size() / kIndexEntrySize; }
  const std::string& bytes() const { return *bytes_; }
  Rev first() const { return first_; }

  // Appends the index. Nothing may be added afterwards.
  const std::string& finish();
  // The bytes, which may outlive the builder; nothing may be added afterwards.
  std::shared_ptr<const std::string> share_bytes() const { return bytes_; }

  static constexpr size_t kIndexEntrySize = 12;

 private:
  void index(Rev mod);

  std::shared_ptr<std::string> bytes_ = std::make_shared<std::string>();
  std::string index_;
  Rev first_;
};

// Reads the value of one history record. The bytes must outlive it.
class HistoryReader {
 public:
  // `first` is the revision in the record's key. False when the bytes are not a valid history record.
  [[nodiscard]] bool open(Rev first, std::string_view bytes);

  size_t count() const { return count_; }
  Rev rev(size_t i) const;
  // The bytes of change i, for HistoryBuilder::add_encoded.
  std::string_view change_bytes(size_t i) const;
  [[nodiscard]] bool change(size_t i, Change* out) const { return decode_change(change_bytes(i), out); }
  // The position of the first change at or after `rev`; count() when there is none.
  size_t lower_bound(Rev rev) const;

 private:
  Rev first_;
  std::string_view bytes_;  // up to the index
  const char* index_ = nullptr;
  size_t count_ = 0;
};

// ---- meta ----

// Written with every batch.
struct Applied {
  uint64_t index = 0;
  uint64_t term = 0;
  int64_t revision = 1;
  bool unfinished = false;  // the state also holds pieces of the next batch (rollback.h)
};
std::string encode_applied(const Applied& applied);
[[nodiscard]] bool decode_applied(std::string_view bytes, Applied* applied);

std::string encode_int64(int64_t n);
[[nodiscard]] bool decode_int64(std::string_view bytes, int64_t* n);

// ---- varints (LEB128), shared by the formats above and the checkpoints of counts ----
void put_varint(std::string* out, uint64_t n);
[[nodiscard]] bool get_varint(std::string_view* in, uint64_t* n);

}  // namespace kv::store
