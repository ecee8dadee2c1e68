#include "server/guards/space_guard.h"

#include <algorithm>

namespace kv::server {
namespace {

constexpr uint64_t kReserveBytes = 256 << 20;

// The numbers are bytes.
struct Disk {
  Disk(const DiskRoom& room, uint64_t reserve_bytes, uint64_t unwritten_bytes, uint64_t headroom_bytes)
      : free(static_cast<int64_t>(room.free_bytes)),
        reserve(static_cast<int64_t>(reserve_bytes)),
        unwritten(static_cast<int64_t>(unwritten_bytes)),
        headroom(static_cast<int64_t>(headroom_bytes)),
        lacks_inodes(room.lacks_inodes) {}

  int64_t for_copy() const { return free - unwritten; }
  int64_t for_log() const { return for_copy() - reserve / 2; }
  int64_t for_growth() const { return for_copy() - reserve - headroom; }
  bool is_well() const { return for_growth() >= reserve / 2; }
  double reserves_left() const { return static_cast<double>(for_growth()) / static_cast<double>(reserve + 1); }

  int64_t free, reserve, unwritten, headroom;
  bool lacks_inodes;
};

}  // namespace

uint64_t default_reserve_bytes(uint64_t disk_bytes) { return std::min(kReserveBytes, disk_bytes / 20); }

uint64_t log_reserve_bytes(uint64_t disk_bytes, int64_t min_free_bytes) {
  // A negative one becomes huge.
  return std::min(default_reserve_bytes(disk_bytes), static_cast<uint64_t>(min_free_bytes));
}

size_t log_memtable_for(const std::optional<DiskRoom>& disk, size_t wanted) {
  constexpr uint64_t kLeastBytes = 1 << 20;
  if (!disk || disk->total_bytes == 0) return wanted;
  return std::min<uint64_t>(wanted, std::max(std::min(disk->total_bytes / 60, disk->free_bytes / 24), kLeastBytes));
}

void SpaceGuard::measure(int64_t now_ms) {
  // If another thread is measuring, this one uses the present numbers. The first measurement is waited for.
  std::unique_lock lock(mutex_, std::try_to_lock);
  if (!lock.owns_lock()) {
    if (measured_ms_.load(std::memory_order_acquire) >= 0) return;
    lock.lock();
  }
  copied_ = logged_ = 0;
  const StateSize state = ports_.state();
  state_bytes_ = state.bytes;
  admitted_.store(0, std::memory_order_relaxed);
  if (options_.quota_bytes > 0) {
    const uint64_t counted = state.may_shrink ? state.bytes / 2 : state.bytes;
    if (state.may_shrink) may_shrink_ = true;
    quota_left_ = options_.quota_bytes - static_cast<int64_t>(counted);
    may_shrink_ = state.may_shrink;
  }
  if (options_.min_free_bytes != 0) measure_disks(state);
  measured_ms_.store(now_ms, std::memory_order_release);
}

void SpaceGuard::measure_disks(const StateSize& state) {
  // A file system that can't say how full it is can't be guarded.
  const auto room = ports_.disk();
  if (!room || room->total_bytes == 0) return;
  const uint64_t reserve = options_.min_free_bytes > 0 ? static_cast<uint64_t>(options_.min_free_bytes)
                                                       : default_reserve_bytes(room->total_bytes);
  // The log counts here in any case, since two file systems may share their space.
  const Disk of_state(*room, reserve, state.in_memory, state.headroom);
  Disk of_log = of_state;
  if (const auto own = ports_.log_disk ? ports_.log_disk() : std::nullopt; own && own->total_bytes > 0) {
    of_log = Disk(*own, log_reserve_bytes(own->total_bytes, options_.min_free_bytes), state.log_in_memory,
                  state.log_headroom);
  }
  for_growth_ = std::min(of_state.for_growth(), of_log.for_growth());
  for_log_ = std::min(of_state.for_log(), of_log.for_log());
  for_copy_ = of_state.for_copy();
  spare_bytes_ = of_state.for_growth() -
                 std::min(of_state.reserve, static_cast<int64_t>(default_reserve_bytes(room->total_bytes)));
  spare_log_bytes_ = of_log.for_growth() - of_log.reserve;
  is_well_ = of_state.is_well() && of_log.is_well();
  is_of_log_disk_ = of_state.for_growth() > 0 && of_log.reserves_left() < of_state.reserves_left();
  const Disk& shown = is_of_log_disk_ ? of_log : of_state;
  lacks_inodes_ = shown.lacks_inodes;
  free_bytes_ = static_cast<uint64_t>(shown.free);
  reserve_bytes_ = static_cast<uint64_t>(shown.reserve);
  headroom_bytes_ = static_cast<uint64_t>(shown.headroom);
}

SpaceGuard::Verdict SpaceGuard::verdict(int64_t cost) const {
  const int64_t admitted = admitted_.load(std::memory_order_relaxed) + cost;
  // Another thread may measure meanwhile, so the flag is read on both sides of the size.
  const bool might_shrink = may_shrink_;
  if (admitted >= quota_left_) return might_shrink || may_shrink_ ? Verdict::kQuotaForNow : Verdict::kQuota;
  if (admitted * kDiskBytesPerByte >= for_growth_.load(std::memory_order_relaxed)) return Verdict::kDisk;
  return Verdict::kRoom;
}

SpaceGuard::Verdict SpaceGuard::ask(size_t cost) {
  if (cost == 0 || (options_.quota_bytes <= 0 && options_.min_free_bytes == 0)) return Verdict::kRoom;
  const int64_t bytes = static_cast<int64_t>(cost);
  const int64_t now_ms = ports_.clock->monotonic_ms();
  const bool fresh = now_ms - measured_ms_.load(std::memory_order_acquire) < kFreshMs;
  if (!fresh || verdict(bytes) != Verdict::kRoom) measure(now_ms);
  const Verdict answer = verdict(bytes);
  if (answer == Verdict::kRoom) admitted_.fetch_add(bytes, std::memory_order_relaxed);
  return answer;
}

bool SpaceGuard::admit_to_log(size_t bytes) {
  constexpr int64_t kCopiesInLog = 2;  // written ahead, and in a table
  const int64_t now_ms = ports_.clock->monotonic_ms();
  if (now_ms - measured_ms_.load() >= kFreshMs) measure(now_ms);
  const int64_t logged = logged_ + static_cast<int64_t>(bytes);
  if (kCopiesInLog * logged >= for_log_) return false;
  logged_ += static_cast<int64_t>(bytes);
  return true;
}

size_t SpaceGuard::room_for_copies(size_t copied_bytes) {
  constexpr int64_t kPart = 8, kMostBytes = 256 << 20;
  const auto room = [&] {
    return std::clamp<int64_t>(std::min(quota_left_.load(), for_growth_.load()) / kPart, 0, kMostBytes);
  };
  const int64_t now_ms = ports_.clock->monotonic_ms();
  const int64_t copied = copied_ += static_cast<int64_t>(copied_bytes);
  if (now_ms - measured_ms_.load() >= kFreshMs || copied > room()) measure(now_ms);
  return static_cast<size_t>(room());
}

bool SpaceGuard::has_disk_for_copy(size_t most_bytes, size_t members) const {
  // A write copies no value twice, so it adds at most what the state has.
  const auto bytes = static_cast<int64_t>(std::min<uint64_t>(most_bytes, state_bytes_));
  constexpr int64_t kPlaces = 2;  // a short value is in head and in history
  return std::max<int64_t>(3, static_cast<int64_t>(members)) * kPlaces * bytes < for_copy_;
}

SpaceGuard::Verdict SpaceGuard::look() {
  measure(ports_.clock->monotonic_ms());
  return verdict(0);
}

}  // namespace kv::server
