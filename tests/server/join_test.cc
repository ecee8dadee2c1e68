// How a member finds its place in a running cluster, and which error it gets when it has none.
#include "server/cluster/join.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "fixture.h"
#include "server/members/removal.h"

namespace kv::server {
namespace {

etcdserverpb::Member member(uint64_t id, const std::string& name, std::vector<std::string> urls) {
  etcdserverpb::Member member;
  member.set_id(id);
  member.set_name(name);
  for (const std::string& url : urls) member.add_peerurls(url);
  return member;
}

class Join : public testing::Test {
 protected:
  Join() {
    cluster_.cluster_id = 77;
    cluster_.members = {member(1, "m1", {"http://a:1"}), member(2, "m2", {"http://b:1", "http://b:2"}),
                        member(3, "", {"http://c:1"})};
    options_.name = "m3";
    options_.initial_cluster = {{"m1", {"http://a:1"}}, {"m2", {"http://b:2", "http://b:1"}}, {"m3", {"http://c:1"}}};
    options_.initial_advertise_peer_urls = {"http://c:1"};
    options_.must_exist = true;
  }
  std::string trouble() {
    const auto place = place_in(cluster_, options_);
    EXPECT_FALSE(place.ok());
    EXPECT_EQ(place.status().code(), Code::kInvalidArgument);
    return place.status().text();
  }

  ClusterInfo cluster_;
  MemberOptions options_;
};

TEST_F(Join, A_member_that_was_added_takes_the_id_it_was_given) {
  const auto place = place_in(cluster_, options_);
  ASSERT_TRUE(place.ok()) << place.status().to_string();
  EXPECT_EQ(place->member_id(), 3u);
  EXPECT_EQ(place->cluster_id(), 77u);
  EXPECT_EQ(place->members_size(), 0) << "it has no first members: its configuration comes with the state";
}

TEST_F(Join, One_that_was_not_added_is_told_how) {
  cluster_.members.pop_back();
  EXPECT_NE(trouble().find("add this one first with `kvctl member add m3 --peer-urls=http://c:1`"), std::string::npos);
}

TEST_F(Join, The_list_must_be_the_clusters) {
  auto both = options_.initial_cluster;
  options_.initial_cluster.erase("m1");
  EXPECT_NE(trouble().find("--initial-cluster does not list the peer URL http://a:1 of member"), std::string::npos);
  EXPECT_NE(trouble().find("m1=http://a:1,m2=http://b:1,m2=http://b:2"), std::string::npos);
  options_.initial_cluster = both;
  options_.initial_cluster["m0"] = {"http://x:1"};
  EXPECT_NE(trouble().find("--initial-cluster lists http://x:1, which no member of cluster"), std::string::npos);
  options_.name = "m4";
  EXPECT_NE(trouble().find("does not contain this member's --name \"m4\""), std::string::npos);
}

// `member add` prints a member that has not started yet without a name, as etcd does.
TEST_F(Join, Members_without_a_name_may_have_several_urls) {
  cluster_.members.push_back(member(4, "", {"http://d:1", "http://d:2"}));
  options_.initial_cluster["=http://d:1"] = {"http://d:1"};
  options_.initial_cluster["=http://d:2"] = {"http://d:2"};
  EXPECT_TRUE(place_in(cluster_, options_).ok()) << place_in(cluster_, options_).status().text();
}

TEST_F(Join, One_that_took_part_before_and_lost_its_data_is_refused) {
  cluster_.members[2].set_name("m3");
  EXPECT_NE(trouble().find("has not begun yet"), std::string::npos);
  cluster_.members[0].add_clienturls("http://a:2379");
  EXPECT_TRUE(place_in(cluster_, options_).ok()) << "a first member that has never started";
  cluster_.members[2].add_clienturls("http://c:2379");
  EXPECT_NE(trouble().find("a member that lost its data can't come back under its id"), std::string::npos);
}

class JoinByAnswers : public Join {
 protected:
  ClusterInfo at(uint64_t applied, uint64_t last, uint64_t commit = 0) const {
    return {cluster_.cluster_id, cluster_.members, raft::Index(last), raft::Index(applied), raft::Index(commit)};
  }
  Code verdict() const { return answers_.place(options_).status().code(); }

  JoinAnswers answers_;
};

TEST_F(JoinByAnswers, Each_quorum_must_have_a_voter_that_has_replayed_its_log) {
  answers_.add("http://a:1", at(10, 10));
  EXPECT_EQ(verdict(), Code::kUnavailable);
  answers_.add("http://b:2", at(5, 20));
  EXPECT_EQ(verdict(), Code::kUnavailable);
  answers_.add("http://b:2", at(20, 30));
  EXPECT_EQ(verdict(), Code::kOk);
}

TEST_F(JoinByAnswers, A_voter_without_a_quorum_counts_if_the_rest_of_its_log_keeps_the_members) {
  answers_.add("http://a:1", at(10, 10));
  ClusterInfo waiting = at(10, 20);
  waiting.listed_index = raft::Index(19);
  answers_.add("http://b:2", waiting);
  EXPECT_EQ(verdict(), Code::kUnavailable);
  waiting.listed_index = raft::Index(20);
  answers_.add("http://b:2", waiting);
  EXPECT_EQ(verdict(), Code::kOk);
}

TEST_F(JoinByAnswers, Two_urls_of_one_voter_count_once_and_one_without_data_not_at_all) {
  for (const char* url : {"http://b:1", "http://b:2"}) answers_.add(url, at(10, 10));
  answers_.add("http://a:1", {cluster_.cluster_id, cluster_.members});
  EXPECT_EQ(verdict(), Code::kUnavailable);
}

TEST_F(JoinByAnswers, A_voter_that_answers_at_the_url_of_another_counts_once) {
  ClusterInfo answer = at(10, 10);
  answer.member_id = 1;
  for (const char* url : {"http://a:1", "http://b:1"}) answers_.add(url, answer);
  EXPECT_EQ(verdict(), Code::kUnavailable);
  answer.member_id = 2;
  answers_.add("http://b:1", answer);
  EXPECT_EQ(verdict(), Code::kOk);
}

TEST_F(JoinByAnswers, The_only_other_voter_need_not_apply_what_it_cannot_commit_alone) {
  cluster_.members.erase(cluster_.members.begin() + 1);
  options_.initial_cluster.erase("m2");
  answers_.add("http://a:1", at(5, 20, 10));
  EXPECT_EQ(verdict(), Code::kUnavailable);
  answers_.add("http://a:1", at(10, 25, 10));
  EXPECT_EQ(verdict(), Code::kOk);
}

TEST_F(JoinByAnswers, The_newest_answer_decides) {
  answers_.add("http://a:1", at(10, 10));
  cluster_.members[2].set_name("m3");
  answers_.add("http://b:1", at(20, 20));
  EXPECT_EQ(verdict(), Code::kInvalidArgument);
  // It was replaced by one with the same URL.
  cluster_.members[2] = member(4, "", {"http://c:1"});
  answers_.add("http://a:1", at(30, 30));
  EXPECT_EQ(answers_.place(options_)->member_id(), 4u);
}

TEST_F(JoinByAnswers, One_of_two_voters_is_enough_for_a_learner) {
  cluster_.members[2].set_islearner(true);
  answers_.add("http://a:1", at(10, 10));
  EXPECT_EQ(verdict(), Code::kOk);
}

TEST_F(Join, Nobody_to_ask_is_said_with_every_address) {
  const std::string url = "http://127.0.0.1:" + std::to_string(free_port());
  options_.initial_cluster = {{"m1", {url}}, {"m3", {"http://c:1"}}};
  const auto place = join_cluster(options_, nullptr, 0);
  ASSERT_FALSE(place.ok());
  EXPECT_EQ(place.status().code(), Code::kUnavailable);
  EXPECT_NE(place.status().text().find(url + ": Connection refused"), std::string::npos) << place.status().text();
  options_.initial_cluster.clear();
  EXPECT_NE(join_cluster(options_, nullptr, 0).status().text().find("needs --initial-cluster"), std::string::npos);
}

// ---- GET /members ---------------------------------------------------------------------------------------------

TEST(PeerHttp, Members_are_told_as_etcd_tells_them) {
  auto learner = member(0xfedcba9876543210, "", {"http://b:1"});
  learner.set_islearner(true);
  auto first = member(1, "m1", {"http://a:1"});
  first.add_clienturls("http://a:2379");
  const std::string response = answer_peer_http("/members", {0xcdf818194e3a8c32, {first, learner}}, "3.6.0");
  EXPECT_NE(response.find("X-Etcd-Cluster-ID: cdf818194e3a8c32\r\n"), std::string::npos);
  EXPECT_NE(response.find(R"([{"id":1,"peerURLs":["http://a:1"],"name":"m1","clientURLs":["http://a:2379"]},)"
                          R"({"id":18364758544493064720,"peerURLs":["http://b:1"],"isLearner":true}])"
                          "\n"),
            std::string::npos)
      << response;
  const auto read = read_members_response(response);
  ASSERT_TRUE(read.ok()) << read.status().to_string();
  EXPECT_EQ(read->cluster_id, 0xcdf818194e3a8c32u);
  ASSERT_EQ(read->members.size(), 2u);
  EXPECT_EQ(read->members[0].SerializeAsString(), first.SerializeAsString());
  EXPECT_EQ(read->members[1].SerializeAsString(), learner.SerializeAsString());
}

TEST(PeerHttp, A_member_says_where_its_log_ends_and_what_it_has_applied) {
  const auto one = member(1, "m1", {"http://a:1"});
  const auto read =
      read_members_response(answer_peer_http("/members", {1, {one}, raft::Index(7), raft::Index(5)}, "3.6.0"));
  ASSERT_TRUE(read.ok());
  EXPECT_EQ(read->last_index, raft::Index(7));
  EXPECT_EQ(read->applied_index, raft::Index(5));
}

TEST(PeerHttp, Version_is_told_and_the_rest_is_not_found) {
  EXPECT_NE(answer_peer_http("/version", {1, {}}, "3.6.0").find(R"({"etcdserver":"3.6.0","etcdcluster":"3.6.0"})"),
            std::string::npos);
  EXPECT_EQ(answer_peer_http("/metrics", {1, {}}, "3.6.0").find("HTTP/1.1 404 Not Found\r\n"), 0u);
}

TEST(PeerHttp, What_is_no_members_answer_is_refused) {
  const auto answer = [](const std::string& status, const std::string& id, const std::string& body) {
    return read_members_response("HTTP/1.1 " + status + "\r\nX-Etcd-Cluster-ID: " + id +
                                 "\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body);
  };
  const std::string good = R"([{"id":1,"peerURLs":["http://a:1"],"name":"m1"}])";
  EXPECT_TRUE(answer("200 OK", "1f", good).ok());
  EXPECT_FALSE(answer("404 Not Found", "1f", good).ok());
  EXPECT_FALSE(answer("200 OK", "", good).ok());
  EXPECT_FALSE(answer("200 OK", "xyz", good).ok());
  EXPECT_FALSE(answer("200 OK", "11112222333344445", good).ok());
  for (const char* body :
       {"", "[]", "{}", "[1]", R"([{"id":"1"}])", R"([{"id":-1}])", R"([{"id":0}])", R"([{"id":1.5}])",
        R"([{"peerURLs":[]}])", R"([{"id":1,"peerURLs":"x"}])", R"([{"id":1,"peerURLs":[1]}])",
        R"([{"id":1,"name":2}])", R"([{"id":1,"isLearner":2}])", R"([{"id":1})"})
    EXPECT_FALSE(answer("200 OK", "1f", body).ok()) << body;
  EXPECT_FALSE(read_members_response("").ok());
  const std::string trailer = "0\r\nX: " + std::string(70'000, 'a') + "\r\n\r\n";
  EXPECT_FALSE(read_members_response("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + trailer).ok());
  EXPECT_FALSE(read_members_response("KVD1....").ok());
  EXPECT_FALSE(read_members_response("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nshort").ok());
}

// ---- removal notes --------------------------------------------------------------------------------------------

TEST(Removal, A_note_is_read_back_until_it_is_deleted) {
  const TempDirectory directory;
  EXPECT_FALSE(removal_note(directory.path()));
  const Status status = removed_from_cluster(1, 2, directory.path(), "member 3 says so");
  EXPECT_EQ(status.code(), Code::kFailedPrecondition);
  leave_removal_note(directory.path(), status);
  EXPECT_EQ(removal_note(directory.path()), status);
  delete_removal_note(directory.path());
  EXPECT_FALSE(removal_note(directory.path()));
  std::filesystem::create_symlink("REMOVED", directory.path() + "/REMOVED");
  EXPECT_TRUE(removal_note(directory.path())) << "one that can't be opened is not missing";
}

}  // namespace
}  // namespace kv::server
