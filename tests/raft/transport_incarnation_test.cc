// Members that disagree about an incarnation don't listen to each other (raft/transport/incarnations.h).
#include <gtest/gtest.h>

#include "raft/transport_fixture.h"

namespace kv::raft {
namespace {

// What a member was asked to store last.
class Stored {
 public:
  Transport::Options options(uint64_t id, Incarnations known) {
    Transport::Options options = Member::options(id);
    options.incarnations = known_ = std::move(known);
    options.on_incarnations = [this](const Incarnations& changed) {
      const std::lock_guard lock(mutex_);
      known_ = changed;
    };
    return options;
  }
  Incarnations known() const {
    const std::lock_guard lock(mutex_);
    return known_;
  }

 private:
  mutable std::mutex mutex_;
  Incarnations known_;
};

// Sends `told`, a message and a payload as member `id`. Returns when `member` has read them.
void tell_and_send(Member& member, uint64_t id, const ToldIncarnations& told) {
  Stranger peer(member.port());
  ASSERT_TRUE(peer.greet(NodeId(id), member.id()));
  Gather message;
  append_message_frame(heartbeat(NodeId(id), member.id(), 1), 1, message);
  std::vector<Gather::Piece> pieces;
  message.pieces(pieces);
  std::string bytes = incarnations_frame(told, 0);
  for (const Gather::Piece& piece : pieces) bytes.append(piece.data, piece.size);
  peer.say(bytes + payload_frame("question", 2) + small_frame(FrameKind::kPing, 0, 3));
  ASSERT_FALSE(peer.hear(kFrameHeaderBytes).empty());
}

TEST(TransportIncarnations, A_conflict_about_any_member_silences_the_peer) {
  const Incarnations known{.members = {{NodeId(1), 10}, {NodeId(2), 20}, {NodeId(3), 30}}};
  for (const auto& [other, incarnation] : known.members) {
    Stored stored;
    Member member(stored.options(1, known));
    member->follow(NodeId(9), Term(1));
    Incarnations theirs = known;
    theirs.members[other] = incarnation + 1;
    tell_and_send(member, 2, {theirs, true});
    EXPECT_TRUE(member.received().empty() && member.payloads().empty()) << other.value();
    EXPECT_EQ(stored.known(), known);
    tell_and_send(member, 3, {known, true});
    EXPECT_EQ(member.received().size(), 1u);
    EXPECT_EQ(member.payloads().size(), 1u);
  }
}

TEST(TransportIncarnations, A_member_that_is_alone_keeps_its_own_from_strangers) {
  for (const bool is_alone : {true, false}) {
    Stored stored[2];
    Member founder(stored[0].options(1, {.members = {{NodeId(1), 10}}}));
    MemberUrls list{.urls = {{founder.id(), {founder.url()}}}};
    if (!is_alone) list.urls[NodeId(3)] = {"http://127.0.0.1:1"};
    founder->set_member_urls(list);
    // It shows what it was told: it would ignore a member with another number.
    Member stranger(stored[1].options(2, {.members = {{NodeId(1), 11}}}));
    stranger->add_peer({stranger.id(), {stranger.url()}});
    stranger.knows(founder);
    EXPECT_TRUE(eventually([&] {
      founder->send({heartbeat(founder.id(), stranger.id(), 1)});
      return !stranger.received().empty() || stranger.stats_of(founder.id()).has_other_history;
    }));
    EXPECT_EQ(stranger.received().empty(), !is_alone);
  }
}

TEST(TransportIncarnations, They_are_kept_only_between_settled_members_and_only_for_listed_ones) {
  const Incarnations own{.members = {{NodeId(1), 10}}};
  Stored stored;
  Member member(stored.options(1, own));
  for (const uint64_t id : {2, 3, 4}) member->add_peer({NodeId(id), {}});
  tell_and_send(member, 2, {{.members = {{NodeId(2), 20}}}, true});
  EXPECT_EQ(stored.known(), own) << "this member has had no leader";
  member->remove_peer(NodeId(2));
  member->follow(NodeId(9), Term(1));
  tell_and_send(member, 3, {{.members = {{NodeId(3), 30}}}, false});
  EXPECT_EQ(stored.known(), own) << "the peer has had none";
  tell_and_send(member, 5, {{.members = {{NodeId(3), 30}, {NodeId(5), 50}}}, true});
  EXPECT_EQ(stored.known(), own) << "the peer is not listed";
  tell_and_send(member, 4, {{.members = {{NodeId(2), 20}, {NodeId(3), 31}, {NodeId(4), 40}}}, true});
  EXPECT_EQ(stored.known(), (Incarnations{.members = {{NodeId(1), 10}, {NodeId(3), 31}, {NodeId(4), 40}}}));
  member->remove_peer(NodeId(3));
  EXPECT_TRUE(eventually([&] { return !stored.known().members.contains(NodeId(3)); }));
}

TEST(TransportIncarnations, They_reach_a_member_that_never_met_their_owner) {
  Stored of_a, of_b, of_c;
  Member a(of_a.options(1, {.members = {{NodeId(1), 10}}})), b(of_b.options(2, {.members = {{NodeId(2), 20}}})),
      c(of_c.options(3, {.members = {{NodeId(3), 30}}}));
  c->add_peer({a.id(), {}});
  c.knows(b);
  b.knows(c);
  b.knows(a);
  a.knows(b);
  for (Member* member : {&c, &b, &a}) (*member)->follow(NodeId(9), Term(1));
  const Incarnations all{.members = {{NodeId(1), 10}, {NodeId(2), 20}, {NodeId(3), 30}}};
  EXPECT_TRUE(eventually([&] { return of_c.known() == all; }));
}

TEST(TransportIncarnations, A_leader_draws_that_of_its_term_and_only_its_followers_take_it) {
  Stored of_a, of_b, of_c;
  Member a(of_a.options(1, {})), b(of_b.options(2, {})), c(of_c.options(3, {.members = {{NodeId(3), 30}}}));
  for (Member* follower : {&b, &c}) {
    a.knows(*follower);
    follower->knows(a);
  }
  c->follow(b.id(), Term(6));
  ASSERT_TRUE(eventually([&] { return c.stats_of(a.id()).connected; }));
  for (Member* member : {&a, &b}) (*member)->follow(a.id(), Term(7));
  ASSERT_TRUE(eventually([&] { return of_b.known().terms.contains(Term(7)); }));
  EXPECT_EQ(of_b.known().terms, of_a.known().terms);
  c->add_peer({NodeId(4), {}});
  tell_and_send(c, 4, {of_a.known(), true});
  EXPECT_TRUE(of_c.known().terms.empty());
  c->follow(a.id(), Term(7));
  EXPECT_TRUE(eventually([&] { return of_c.known().terms == of_a.known().terms; }));

  tell_and_send(b, 4, {{.members = {}, .terms = {{Term(7), of_a.known().terms[Term(7)] + 1}}}, true});
  EXPECT_TRUE(b.received().empty() && b.payloads().empty());
}

TEST(TransportIncarnations, Only_the_newest_terms_are_kept) {
  Incarnations known{.members = {{NodeId(1), 10}}};
  for (uint64_t term = 1; term <= Incarnations::kMaxTerms + 1; ++term) EXPECT_TRUE(known.add_terms({{Term(term), 1}}));
  EXPECT_EQ(known.terms.begin()->first, Term(2));
  EXPECT_FALSE(known.add_terms({{Term(1), 1}, {Term(2), 1}})) << "members would tell each other for ever";
  EXPECT_EQ(decode_incarnations(encode_incarnations(known)), known);
  known.terms[Term(1)] = 1;
  EXPECT_FALSE(decode_incarnations(encode_incarnations(known)));
}

TEST(TransportIncarnations, A_question_to_an_ignored_peer_is_refused_at_once) {
  Stored of_a, of_b;
  Member a(of_a.options(1, {.members = {{NodeId(1), 10}, {NodeId(2), 20}}})),
      b(of_b.options(2, {.members = {{NodeId(2), 21}}}));
  a.knows(b);
  b.knows(a);
  for (const auto& [member, peer] : {std::pair(&a, &b), std::pair(&b, &a)}) {
    const auto is_ignored = [member = member, id = peer->id()] { return member->stats_of(id).has_other_history; };
    ASSERT_TRUE(eventually(is_ignored));
    EXPECT_FALSE(member->stats_of(peer->id()).connected);
    EXPECT_FALSE((*member)->send_payload(peer->id(), "question"));
  }
}

TEST(TransportIncarnations, Invalid_lists_are_refused) {
  const std::string row = encode_incarnations({.members = {{NodeId(1), 10}}});
  EXPECT_TRUE(decode_told('\1' + row));
  const std::string of_member_0 = encode_incarnations({.members = {{NodeId(), 10}}});
  for (const std::string& bytes : {std::string(), '\2' + row, '\1' + row + "x", '\1' + row + row, '\1' + of_member_0})
    EXPECT_FALSE(decode_told(bytes));
}

}  // namespace
}  // namespace kv::raft
