// The state of a member that is not running, brought up to date from its log. The state alone lacks what was in memory
// when the process died.
//
// Changes nothing in the member's directory, and needs only read access. The log is read in place, and applied to a
// copy of the state in a temporary directory. The copy refers to the state's tables, so it takes little space. The
// member can't be started meanwhile.
//
// Not for the process of a running member: closing a lock file ends that process's POSIX lock on it. And while this
// object lives, root has only the rights of the state's owner (OwnerRights). So open other files before.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/system/pinned_directory.h"
#include "kvdpb/command.pb.h"
#include "store/backup/backup_file.h"
#include "store/store.h"

namespace kv::raft {
class LogStore;
}

namespace kv::server {

// The directories of a stopped member.
struct PinnedMember {
  Status open(const std::string& data_dir);
  std::string log_path() const { return log ? log->path() : home->path() + "/log"; }
  Status with_names(Status status) const;

  std::unique_ptr<PinnedDirectory> home, state;
  std::unique_ptr<PinnedDirectory> log;  // null if it is missing, or root must not follow its link
  bool is_received = false;              // the state came from the leader, and is not installed yet
};

class ColdState {
 public:
  // kStateAlone is for a member whose log is damaged or lost. The ids are 0 then, and the writes since the last flush
  // are missing. A clean stop flushes all writes.
  enum class Source : uint8_t { kStateAndLog, kStateAlone };

  // The copy is made in `temporary`, or in the default directory for temporary files (TMPDIR) when that is empty,
  // or can't be used.
  // Unavailable while a process holds the directory; NotFound when it is not a member's; DataLoss when it is damaged.
  static Result<std::unique_ptr<ColdState>> open(const std::string& data_dir, const std::string& temporary = "",
                                                 Source source = Source::kStateAndLog);
  ~ColdState();  // removes the copy
  ColdState(const ColdState&) = delete;
  ColdState& operator=(const ColdState&) = delete;

  store::Store& state() { return *state_; }
  uint64_t cluster_id() const { return cluster_id_; }
  uint64_t member_id() const { return member_id_; }
  // A directory that is removed with this object, for files that are made from the state.
  const std::string& workplace() const { return workplace_->path(); }
  // An error of the state or the workplace, with the paths that the operator knows.
  Status with_names(Status status) const;

 private:
  ColdState() = default;
  Result<kvdpb::Bootstrap> open_log(const std::string& path);
  Status enter(const std::string& data_dir, const std::string& temporary);
  Status make_workplace(const std::string& temporary);  // and takes the owner's rights
  void remove_workplace();                              // and gives them back
  Status load(Source source);
  Status copy_state(const std::string& from, const std::string& to);
  Status replay(const kvdpb::Bootstrap& bootstrap);

  std::vector<int> locks_;  // descriptors
  std::unique_ptr<PinnedDirectory> folder_;
  std::string temporary_directory_;                 // within it
  std::unique_ptr<PinnedDirectory> temporary_;      // the same
  std::unique_ptr<PinnedDirectory> workplace_;      // within it, for the state's owner
  PinnedMember member_;
  std::unique_ptr<OwnerRights> rights_;
  std::unique_ptr<raft::LogStore> log_;
  std::unique_ptr<store::Store> state_;
  uint64_t cluster_id_ = 0;
  uint64_t member_id_ = 0;
};

// A hash of the key space in `path`, which is a backup or the data directory of a member that is not running. It equals
// Maintenance.HashKV on a member with this state. `revision` 0: the newest. A backup is unpacked in $TMPDIR, and
// removed afterwards.
Result<store::HashResult> hash_offline(const std::string& path, int64_t revision);

// Store::defragment() on the data directory of a member that is not running.
Status defragment_offline(const std::string& data_dir);

}  // namespace kv::server
