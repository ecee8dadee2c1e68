// Joins small neighbouring tables, so that their number follows the size of the state and not the number of flushes.
//
// RocksDB moves a table that overlaps no other to the next level as it is. History and ascending keys never overlap. A
// memtable of values that compress well becomes a table of a few kilobytes, and a client can cause a hundred a second.
// Each takes a file and about a kilobyte of memory, and makes every flush slower.
//
// The same happens to the tombstones of a large deletion. RocksDB keeps the first and the last key of each table in
// memory, its bounds. With long keys, those of a flushed table are a quarter of its size.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/listener.h>

#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace kv::store {

// Give it to RocksDB as a listener. It works on a thread of its own.
class SmallTables final : public rocksdb::EventListener {
 public:
  static constexpr size_t kTablesPerJoin = 16;
  static constexpr size_t kTablesPerEarlyJoin = 4;    // while the bounds are heavy
  static constexpr uint64_t kSmallBytes = 512 << 10;  // of those tables on disk, on average
  static constexpr uint64_t kBytesPerBoundByte = 32;  // below it, larger tables count as small too

  struct Join {
    int level = 0;
    std::vector<rocksdb::SstFileMetaData> tables;
  };
  // The `count` neighbours that are smallest together, so that each byte is rewritten only a few times. It leaves out
  // level 0, tables that are being merged, and those with a number in `left_out`.
  static std::optional<Join> choose(const rocksdb::ColumnFamilyMetaData& family, const std::set<uint64_t>& left_out,
                                    size_t count = kTablesPerJoin);

  // Nothing is joined in a family with up to `many_tables`, unless `has_heavy_bounds` says that the bounds of all
  // tables take much memory. `is_sound` checks the table at a path. A damaged one is left alone: RocksDB would take no
  // further write after a merge has met it.
  SmallTables(size_t many_tables, std::function<bool()> has_heavy_bounds,
              std::function<bool(const std::string&)> is_sound)
      : many_tables_(many_tables), has_heavy_bounds_(std::move(has_heavy_bounds)), is_sound_(std::move(is_sound)) {}

  // `db` must outlive stop(). Its listeners are told of each join as of any merge.
  void start(rocksdb::DB& db, std::vector<rocksdb::ColumnFamilyHandle*> families);
  // Waits for a running join. rocksdb::CancelAllBackgroundWork() ends that at once.
  void stop() { thread_ = {}; }

  bool is_at_work() const { return is_at_work_; }

  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) override;

 private:
  bool wait_for_small_tables(const std::stop_token& stop);
  // False: there was nothing to do, or it failed.
  bool join_some(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family);
  bool carry_out(const Join& join, rocksdb::DB& db, rocksdb::ColumnFamilyHandle* family);

  const size_t many_tables_;
  const std::function<bool()> has_heavy_bounds_;
  const std::function<bool(const std::string&)> is_sound_;
  // Damaged tables, and those that a join did not make fewer (table_cuts.h). This and the next are the thread's own.
  std::set<uint64_t> left_out_;
  bool has_failed_ = false;
  std::atomic<bool> is_at_work_{false};
  std::mutex mutex_;  // guards the next two
  std::condition_variable_any wake_;
  size_t new_tables_ = kTablesPerJoin;  // small ones since the last look; the first look is for those of earlier runs
  std::jthread thread_;
};

}  // namespace kv::store
