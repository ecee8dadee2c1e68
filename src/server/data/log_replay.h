// Applies the archived log to the state of a backup, up to a time or a revision. It uses the members' own applier, so
// the result is a state that the cluster had: with its history, leases, users and roles.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "archive/timeline.h"
#include "base/privilege/run_as.h"
#include "base/status.h"
#include "server/data/log_file.h"

namespace kv::server {

// At most one of the two. Neither: the end of the log.
struct RestorePoint {
  std::optional<int64_t> time_ms{};   // stops before the first change that a member received later
  std::optional<int64_t> revision{};  // stops after the change that made this revision
};

// The backup from which the least log leads to `point`; null if all are from after it.
const archive::Stored* backup_before(const archive::Timeline& timeline, const RestorePoint& point);

// NotFound, DataLoss, or an error of the place.
Result<LogFile> read_log_file(archive::Place& place, const archive::Stored& file);

// The position of a state in the log.
struct LogPosition {
  uint64_t applied_index = 0;
  uint64_t applied_term = 0;
  uint64_t commands = 0;  // of the next entry
};

struct LogReplay {
  archive::Place* place = nullptr;
  const archive::Timeline* timeline = nullptr;
  RestorePoint point{};

  // Changes the state in this directory, which must not be open. Holds one file of the log in memory. Never ends short
  // of the point without an error, which names the revision that was reached. DataLoss: entries are missing, damaged
  // or of another cluster. OutOfRange: the log ends before the point.
  // `ask` must lead to read(), which may need rights that the caller lacks.
  Result<LogPosition> apply_to(const std::string& state, const AskParent& ask) const;
  // The bytes of the timeline's log file with this number. InvalidArgument if it has no such file.
  Result<std::string> read(uint64_t number) const;
};

}  // namespace kv::server
