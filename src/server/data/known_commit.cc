#include "server/data/known_commit.h"

#include <algorithm>
#include <vector>

#include "raft/core/configuration.h"
#include "server/cluster/bootstrap.h"
#include "store/store.h"

namespace kv::server {
namespace {

using raft::Configuration;
using raft::Entry;
using raft::Index;

constexpr size_t kReadBytes = 1 << 20;

bool alone(const Configuration& configuration, raft::NodeId self) {
  return !configuration.joint() && configuration.voters == std::vector<raft::NodeId>{self};
}

}  // namespace

Result<Index> known_commit(const raft::LogStore& log, Configuration configuration, Index applied, raft::NodeId self) {
  const Index last = log.last_index();
  Index committed = std::max(applied, std::min(log.hard_state().commit, last));
  for (Index next = applied + 1; next <= last;) {
    const std::vector<Entry> entries = log.entries(next, last + 1, kReadBytes);
    if (entries.empty()) return Status(Code::kDataLoss, "the log has no entry " + to_string(next));
    for (const Entry& entry : entries) {
      // A membership change takes effect when it is applied. Its own entry is committed by the members before it.
      if (entry.index > committed) {
        if (!alone(configuration, self)) return committed;
        committed = entry.index;
      }
      if (entry.type != raft::EntryType::kConfigChange) continue;
      const auto change = raft::decode_config_change(*entry.data);
      if (!change) {
        return Status(Code::kDataLoss, "log entry " + to_string(entry.index) + " is not a valid change of members");
      }
      // An invalid change has no effect, as when it is applied.
      if (auto changed = raft::changed(configuration, *change); changed.ok()) configuration = *std::move(changed);
    }
    next = entries.back().index + 1;
  }
  return committed;
}

Status check_log_continues_state(const raft::LogStore& log, const std::string& state_path) {
  if (log.first_index() <= raft::Index(1)) return {};
  const auto state = store::Store::inspect(state_path);
  // Opened for writing, a damaged state may pass for a new one, and its tables would be deleted.
  if (!state.ok()) {
    if (state.status().code() != Code::kDataLoss && state.status().code() != Code::kNotFound) return state.status();
    return {Code::kDataLoss, state.status().text() + ": the state is damaged. " + kReplaceMember};
  }
  if (raft::Index(state->applied_index) + 1 >= log.first_index()) return {};
  return {Code::kDataLoss, "the state in " + state_path + " ends at index " + std::to_string(state->applied_index) +
                               ", but the log begins at " + to_string(log.first_index()) + ": the state is damaged. " +
                               kReplaceMember};
}

}  // namespace kv::server
