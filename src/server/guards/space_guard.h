// Whether there is space for what clients want to write: in the quota (--quota-backend-bytes), and on the disk.
//
// Both are checked before a write is proposed. Writes admitted since the last measurement are counted, so a burst can't
// slip through between two measurements. What is refused here never reaches the log.
//
// The quota is etcd's. A write costs its keys and values and 256 bytes each, a lease 64, a transaction its larger
// branch. The cost plus the size of the state must fit. That size is what the state's files take and what waits in
// memory to be written to them (StoreStats::bytes_on_disk). The raft log does not count. A compaction lowers it,
// but may first double it: what survives is written again, and the old rows stay until they are merged away.
//
// On the disk a reserve stays free. A disk that is full to the last byte takes no deletion and no compaction either,
// nor what other members commit meanwhile. What waits in memory counts as written. Writes that cost space must
// also leave headroom: what merges of tables, deletions of keys and the raft log may still need.
//
// The raft log may have a disk of its own (--wal-dir). The same rules hold there, for the log's part.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>

#include "base/clock.h"
#include "base/disk/disk_room.h"

namespace kv::server {

// What is kept free by default: 256 MiB, but at most a twentieth of a small disk.
uint64_t default_reserve_bytes(uint64_t disk_bytes);
// What is kept free on the log's disk. `min_free_bytes` is meant for the state's disk, which may be far larger.
uint64_t log_reserve_bytes(uint64_t disk_bytes, int64_t min_free_bytes);
// The log has about six files of a memtable's size beside its entries. So on a small disk that is less than `wanted`.
size_t log_memtable_for(const std::optional<DiskRoom>& disk, size_t wanted);

class SpaceGuard {
 public:
  struct Options {
    int64_t quota_bytes = 0;      // 0 or less: none
    int64_t min_free_bytes = -1;  // negative: default_reserve_bytes(); 0: the disk is not looked at
  };
  struct StateSize {
    uint64_t bytes = 0;      // what the quota limits
    uint64_t in_memory = 0;  // the part of it that is still to be written to disk
    uint64_t headroom = 0;   // free space for work that can't be refused
    // The raft log's parts of the last two.
    uint64_t log_in_memory = 0;
    uint64_t log_headroom = 0;
    // No defragmentation has followed the last compaction. The quota then counts half of `bytes`.
    bool may_shrink = false;
  };
  struct Ports {
    std::function<StateSize()> state;
    std::function<std::optional<DiskRoom>()> disk;
    std::function<std::optional<DiskRoom>()> log_disk;  // may be the same disk, or empty
    const Clock* clock = nullptr;
  };
  // An admitted byte may be written to the log and to the state, and again when the state is rewritten.
  static constexpr int64_t kDiskBytesPerByte = 3;
  // kQuotaForNow: the state passes the quota, but it may shrink. That is no reason for an alarm, which would stay.
  enum class Verdict : uint8_t { kRoom, kQuota, kQuotaForNow, kDisk };

  SpaceGuard(const Options& options, Ports ports) : options_(options), ports_(std::move(ports)) {}

  // Whether a write of that cost fits. If it does, it is counted. Any thread.
  Verdict ask(size_t cost);
  // Whether the disk has room in the log for a write that costs nothing, such as a deletion. Those may use half of the
  // reserve. If it has, the write is counted. Any thread.
  bool admit_to_log(size_t bytes);
  // How much the writes under way may copy (call_turns.h): a part of the space that is left, since other members
  // admit theirs too. `copied_bytes`: the most that writes have copied since the last call. Any thread.
  size_t room_for_copies(size_t copied_bytes);
  // Whether the disk could take one write that copies up to `most_bytes`, from each member, and from at least three. It
  // may use the reserve.
  bool has_disk_for_copy(size_t most_bytes, size_t members) const;
  // Measures, and gives the verdict without a write. Any thread.
  Verdict look();
  // Whether enough is free, as last measured, for a shortage to be over: the reserve and half as much again.
  bool disk_is_well() const { return is_well_.load(std::memory_order_relaxed); }
  // As last measured: what other files may take on each disk, and leave a default reserve before the alarm.
  int64_t spare_bytes() const { return spare_bytes_.load(std::memory_order_relaxed); }
  int64_t spare_log_bytes() const { return spare_log_bytes_.load(std::memory_order_relaxed); }

  // As last measured, for messages: of the disk that is nearer to an alarm.
  uint64_t free_bytes() const { return free_bytes_.load(std::memory_order_relaxed); }
  uint64_t reserve_bytes() const { return reserve_bytes_.load(std::memory_order_relaxed); }
  uint64_t headroom_bytes() const { return headroom_bytes_.load(std::memory_order_relaxed); }
  bool lacks_inodes() const { return lacks_inodes_.load(std::memory_order_relaxed); }
  bool is_of_log_disk() const { return is_of_log_disk_.load(std::memory_order_relaxed); }

 private:
  static constexpr int64_t kFreshMs = 20;

  void measure(int64_t now_ms);
  void measure_disks(const StateSize& state);
  Verdict verdict(int64_t cost) const;

  const Options options_;
  const Ports ports_;
  std::mutex mutex_;  // held by the thread that measures
  std::atomic<int64_t> measured_ms_{INT64_MIN / 2};
  std::atomic<int64_t> admitted_{0};  // since then
  std::atomic<int64_t> copied_{0};    // at most, since then
  std::atomic<int64_t> logged_{0};    // by admit_to_log(), since then
  std::atomic<uint64_t> state_bytes_{0};
  std::atomic<int64_t> quota_left_{INT64_MAX / 4};
  std::atomic<bool> may_shrink_{false};
  // The bytes of disk that each kind of write may take.
  std::atomic<int64_t> for_growth_{INT64_MAX / 4};
  std::atomic<int64_t> for_log_{INT64_MAX / 4};
  std::atomic<int64_t> for_copy_{INT64_MAX / 4};
  std::atomic<int64_t> spare_bytes_{INT64_MAX};
  std::atomic<int64_t> spare_log_bytes_{INT64_MAX};
  std::atomic<bool> is_well_{true};
  std::atomic<bool> is_of_log_disk_{false};
  std::atomic<bool> lacks_inodes_{false};
  std::atomic<uint64_t> headroom_bytes_{0};
  std::atomic<uint64_t> free_bytes_{0};
  std::atomic<uint64_t> reserve_bytes_{0};
};

}  // namespace kv::server
