// Backups that the cluster makes by itself: --backup-schedule "every 1h keep 48" --backup-to PLACE.
//
// The leader makes them, so that there is one at a time, and archives the log in between (log_archiver.h). The place
// itself says how far that has progressed, so a new leader goes on where the old one stopped. Each backup is read again
// after it was written, and counts only if it is whole. Old files are removed after that, but only those of the
// cluster's own timeline (archive/timeline.h).
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "archive/place.h"
#include "archive/schedule.h"
#include "base/clock.h"
#include "base/status.h"
#include "server/data/log_archiver.h"
#include "store/backup/backup_file.h"

namespace kv::server {

class ScheduledBackups {
 public:
  struct Ports {
    // The term in which this member leads, once it has applied an entry of that term; else 0.
    std::function<uint64_t()> leads_in;
    std::function<uint64_t()> commit_index;
    // Proposes a serialized kvdpb::Batch, if this member still leads in that term.
    std::function<void(uint64_t term, std::string batch)> propose;
    // Fails while the state is known to be wrong. Its backups would push the sound ones out.
    std::function<Status()> check_state = [] { return Status(); };
    // Makes a checkpoint of the state at a path that does not exist, and says what is in it.
    std::function<Result<store::BackupInfo>(const std::string&)> checkpoint;
    LogArchiver::HasRoom has_room_for_log;
    std::string directory;  // for the checkpoint; created if needed
    uint64_t cluster_id = 0;
    bool leaves_timeline = false;  // the cluster that this member was part of may have come further
    const store::Store* state = nullptr;
    const raft::LogReader* log = nullptr;
    const Clock* clock = nullptr;
  };

  ScheduledBackups() = default;
  ~ScheduledBackups() { stop(); }
  ScheduledBackups(const ScheduledBackups&) = delete;
  ScheduledBackups& operator=(const ScheduledBackups&) = delete;

  // InvalidArgument for a place that can't be one. Without an interval, nothing starts.
  Status start(const archive::Schedule& schedule, Ports ports);
  // Breaks off a backup that is being made. Archives the rest of the log, for two seconds at most.
  void stop();
  // The raft log should keep the entries after this one. Any thread, after start().
  std::optional<raft::Index> needed_after() const { return archiver_ ? archiver_->needed_after() : std::nullopt; }

 private:
  // What holds while this member leads in one term, on one timeline.
  struct Tenure {
    uint64_t term = 0;
    uint32_t timeline = 0;
    uint32_t proposed = 0;       // the timeline that is to replace it
    int64_t next_ms = 0;         // when to look at the place again, by the wall clock
    uint64_t backed_up = 0;      // the index of the newest backup
    bool may_close_gap = false;  // by an extra backup; once an interval, or these would push all others out
  };

  void run();
  // Does what is due; returns after how many milliseconds to call it again.
  int64_t step();
  void propose_timeline();
  // Makes a backup if it is time for one, or if `extra`.
  Status look(bool extra);
  Result<archive::Name> make();
  Status write_and_check(const std::string& checkpoint, archive::Name* name);
  Status read_back(const archive::Name& name, uint64_t size_bytes);
  // Whether it is known to be damaged, or could not be checked when it was made.
  bool is_unsound(const archive::Name& name) const;
  Status remove_expired(const archive::Timeline& timeline);
  // Aborted if another cluster has written to it; this cluster then leaves it.
  Result<archive::Timeline> own_timeline();
  // Returns the time of the newest backup; 0: there is none.
  int64_t note_newest(const archive::Timeline& timeline);
  // Called between the steps of long work, so that the log does not wait for its end. Canceled: the member stops.
  Status go_on();
  bool stopping();

  archive::Schedule schedule_;
  Ports ports_;
  std::unique_ptr<archive::Place> place_;
  std::unique_ptr<LogArchiver> archiver_;
  int64_t log_rests_until_ms_ = 0;     // see go_on()
  Tenure tenure_;                      // the thread's own, like the next two
  std::map<std::string, bool> sound_;  // by name, the backups that this process has read
  uint32_t left_timeline_ = 0;         // must not be continued after --force-new-cluster
  std::mutex mutex_;                   // guards the next two
  bool stopping_ = false;
  bool finished_ = false;
  std::condition_variable changed_;
  std::thread thread_;
};

}  // namespace kv::server
