#include "raft/core/first_start.h"

#include <gtest/gtest.h>

namespace kv::raft {
namespace {

using Testimony = FirstStart::Testimony;
using Verdict = FirstStart::Verdict;

constexpr int64_t kPatienceMs = 1000;
constexpr int64_t kLater = INT64_MAX / 2;

const Testimony kNoData{};
const Testimony kNotSeen{.last_index = Index(9), .applied_index = Index(9)};
const Testimony kTookPart{.took_part = true, .last_index = Index(9), .applied_index = Index(9)};
const Testimony kNotListed{.listed = false, .last_index = Index(9), .applied_index = Index(9)};

std::vector<NodeId> nodes(uint64_t first, uint64_t last) {
  std::vector<NodeId> out;
  for (uint64_t id = first; id <= last; ++id) out.emplace_back(id);
  return out;
}

TEST(FirstStart, One_that_knows_better_is_enough_to_refuse) {
  FirstStart start(nodes(2, 5), 0, kPatienceMs);
  for (const NodeId id : nodes(2, 4)) start.answered(id, kNotSeen);
  start.answered(NodeId(5), kTookPart);
  EXPECT_EQ(start.verdict(0), Verdict::kTookPart);
  start.answered(NodeId(5), kNotListed);
  EXPECT_EQ(start.verdict(0), Verdict::kWasRemoved);
}

// At least one member must have answered of any quorum that has committed something with this member in it.
TEST(FirstStart, As_many_must_answer_as_any_quorum_with_this_member_needs) {
  for (size_t members = 2; members <= 9; ++members) {
    const std::vector<NodeId> others = nodes(2, members);
    FirstStart start(others, 0, kPatienceMs);
    size_t answered = 0;
    while (start.verdict(kLater) == Verdict::kWait) start.answered(others.at(answered++), kNotSeen);
    const size_t others_in_quorum = members / 2;
    EXPECT_GT(answered + others_in_quorum, others.size()) << members << " members";
    EXPECT_EQ(answered, start.needed());
  }
}

TEST(FirstStart, A_new_cluster_begins_with_a_quorum_once_the_others_have_had_their_time) {
  FirstStart start(nodes(2, 3), 500, kPatienceMs);
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait) << "nobody has answered";
  start.answered(NodeId(2), kNoData);
  EXPECT_EQ(start.verdict(1499), Verdict::kWait);
  EXPECT_EQ(start.verdict(1500), Verdict::kBegin);
  EXPECT_EQ(start.silent(), nodes(3, 3));
  start.answered(NodeId(3), kNoData);
  EXPECT_EQ(start.verdict(500), Verdict::kBegin) << "all have answered";
}

TEST(FirstStart, No_cluster_is_founded_while_a_member_of_one_is_connected) {
  FirstStart start(nodes(2, 3), 0, kPatienceMs);
  start.set_sees_cluster(true);
  for (const NodeId id : nodes(2, 3)) start.answered(id, kNoData);
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
  start.set_sees_cluster(false);
  EXPECT_EQ(start.verdict(0), Verdict::kWait) << "that member may not have dialled yet";
  EXPECT_EQ(start.verdict(kLater), Verdict::kBegin);
}

TEST(FirstStart, One_that_has_seen_a_cluster_founds_another_only_with_all_first_members) {
  FirstStart start(nodes(2, 5), 0, kPatienceMs);
  start.saw_cluster();
  for (const NodeId id : nodes(3, 5)) start.answered(id, kNoData);
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
  FirstStart late = start;
  late.set_sees_cluster(true);
  late.answered(NodeId(3), kNotSeen);
  EXPECT_EQ(late.verdict(0), Verdict::kBegin) << "it only comes late to its own cluster";
  start.answered(NodeId(2), kNoData);
  EXPECT_EQ(start.verdict(kLater), Verdict::kBegin);
}

TEST(FirstStart, Another_members_data_show_that_there_is_a_cluster) {
  FirstStart start(nodes(2, 3), 0, kPatienceMs);
  start.answered(NodeId(2), kNoData);
  EXPECT_FALSE(start.has_seen_cluster());
  start.answered(NodeId(3), {.last_index = Index(20), .applied_index = Index(0)});
  EXPECT_TRUE(start.has_seen_cluster());
}

// Member 1 has lost its disk, member 2 came late, and member 3 has the data and is down.
TEST(FirstStart, It_is_enough_that_another_member_without_data_has_seen_a_cluster) {
  FirstStart start(nodes(2, 3), 0, kPatienceMs);
  start.answered(NodeId(2), {.has_seen_cluster = true});
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
  EXPECT_EQ(start.witness(), NodeId(2));
  EXPECT_FALSE(start.has_seen_cluster()) << "hearsay is not passed on";
  FirstStart all = start;
  all.answered(NodeId(3), kNoData);
  EXPECT_EQ(all.verdict(kLater), Verdict::kBegin) << "no member has data";
  start.answered(NodeId(2), kNoData);
  EXPECT_EQ(start.verdict(kLater), Verdict::kBegin) << "its directory was made anew";
}

TEST(FirstStart, Time_alone_does_not_let_it_into_a_cluster_that_has_begun) {
  FirstStart start(nodes(2, 3), 0, kPatienceMs);
  start.answered(NodeId(2), kNotSeen);
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
  start.answered(NodeId(7), kNotSeen);
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait) << "a stranger says nothing";
}

// After a power failure all members replay their logs, and a list that is older than the log says nothing.
TEST(FirstStart, An_answer_counts_when_the_log_behind_it_is_applied) {
  FirstStart start(nodes(2, 3), 0, kPatienceMs);
  start.answered(NodeId(2), {.last_index = Index(20), .applied_index = Index(0)});
  start.answered(NodeId(3), kNotSeen);
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
  EXPECT_EQ(start.silent(), nodes(2, 2));
  start.answered(NodeId(2), {.last_index = Index(30), .applied_index = Index(19)});
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
  start.answered(NodeId(2), {.last_index = Index(40), .applied_index = Index(20)});
  EXPECT_EQ(start.verdict(0), Verdict::kBegin) << "what came after the question is of no matter";
}

TEST(FirstStart, A_log_that_became_shorter_is_waited_for_no_longer_than_it_is) {
  FirstStart start(nodes(2, 2), 0, kPatienceMs);
  start.answered(NodeId(2), {.last_index = Index(20), .applied_index = Index(5)});
  start.answered(NodeId(2), {.last_index = Index(7), .applied_index = Index(6)});
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
  start.answered(NodeId(2), {.last_index = Index(8), .applied_index = Index(7)});
  EXPECT_EQ(start.verdict(0), Verdict::kBegin);
}

// One member without data and one that is still replaying: the cluster is not new.
TEST(FirstStart, A_member_that_has_a_log_makes_the_cluster_an_old_one_before_its_answer_counts) {
  FirstStart start(nodes(2, 5), 0, kPatienceMs);
  start.answered(NodeId(2), kNoData);
  start.answered(NodeId(3), kNoData);
  EXPECT_EQ(start.verdict(kLater), Verdict::kBegin);
  start.answered(NodeId(4), {.last_index = Index(20), .applied_index = Index(0)});
  EXPECT_EQ(start.verdict(kLater), Verdict::kWait);
}

}  // namespace
}  // namespace kv::raft
