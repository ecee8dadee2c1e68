#include "server/cluster/bootstrap.h"

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <system_error>

#include "base/system/files.h"
#include "server/cluster/first_members.h"
#include "server/cluster/join.h"
#include "server/members/membership.h"
#include "server/snapshots/snapshot_files.h"

namespace kv::server {
namespace {

constexpr int64_t kJoinPatienceMs = 5000;
constexpr std::string_view kIncarnationsName = "incarnations";
constexpr std::string_view kSeenClusterName = "seen_cluster";
constexpr std::string_view kDoubtName = "doubts_until";

// Larger than the list of the first members can make one.
bool has_large_table(const std::string& state) {
  constexpr uintmax_t kLargeBytes = 64 << 10;
  std::vector<std::string> names;
  return !list_directory(state, &names).ok() || std::ranges::any_of(names, [&](const std::string& name) {
    std::error_code error;
    return name.ends_with(".sst") && (std::filesystem::file_size(state + "/" + name, error) > kLargeBytes || error);
  });
}

// A member that has never taken part has applied nothing. Any other state belongs to another log.
Status remove_unused_state(const std::string& data_dir) {
  const std::string state = current_state(data_dir);
  if (has_state(data_dir)) {
    const auto found = store::Store::inspect(state);
    // One that was never flushed looks damaged.
    if (!found.ok() && (found.status().code() != Code::kDataLoss || has_large_table(state))) return found.status();
    if (found.ok() && found->applied_index > 0) {
      return {Code::kFailedPrecondition, "the state in " + data_dir +
                                             " has data, but its raft log is new. Is the disk of --wal-dir mounted? "
                                             "If the log is lost, see \"Damaged member\" in docs/runbook.md"};
    }
  }
  // Without this file it is no state, however far the rest gets.
  KV_RETURN_IF_ERROR(remove_durably(state + "/CURRENT"));
  return remove_durably(state);
}

// Scripts that find no live member try again with --initial-cluster-state=new. That start must know of a refusal.
Result<kvdpb::Bootstrap> join(raft::LogStore& log, const MemberOptions& options) {
  bool has_met_cluster = false;
  auto place = join_cluster(options, options.peer_tls, kJoinPatienceMs, &has_met_cluster);
  if (place.ok() || !has_met_cluster) return place;
  if (const auto as_new = first_members(options); as_new.ok())
    KV_RETURN_IF_ERROR(record_seen_cluster(log, as_new->cluster_id()));
  return place;
}

bool has_word(const std::string& words, const std::string& word) {
  return (" " + words + " ").find(" " + word + " ") != std::string::npos;
}

}  // namespace

Result<kvdpb::Bootstrap> identify(raft::LogStore& log, const MemberOptions& options) {
  const auto known = log.get_meta(kBootstrapName);
  if (!known.ok()) return known.status();
  if (*known) {
    kvdpb::Bootstrap bootstrap;
    if (!bootstrap.ParseFromString(**known))
      return Status(Code::kDataLoss, "the record of this member's identity in its log is damaged");
    if (!bootstrap.unproven()) return bootstrap;
    // An earlier start never learned whether it may take part. It made no promises, so the flags decide again.
    KV_RETURN_IF_ERROR(remove_unused_state(options.data_dir));
    // But only if they name members. Discovery is not repeated, and scripts leave the flag out once there is a
    // directory. This member must not become a cluster of its own then.
    if (options.initial_cluster.empty() && !options.force_new_cluster && !log.last_index()) return bootstrap;
  }
  if (log.last_index()) {
    return Status(Code::kDataLoss, "the log has entries but no record of this member's identity");
  }
  // The identity is written before a state is made. A state that was never flushed shows the loss in no other way.
  if (has_state(options.data_dir)) {
    return Status(Code::kDataLoss, options.data_dir +
                                       " has a state but no log: entries that this member acknowledged are gone. " +
                                       kReplaceMember);
  }
  if (options.force_new_cluster) {
    return Status(Code::kInvalidArgument,
                  "--force-new-cluster needs a member's data, and " + options.data_dir + " has none");
  }
  auto bootstrap = options.must_exist ? join(log, options) : first_members(options);
  if (!bootstrap.ok()) return bootstrap.status();
  // A joining member got its place from the cluster, and a lone one has no others to ask.
  bootstrap->set_unproven(bootstrap->members_size() > 1);
  KV_RETURN_IF_ERROR(write_identity(log, *bootstrap));
  return bootstrap;
}

Result<bool> has_seen_cluster(const raft::LogStore& log, uint64_t own_cluster_id) {
  const auto stored = log.get_meta(kSeenClusterName);
  if (!stored.ok()) return stored.status();
  return has_word(stored->value_or(""), std::to_string(own_cluster_id));
}

Status record_seen_cluster(raft::LogStore& log, uint64_t own_cluster_id) {
  const auto stored = log.get_meta(kSeenClusterName);
  if (!stored.ok()) return stored.status();
  const std::string id = std::to_string(own_cluster_id);
  if (has_word(stored->value_or(""), id)) return {};
  return log.put_meta(kSeenClusterName, *stored ? **stored + " " + id : id);
}

Result<int64_t> end_of_doubt_ms(const raft::LogStore& log) {
  const auto stored = log.get_meta(kDoubtName);
  if (!stored.ok()) return stored.status();
  int64_t wall_ms = 0;
  if (*stored) std::from_chars((*stored)->data(), (*stored)->data() + (*stored)->size(), wall_ms);
  return wall_ms;
}

Status record_end_of_doubt(raft::LogStore& log, int64_t wall_ms) {
  return log.put_meta(kDoubtName, std::to_string(wall_ms));
}

Result<raft::Incarnations> load_incarnations(raft::LogStore& log, raft::NodeId self, uint64_t own) {
  const auto stored = log.get_meta(kIncarnationsName);
  if (!stored.ok()) return stored.status();
  auto known = raft::decode_incarnations(stored->value_or(""));
  if (!known) return Status(Code::kDataLoss, "the record of the members' incarnations in this member's log is damaged");
  // A member that has stopped because its leader's log contradicts its own has not joined that leader's history.
  const raft::Term last_term = log.term(log.last_index()).value_or(raft::Term());
  known->terms.erase(known->terms.upper_bound(last_term), known->terms.end());
  if (known->members.contains(self)) return *known;
  // An earlier start that never took part may have had another member's flags.
  const raft::Incarnations first{.members = {{self, own}}};
  KV_RETURN_IF_ERROR(store_incarnations(log, first));
  return first;
}

Status store_incarnations(raft::LogStore& log, const raft::Incarnations& incarnations) {
  return log.put_meta(kIncarnationsName, raft::encode_incarnations(incarnations));
}

Result<raft::Configuration> prepare_state(store::Store& store, const raft::LogStore& log,
                                          const kvdpb::Bootstrap& bootstrap) {
  const raft::Index applied(store.applied_index());
  if (applied > log.last_index()) {
    return Status(Code::kDataLoss, "the state has applied index " + to_string(applied) + " but the log ends at " +
                                       to_string(log.last_index()) +
                                       ": entries that this member acknowledged are gone. " + kReplaceMember);
  }
  if (const auto bytes = store.record(kConfigurationRecord)) {
    auto configuration = decode_configuration(*bytes);
    if (!configuration) return Status(Code::kDataLoss, "the record of the cluster's configuration is damaged");
    KV_RETURN_IF_ERROR(check_same_cluster(store, bootstrap));
    KV_RETURN_IF_ERROR(check_same_history(store, log));
    return *configuration;
  }
  // A joining member has no configuration before it has the cluster's state (raft/core/core.h, InitialState).
  if (bootstrap.members().empty()) return raft::Configuration();
  const FirstRecords first = first_records(bootstrap);
  const auto batch = store.begin();
  for (const auto& [name, value] : first.records) batch->put_record(name, value);
  KV_RETURN_IF_ERROR(batch->commit(0, 0));
  return first.configuration;
}

}  // namespace kv::server
