// Reads the write-ahead log of a stopped etcd: the member's identity, its promises, and the entries that its database
// has not applied, as entries of kvd's log.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "raft/types.h"

namespace kv::server {

// An entry that changes the members, applied or not.
struct EtcdMemberEvent {
  raft::Index index;
  enum Kind : uint8_t { kAdded, kAddedLearner, kPromoted, kRemoved } kind;
  uint64_t id;
};

// Where an entry is. The entries may be gigabytes together: etcd logs the requests that it refuses, too.
struct EtcdEntryPlace {
  raft::Index index;
  raft::Term term;
  std::shared_ptr<const std::string> path;
  size_t offset;  // of its record
  size_t size;
  uint32_t crc;  // of these bytes

  // Reads and translates it. DataLoss: the file has changed.
  Result<raft::Entry> read() const;
};

struct EtcdLog {
  uint64_t member_id = 0;
  uint64_t cluster_id = 0;
  raft::HardState hard_state;
  raft::Term applied_term;              // of the last entry that the database has applied
  std::vector<EtcdEntryPlace> entries;  // those after it, with etcd's terms and indexes

  std::optional<raft::Configuration> snapshot_members;  // at the newest snapshot; nullopt: not known
  std::vector<EtcdMemberEvent> member_events;           // after that snapshot
  bool has_v2_keys = false;                             // keys were written by /v2/keys; they may be gone again
  bool has_v2_auth = false;                             // it may have been turned off again
};

// Reads the files in `directory`, whose database has applied everything up to `applied`. A torn end, as a crash leaves
// it, is cut off and logged. DataLoss: damaged, entries are missing, or whole records follow the torn one.
// Unimplemented: an entry has no counterpart in kvd; the text says what to do. `snapshots` is the directory with the
// .snap files; without it they are not read.
Result<EtcdLog> read_etcd_log(const std::string& directory, raft::Index applied, const std::string& snapshots = "");

// Gives the same entry on every member that has it. Its command is marked as `from_etcd`.
Result<raft::Entry> translate_etcd_entry(raft::Index index, raft::Term term, int32_t type, std::string_view data);

// The error for a log that lacks the entry which the database has applied last. A follower of etcd 3.7 may apply an
// entry before it has logged it.
Status etcd_log_is_behind(const std::string& directory, raft::Index applied);

// The error for an entry that only etcd can apply. `what` continues a sentence whose subject is the entry.
Status unapplied_etcd_entry(raft::Index index, const std::string& what);

}  // namespace kv::server
