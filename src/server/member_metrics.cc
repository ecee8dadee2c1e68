#include "server/member_metrics.h"

#include <chrono>
#include <map>
#include <system_error>
#include <utility>

#include "base/clock.h"
#include "base/log.h"
#include "base/metrics.h"
#include "base/system/process_metrics.h"
#include "base/system/thread.h"
#include "server/guards/maintenance_metrics.h"
#include "server/member.h"
#include "server/members/membership.h"
#include "server/snapshots/snapshot_metrics.h"

namespace kv::server {
namespace {

using Samples = std::vector<Sample>;

std::vector<std::shared_ptr<void>> process_metrics() { return serve_process_metrics(Metrics::global()); }

constexpr int64_t kStatsKeptMs = 10;
constexpr int64_t kDisksKeptMs = 250;
constexpr std::chrono::milliseconds kLongestMeasuring{500};

// 1 for each alarm of the cluster. This member's own are 0 until they are raised, so that the metric always exists.
Samples alarm_samples(const Alarms& alarms, uint64_t self) {
  Samples samples;
  for (const etcdserverpb::AlarmType type : {etcdserverpb::NOSPACE, etcdserverpb::CORRUPT}) {
    std::map<uint64_t, double> raised;
    raised[self] = 0;
    for (const etcdserverpb::AlarmMember& alarm : alarms.list(type)) raised[alarm.memberid()] = 1;
    for (const auto& [id, value] : raised) {
      const MetricLabels labels{{"server_id", hex_id(id)}, {"alarm_type", etcdserverpb::AlarmType_Name(type)}};
      samples.push_back({.labels = labels, .value = value});
    }
  }
  return samples;
}

}  // namespace

MemberMetrics::MemberMetrics(const Sources& sources) : sources_(sources), handles_(process_metrics()) {
  serve_consensus();
  serve_store();
  serve_guards();
  serve_versions();
  serve_peers();
  // Shown from the start, even before any of it has happened.
  (void)maintenance_metrics();
  (void)snapshot_metrics();
}

void MemberMetrics::gauge(const std::string& name, const std::string& help, std::function<double()> read) {
  handles_.push_back(Metrics::global().gauge_callback(name, help, std::move(read)));
}

void MemberMetrics::serve_consensus() {
  const Sources& s = sources_;
  gauge("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.",
        [&s] { return s.engine.soft_state().leader ? 1 : 0; });
  gauge("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.",
        [&s] { return s.engine.soft_state().role == raft::Role::kLeader ? 1 : 0; });
  gauge("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.", [&s] {
    for (const etcdserverpb::Member& member : members(s.store)) {
      if (member.id() == s.id) return member.islearner() ? 1 : 0;
    }
    return 0;
  });
  // etcd shows raft's indexes here. An entry of kvd holds many proposals under load.
  gauge("etcd_server_proposals_committed_total", "The total number of consensus proposals committed.",
        [&s] { return static_cast<double>(s.engine.commit_index()); });
  gauge("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.",
        [&s] { return static_cast<double>(s.engine.applied_index()); });
  gauge("etcd_server_proposals_pending", "The current number of pending proposals to commit.",
        [&s] { return static_cast<double>(s.calls.size()); });
  gauge("kvd_raft_term", "The raft term.", [&s] { return static_cast<double>(s.term.load()); });
  gauge("kvd_log_bytes", "Bytes of the raft log on disk.", [this] { return static_cast<double>(disks().log_bytes); });
}

void MemberMetrics::serve_store() {
  const auto stat = [this](const std::string& name, const std::string& help, auto field) {
    gauge(name, help, [this, field] { return static_cast<double>(stats().*field); });
  };
  using Stats = store::StoreStats;
  for (const char* name : {"etcd_mvcc_db_total_size_in_bytes", "etcd_debugging_mvcc_db_total_size_in_bytes"})
    stat(name, "Total size of the underlying database physically allocated in bytes.", &Stats::bytes_on_disk);
  stat("etcd_mvcc_db_total_size_in_use_in_bytes", "Total size of the underlying database logically in use in bytes.",
       &Stats::bytes_in_use);
  stat("kvd_state_bytes", "Bytes of the state's tables on disk.", &Stats::bytes_in_tables);
  gauge("kvd_leases", "The number of leases.", [this] { return static_cast<double>(sources_.store.lease_count()); });
  stat("etcd_debugging_mvcc_keys_total", "Total number of keys.", &Stats::keys);
  stat("etcd_debugging_mvcc_current_revision", "The current revision of store.", &Stats::revision);
  stat("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.",
       &Stats::compact_revision);
  gauge("etcd_debugging_auth_revision", "The current revision of auth store.",
        [this] { return static_cast<double>(sources_.store.auth()->revision()); });
  // etcd counts events that wait for a stream's sender. Here revisions wait: the hub reads them when it gets to them,
  // and what a stream can't take is read again from history (that is what slow watchers are).
  gauge("etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent.",
        [this] { return static_cast<double>(sources_.watches.untold_revisions()); });
  gauge("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.",
        [this] { return quota_bytes(); });
}

const store::StoreStats& MemberMetrics::stats() {
  if (const int64_t now_ms = Clock::system().monotonic_ms(); now_ms >= stats_until_ms_) {
    stats_ = sources_.store.stats();
    stats_until_ms_ = now_ms + kStatsKeptMs;
  }
  return stats_;
}

MemberMetrics::Disks MemberMetrics::measure_disks() const {
  const auto free_at = [](const std::string& path) { return disk_room(path).value_or(DiskRoom{}).free_bytes; };
  const uint64_t for_state = free_at(sources_.data_dir);
  return {.log_bytes = sources_.log.bytes_on_disk(),
          .free_for_state = for_state,
          .free_nearest_alarm = sources_.space.is_of_log_disk() ? free_at(sources_.data_dir + "/log") : for_state};
}

// The caller is an I/O thread, and a network mount may hang. So another thread asks, and the caller waits only once.
const MemberMetrics::Disks& MemberMetrics::disks() {
  const auto take_within = [this](std::chrono::milliseconds time) {
    if (measuring_.wait_for(time) == std::future_status::ready) disks_ = measuring_.get();
  };
  if (measuring_.valid()) take_within({});
  if (measuring_.valid() || Clock::system().monotonic_ms() < disks_until_ms_) return disks_;
  try {
    measuring_ = std::async(std::launch::async, [this] {
      name_this_thread("kvd-disks");
      return measure_disks();
    });
    take_within(kLongestMeasuring);
  } catch (const std::system_error&) {  // there is no thread now
  }
  disks_until_ms_ = Clock::system().monotonic_ms() + kDisksKeptMs;
  return disks_;
}

// The size that the data may reach. Without a quota that is what fits on the disk. Alerts that compare the size with
// the quota (etcd's do) then warn of a disk that fills up.
double MemberMetrics::quota_bytes() {
  if (sources_.quota_bytes > 0) return static_cast<double>(sources_.quota_bytes);
  return static_cast<double>(stats().bytes_on_disk + disks().free_for_state);
}

void MemberMetrics::serve_guards() {
  const Sources& s = sources_;
  handles_.push_back(Metrics::global().collect("etcd_debugging_server_alarms", "1 for each alarm of the cluster.",
                                               SampleType::kGauge, [&s] { return alarm_samples(s.alarms, s.id); }));
  gauge("kvd_state_damaged", "1 while a table of this member's state is known to be damaged.",
        [&s] { return s.damage.damaged() ? 1 : 0; });
  gauge("kvd_disk_free_bytes",
        "Free space on the disk of the data directory, or of the log if that is nearer to an alarm.",
        [this] { return static_cast<double>(disks().free_nearest_alarm); });
  gauge("kvd_disk_min_free_bytes",
        "With less free space beside the headroom, the member raises an alarm. 0: it does not watch its disk.",
        [&s] { return static_cast<double>(s.space.reserve_bytes()); });
  gauge("kvd_disk_headroom_bytes", "Free space that is kept for merges of tables, deletions and the raft log.",
        [&s] { return static_cast<double>(s.space.headroom_bytes()); });
}

void MemberMetrics::serve_versions() {
  const auto one = [this](const std::string& name, const std::string& help, const std::string& label,
                          std::function<std::string()> value) {
    handles_.push_back(Metrics::global().collect(name, help, SampleType::kGauge, [label, value = std::move(value)] {
      return Samples{{.labels = {{label, value()}}, .value = 1}};
    }));
  };
  one("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
      "server_id", [id = hex_id(sources_.id)] { return id; });
  one("etcd_server_version", "Which version is running. 1 for 'server_version' label with current version.",
      "server_version", [] { return std::string(kServerVersion); });
  one("etcd_cluster_version", "Which version is running. 1 for 'cluster_version' label with current cluster version",
      "cluster_version", [this] {
        const std::string version = sources_.store.record(kClusterVersionRecord).value_or("not_decided");
        return version.substr(0, version.rfind('.'));  // "3.6"
      });
}

void MemberMetrics::serve_peers() {
  const auto per_peer = [this](const std::string& name, const std::string& help, SampleType type, auto labels,
                               auto value) {
    handles_.push_back(Metrics::global().collect(name, help, type, [this, labels, value] {
      Samples samples;
      for (const raft::PeerStats& peer : sources_.transport.stats())
        samples.push_back({labels(hex_id(peer.id.value())), static_cast<double>(value(peer))});
      return samples;
    }));
  };
  const auto both = [local = hex_id(sources_.id)](const std::string& peer) {
    return MetricLabels{{"Local", local}, {"Remote", peer}};
  };
  const auto to = [](const std::string& peer) { return MetricLabels{{"To", peer}}; };
  const auto from = [](const std::string& peer) { return MetricLabels{{"From", peer}}; };
  using Peer = raft::PeerStats;
  per_peer("etcd_network_known_peers", "The current number of known peers.", SampleType::kGauge, both,
           [](const Peer&) { return 1; });
  per_peer("etcd_network_active_peers", "The current number of active peer connections.", SampleType::kGauge, both,
           [](const Peer& p) { return p.connected ? 1 : 0; });
  per_peer("etcd_network_disconnected_peers_total", "The total number of disconnected peers.", SampleType::kCounter,
           both, [](const Peer& p) { return p.lost_streams; });
  per_peer("etcd_network_peer_sent_bytes_total", "The total number of bytes sent to peers.", SampleType::kCounter, to,
           [](const Peer& p) { return p.sent_bytes; });
  per_peer("etcd_network_peer_received_bytes_total", "The total number of bytes received from peers.",
           SampleType::kCounter, from, [](const Peer& p) { return p.received_bytes; });
  per_peer("etcd_network_peer_sent_failures_total", "The total number of send failures from peers.",
           SampleType::kCounter, to, [](const Peer& p) { return p.dropped_messages; });
  per_peer("etcd_network_peer_received_failures_total", "The total number of receive failures from peers.",
           SampleType::kCounter, from, [](const Peer& p) { return p.failed_receives; });
}

}  // namespace kv::server
