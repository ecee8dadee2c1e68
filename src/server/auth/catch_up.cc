#include "server/auth/catch_up.h"

#include <utility>

#include "base/log.h"
#include "base/system/files.h"
#include "kvdpb/command.pb.h"
#include "server/apply/log_search.h"

namespace kv::server {
namespace {

// Its entry counts even if it is not known to be committed: the cluster may know more.
bool enables_auth(const kvdpb::Command& command) {
  return command.has_auth_enable() || command.repeated_change().has_auth_enable();
}

}  // namespace

Status CatchUp::open(const std::string& data_dir, const raft::LogStore& log, uint64_t applied_index,
                     raft::Index committed, bool founds_alone) {
  committed_at_start_ = committed.value();
  const std::string mark = data_dir + "/NEW";
  std::string text;
  Status marked = read_file(mark, &text);
  if (marked.code() == Code::kNotFound) {
    if (log.last_index() || founds_alone) {
      needed_index_ = last_entry_with(log, raft::Index(applied_index), log.last_index(), enables_auth).value();
      replays_auth_enable_ = needed_index_ != 0;
      return {};
    }
    marked = write_file_durably(mark, "This member has not caught up with its cluster yet.\n");
  }
  if (marked.ok()) mark_ = mark;
  return marked;
}

void CatchUp::record() {
  if (mark_.empty() || needed_index_ != 0) return;
  if (const Status removed = remove_durably(std::exchange(mark_, {})); !removed.ok())
    log_warning("can't record that this member has caught up: its next start will need a majority for all reads",
                {{"error", removed.text()}});
}

}  // namespace kv::server
