// The space that other files may take on a member's disks: the audit log, and the archived raft log. Clients decide how
// fast these grow, so they must stop before the member has to refuse writes.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <map>
#include <mutex>
#include <string>

namespace kv {

// All methods: any thread.
class SpareRoom {
 public:
  struct OnDisk {
    std::string path;  // any on that disk
    int64_t bytes;     // may be negative
  };
  // Replaces all numbers. Of two for the same disk the smaller one counts.
  void set(std::initializer_list<OnDisk> disks);
  // Whether the disk with that st_dev has room for `bytes`, and then still for `kept_bytes`. If so, `bytes` are
  // counted. Always true for a disk that was not named. Makes no system call.
  [[nodiscard]] bool take(uint64_t device, uint64_t bytes, uint64_t kept_bytes = 0);

 private:
  std::mutex mutex_;                   // guards the next
  std::map<uint64_t, int64_t> bytes_;  // by device
};

}  // namespace kv
