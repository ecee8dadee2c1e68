// Joins small neighbouring tables, so that their number follows the size of the state and not the number of flushes.
//
// RocksDB moves a table that overlaps no other to the next level as it is. History and ascending keys never overlap. A
// memtable of values that compress well becomes a table of a few kilobytes, and a client can cause a hundred a second.
// Each takes a file and about a kilobyte of memory, and makes every flush slower.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/listener.h>

#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>

namespace kv::store {

// Give it to RocksDB as a listener. It works on a thread of its own.
class SmallTables final : public rocksdb::EventListener {
 public:
  static constexpr size_t kTablesPerJoin = 16;
  static constexpr uint64_t kSmallBytes = 512 << 10;  // of those tables on disk, on average

  struct Join {
    int level = 0;
    std::vector<std::string> tables;
  };
  // The neighbours that are smallest together, so that each byte is rewritten only a few times. It leaves out level 0,
  // tables that are being merged, and those with a number in `left_out`.
  static std::optional<Join> choose(const rocksdb::ColumnFamilyMetaData& family, const std::set<uint64_t>& left_out);

  // Nothing is joined in a family with up to `many_tables`.
  explicit SmallTables(size_t many_tables) : many_tables_(many_tables) {}

  // `db` must outlive stop(). Its listeners are told of each join as of any merge.
  void start(rocksdb::DB& db, std::vector<rocksdb::ColumnFamilyHandle*> families);
  // Waits for a running join. rocksdb::CancelAllBackgroundWork() ends that at once.
  void stop() { thread_ = {}; }

  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) override;

 private:
  bool wait_for_small_tables(const std::stop_token& stop);
  // False: there was nothing to do, or it failed.
  bool join_some(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family);

  const size_t many_tables_;
  std::set<uint64_t> cut_on_purpose_;  // tables that a join did not make fewer (table_cuts.h); the thread's own
  std::mutex mutex_;                   // guards the next two
  std::condition_variable_any wake_;
  size_t new_tables_ = kTablesPerJoin;  // small ones since the last look; the first look is for those of earlier runs
  std::jthread thread_;
};

}  // namespace kv::store
