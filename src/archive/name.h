// The name of a backup, or of a file of the archived log. The time is in UTC.
//
//   kvd-CLUSTER-TIME-rREVISION-tTIMELINE-iINDEX-FINGERPRINT.backup
//   kvd-CLUSTER-TIME-rREVISION-tTIMELINE-iFIRST_INDEX-INDEX-FINGERPRINT.log
//   kvd-CLUSTER-TIME-rREVISION.backup                                         a backup without a timeline
//
// A list of names is enough to see which files belong together, and which are missing (timeline.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace kv::archive {

struct Name {
  uint64_t cluster_id = 0;
  int64_t time_ms = 0;       // whole seconds since 1970; the file has nothing from a later second
  int64_t revision = 0;      // of a backup; a file of the log leads at least this far
  uint32_t timeline = 0;     // 0: none, and then the rest is 0 too
  uint64_t first_index = 0;  // of the first log entry in the file; 0: it is a backup
  uint64_t index = 0;        // of the last one
  uint32_t fingerprint = 0;  // of the entry at `index`; 0: not known

  bool is_log() const { return first_index != 0; }
  // Everything in the file happened before this time.
  int64_t before_ms() const { return time_ms + 1000; }
  std::string text() const;
  // nullopt for any other file.
  static std::optional<Name> parse(std::string_view text);
};

// Eight hexadecimal digits, as timelines and fingerprints are written.
std::string hex8(uint32_t number);

}  // namespace kv::archive
