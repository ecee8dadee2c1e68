// A member dials by a peer's member list if that is newer than its own (raft/transport/member_urls.h).
#include <gtest/gtest.h>

#include "raft/transport_fixture.h"

namespace kv::raft {
namespace {

constexpr const char* kNobodysUrl = "http://127.0.0.1:1";
constexpr NodeId kTeller{3};

// Member 1 has its list as of entry 10, with an old URL for member 2.
class TransportMemberUrls : public testing::Test {
 protected:
  TransportMemberUrls() {
    behind_->add_peer({moved_.id(), {kNobodysUrl}});
    behind_->add_peer({kTeller, {kNobodysUrl}});
    behind_->set_member_urls({.index = Index(10)});
  }

  // The list counts while the result lives.
  std::unique_ptr<Stranger> tell(NodeId sender, const MemberUrls& list, const Incarnations& known = {}) {
    auto peer = std::make_unique<Stranger>(behind_.port());
    EXPECT_TRUE(peer->greet(sender, behind_.id()));
    peer->say(incarnations_frame({known}, 0) + member_urls_frame(list, 1) + small_frame(FrameKind::kPing, 0, 2));
    EXPECT_FALSE(peer->hear(kFrameHeaderBytes).empty());
    return peer;
  }
  MemberUrls new_url_at(uint64_t index) const { return {Index(index), {{moved_.id(), {moved_.url()}}}}; }

  // The witness is dialled after any dial that the told lists cause.
  void expect_not_dialled() {
    behind_->set_member_urls({.index = Index(10)});
    for (uint64_t id = 20; id < 23; ++id) {
      Member witness(id);
      behind_.knows(witness);
      ASSERT_TRUE(behind_.wait_connected(witness.id()));
    }
    EXPECT_FALSE(behind_.stats_of(moved_.id()).connected);
  }

  static Transport::Options with_incarnation() {
    Transport::Options options = Member::options(1);
    options.incarnations.members = {{NodeId(1), 10}};
    return options;
  }

  Member behind_{with_incarnation()};
  Member moved_{2};
};

TEST_F(TransportMemberUrls, A_list_that_changes_on_an_open_stream_is_told) {
  Member teller(kTeller.value());
  teller.knows(behind_);
  ASSERT_TRUE(teller.wait_connected(behind_.id()));
  teller->set_member_urls(new_url_at(11));
  EXPECT_TRUE(behind_.wait_connected(moved_.id()));
}

TEST_F(TransportMemberUrls, A_list_that_is_not_newer_is_ignored) {
  const auto peer = tell(kTeller, new_url_at(10));
  expect_not_dialled();
}

TEST_F(TransportMemberUrls, The_list_of_a_sender_that_is_not_listed_is_ignored) {
  const auto peer = tell(NodeId(9), new_url_at(11));
  expect_not_dialled();
}

TEST_F(TransportMemberUrls, What_a_peer_says_about_itself_is_ignored) {
  const auto peer = tell(moved_.id(), new_url_at(11));
  expect_not_dialled();
}

TEST_F(TransportMemberUrls, The_list_of_another_history_is_ignored) {
  const auto peer = tell(kTeller, new_url_at(11), {.members = {{NodeId(1), 11}}});
  expect_not_dialled();
}

TEST_F(TransportMemberUrls, A_list_does_not_turn_TLS_off) {
  behind_->add_peer({moved_.id(), {"https://127.0.0.1:1", kNobodysUrl}});
  const auto peer = tell(kTeller, new_url_at(11));
  expect_not_dialled();
}

TEST_F(TransportMemberUrls, A_socket_file_counts_only_if_the_own_list_has_it_too) {
  const std::string socket = "unix://" + testing::TempDir() + "kvd-moved-" + std::to_string(::getpid());
  const auto peer = tell(kTeller, {Index(11), {{moved_.id(), {socket, kNobodysUrl}}}});
  Transport::Options options = Member::options(2);
  options.listen_urls = {socket};
  const Member at_socket(options);
  expect_not_dialled();
  behind_->add_peer({moved_.id(), {socket, "http://127.0.0.1:2"}});
  behind_->set_member_urls({.index = Index(10)});
  EXPECT_TRUE(behind_.wait_connected(moved_.id()));
}

TEST_F(TransportMemberUrls, A_list_ends_with_its_stream) {
  auto peer = tell(kTeller, new_url_at(11));
  ASSERT_TRUE(behind_.wait_connected(moved_.id()));
  peer.reset();
  EXPECT_TRUE(eventually([&] { return !behind_.stats_of(moved_.id()).connected; }));
  expect_not_dialled();
}

TEST_F(TransportMemberUrls, The_stream_stays_when_the_own_list_catches_up) {
  const auto peer = tell(kTeller, new_url_at(11));
  ASSERT_TRUE(behind_.wait_connected(moved_.id()));
  behind_.knows(moved_);
  behind_->set_member_urls(new_url_at(11));
  behind_->send({heartbeat(behind_.id(), moved_.id(), 1)});
  ASSERT_TRUE(moved_.wait_received(1));
  Member witness(20);
  behind_.knows(witness);
  ASSERT_TRUE(behind_.wait_connected(witness.id()));
  EXPECT_EQ(behind_.stats_of(moved_.id()).lost_streams, 0u);
}

TEST(MemberUrlsBytes, Only_whole_rows_are_valid) {
  const MemberUrls list{Index(7), {{NodeId(2), {"http://a:1", "http://b:2"}}}};
  const std::string bytes = encode_member_urls(list);
  EXPECT_EQ(decode_member_urls(bytes), list);
  for (size_t size = 0; size < bytes.size(); ++size)
    EXPECT_EQ(decode_member_urls(bytes.substr(0, size)).has_value(), size == 8) << size;
}

TEST(MemberUrlsBytes, A_list_that_is_too_long_loses_members_but_stays_valid) {
  MemberUrls list{Index(7), {{NodeId(1), {std::string(2000, 'u')}}}};
  for (uint64_t id = 2; id < 100; ++id) list.urls[NodeId(id)] = {std::string(1000, 'u')};
  const auto read = decode_member_urls(encode_member_urls(list));
  ASSERT_TRUE(read);
  EXPECT_EQ(read->urls.size(), 16u);
  EXPECT_FALSE(read->urls.contains(NodeId(1)));
}

}  // namespace
}  // namespace kv::raft
