// Frees the garbage of compactions before it fills the quota (--quota-backend-bytes).
//
// RocksDB merges when it suits its levels. With a small quota that may come after the NOSPACE alarm, which then stays.
// So a member near its quota defragments after each compaction. Until then the quota counts only half of the state
// (space_guard.h). RocksDB's estimate of live data misses much of the garbage, so only the state's growth counts here.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>

#include "base/status.h"

namespace kv::server {

// look() and the `then` of Ports::on_worker run on one thread. All other methods may be called from any.
class QuotaGarbage {
 public:
  // A defragmentation that frees little is followed by a pause of four times its length, within these bounds.
  static constexpr int64_t kLeastPauseMs = 500;
  static constexpr int64_t kLongestPauseMs = 60'000;

  struct State {
    uint64_t bytes = 0;  // what the quota limits
    int64_t compact_revision = 0;
    uint64_t put_bytes = 0;  // of all writes so far
  };
  using Done = std::function<void(Status)>;
  struct Ports {
    std::function<State()> state;
    std::function<bool()> has_disk_alarm;
    std::function<int64_t()> now_ms;
    // Calls `done` from any thread, once the history below `revision` has been removed.
    std::function<void(int64_t revision, Done done)> wait_compacted;
    std::function<bool(std::function<void()> then)> on_worker;  // false: `then` will not run
    std::function<void()> flush;
    // Starts a defragmentation, or joins the running one. That runs within defragment().
    std::function<void(Done done)> ask_for_defragmentation;
  };
  // `quota_bytes`: 0 or less is none.
  QuotaGarbage(int64_t quota_bytes, Ports ports) : quota_bytes_(quota_bytes), ports_(std::move(ports)) {}

  // Call it regularly. `has_alarm`: this member has raised NOSPACE.
  void look(bool has_alarm, bool disk_is_short);
  // Runs the `work` of each defragmentation, including those that an operator asks for.
  Status defragment(const std::atomic<bool>& cancel, const std::function<Status()>& work);
  // A snapshot was installed. It has its sender's garbage.
  void state_replaced() { finished_revision_ = freed_revision_ = 0; }

  // The last compaction that a defragmentation has followed. After a later one, the state may shrink.
  int64_t freed_revision() const { return freed_revision_; }
  // Whether live data takes nearly twice the quota. Compactions that keep coming must not hide that.
  bool has_outgrown_quota() const { return has_outgrown_quota_; }

 private:
  bool nears_quota();
  bool nears_twice(uint64_t bytes) const;
  void free_after_compaction();
  void free(int64_t compacted);

  const int64_t quota_bytes_;
  const Ports ports_;
  std::atomic<bool> is_freeing_{false};
  std::atomic<int64_t> finished_revision_{0};  // of the last compaction that was waited for
  std::atomic<int64_t> freed_revision_{0};
  int64_t flushed_revision_ = 0;  // of the last compaction that only a flush has followed
  std::atomic<bool> has_outgrown_quota_{false};
  std::atomic<int64_t> pause_ends_ms_{0};
  std::atomic<uint64_t> least_bytes_{UINT64_MAX};  // since the start or the last defragmentation
};

}  // namespace kv::server
