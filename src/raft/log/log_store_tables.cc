#include "raft/log/log_store_tables.h"

#include <rocksdb/table.h>

#include <algorithm>
#include <tuple>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/system/thread.h"
#include "raft/log/log_store_record.h"

namespace kv::raft {
namespace {

constexpr size_t kBytesBetweenMarks = 64 << 10;

// Oldest first, so a deletion in a table never disappears before what it deleted.
void delete_tables_up_to(rocksdb::DB& db, rocksdb::SequenceNumber sequence) {
  std::vector<rocksdb::LiveFileMetaData> tables;
  db.GetLiveFilesMetaData(&tables);
  // Earlier versions merged tables into deeper levels.
  std::sort(tables.begin(), tables.end(), [](const auto& a, const auto& b) {
    return std::tie(b.level, a.largest_seqno) < std::tie(a.level, b.largest_seqno);
  });
  // The newest stays: its head record says with which batch the write-ahead logs must begin.
  if (tables.empty() || tables.back().level != 0) return;
  tables.pop_back();
  for (const rocksdb::LiveFileMetaData& table : tables) {
    if (table.largest_seqno > sequence) return;
    if (const rocksdb::Status s = db.DeleteFile(table.name); !s.ok()) {
      log_warning("can't delete an old table of the raft log", {{"file", table.name}, {"error", s.ToString()}});
      return;
    }
  }
}

class EntriesAlone final : public rocksdb::FlushBlockPolicy {
 public:
  explicit EntriesAlone(rocksdb::FlushBlockPolicy* by_size) : by_size_(by_size) {}

  // True when the block ends before this record.
  bool Update(const rocksdb::Slice& key, const rocksdb::Slice& value) override {
    constexpr size_t kKeyTrailerBytes = 8;  // RocksDB's sequence number and type
    const bool is_entry = index_of_entry_key({key.data(), key.size() - kKeyTrailerBytes}).has_value();
    const bool follows_other = std::exchange(was_other_, !is_entry);
    return (is_entry && follows_other) || by_size_->Update(key, value);
  }

 private:
  const std::unique_ptr<rocksdb::FlushBlockPolicy> by_size_;
  bool was_other_ = false;
};

class EntriesAlonePolicies final : public rocksdb::FlushBlockPolicyFactory {
 public:
  const char* Name() const override { return "kvd.BlocksOfEntriesAlone"; }
  rocksdb::FlushBlockPolicy* NewFlushBlockPolicy(const rocksdb::BlockBasedTableOptions& options,
                                                 const rocksdb::BlockBuilder& block) const override {
    return new EntriesAlone(rocksdb::FlushBlockBySizePolicyFactory().NewFlushBlockPolicy(options, block));
  }
};

}  // namespace

std::shared_ptr<rocksdb::FlushBlockPolicyFactory> blocks_of_entries_alone() {
  return std::make_shared<EntriesAlonePolicies>();
}

void TableReaper::wrote(size_t bytes, Index last) {
  unmarked_bytes_ += bytes;
  if (unmarked_bytes_ < kBytesBetweenMarks) return;
  unmarked_bytes_ = 0;
  marks_.push_back({db_.GetLatestSequenceNumber(), last});
}

void TableReaper::truncated(Index index) {
  // A mark of the last batch would cover the records that it has just saved.
  const auto is_passed = [&](const Mark& mark) {
    return mark.last <= index && mark.sequence < db_.GetLatestSequenceNumber();
  };
  while (marks_.size() > 1 && is_passed(marks_[1])) marks_.pop_front();
  if (!is_passed(marks_.front())) return;
  // The writer does not wait for a slow disk: the next truncation catches up.
  if (deleting_.valid() && deleting_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return;
  deleting_ = std::async(std::launch::async, [&db = db_, sequence = marks_.front().sequence] {
    name_this_thread("kvd-log-reaper");
    delete_tables_up_to(db, sequence);
  });
}

}  // namespace kv::raft
