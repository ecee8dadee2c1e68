// Pauses the merges of a column family after one was abandoned (merge_guard.h). RocksDB would repeat it every second.
//
// Commands don't wait for such a family's merges, because deletions are the way to get room. Its new tables pile up
// instead, and make reads slower. The merges resume when half as much space again is free. They also try again after
// ten seconds, and then ever more rarely, down to every five minutes: their input may have died meanwhile.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/listener.h>

#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <set>
#include <stop_token>
#include <thread>
#include <vector>

namespace kv::store {

class MergePauses final : public rocksdb::EventListener {
 public:
  // Each family must have this as its level0_stop_writes_trigger. A change of options would wait for ever behind a
  // stopped writer. RocksDB still slows writes down, further with each table, while merges are behind.
  static constexpr int kAnyNumberOfTables = 1 << 20;

  // Call it before the first write, and stop() before the families are closed.
  void start(rocksdb::DB& db, const std::vector<rocksdb::ColumnFamilyHandle*>& families);
  void stop() { thread_ = {}; }

  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) override;

 private:
  class Family;

  void run(const std::stop_token& stop, std::vector<Family> families);

  std::mutex mutex_;  // guards the next two
  std::condition_variable_any wake_;
  std::set<uint32_t> abandoned_;  // ids of families
  std::jthread thread_;
};

}  // namespace kv::store
