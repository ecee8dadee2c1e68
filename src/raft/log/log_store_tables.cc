#include "raft/log/log_store_tables.h"

#include <algorithm>
#include <tuple>
#include <vector>

#include "base/log.h"
#include "base/system/thread.h"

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

}  // namespace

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
