#include "server/auth/catch_up.h"

#include <google/protobuf/arena.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/system/files.h"
#include "kvdpb/command.pb.h"
#include "server/apply/applier.h"

namespace kv::server {
namespace {

bool enables_auth(const raft::Entry& entry) {
  if (entry.type != raft::EntryType::kCommand) return false;
  google::protobuf::Arena arena;
  auto* const batch = google::protobuf::Arena::CreateMessage<kvdpb::Batch>(&arena);
  if (!parse_batch(*entry.data, batch)) return false;  // the applier will report it
  return std::ranges::any_of(batch->commands(), [](const kvdpb::Command& command) {
    return command.has_auth_enable() || command.repeated_change().has_auth_enable();
  });
}

// The last entry after `applied` that turns authentication on, or 0. The entry counts even if it is not
// known to be committed: the cluster may know more.
uint64_t last_auth_enable(const raft::LogStore& log, raft::Index applied) {
  constexpr size_t kPieceBytes = 1 << 20;
  const raft::Index last = log.last_index();
  uint64_t found = 0;
  for (raft::Index next = applied + 1; next <= last;) {
    const std::vector<raft::Entry> entries = log.entries(next, last + 1, kPieceBytes);
    if (entries.empty()) return last.value();  // what can't be read may be anything
    for (const raft::Entry& entry : entries)
      if (enables_auth(entry)) found = entry.index.value();
    next = entries.back().index + 1;
  }
  return found;
}

}  // namespace

Status CatchUp::open(const std::string& data_dir, const raft::LogStore& log, uint64_t applied_index,
                     bool founds_alone) {
  const std::string mark = data_dir + "/NEW";
  std::string text;
  Status marked = read_file(mark, &text);
  if (marked.code() == Code::kNotFound) {
    if (log.last_index() || founds_alone) {
      needed_index_ = last_auth_enable(log, raft::Index(applied_index));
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
