// The state of a member that is not running, brought up to date from its log. The state alone lacks what was in memory
// when the process died.
//
// Changes nothing in the member's directory, and needs only read access. The log is read in place, and applied to a
// copy of the state in a temporary directory. The copy refers to the state's tables, so it takes little space. The
// member can't be started meanwhile.
//
// Not for the process of a running member: closing a lock file ends that process's POSIX lock on it.
//
// Root does all of this as the owner of the files, and the rules of run_as() apply.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/privilege/run_as.h"
#include "base/status.h"
#include "kvdpb/command.pb.h"
#include "store/backup/backup_file.h"
#include "store/store.h"

namespace kv::raft {
class LogStore;
}

namespace kv::server {

struct PinnedMember;

class ColdState {
 public:
  // kStateAlone is for a member whose log is damaged or lost. The ids are 0 then, and the writes since the last flush
  // are missing. A clean stop flushes all writes.
  enum class Source : uint8_t { kStateAndLog, kStateAlone };

  struct Options {
    // The copy is made here, or in the default directory for temporary files (TMPDIR) when this is empty, or can't be
    // used.
    std::string temporary{};
    Source source{};
    AskParent answer{};
  };
  using Reader = std::function<Result<std::string>(ColdState& cold, const AskParent& ask)>;

  // Returns what `reader` returns, and removes the copy.
  // Unavailable while a process holds the directory; NotFound when it is not a member's; DataLoss when it is damaged.
  static Result<std::string> read(const std::string& data_dir, const Options& options, const Reader& reader);
  ~ColdState();
  ColdState(const ColdState&) = delete;
  ColdState& operator=(const ColdState&) = delete;

  store::Store& state() { return *state_; }
  uint64_t cluster_id() const { return cluster_id_; }
  uint64_t member_id() const { return member_id_; }
  // A directory that is removed with the copy, for files that are made from the state.
  const std::string& workplace() const { return workplace_; }
  // The directory that has the tables of the state and of its checkpoints: see StoreOptions::shared_tables.
  const std::string& tables() const;

 private:
  ColdState(const PinnedMember& member, std::string workplace);
  Result<kvdpb::Bootstrap> open_log(const std::string& path);
  Status load(Source source);
  Status copy_state(const std::string& from, const std::string& to);
  Status replay(const kvdpb::Bootstrap& bootstrap);

  const PinnedMember& member_;
  const std::string workplace_;
  std::vector<int> locks_;  // descriptors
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
