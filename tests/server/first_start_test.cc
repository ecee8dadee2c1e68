// A member without data: a new cluster, or a disk that was emptied? It must know before it votes.
#include "server/cluster/first_start_inquiry.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <mutex>

#include "members_fixture.h"
#include "raft/log/log_store.h"
#include "server/cluster/bootstrap.h"

namespace kv::server {
namespace {

TEST(LoadIncarnations, Forgets_the_terms_of_a_leader_whose_entries_were_never_taken) {
  using raft::Term;
  const TempDirectory directory;
  raft::LogStore::Options options;
  options.path = directory.path() + "/log";
  options.prepare_files = false;
  const auto log = raft::LogStore::open(options);
  ASSERT_TRUE(log.ok());
  const raft::Entry entry{.index = raft::Index(1),
                          .term = Term(2),
                          .type = raft::EntryType::kNoop,
                          .data = std::make_shared<const std::string>()};
  ASSERT_TRUE((*log)->write(raft::HardState{.term = Term(3), .vote = {}, .commit = {}}, {entry}, true).ok());
  raft::Incarnations known{.members = {{raft::NodeId(1), 10}}, .terms = {{Term(2), 20}, {Term(3), 30}}};
  ASSERT_TRUE(store_incarnations(**log, known).ok());
  known.terms.erase(Term(3));
  EXPECT_EQ(*load_incarnations(**log, raft::NodeId(1), 11), known);
}

TEST(FirstStartInquiry, A_list_of_members_tells_whether_one_took_part) {
  ClusterInfo cluster;
  etcdserverpb::Member member;
  member.set_id(7);
  member.set_name("m7");
  cluster.members = {member};
  cluster.last_index = raft::Index(3);
  EXPECT_TRUE(testimony_about(7, cluster).listed);
  EXPECT_FALSE(testimony_about(7, cluster).took_part) << "a first member has its name from the start";
  EXPECT_EQ(testimony_about(7, cluster).last_index, raft::Index(3));
  EXPECT_FALSE(testimony_about(8, cluster).listed);
  cluster.members[0].add_clienturls("http://m7:2379");
  EXPECT_TRUE(testimony_about(7, cluster).took_part);
}

class EmptiedDisk : public ThreeMembers {
 protected:
  // Starts that member again and records the status with which it fails.
  void start_again(size_t place) {
    auto member = Member::start(options_[place], [this](Status status) {
      const std::lock_guard lock(mutex_);
      if (refusal_.ok()) refusal_ = std::move(status);
    });
    ASSERT_TRUE(member.ok()) << member.status().to_string();
    members_[place] = std::move(*member);
  }
  void empty_disk(size_t place) {
    members_[place].reset();
    std::filesystem::remove_all(options_[place].data_dir);
  }
  Status refusal() {
    const std::lock_guard lock(mutex_);
    return refusal_;
  }

  std::mutex mutex_;  // guards refusal_
  Status refusal_;
};

TEST_F(EmptiedDisk, A_member_whose_disk_was_emptied_does_not_come_back_under_its_id) {
  ASSERT_TRUE(put(*members_[0], "k", "v").status.ok());
  empty_disk(1);
  start_again(1);
  ASSERT_TRUE(eventually([&] { return !refusal().ok(); }, 30));
  EXPECT_NE(refusal().text().find("has already been bootstrapped"), std::string::npos) << refusal().text();
  EXPECT_EQ(members_[1]->leader(), 0u) << "it takes no part";
  EXPECT_TRUE(put(*members_[0], "k", "w").status.ok()) << "the others go on";
  // The same again: a supervisor restarts it, and the first start has left something in its directory.
  members_[1].reset();
  refusal_ = Status();
  start_again(1);
  EXPECT_TRUE(eventually([&] { return !refusal().ok(); }, 30));
}

// c is down while a and b acknowledge writes. b loses its disk, a dies, c returns: b and c would be a majority that has
// none of the acknowledged writes.
TEST_F(EmptiedDisk, Acknowledged_writes_are_not_lost_to_a_majority_that_has_forgotten_them) {
  const size_t a = 0, b = 1, c = 2;
  ASSERT_TRUE(put(*members_[a], "before", "v").status.ok());
  ASSERT_TRUE(eventually([&] { return get(*members_[c], "before").response.kvs_size() == 1; }, 30));
  // A member is known to have taken part once it has introduced itself; before that, c could only wait for a.
  ASSERT_TRUE(eventually(
      [&] {
        const auto known = call(*members_[c], &Member::member_list, etcdserverpb::MemberListRequest()).response;
        return std::all_of(known.members().begin(), known.members().end(),
                           [](const auto& member) { return member.clienturls_size() > 0; });
      },
      30));
  members_[c].reset();
  ASSERT_TRUE(eventually([&] { return put(*members_[a], "acknowledged", "v").status.ok(); }, 30));
  empty_disk(b);
  members_[a].reset();
  start_again(c);
  start_again(b);
  ASSERT_TRUE(eventually([&] { return !refusal().ok(); }, 30));
  EXPECT_EQ(members_[c]->leader(), 0u);
  members_[b].reset();
  start_again(a);
  ASSERT_TRUE(eventually([&] { return get(*members_[c], "acknowledged").response.kvs_size() == 1; }, 30));
}

class OneIsLate : public testing::Test {};

TEST_F(OneIsLate, Two_of_three_begin_a_new_cluster_and_the_third_joins_them_later) {
  const TempDirectory directory;
  std::map<std::string, std::vector<std::string>> cluster;
  std::vector<MemberOptions> options;
  for (const char* name : {"m1", "m2", "m3"}) cluster[name] = {"http://127.0.0.1:" + std::to_string(free_port())};
  for (const auto& [name, urls] : cluster) {
    options.push_back(quick_options(directory.path(), name, urls[0]));
    options.back().initial_cluster = cluster;
  }
  auto first = start(options[0]);
  auto second = start(options[1]);
  ASSERT_TRUE(eventually([&] { return first->leader() != 0 && second->leader() != 0; }, 30));
  ASSERT_TRUE(put(*first, "k", "v").status.ok());
  auto third = start(options[2]);
  ASSERT_TRUE(eventually([&] { return third->leader() != 0; }, 30));
  EXPECT_TRUE(eventually([&] { return get(*third, "k").response.kvs_size() == 1; }, 30));
}

}  // namespace
}  // namespace kv::server
