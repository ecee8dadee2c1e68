// What doctor says about a cluster.
#include <gtest/gtest.h>

#include "kvctl/cluster/findings.h"

namespace kv::kvctl {
namespace {

constexpr std::time_t kNow = 1'800'000'000;
constexpr std::time_t kDay = 24 * 3600;

// Three members that are well; the second leads.
ClusterSample three() {
  ClusterSample sample{.alarms = std::vector<client::Alarm>{}};
  for (uint64_t id : {1, 2, 3}) {
    const std::string name = "m" + std::to_string(id);
    sample.known.push_back({.id = id, .name = name, .client_urls = {"http://" + name + ":2379"}});
    client::MemberStatus status{.version = "3.6.0",
                                .db_size = 1000,
                                .leader = 2,
                                .raft_index = 10'000,
                                .raft_term = 4,
                                .raft_applied_index = 10'000};
    status.header = {.cluster_id = 77, .member_id = id, .revision = 500};
    sample.members.push_back(
        {.endpoint = name + ":2379", .status = status, .id = id, .kvd_version = "0.1.0", .clock_ahead_s = 0.1});
    sample.members.back().metrics = {{"etcd_server_quota_backend_bytes", 50e9},
                                     {"etcd_mvcc_db_total_size_in_bytes", 1000},
                                     {"etcd_disk_backend_snapshot_duration_seconds_count", 1},
                                     {"process_start_time_seconds", static_cast<double>(kNow - 30 * kDay)}};
  }
  return sample;
}

void lose(ClusterSample& sample, size_t member) {
  sample.members[member].status.reset();
  sample.members[member].error = "Connection refused";
}

std::string all_of(const std::vector<Finding>& findings) {
  std::string out;
  for (const Finding& f : findings)
    out.append(urgency_name(f.urgency)).append(" ").append(f.what).append(": ").append(f.text).append("\n");
  return out;
}
std::string said(const ClusterSample& sample) { return all_of(findings_of(sample, kNow)); }

TEST(Doctor, Finds_nothing_where_nothing_is_wrong) { EXPECT_EQ(said(three()), ""); }

TEST(Doctor, Sees_two_leaders_of_one_term) {
  ClusterSample sample = three();
  sample.members[0].status->leader = 1;
  EXPECT_TRUE(said(sample).starts_with("now several-leaders: m1:2379 and m2:2379 both lead in term 4\n"))
      << said(sample);
  sample.members[0].status->raft_term = 3;  // it has not heard of its successor yet
  EXPECT_EQ(said(sample).find("several-leaders"), std::string::npos);
}

TEST(Doctor, Without_a_majority_names_the_missing_members_and_who_is_ahead) {
  ClusterSample sample = three();
  lose(sample, 0);
  EXPECT_EQ(said(sample),
            "soon member-down: m1 at m1:2379 (Connection refused) does not answer: one more lost member stops the "
            "cluster\n");
  lose(sample, 1);
  const auto findings = findings_of(sample, kNow);
  EXPECT_EQ(all_of(findings),
            "now no-quorum: only 1 of 3 members answers, and 2 are needed to read and write; missing: m1 at m1:2379 "
            "(Connection refused) and m2 at m2:2379 (Connection refused)\n");
  EXPECT_NE(findings[0].advice.find("go on with m3"), std::string::npos) << findings[0].advice;

  // Of five, two that answer: the one with the newer log is named.
  sample = three();
  for (uint64_t id : {4, 5}) sample.known.push_back({.id = id, .name = "m" + std::to_string(id)});
  lose(sample, 1);
  sample.members[2].status->raft_index = 10'001;
  EXPECT_NE(findings_of(sample, kNow)[0].advice.find("go on with m3"), std::string::npos);
}

TEST(Doctor, Names_a_member_that_hears_its_leader_but_serves_no_read) {
  ClusterSample sample = three();
  sample.members[0].read_error = "context deadline exceeded";
  EXPECT_EQ(said(sample), "now no-reads: m1 knows a leader, but does not answer reads\n");
}

TEST(Doctor, Tells_a_full_quota_from_a_full_disk) {
  ClusterSample sample = three();
  sample.alarms->push_back({.member_id = 3, .type = client::AlarmType::kNoSpace});
  sample.members[2].metrics["etcd_server_quota_backend_bytes"] = 28e6;
  auto findings = findings_of(sample, kNow);
  EXPECT_EQ(all_of(findings), "now no-space: the disk of m3 is nearly full: 28 MB are free\n");
  EXPECT_EQ(findings[0].advice.find("disarm"), std::string::npos) << "this alarm ends by itself";
  sample.members[2].status->db_size_quota = 1001;
  findings = findings_of(sample, kNow);
  EXPECT_EQ(all_of(findings), "now no-space: m3 has reached its quota: 1.0 kB of 1.0 kB\n");
  EXPECT_NE(findings[0].advice.find("kvctl compaction 500."), std::string::npos) << findings[0].advice;
  EXPECT_NE(findings[0].advice.find("kvctl alarm disarm"), std::string::npos) << findings[0].advice;
}

TEST(Doctor, Judges_a_disk_by_the_reserve_of_its_member_with_or_without_a_quota) {
  for (const int64_t quota : {0, 1'000'000}) {
    ClusterSample sample = three();
    sample.members[0].status->db_size_quota = quota;
    const auto with_free = [&](double bytes) {
      sample.members[0].metrics["kvd_disk_min_free_bytes"] = 10e6;
      sample.members[0].metrics["kvd_disk_free_bytes"] = bytes;
      return said(sample);
    };
    EXPECT_EQ(with_free(200e6), "");
    EXPECT_EQ(with_free(25e6), "soon space: the disk of m1 has 25 MB left\n");
    EXPECT_EQ(with_free(0), "now no-space: the disk of m1 is nearly full: 0 B are free\n") << "even without an alarm";
    sample.alarms->push_back({.member_id = 1, .type = client::AlarmType::kNoSpace});
    EXPECT_EQ(with_free(6e6), "now no-space: the disk of m1 is nearly full: 6.0 MB are free\n");
  }
}

TEST(Doctor, Sorts_by_urgency) {
  ClusterSample sample = three();
  sample.members[0].clock_ahead_s = 30;
  sample.members[1].certificate_end = kNow + 20 * kDay;
  sample.members[2].certificate_end = kNow - kDay;
  sample.known[2].is_learner = sample.members[2].status->is_learner = true;
  EXPECT_EQ(said(sample),
            "now certificate: the certificate of m3 expired 1 day ago\n"
            "soon certificate: the certificate of m2 expires in 20 days\n"
            "note even-number: 2 voting members survive no more failures than 1\n"
            "note learner: m3 is a learner: it has no vote\n"
            "note clocks: the clock of m1 is 30 s ahead of that of m2\n");
}

TEST(Doctor, Sees_what_comes_slowly) {
  ClusterSample sample = three();
  sample.members[0].status->raft_applied_index = 100;
  sample.members[1].kvd_version = "0.2.0";
  for (MemberSample& member : sample.members) member.metrics["etcd_disk_backend_snapshot_duration_seconds_count"] = 0;
  sample.members[2].metrics["etcd_server_quota_backend_bytes"] = 300e6;
  sample.members[2].metrics["process_open_fds"] = 950;
  sample.members[2].metrics["process_max_fds"] = 1000;
  EXPECT_EQ(said(sample),
            "soon space: the disk of m3 has 300 MB left\n"
            "soon file-descriptors: m3 has 950 of 1000 file descriptors open\n"
            "soon behind: m1 is 9900 log entries behind\n"
            "note versions: the members run different versions: 0.1.0 on m1 and m3 and 0.2.0 on m2\n"
            "note no-backup: no member has sent a backup in the last 30 days\n");
}

TEST(Doctor, Sees_that_scheduled_backups_are_missing) {
  ClusterSample sample = three();
  for (MemberSample& member : sample.members) member.metrics["etcd_disk_backend_snapshot_duration_seconds_count"] = 0;
  sample.members[0].metrics["kvd_backup_interval_seconds"] = 3600;
  sample.members[1].metrics["kvd_backup_last_success_timestamp_seconds"] = 1;
  EXPECT_EQ(said(sample), "soon no-backup: the last two scheduled backups are missing\n");
  sample.members[1].metrics["kvd_backup_last_success_timestamp_seconds"] = 1e12;
  EXPECT_EQ(said(sample), "");
  sample.members[0].metrics["kvd_backup_log_interval_seconds"] = 10;
  EXPECT_EQ(said(sample), "soon log-not-archived: the newest changes are not archived, so a restore would lose them\n");
  sample.members[1].metrics["kvd_backup_log_last_success_timestamp_seconds"] = 1e12;
  EXPECT_EQ(said(sample), "");
}

TEST(Doctor, Judges_a_disk_by_its_recent_syncs) {
  ClusterSample sample = three();
  for (MemberSample& member : sample.members) member.metrics["etcd_disk_wal_fsync_duration_seconds_count"] = 1000;
  sample.members[0].metrics["etcd_disk_wal_fsync_duration_seconds_sum"] = 1;
  sample.members[0].metrics["kvd_disk_recent_sync_seconds"] = 0.3;
  sample.members[1].metrics["etcd_disk_wal_fsync_duration_seconds_sum"] = 300;
  sample.members[1].metrics["kvd_disk_recent_sync_seconds"] = 0.001;
  EXPECT_EQ(said(sample), "soon slow-disk: a sync of the disk of m1 takes 300 ms\n");
}

TEST(Doctor, Gives_the_first_scheduled_backup_a_moment) {
  ClusterSample sample = three();
  sample.members[1].metrics["kvd_backup_interval_seconds"] = 3600;
  EXPECT_EQ(said(sample), "soon no-backup: the last two scheduled backups are missing\n");
  sample.members[1].metrics["process_start_time_seconds"] = kNow - 5;
  EXPECT_EQ(said(sample), "");
}

TEST(Doctor, Names_a_CA_that_expires_once) {
  ClusterSample sample = three();
  for (MemberSample& member : sample.members)
    member.metrics[R"(kvd_tls_certificate_expiry_timestamp_seconds{listener="peer-ca"})"] = kNow + 10 * kDay;
  EXPECT_EQ(all_of(findings_of(sample, kNow, {}, kNow - 60)),
            "now certificate: the CA that you trust (--cacert) expired less than a day ago\n"
            "soon certificate: the peer CA of m1 expires in 10 days\n");
}

TEST(Doctor, Does_not_guess_the_cause_of_an_alarm) {
  ClusterSample sample = three();
  lose(sample, 2);
  sample.alarms = {{.member_id = 3, .type = client::AlarmType::kNoSpace},
                   {.member_id = 0x6b766d67'00000007, .type = client::AlarmType::kCorrupt}};
  EXPECT_TRUE(
      said(sample).starts_with("now no-space: m3 has a NOSPACE alarm, and does not answer\n"
                               "now migrated: kvctl migrate --cut-over has closed this cluster: it refuses writes\n"))
      << said(sample);
}

TEST(Doctor, Says_nothing_about_scheduled_backups_without_the_leader) {
  ClusterSample sample = three();
  for (MemberSample& member : sample.members) member.metrics["kvd_backup_interval_seconds"] = 3600;
  lose(sample, 1);
  EXPECT_EQ(said(sample).find("no-backup"), std::string::npos) << said(sample);
}

TEST(Doctor, Sees_members_that_never_started_and_endpoints_of_another_cluster) {
  ClusterSample sample = three();
  sample.known.push_back({.id = 0xab, .peer_urls = {"http://m4:2380"}, .is_learner = true});
  sample.members[0].status->header.cluster_id = 78;
  const std::string text = said(sample);
  EXPECT_NE(text.find("now several-clusters: "), std::string::npos) << text;
  EXPECT_NE(text.find("soon not-started: member ab (http://m4:2380)"), std::string::npos) << text;
}

TEST(Doctor, Members_of_another_cluster_are_neither_compared_nor_counted) {
  ClusterSample sample = three();
  MemberSample other = sample.members[0];
  other.endpoint = "other:2379";
  other.id = 9;
  other.kvd_version = "0.2.0";
  other.status->header = {.cluster_id = 78, .member_id = 9};
  other.status->raft_index = other.status->raft_applied_index = 1'000'000;
  sample.members.insert(sample.members.begin(), other);
  const auto findings = findings_of(sample, kNow);
  ASSERT_EQ(findings.size(), 1u) << all_of(findings);
  EXPECT_EQ(findings[0].what, "several-clusters");
  EXPECT_NE(findings[0].text.find("other:2379 (cluster 4e)"), std::string::npos) << findings[0].text;
  EXPECT_TRUE(findings[0].advice.ends_with("Only cluster 4d was examined further.")) << findings[0].advice;
  lose(sample, 1);
  lose(sample, 2);
  EXPECT_TRUE(said(sample).starts_with("now no-quorum: only 1 of 3 members answers")) << said(sample);
}

TEST(Doctor, Says_why_no_member_answers) {
  const ClusterSample sample{.members = {{.endpoint = "a:1", .error = "refused"}}};
  EXPECT_EQ(said(sample), "now unreachable: no member answers: a:1 (refused)\n");
}

}  // namespace
}  // namespace kv::kvctl
