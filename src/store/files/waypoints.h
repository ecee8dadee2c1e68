// Waypoints: shortcuts into the past of keys that change often.
//
// The changes of a key form a chain: each names the one before, and head has only the newest. So reading a key at an
// old revision would take as many steps as it has newer versions. But about one change in sixteen has a waypoint, a row
// in a separate column family under the key's hash and the change's revision. A reader that looks for a revision seeks
// the first waypoint after it and continues from there, for a few steps, however long the chain is.
//
// The revision alone decides which changes have one: the apply thread has nothing to remember, and no regular
// pattern of writes makes the gaps longer. A client that knows the rule can, so reads of the past count as long.
//
// They are hints. The change that one leads to contains its key and revision, so a wrong waypoint can't cause a wrong
// answer, and a missing one only costs steps. A state that was written by a version without waypoints has none; a
// reader that needed many steps adds them for the next reader.
#pragma once

#include <rocksdb/compaction_filter.h>

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "store/files/encoding.h"

namespace kv::store {

// The average number of steps from one waypoint of a key to the next.
constexpr uint64_t kStepsPerWaypoint = 16;

// Whether a change that has another before it gets one.
bool has_waypoint(Rev rev);

// Names the rows of waypoints. Each state hashes keys with a secret of its own. Otherwise a client could choose keys
// with equal hashes, and a reader of one would have to try the waypoints of all.
class WaypointKeys {
 public:
  explicit WaypointKeys(std::string secret = {}) : secret_(std::move(secret)) {}
  static std::string new_secret();

  // The key's hash, which keeps its waypoints together in the order of revisions, and the revision. Any thread.
  std::string row(std::string_view key, Rev rev) const;

 private:
  std::string secret_;
};

// False when the bytes do not name a waypoint.
[[nodiscard]] bool decode_waypoint_row(std::string_view bytes, Rev* rev);

// Drops the waypoints that history has been compacted beyond, whenever RocksDB rewrites them: no reader seeks them any
// more, and this way nothing has to search for them to delete them.
class WaypointFilter final : public rocksdb::CompactionFilter {
 public:
  void drop_below(int64_t revision) { below_.store(revision, std::memory_order_relaxed); }

  const char* Name() const override { return "kvd.waypoints"; }
  bool Filter(int level, const rocksdb::Slice& key, const rocksdb::Slice& value, std::string* new_value,
              bool* value_changed) const override;

 private:
  std::atomic<int64_t> below_{0};
};

}  // namespace kv::store
