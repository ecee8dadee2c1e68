#include "kvctl/cluster/findings.h"

#include <algorithm>
#include <cmath>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "kvctl/cluster/closing_alarm.h"
#include "kvctl/print/printer.h"
#include "kvctl/text/go_format.h"
#include "server/call/errors.h"

namespace kv::kvctl {
namespace {

// From here on something is worth a word.
constexpr uint64_t kLagEntries = 5000;
constexpr double kFullPart = 0.9;              // of the quota, of the disk, of the file descriptors
constexpr uint64_t kLowDiskBytes = 512 << 20;  // for a member without a reserve (--min-free-bytes)
constexpr double kLowDiskReserves = 3;         // as in the alert KvdDiskNearlyFull
constexpr double kClockDifferenceS = 2;        // smaller ones can't be told from the way of an answer
constexpr double kLargeClockDifferenceS = 60;
constexpr int kCertificateDays = 30;
constexpr int kCertificateDaysUrgent = 3;
constexpr double kSlowSyncS = 0.05;
constexpr double kFewSyncs = 100;
constexpr double kUnusedBytes = 512 << 20;
constexpr double kLongHistory = 5e6;  // revisions
constexpr double kBackupDays = 2;
constexpr double kFirstBackupS = 60;
constexpr double kDayS = 24 * 3600;

using Names = std::vector<std::string>;

std::optional<double> metric(const MemberSample& member, const char* name) {
  const auto found = member.metrics.find(name);
  return found == member.metrics.end() ? std::nullopt : std::optional<double>(found->second);
}

// 0 when it has no such certificate.
std::time_t certificate_metric(const MemberSample& member, const std::string& listener) {
  const std::string name = std::string(kCertificateEnd) + "{listener=\"" + listener + "\"}";
  return static_cast<std::time_t>(metric(member, name.c_str()).value_or(0));
}

double headroom(const MemberSample& member) { return metric(member, "kvd_disk_headroom_bytes").value_or(0); }

// Whether the member refuses writes because of its disk.
bool is_below_reserve(const MemberSample& member) {
  const auto free = metric(member, "kvd_disk_free_bytes"), reserve = metric(member, "kvd_disk_min_free_bytes");
  return free && reserve && *free < *reserve + headroom(member);
}

std::string size_text(double bytes) { return human_bytes(static_cast<uint64_t>(std::max(bytes, 0.0))); }
std::string days_text(double days) {
  const auto whole = static_cast<int64_t>(days);
  if (whole == 0) return "less than a day";
  return std::to_string(whole) + (whole == 1 ? " day" : " days");
}

// "a", "a and b", "a, b and c"
std::string listed(const Names& names) {
  std::string out;
  for (size_t i = 0; i < names.size(); ++i) {
    out += (i == 0 ? "" : i + 1 == names.size() ? " and " : ", ") + names[i];
  }
  return out;
}

bool is_listed(const ClusterSample& sample, const MemberSample& member) {
  return std::ranges::find(sample.known, member.id, &client::Member::id) != sample.known.end();
}

// The cluster whose list of members the sample has, or else the first one that answers.
uint64_t examined_cluster(const ClusterSample& sample) {
  std::optional<uint64_t> first;
  for (const MemberSample& member : sample.members) {
    if (!member.status) continue;
    if (is_listed(sample, member)) return member.status->header.cluster_id;
    if (!first) first = member.status->header.cluster_id;
  }
  return first.value_or(0);
}

// Members of other clusters have no vote here, and their indexes and versions can't be compared.
ClusterSample without_other_clusters(ClusterSample sample) {
  const uint64_t cluster = examined_cluster(sample);
  std::vector<MemberSample> own;
  for (const MemberSample& member : sample.members) {
    if (!member.status || member.status->header.cluster_id == cluster) {
      own.push_back(member);
    } else if (is_listed(sample, member)) {  // a restore keeps the ids of members
      own.push_back({.endpoint = member.endpoint, .error = "it is in another cluster", .id = member.id});
    }
  }
  sample.members = std::move(own);
  return sample;
}

class Examination {
 public:
  Examination(const ClusterSample& sample, std::time_t now)
      : all_(sample), sample_(without_other_clusters(sample)), now_(now) {
    for (const client::Member& member : sample_.known) voters_ += member.is_learner ? 0 : 1;
    for (const MemberSample& member : sample_.members) {
      if (member.status && !member.status->is_learner) ++voters_up_;
      if (const client::Member* const about = known(member.id); member.wants_login && about && !about->is_learner)
        ++voters_up_;
    }
  }

  std::vector<Finding> findings(std::optional<std::time_t> own_certificate_end, std::optional<std::time_t> own_ca_end) {
    authorities(own_ca_end);
    certificates(own_certificate_end);  // one that has expired may be why members don't answer
    if (std::none_of(sample_.members.begin(), sample_.members.end(), [](const auto& m) { return m.status; })) {
      no_member_answers();
    } else {
      two_histories();
      deleted_log();
      quorum();
      plain_urls();
      alarms();
      damage();
      clusters();
      leaders();
      members();
      space();
      progress();
      clocks();
      versions();
      history();
      backups();
      metrics();
    }
    std::stable_sort(found_.begin(), found_.end(),
                     [](const Finding& a, const Finding& b) { return a.urgency < b.urgency; });
    return std::move(found_);
  }

 private:
  void add(Urgency urgency, std::string_view what, std::string text, std::string advice) {
    found_.push_back({urgency, what, std::move(text), std::move(advice)});
  }

  std::string name(const MemberSample& member) const {
    return member.id == 0 ? member.endpoint : member_name(sample_, member.id);
  }
  // "m1 at 10.0.0.1:2379 (Connection refused)"
  std::string name_and_error(const MemberSample& member) const {
    std::string out = name(member);
    if (!member.endpoint.empty() && out != member.endpoint) out += " at " + member.endpoint;
    // "endpoint E can't be reached (REASON), tried for 2000 ms": the endpoint stands here already.
    constexpr std::string_view kReason = "can't be reached (";
    const size_t reason = member.error.find(kReason);
    if (reason == std::string::npos) return out + " (" + member.error + ")";
    const size_t begin = reason + kReason.size() - 1;
    return out + " " + member.error.substr(begin, member.error.rfind(')') + 1 - begin);
  }
  const client::Member* known(uint64_t id) const {
    const auto at =
        std::find_if(sample_.known.begin(), sample_.known.end(), [&](const client::Member& m) { return m.id == id; });
    return at == sample_.known.end() ? nullptr : &*at;
  }
  Names names_of(const std::function<bool(const MemberSample&)>& wanted) const {
    Names names;
    for (const MemberSample& member : sample_.members) {
      if (wanted(member)) names.push_back(name(member));
    }
    return names;
  }

  void no_member_answers() {
    for (const MemberSample& member : sample_.members) {
      for (const std::string_view refusal : {"user name is empty", "authentication failed", "invalid auth token"}) {
        if (member.error.find(refusal) == std::string::npos) continue;
        return add(Urgency::kNow, "login", "the cluster needs a valid login: " + name_and_error(member),
                   "Give a user with --user NAME, and check the password.");
      }
    }
    Names errors;
    for (const MemberSample& member : sample_.members) errors.push_back(name_and_error(member));
    add(Urgency::kNow, "unreachable", "no member answers: " + listed(errors),
        expired_
            ? "Renew the expired certificate first."
            : "Does kvd run there, and is this the right place? --endpoints names another one, --cacert and --cert the "
              "certificates.");
  }

  // Of those that answer, the member with the newest data.
  const MemberSample* ahead() const {
    const MemberSample* best = nullptr;
    for (const MemberSample& member : sample_.members) {
      if (!member.status || member.status->is_learner) continue;
      if (best == nullptr || member.status->raft_index > best->status->raft_index) best = &member;
    }
    return best;
  }

  void quorum() {
    const size_t needed = voters_ / 2 + 1;
    if (voters_ == 0) return;  // the list of members is not known
    Names missing;
    for (const MemberSample& member : sample_.members) {
      const client::Member* const about = known(member.id);
      if (member.status || member.wants_login || about == nullptr || about->is_learner) continue;
      // members() speaks of those that have never started.
      if (voters_up_ < needed || !about->name.empty()) missing.push_back(name_and_error(member));
    }
    if (voters_up_ < needed) {
      const MemberSample* const best = ahead();
      add(Urgency::kNow, "no-quorum",
          "only " + std::to_string(voters_up_) + " of " + std::to_string(voters_) + " members " +
              (voters_up_ == 1 ? "answers" : "answer") + ", and " + std::to_string(needed) +
              " are needed to read and write; missing: " + listed(missing),
          "Start the missing members; nothing else is needed. Only if their data is lost for good, go on with " +
              (best == nullptr   ? std::string("the member that is ahead")
               : voters_up_ == 1 ? name(*best)
                                 : name(*best) + ", which is ahead of the others that answer (raft index " +
                                       std::to_string(best->status->raft_index) + ")") +
              ": see \"Lost majority\" in docs/runbook.md.");
      return;
    }
    const Names leaderless = names_of([](const MemberSample& m) { return m.status && m.status->leader == 0; });
    if (!leaderless.empty()) {
      add(Urgency::kNow, "no-leader", listed(leaderless) + (leaderless.size() == 1 ? " knows" : " know") + " no leader",
          "An election takes a second or two: look again. If it stays so, the members can't reach each other at their "
          "peer URLs: their logs name the peers that are missing.");
    }
    const Names stuck = names_of([](const MemberSample& m) { return !m.read_error.empty(); });
    if (!stuck.empty()) {
      add(Urgency::kNow, "no-reads",
          listed(stuck) + (stuck.size() == 1 ? " knows a leader, but does" : " know a leader, but do") +
              " not answer reads",
          "Look again. If it stays so, such a member can't reach the leader at its peer URL, or is busy with slow "
          "writes. Its log names the peers that it can't connect to. If it runs on an older copy of its disk, the "
          "leader's log says that it has lost entries.");
    }
    if (!missing.empty()) {
      add(Urgency::kSoon, "member-down",
          listed(missing) + (missing.size() == 1 ? " does" : " do") + " not answer" +
              (voters_up_ == needed ? ": one more lost member stops the cluster" : ""),
          "Start what is down, and restart nothing else before that. If its disk is lost, replace the member: kvctl "
          "member remove ID, then kvctl member add.");
    }
    if (voters_ % 2 == 0) {
      add(Urgency::kNote, "even-number",
          std::to_string(voters_) + " voting members survive no more failures than " + std::to_string(voters_ - 1),
          "Add or remove one.");
    }
  }

  void plain_urls() {
    const Names unasked = names_of([](const MemberSample& m) { return m.wants_login; });
    if (unasked.empty()) return;
    add(Urgency::kNote, "no-tls", "not examined, since the login would go there without TLS: " + listed(unasked),
        "Add a URL with https to --advertise-client-urls. If the network is safe, add the plain URLs to --endpoints.");
  }

  void alarms() {
    if (!sample_.alarms) return;
    for (const client::Alarm& alarm : *sample_.alarms) {
      if (alarm.type == client::AlarmType::kNoSpace) no_space(alarm.member_id);
      if (alarm.type != client::AlarmType::kCorrupt) continue;
      if (is_closed_by_migration(alarm)) {
        add(Urgency::kNow, "migrated", "kvctl migrate --cut-over has closed this cluster: it refuses writes",
            "Point its clients at the new cluster. Do not disarm the alarm: both clusters would then take writes.");
        continue;
      }
      add(Urgency::kNow, "corrupt",
          alarm.member_id == 0 ? "the members differ, and no majority agrees"
                               : "the data of " + member_name(sample_, alarm.member_id) + " differ from the others'",
          "Nothing is written until this is repaired: see \"Damaged member\" in docs/runbook.md.");
    }
  }

  Names that_report(const Status& error) const {
    return names_of([&error](const MemberSample& member) {
      return member.status && std::ranges::count(member.status->errors, error.text()) > 0;
    });
  }

  void two_histories() {
    const Names ignoring = that_report(server::errors::two_histories());
    if (ignoring.empty()) return;
    add(Urgency::kNow, "two-histories", "a peer with another history is ignored by " + listed(ignoring),
        "Members have begun again. Decide whose data is to stay: see \"Two histories\" in docs/runbook.md.");
  }

  void deleted_log() {
    const Names without = that_report(server::errors::deleted_log());
    if (without.empty()) return;
    add(Urgency::kNow, "deleted-log", "the raft log of " + listed(without) + " was deleted",
        "Such a member can't start again, so save the data first. See \"Deleted log\" in docs/runbook.md.");
  }

  void damage() {
    const Names damaged = that_report(server::errors::damaged_state());
    if (damaged.empty()) return;
    add(Urgency::kNow, "damaged", "the files of " + listed(damaged) + " are damaged: some reads fail there",
        "The member's log names the file. See \"Damaged member\" in docs/runbook.md.");
  }

  // A full quota and a full disk raise the same alarm, but the ways out differ.
  void no_space(uint64_t id) {
    const auto at = std::find_if(sample_.members.begin(), sample_.members.end(),
                                 [&](const MemberSample& m) { return m.id == id && m.status; });
    const std::string who = member_name(sample_, id);
    const int64_t revision = at == sample_.members.end() ? 0 : at->status->header.revision;
    const std::string compact = "kvctl compaction " + (revision > 0 ? std::to_string(revision) : "REVISION");
    const Shortage shortage = shortage_of(sample_, id);
    if (shortage == Shortage::kDisk) {
      add(Urgency::kNow, "no-space", "the disk of " + who + " is nearly full" + left_on_disk(*at),
          "Make room on that disk: delete other files, or enlarge it. The alarm then ends by itself. History can go, "
          "too: " +
              compact + ", then kvctl defrag --cluster.");
      return;
    }
    if (shortage == Shortage::kDiskOrEarlierQuota) {
      add(Urgency::kNow, "no-space",
          who + " has a NOSPACE alarm, but has used only " + size_text(static_cast<double>(at->status->db_size)) +
              " of its quota of " + size_text(static_cast<double>(at->status->db_size_quota)),
          "If its disk is nearly full, make room there: the alarm then ends by itself. If the quota was full before, "
          "allow writes again: kvctl alarm disarm.");
      return;
    }
    if (at == sample_.members.end()) {
      add(Urgency::kNow, "no-space", who + " has a NOSPACE alarm, and does not answer",
          "A member with a full disk waits for space before it starts: look at its log, and make room on its disk.");
      return;
    }
    add(Urgency::kNow, "no-space",
        who + " has reached its quota" +
            (shortage == Shortage::kQuota ? ": " + size_text(static_cast<double>(at->status->db_size)) + " of " +
                                                size_text(static_cast<double>(at->status->db_size_quota))
                                          : ""),
        "1. Remove old history: " + compact + ". 2. Free its space: kvctl defrag --cluster. 3. Allow writes again: " +
            "kvctl alarm disarm. Or restart the members with a larger --quota-backend-bytes, then disarm.");
  }

  static std::optional<double> disk_left(const MemberSample& member) {
    if (const auto free = metric(member, "kvd_disk_free_bytes")) return free;
    // Without a quota, an older kvd reports the space that its data could take.
    const auto room = metric(member, "etcd_server_quota_backend_bytes");
    const auto used = metric(member, "etcd_mvcc_db_total_size_in_bytes");
    if (member.kvd_version.empty() || !room || !used || member.status->db_size_quota > 0) return std::nullopt;
    return *room - *used;
  }
  static std::string left_on_disk(const MemberSample& member) {
    const auto left = disk_left(member);
    return left ? ": " + size_text(*left) + " are free" : "";
  }

  void clusters() {
    std::set<uint64_t> ids;
    for (const MemberSample& member : all_.members) {
      if (member.status) ids.insert(member.status->header.cluster_id);
    }
    if (ids.size() < 2) return;
    Names names;
    for (const MemberSample& member : all_.members) {
      if (member.status) names.push_back(member.endpoint + " (cluster " + hex(member.status->header.cluster_id) + ")");
    }
    add(Urgency::kNow, "several-clusters", "the endpoints belong to different clusters: " + listed(names),
        "Clients that use all of them read one cluster and write another. Members that were started without the same "
        "--initial-cluster and token make clusters of their own: empty the wrong ones and add them as members. Only "
        "cluster " +
            hex(examined_cluster(all_)) + " was examined further.");
  }

  // One history has at most one leader in a term.
  void leaders() {
    std::map<uint64_t, const MemberSample*> by_term;
    for (const MemberSample& member : sample_.members) {
      if (!member.status || member.status->leader != member.status->header.member_id) continue;
      const MemberSample* const other = by_term.emplace(member.status->raft_term, &member).first->second;
      if (other->status->leader == member.status->leader) continue;
      return add(Urgency::kNow, "several-leaders",
                 other->endpoint + " and " + member.endpoint + " both lead in term " +
                     std::to_string(member.status->raft_term),
                 "Each takes its own writes. Was --force-new-cluster given to several members? See \"Two histories\" "
                 "in docs/runbook.md.");
    }
  }

  void members() {
    for (const client::Member& member : sample_.known) {
      if (member.name.empty()) {
        add(Urgency::kSoon, "not-started",
            "member " + hex(member.id) + " (" + join(member.peer_urls, ",") + ") was added but has never started",
            "Start it with --initial-cluster-state existing, or remove it: kvctl member remove " + hex(member.id));
      } else if (member.is_learner) {
        add(Urgency::kNote, "learner", member.name + " is a learner: it has no vote",
            "When it is to have one: kvctl member promote --wait " + hex(member.id));
      }
    }
  }

  void space() {
    for (const MemberSample& member : sample_.members) {
      if (!member.status || has_alarm(member.id)) continue;
      const auto used = static_cast<double>(member.status->db_size);
      const auto quota = static_cast<double>(member.status->db_size_quota);
      if (quota > 0 && used > kFullPart * quota) {
        add(Urgency::kSoon, "space",
            name(member) + " has used " + size_text(used) + " of its quota of " + size_text(quota),
            "Writes stop when it is full. Remove old history: kvctl compaction " +
                std::to_string(member.status->header.revision) + ", then kvctl defrag --cluster.");
      }
      const auto left = disk_left(member);
      const double reserve = metric(member, "kvd_disk_min_free_bytes").value_or(0);
      const double low = reserve > 0 ? kLowDiskReserves * reserve + headroom(member) : kLowDiskBytes;
      if (is_below_reserve(member)) {
        no_space(member.id);  // a disk without any room can't take the alarm either
      } else if (left && (*left < low || *left < (1 - kFullPart) * (used + *left))) {
        add(Urgency::kSoon, "space", "the disk of " + name(member) + " has " + size_text(*left) + " left",
            "Make room on it before it is full.");
      }
      if (const auto in_use = static_cast<double>(member.status->db_size_in_use);
          used - in_use > kUnusedBytes && used > 2 * in_use) {
        add(Urgency::kNote, "unused-space",
            name(member) + " keeps " + size_text(used - in_use) + " of files for deleted data",
            "kvctl defrag --cluster frees them.");
      }
      const auto open = metric(member, "process_open_fds"), most = metric(member, "process_max_fds");
      if (open && most && *open > kFullPart * *most) {
        add(Urgency::kSoon, "file-descriptors",
            name(member) + " has " + std::to_string(std::llround(*open)) + " of " +
                std::to_string(std::llround(*most)) + " file descriptors open",
            "It accepts no connection when they are used up: raise LimitNOFILE, or find the client that opens so "
            "many.");
      }
    }
  }
  bool has_alarm(uint64_t id) const {
    return sample_.alarms && std::any_of(sample_.alarms->begin(), sample_.alarms->end(),
                                         [&](const client::Alarm& alarm) { return alarm.member_id == id; });
  }

  void progress() {
    uint64_t newest = 0;
    for (const MemberSample& member : sample_.members) {
      if (member.status) newest = std::max(newest, member.status->raft_index);
    }
    for (const MemberSample& member : sample_.members) {
      if (!member.status) continue;
      if (const uint64_t applied = member.status->raft_applied_index; applied + kLagEntries < newest) {
        add(Urgency::kSoon, "behind", name(member) + " is " + std::to_string(newest - applied) + " log entries behind",
            "If the number does not fall (kvctl top), its disk, its CPU or its network is too slow.");
      }
      const auto syncs = metric(member, "etcd_disk_wal_fsync_duration_seconds_count");
      const auto took = metric(member, "etcd_disk_wal_fsync_duration_seconds_sum");
      if (!syncs || !took || *syncs < kFewSyncs) continue;
      // etcd tells only the mean since its start.
      if (const double sync_s = metric(member, "kvd_disk_recent_sync_seconds").value_or(*took / *syncs);
          sync_s > kSlowSyncS) {
        add(Urgency::kSoon, "slow-disk",
            "a sync of the disk of " + name(member) + " takes " + std::to_string(std::llround(sync_s * 1000)) + " ms",
            "Every write waits for it: give the data directory a disk of its own, and a faster one.");
      }
    }
  }

  void clocks() {
    const MemberSample *first = nullptr, *last = nullptr;
    for (const MemberSample& member : sample_.members) {
      if (!member.clock_ahead_s) continue;
      if (first == nullptr || *member.clock_ahead_s < *first->clock_ahead_s) first = &member;
      if (last == nullptr || *member.clock_ahead_s > *last->clock_ahead_s) last = &member;
    }
    if (first == nullptr || first == last) return;
    const double difference = *last->clock_ahead_s - *first->clock_ahead_s;
    if (difference < kClockDifferenceS) return;
    add(difference < kLargeClockDifferenceS ? Urgency::kNote : Urgency::kSoon, "clocks",
        "the clock of " + name(*last) + " is " + std::to_string(std::llround(difference)) + " s ahead of that of " +
            name(*first),
        "The data is safe, but logs don't fit together, and certificates and tokens may count as expired. Set the "
        "clocks by NTP.");
  }

  void versions() {
    std::map<std::string, Names> by_version;
    for (const MemberSample& member : sample_.members) {
      if (member.status) {
        by_version[member.kvd_version.empty() ? member.status->version : member.kvd_version].push_back(name(member));
      }
    }
    if (by_version.size() < 2) return;
    Names versions;
    for (const auto& [version, names] : by_version) versions.push_back(version + " on " + listed(names));
    add(Urgency::kNote, "versions", "the members run different versions: " + listed(versions),
        "Finish the upgrade, one member after the other.");
  }

  void history() {
    for (const MemberSample& member : sample_.members) {
      const auto compacted = metric(member, "etcd_debugging_mvcc_compact_revision");
      if (!member.status || !compacted) continue;
      const double kept = static_cast<double>(member.status->header.revision) - std::max(*compacted, 0.0);
      if (kept < kLongHistory) continue;
      add(Urgency::kNote, "history", "the history of " + std::to_string(std::llround(kept)) + " revisions is kept",
          "It takes disk space. Start the members with --auto-compaction-retention 1h, or run kvctl compaction.");
      return;  // all members keep the same
    }
  }

  // What members know about the cluster's own backups (--backup-schedule). False: there is no schedule.
  bool scheduled_backups() {
    double interval_s = 0, last_s = 0, log_interval_s = 0, log_last_s = 0;
    for (const MemberSample& member : sample_.members) {
      interval_s = std::max(interval_s, metric(member, "kvd_backup_interval_seconds").value_or(0));
      log_interval_s = std::max(log_interval_s, metric(member, "kvd_backup_log_interval_seconds").value_or(0));
      log_last_s = std::max(log_last_s, metric(member, "kvd_backup_log_last_success_timestamp_seconds").value_or(0));
      last_s = std::max(last_s, metric(member, "kvd_backup_last_success_timestamp_seconds").value_or(0));
    }
    if (interval_s == 0) return false;
    // Only the leader knows when the last backup was made.
    const auto leads = [](const MemberSample& m) { return m.status && m.status->leader == m.id && !m.metrics.empty(); };
    const auto leader = std::ranges::find_if(sample_.members, leads);
    if (leader == sample_.members.end()) return true;
    // The first backup is made a moment after the start.
    const double started_s = metric(*leader, "process_start_time_seconds").value_or(0);
    const bool just_started = last_s == 0 && static_cast<double>(now_) - started_s < kFirstBackupS;
    if (!just_started && static_cast<double>(now_) - last_s > 2 * interval_s) {
      add(Urgency::kSoon, "no-backup", "the last two scheduled backups are missing",
          "The leader's log says why: look for \"scheduled backup failed\".");
    }
    if (log_interval_s > 0 && last_s > 0 && static_cast<double>(now_) - log_last_s > 2 * log_interval_s + 60) {
      add(Urgency::kSoon, "log-not-archived", "the newest changes are not archived, so a restore would lose them",
          "The leader's log says why: look for \"failed to archive the log\".");
    }
    return true;
  }

  // Members count the backups that they send, since their start.
  void backups() {
    if (scheduled_backups()) return;
    double up_s = -1;
    for (const MemberSample& member : sample_.members) {
      const auto sent = metric(member, "etcd_disk_backend_snapshot_duration_seconds_count");
      const auto start = metric(member, "process_start_time_seconds");
      if (!sent || !start || *sent > 0) return;
      const double seconds = static_cast<double>(now_) - *start;
      up_s = up_s < 0 ? seconds : std::min(up_s, seconds);
    }
    if (up_s < kBackupDays * kDayS) return;
    add(Urgency::kNote, "no-backup", "no member has sent a backup in the last " + days_text(up_s / kDayS),
        "If nothing else makes them, let the cluster do it: --backup-schedule \"every 1h keep 48\" --backup-to PLACE");
  }

  void metrics() {
    Names errors;
    for (const MemberSample& member : sample_.members) {
      if (!member.metrics_error.empty()) errors.push_back(name(member) + " (" + member.metrics_error + ")");
    }
    if (errors.empty()) return;
    add(Urgency::kNote, "no-metrics", "/metrics can't be read from " + listed(errors),
        "So disks, clocks and backups were not looked at there.");
  }

  void authorities(std::optional<std::time_t> own_end) {
    const std::string renewal = "Make a new CA, and new certificates from it.";
    std::set<std::time_t> told;  // members mostly share their CAs
    for (const MemberSample& member : sample_.members) {
      for (const std::string kind : {"client", "peer"}) {
        const std::time_t end = certificate_metric(member, kind + "-ca");
        if (end != 0 && told.insert(end).second) certificate("the " + kind + " CA of " + name(member), end, renewal);
      }
    }
    if (own_end && !told.contains(*own_end)) certificate("the CA that you trust (--cacert)", *own_end, renewal);
  }

  void certificates(std::optional<std::time_t> own_end) {
    for (const MemberSample& member : sample_.members) {
      if (member.certificate_end) certificate("the certificate of " + name(member), *member.certificate_end);
      if (const std::time_t end = certificate_metric(member, "peer"))
        certificate("the peer certificate of " + name(member), end);
    }
    if (own_end) certificate("your own certificate (--cert)", *own_end, "Get a new one from the cluster's CA.");
  }
  void certificate(const std::string& whose, std::time_t end,
                   const std::string& renewal = "Put a new one in the same place: members read it without a restart.") {
    const double days = std::difftime(end, now_) / kDayS;
    if (days > kCertificateDays) return;
    const std::string advice = renewal + " See \"Expired certificates\" in docs/runbook.md.";
    if (days < 0) {
      expired_ = true;
      add(Urgency::kNow, "certificate", whose + " expired " + days_text(-days) + " ago", advice);
    } else {
      add(days < kCertificateDaysUrgent ? Urgency::kNow : Urgency::kSoon, "certificate",
          whose + " expires in " + days_text(days), advice);
    }
  }

  const ClusterSample& all_;
  const ClusterSample sample_;  // of one cluster
  const std::time_t now_;
  size_t voters_ = 0;
  size_t voters_up_ = 0;
  bool expired_ = false;  // a certificate
  std::vector<Finding> found_{};
};

}  // namespace

const char* urgency_name(Urgency urgency) {
  switch (urgency) {
    case Urgency::kNow: return "now";
    case Urgency::kSoon: return "soon";
    case Urgency::kNote: return "note";
  }
  return "";
}

Shortage shortage_of(const ClusterSample& sample, uint64_t member) {
  const auto at = std::ranges::find_if(sample.members, [&](const auto& m) { return m.id == member && m.status; });
  if (at == sample.members.end()) return Shortage::kUnknown;
  if (is_below_reserve(*at)) return Shortage::kDisk;
  const auto quota = static_cast<double>(at->status->db_size_quota);
  if (quota <= 0) return at->kvd_version.empty() ? Shortage::kUnknown : Shortage::kDisk;
  return static_cast<double>(at->status->db_size) < kFullPart * quota ? Shortage::kDiskOrEarlierQuota
                                                                      : Shortage::kQuota;
}

std::vector<Finding> findings_of(const ClusterSample& sample, std::time_t now,
                                 std::optional<std::time_t> own_certificate_end,
                                 std::optional<std::time_t> own_ca_end) {
  return Examination(sample, now).findings(own_certificate_end, own_ca_end);
}

}  // namespace kv::kvctl
