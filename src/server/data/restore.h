// Makes the data directory of one member of a new cluster from a backup.
//
// Each member of the new cluster is made by a separate call, from the same file and with the same members. All of them
// begin at the same index and term, so they agree without communicating. The key space, leases, users and roles are
// kept. What belonged to the old cluster is dropped: its members, their ids and its own, its alarms.
//
// The directory may exist already when it is empty: a volume, a mount point, a link to either. Everything is put
// together in <data-dir>/restoring, which is removed when the rest is complete and synced. A killed call leaves it
// behind. No member starts beside it, and the next call for the same directory starts over.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/status.h"

namespace kv::server {

struct LogReplay;

struct RestoreOptions {
  std::string backup;  // the file: kvd's, or etcd's (server/data/etcd_snapshot.h)
  std::string data_dir;
  std::string log_dir;  // --wal-dir; empty: the log is in the data directory
  // As in MemberOptions; empty `initial_cluster`: this member alone.
  std::string name = "default";
  std::vector<std::string> initial_advertise_peer_urls = {"http://localhost:2380"};
  std::map<std::string, std::vector<std::string>> initial_cluster;
  std::string initial_cluster_token = "etcd-cluster";
  // Don't compare the SHA-256 at the end, nor the parts of the state with each other (store/family_check.h). The
  // checksums inside the file are always compared.
  bool skip_hash_check = false;
  // Both or neither. See store::Rewrite.
  int64_t bump_revision = 0;
  bool mark_compacted = false;
  // The new cluster begins as a follower of the old one: see server/apply/alarms.h.
  bool follow = false;
  // The archived log to apply to the backup (server/data/log_replay.h, which names its errors); null: none.
  const LogReplay* replay = nullptr;
};

struct Restored {
  uint64_t cluster_id = 0;
  uint64_t member_id = 0;
  int64_t revision = 0;
  uint64_t applied_index = 0;
};

// In another user's directory, root restores as that user, and the rules of run_as() apply. After an error
// the directory is as it was. InvalidArgument: the options contradict each other. FailedPrecondition: a directory is
// not empty, or another restore is running on it. ResourceExhausted: the disk is too small. DataLoss: the backup is
// damaged, and where.
Result<Restored> restore(const RestoreOptions& options);

}  // namespace kv::server
