#include "server/cluster/force_new_cluster.h"

#include <absl/strings/numbers.h>

#include <algorithm>
#include <vector>

#include "kvdpb/command.pb.h"
#include "raft/core/configuration.h"
#include "server/apply/log_search.h"

namespace kv::server {
namespace {

using raft::ChangeType;
using raft::ConfigChange;
using raft::Configuration;
using raft::Entry;
using raft::EntryType;
using raft::Index;
using raft::NodeId;

constexpr size_t kChunkBytes = 4 << 20;

// The log's meta record with the last index of a force. A crash may have kept its entries from being written.
constexpr std::string_view kForcedName = "forced";

Result<std::vector<ConfigChange>> changes_in(const raft::LogStore& log, Index from, Index last) {
  std::vector<ConfigChange> changes;
  while (from <= last) {
    const std::vector<Entry> entries = log.entries(from, last + 1, kChunkBytes);
    for (const Entry& entry : entries) {
      from = entry.index + 1;
      if (entry.type != EntryType::kConfigChange) continue;
      auto change = raft::decode_config_change(*entry.data);
      if (!change) {
        return Status(Code::kDataLoss, "log entry " + to_string(entry.index) + " is not a valid change of members");
      }
      changes.push_back(*std::move(change));
    }
  }
  return changes;
}

// The configuration that results from `configuration` and the changes in the log from `from` to `last`. `seen` gets the
// members of all before it.
Result<Configuration> after_changes(const raft::LogStore& log, Configuration configuration, Index from, Index last,
                                    std::set<uint64_t>* seen = nullptr) {
  const auto changes = changes_in(log, from, last);
  if (!changes.ok()) return changes.status();
  for (const ConfigChange& change : *changes) {
    if (seen != nullptr)
      for (const NodeId id : raft::members(configuration)) seen->insert(id.value());
    // An invalid change has no effect, as when it is applied.
    if (auto next = raft::changed(configuration, change); next.ok()) configuration = std::move(*next);
  }
  return configuration;
}

}  // namespace

Result<Configuration> last_configuration(const raft::LogStore& log, Configuration configuration, Index applied) {
  return after_changes(log, std::move(configuration), applied + 1, log.last_index());
}

Result<std::vector<etcdserverpb::Member>> members_named_after(const raft::LogStore& log, Index applied) {
  const auto changes = changes_in(log, applied + 1, log.last_index());
  if (!changes.ok()) return changes.status();
  std::vector<etcdserverpb::Member> named;
  for (const ConfigChange& change : *changes) {
    kvdpb::MemberChange context;
    if (context.ParseFromString(change.context) && context.member().peerurls_size() > 0)
      named.push_back(context.member());
  }
  last_entry_with(log, applied, log.last_index(), [&](const kvdpb::Command& command) {
    if (!command.has_member_update()) return false;
    etcdserverpb::Member& moved = named.emplace_back();
    moved.set_id(command.member_update().id());
    *moved.mutable_peerurls() = command.member_update().peerurls();
    return false;  // so it goes on within this entry
  });
  return named;
}

Status force_new_cluster(raft::LogStore& log, Configuration configuration, Index applied,
                         const etcdserverpb::Member& self) {
  if (configuration.voters.empty())
    return Status(Code::kInvalidArgument, "--force-new-cluster needs a member's data, and this one has none yet");
  auto last = last_configuration(log, std::move(configuration), applied);
  if (!last.ok()) return last.status();
  configuration = std::move(*last);

  raft::HardState hard = log.hard_state();
  hard.term = std::max(hard.term, log.term(log.last_index()).value_or(raft::Term(0)));
  std::vector<Entry> entries;
  const auto append = [&](const ConfigChange& change) {
    auto next = raft::changed(configuration, change);
    if (!next.ok()) return next.status();
    configuration = std::move(*next);
    entries.push_back({.index = log.last_index() + entries.size() + 1,
                       .term = hard.term,
                       .type = EntryType::kConfigChange,
                       .data = std::make_shared<const std::string>(encode(change))});
    return Status();
  };

  const NodeId id(self.id());
  if (configuration.joint()) KV_RETURN_IF_ERROR(append({.changes = {}, .leave_joint = true, .context = {}}));
  if (!raft::is_voter(configuration, id)) {
    kvdpb::MemberChange context;
    if (!raft::is_member(configuration, id)) *context.mutable_member() = self;
    KV_RETURN_IF_ERROR(append({.changes = {{ChangeType::kAddVoter, id}}, .context = context.SerializeAsString()}));
  }
  for (const NodeId other : raft::members(configuration)) {
    if (other != id) KV_RETURN_IF_ERROR(append({.changes = {{ChangeType::kRemove, other}}, .context = {}}));
  }
  hard.commit = log.last_index() + entries.size();
  KV_RETURN_IF_ERROR(log.put_meta(kForcedName, to_string(hard.commit)));
  return log.write(hard, entries, /*sync=*/true);
}

bool may_have_been_forced(const raft::LogStore& log) {
  const auto record = log.get_meta(kForcedName);
  return !record.ok() || record->has_value();
}

Result<ForcedCluster> unapplied_force(const raft::LogStore& log, Configuration configuration, Index applied,
                                      uint64_t self) {
  const auto record = log.get_meta(kForcedName);
  if (!record.ok()) return record.status();
  uint64_t last = 0;
  if (*record && !absl::SimpleAtoi(**record, &last))
    return Status(Code::kDataLoss, "the log's record of --force-new-cluster is damaged");
  ForcedCluster forced{.last = Index(last)};
  if (forced.last <= applied || forced.last > log.hard_state().commit) return ForcedCluster();
  const auto reached = after_changes(log, std::move(configuration), applied + 1, forced.last, &forced.leave);
  if (!reached.ok()) return reached.status();
  if (raft::members(*reached) != std::vector{NodeId(self)}) return ForcedCluster();
  forced.leave.erase(self);
  return forced;
}

Result<std::optional<std::set<uint64_t>>> removed_until_alone(const raft::LogStore& log, Configuration configuration,
                                                              Index applied, uint64_t self) {
  std::optional<std::set<uint64_t>> removed(std::in_place);
  const auto last = after_changes(log, std::move(configuration), applied + 1, log.last_index(), &*removed);
  if (!last.ok()) return last.status();
  removed->erase(self);
  if (raft::members(*last) != std::vector{NodeId(self)}) removed.reset();
  return removed;
}

}  // namespace kv::server
