// A timeline is the backups and the archived log of one cluster. The cluster's id can't tell whose a file is: clusters
// with equal peer URLs have equal ids. So a cluster draws a random number, keeps it in its state, and writes it into
// every name. Everything here is computed from names alone.
#pragma once

#include <cstdint>
#include <vector>

#include "archive/place.h"

namespace kv::archive {

struct Timeline {
  uint64_t cluster_id = 0;
  uint32_t id = 0;
  std::vector<Stored> backups{};  // by index, then by time
  std::vector<Stored> log{};      // by first index; files overlap where the leader changed

  // From a backup, the log leads without a gap to the end of `to`, which may be that backup.
  struct Span {
    Name from, to;
  };
  // The oldest first. Entries are missing between one span and the next.
  std::vector<Span> spans() const;
  // The index of the newest entry in any file; 0: there is no file.
  uint64_t last_index() const;
  // What can be removed if the newest `keep` backups stay (0: all), in the order of removal. Backups from after
  // `latest_ms` were made by a wrong clock: they stay, and are not counted.
  std::vector<Name> expired(size_t keep, int64_t latest_ms) const;
};

// All of `files` must be of one timeline. It reuses their memory: there may be a million.
Timeline timeline_of(std::vector<Stored> files);
std::vector<Timeline> timelines_of(const std::vector<Stored>& stored);

}  // namespace kv::archive
