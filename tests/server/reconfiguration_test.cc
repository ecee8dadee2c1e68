#include "server/members/reconfiguration.h"

#include <gtest/gtest.h>

#include "server/call/errors.h"
#include "server/cluster/member_changes.h"

namespace kv::server {
namespace {

constexpr ReconfigurationRules kStrict{};
constexpr ReconfigurationRules kLax{.strict = false};

std::string url(uint64_t id) { return "http://m" + std::to_string(id) + ":2380"; }

// Voters 1 to n, all started and reachable; 1 leads, its log ends at 100 and all have it.
ClusterView view_of(uint64_t voters) {
  ClusterView view;
  view.self = 1;
  view.last_index = 100;
  for (uint64_t id = 1; id <= voters; ++id) {
    etcdserverpb::Member member;
    member.set_id(id);
    member.set_name("m" + std::to_string(id));
    member.add_peerurls(url(id));
    view.members.push_back(member);
    if (id == 1) continue;
    view.reachable.insert(id);
    view.match[id] = 100;
  }
  return view;
}

etcdserverpb::Member& member(ClusterView& view, uint64_t id) { return view.members[id - 1]; }

ClusterView with_learner(ClusterView view, uint64_t match) {
  etcdserverpb::Member learner;
  learner.set_id(view.members.size() + 1);
  learner.set_name("learner");
  learner.set_islearner(true);
  learner.add_peerurls(url(learner.id()));
  view.reachable.insert(learner.id());
  view.match[learner.id()] = match;
  view.members.push_back(learner);
  return view;
}

etcdserverpb::MemberAddRequest add(const std::string& peer_url, bool learner = false) {
  etcdserverpb::MemberAddRequest request;
  request.add_peerurls(peer_url);
  request.set_islearner(learner);
  return request;
}

// ---- add ------------------------------------------------------------------------------------------------------

TEST(Reconfiguration, A_member_may_be_added_to_a_healthy_cluster) {
  for (uint64_t n = 1; n <= 5; ++n) {
    EXPECT_EQ(check_add(view_of(n), kStrict, add(url(9))), Status()) << n;
    EXPECT_EQ(check_add(view_of(n), kStrict, add(url(9), true)), Status()) << n;
  }
}

TEST(Reconfiguration, Add_counts_the_new_member_as_away) {
  // Three members with one down: two of four would be left, and three are needed.
  auto view = view_of(3);
  view.reachable.erase(3);
  EXPECT_EQ(check_add(view, kStrict, add(url(9))), errors::unhealthy());
  EXPECT_EQ(check_add(view, kStrict, add(url(9), true)), errors::unhealthy());
  EXPECT_EQ(check_add(view, kLax, add(url(9))), Status());
  // Five members tolerate one that is down: four of six are left.
  view = view_of(5);
  view.reachable.erase(5);
  EXPECT_EQ(check_add(view, kStrict, add(url(9))), Status());
  view.reachable.erase(4);
  EXPECT_EQ(check_add(view, kStrict, add(url(9))), errors::unhealthy());
}

TEST(Reconfiguration, Add_waits_until_those_added_before_have_started) {
  auto view = view_of(2);
  member(view, 2).clear_name();
  EXPECT_EQ(check_add(view, kStrict, add(url(9))), errors::not_enough_started());
  EXPECT_EQ(check_add(view, kStrict, add(url(9), true)), Status()) << "a learner needs no quorum";
  EXPECT_EQ(check_add(view, kLax, add(url(9))), Status());
  // etcd's order: not enough started before unhealthy, both before the URLs.
  view.reachable.clear();
  EXPECT_EQ(check_add(view, kStrict, add(url(1))), errors::not_enough_started());
  member(view, 2).set_name("m2");
  EXPECT_EQ(check_add(view, kStrict, add(url(1))), errors::unhealthy());
}

TEST(Reconfiguration, Add_refuses_urls_that_a_member_has) {
  auto request = add(url(9));
  request.add_peerurls(url(2));
  EXPECT_EQ(check_add(view_of(3), kStrict, request), errors::peer_urls_exist());
  EXPECT_EQ(check_add(view_of(3), kLax, request), errors::peer_urls_exist());
  request.set_islearner(true);
  EXPECT_EQ(check_add(with_learner(view_of(3), 0), kStrict, request), errors::peer_urls_exist()) << "before learners";
}

TEST(Reconfiguration, Learners_are_limited) {
  const auto view = with_learner(view_of(3), 0);
  EXPECT_EQ(check_add(view, kStrict, add(url(9), true)), errors::too_many_learners());
  EXPECT_EQ(check_add(view, kLax, add(url(9), true)), errors::too_many_learners());
  EXPECT_EQ(check_add(view, {.strict = true, .max_learners = 2}, add(url(9), true)), Status());
  EXPECT_EQ(check_add(view, kStrict, add(url(9))), Status()) << "a voter is no learner";
}

TEST(Reconfiguration, Peer_urls_are_checked) {
  EXPECT_TRUE(check_peer_urls({"http://a:1", "https://[::1]:2380"}).ok());
  for (const char* bad :
       {"", "a:1", "ftp://a:1", "http://a", "http://a:1/", "http://a:1/path", "http://a:1,http://b:1"})
    EXPECT_EQ(check_peer_urls({bad}), errors::bad_member_urls()) << bad;
  EXPECT_EQ(check_peer_urls({}), errors::bad_member_urls());
  EXPECT_EQ(check_peer_urls({"http://a:1", "b"}), errors::bad_member_urls());
}

TEST(Reconfiguration, Peer_urls_are_few_and_short_and_printable) {
  EXPECT_TRUE(check_peer_urls(std::vector<std::string>(64, "http://a:1")).ok());
  EXPECT_EQ(check_peer_urls(std::vector<std::string>(65, "http://a:1")), errors::bad_member_urls());
  EXPECT_EQ(check_peer_urls({"http://" + std::string(512, 'a') + ":1"}), errors::bad_member_urls());
  for (const char* bad : {"http://a\x1b:1", "http://a\x7f:1", "unix://a\n:1", "unix://\xff:1"})
    EXPECT_EQ(check_peer_urls({bad}), errors::bad_member_urls()) << bad;
}

TEST(Reconfiguration, Each_attempt_of_a_call_gives_a_new_member_the_same_id) {
  // SHA-1 of "http://a:1http://b:17.1700000000", as computed by sha1sum.
  EXPECT_EQ(new_member_id({"http://b:1", "http://a:1"}, 7, 1700000000), 0x161b426be19eb171u);
  EXPECT_EQ(new_member_id({"http://a:1", "http://b:1"}, 7, 1700000000),
            new_member_id({"http://b:1", "http://a:1"}, 7, 1700000000));
  EXPECT_NE(new_member_id({"http://a:1"}, 7, 1), new_member_id({"http://a:1"}, 7, 2));
  EXPECT_NE(new_member_id({"http://a:1"}, 7, 1), new_member_id({"http://a:1"}, 8, 1));
}

// ---- remove ---------------------------------------------------------------------------------------------------

TEST(Reconfiguration, Any_member_of_a_healthy_cluster_may_be_removed_the_leader_too) {
  for (uint64_t n = 2; n <= 5; ++n) {
    for (uint64_t id = 1; id <= n; ++id)
      EXPECT_EQ(check_remove(view_of(n), kStrict, id), Status()) << id << " of " << n;
  }
}

TEST(Reconfiguration, Remove_never_leaves_less_than_a_quorum) {
  auto view = view_of(3);
  view.reachable.erase(3);
  EXPECT_EQ(check_remove(view, kStrict, 3), Status()) << "who is away is missed by nobody";
  EXPECT_EQ(check_remove(view, kStrict, 2), errors::unhealthy());
  EXPECT_EQ(check_remove(view, kStrict, 1), errors::unhealthy()) << "the leader is one of those who are there";
  EXPECT_EQ(check_remove(view, kLax, 2), Status());
  view = view_of(5);
  view.reachable.erase(5);
  EXPECT_EQ(check_remove(view, kStrict, 4), Status());
  view.reachable.erase(4);
  EXPECT_EQ(check_remove(view, kStrict, 3), errors::unhealthy());
}

TEST(Reconfiguration, Remove_asks_for_enough_started_members) {
  EXPECT_EQ(check_remove(view_of(1), kStrict, 1), errors::not_enough_started()) << "the last one";
  auto view = view_of(3);
  member(view, 3).clear_name();
  EXPECT_EQ(check_remove(view, kStrict, 2), errors::not_enough_started());
  EXPECT_EQ(check_remove(view, kStrict, 3), Status()) << "one that never started may always go";
}

TEST(Reconfiguration, Learners_may_always_be_removed) {
  auto view = with_learner(view_of(2), 0);
  view.reachable.clear();
  EXPECT_EQ(check_remove(view, kStrict, 3), Status());
}

TEST(Reconfiguration, Remove_of_an_unknown_member_is_not_found) {
  EXPECT_EQ(check_remove(view_of(3), kStrict, 9), errors::member_not_found());
  EXPECT_EQ(check_remove(view_of(1), kStrict, 9), errors::member_not_found());
  EXPECT_EQ(check_remove(view_of(1), kLax, 9), errors::member_not_found());
}

// ---- promote --------------------------------------------------------------------------------------------------

TEST(Reconfiguration, A_learner_in_sync_may_be_promoted) {
  EXPECT_EQ(check_promote(with_learner(view_of(3), 89), kStrict, 4), errors::learner_not_ready());
  EXPECT_EQ(check_promote(with_learner(view_of(3), 89), kLax, 4), errors::learner_not_ready());
  EXPECT_EQ(check_promote(with_learner(view_of(3), 90), kStrict, 4), Status());
  auto unknown = with_learner(view_of(3), 90);
  unknown.match.clear();
  EXPECT_EQ(check_promote(unknown, kStrict, 4), errors::learner_not_ready());
}

TEST(Reconfiguration, Only_a_learner_may_be_promoted) {
  EXPECT_EQ(check_promote(view_of(3), kStrict, 2), errors::member_not_learner());
  EXPECT_EQ(check_promote(view_of(3), kStrict, 1), errors::member_not_learner()) << "the leader itself";
  EXPECT_EQ(check_promote(view_of(3), kStrict, 9), errors::member_not_found());
}

TEST(Reconfiguration, Promote_keeps_a_quorum) {
  auto view = with_learner(view_of(3), 100);
  view.reachable.erase(3);
  EXPECT_EQ(check_promote(view, kStrict, 4), Status()) << "three of four are there";
  view.reachable.erase(4);
  EXPECT_EQ(check_promote(view, kStrict, 4), errors::unhealthy());
  EXPECT_EQ(check_promote(view, kLax, 4), Status());
  view = with_learner(view_of(3), 100);
  member(view, 2).clear_name();
  member(view, 3).clear_name();
  EXPECT_EQ(check_promote(view, kStrict, 4), errors::not_enough_started());
}

// ---- update ---------------------------------------------------------------------------------------------------

TEST(Reconfiguration, Update_takes_urls_that_nobody_else_has) {
  EXPECT_EQ(check_update(view_of(3), 2, {url(2)}), Status()) << "its own";
  EXPECT_EQ(check_update(view_of(3), 2, {url(9)}), Status());
  EXPECT_EQ(check_update(view_of(3), 2, {url(9), url(3)}), errors::peer_urls_exist());
  EXPECT_EQ(check_update(view_of(3), 9, {url(9)}), errors::member_not_found());
}

// Every state of up to five members, every single change: a change that passes the strict check leaves a quorum of
// reachable voters, except for the step from one voter to two. This must hold even when there seems to be no quorum:
// for a moment after each election timeout the leader does not know which members answered lately, and the member to be
// removed may be the one that seems to be missing.
TEST(Reconfiguration, No_accepted_change_loses_the_quorum) {
  size_t accepted = 0;
  for (uint64_t n = 1; n <= 5; ++n) {
    for (unsigned there = 0; there < 1u << n; ++there) {
      for (const bool learner_there : {false, true}) {
        auto view = with_learner(view_of(n), 100);
        view.reachable.clear();
        if (learner_there) view.reachable.insert(n + 1);
        size_t up = 1;
        for (uint64_t id = 2; id <= n; ++id) {
          if ((there >> (id - 1) & 1) == 0) continue;
          view.reachable.insert(id);
          ++up;
        }
        if (n > 1 && check_add(view, kStrict, add(url(9))).ok()) {
          EXPECT_GE(up, (n + 1) / 2 + 1);
          ++accepted;
        }
        if (check_promote(view, kStrict, n + 1).ok()) {
          EXPECT_GE(up + (learner_there ? 1 : 0), (n + 1) / 2 + 1);
          ++accepted;
        }
        for (uint64_t id = 1; id <= n; ++id) {
          if (!check_remove(view, kStrict, id).ok()) continue;
          EXPECT_GE(up - (id == 1 || view.reachable.contains(id) ? 1 : 0), (n - 1) / 2 + 1) << id << " of " << n;
          ++accepted;
        }
      }
    }
  }
  EXPECT_GT(accepted, 100u);
}

// Found by the simulator: the first attempt still waited on the leader, and was made after the client's refusal.
TEST(MemberChanges, Overload_does_not_refuse_a_change_that_was_asked_for_before) {
  PendingCalls calls(1, 1, 1);
  MemberChanges changes({.max_waiting = 1}, {}, calls);
  MemberChanges::Work work;
  for (int i = 0; i < 2; ++i) {  // the first one waits, the second finds no room for that
    auto question = std::make_unique<MemberChanges::Question>();
    question->attempts = 2;
    kvdpb::PeerResponse busy;
    busy.set_code(static_cast<int32_t>(errors::too_many_requests().code()));
    busy.set_text(errors::too_many_requests().text());
    changes.leader_answered(std::move(question), Status(), std::move(busy), 0, &work);
  }
  EXPECT_TRUE(work.confirm.empty());
  ASSERT_EQ(work.end.size(), 1u);
  EXPECT_EQ(work.end[0].status, errors::timed_out());
}

}  // namespace
}  // namespace kv::server
