// Copies the entries that a member has applied from its raft log to the place of the backups, so that a restore can go
// on from a backup to any later moment. ScheduledBackups drives it, on its one thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "archive/schedule.h"
#include "archive/timeline.h"
#include "base/clock.h"
#include "raft/core/core.h"
#include "store/store.h"

namespace kv::server {

class LogArchiver {
 public:
  // Whether the disk of the backups, with that st_dev, may take a file of this size.
  using HasRoom = std::function<bool(uint64_t device, size_t bytes)>;

  // All references must outlive it. With a `log_interval_ms` of 0 it archives nothing.
  LogArchiver(const archive::Schedule& schedule, std::unique_ptr<archive::Place> place, const raft::LogReader& log,
              const store::Store& state, const Clock& clock, HasRoom has_room);

  // Shows the metrics, also on a member that makes no backups.
  static void show_metrics(const archive::Schedule& schedule);

  // Goes on after what `timeline` has, unless it is archiving already. Call it after each backup. Does nothing before
  // the first.
  void resume(const archive::Timeline& timeline);
  // The place has this many files, of all clusters. The log stops before they are too many to be listed, because
  // backups and restores would fail then.
  void counted(size_t files);
  // Another member archives. Call this at least once a second for as long as that holds.
  void stand_by();
  // Writes the next file if one is due. Logs and counts a failure. Returns the milliseconds until the next is due.
  int64_t work();
  // Writes everything that is applied, because the member stops or no longer leads.
  void finish();
  // The log was cut up to this entry before it was archived; 0: that has not happened.
  uint64_t lost_up_to() const { return lost_up_to_; }
  // True once after the place has become another one. Nothing is archived from then until resume().
  bool take_lost_place() { return std::exchange(has_lost_place_, false); }
  // 0 if the entry is not applied, or no longer in the log.
  uint32_t fingerprint_at(uint64_t index) const;

  // ---- any thread ----
  // The raft log should keep the entries after this one.
  std::optional<raft::Index> needed_after() const;
  void cancel();

 private:
  // True: that was all.
  Result<bool> write_next();
  Status write_checked(const archive::Name& name, const std::string& bytes);
  size_t max_files() const;
  uint64_t applied() const;
  void hold_from(uint64_t index) { needed_after_ = index > 0 ? index - 1 : 0; }

  const archive::Schedule& schedule_;
  const std::unique_ptr<archive::Place> place_;
  const raft::LogReader& log_;
  const store::Store& state_;
  const Clock& clock_;
  const HasRoom has_room_;
  std::optional<archive::Name> last_;  // where the archive ends; nullopt: this member does not archive
  int64_t due_ms_ = 0;                 // by the monotonic clock
  uint64_t lost_up_to_ = 0;
  uint64_t backed_up_ = 0;                   // the index of the newest backup
  archive::Place::Identity place_identity_;  // when `last_` was found there
  bool has_lost_place_ = false;
  size_t files_ = 0;                               // in the place
  std::deque<std::pair<int64_t, uint64_t>> seen_;  // times and applied indexes, while it stands by
  std::atomic<uint64_t> needed_after_{0};
  std::atomic<bool> cancelled_{false};
};

}  // namespace kv::server
