// Strangers that connect to the peer port: their own connection is closed, and nothing else happens.
#include <gtest/gtest.h>

#include <atomic>
#include <sstream>

#include "base/random.h"
#include "raft/random_message.h"
#include "raft/transport_fixture.h"

namespace kv::raft {
namespace {

class TransportStranger : public ::testing::Test {
 protected:
  TransportStranger() : member_(Member::options(1)), friend_(2) {
    friend_.knows(member_);
    EXPECT_TRUE(friend_.wait_connected(member_.id()));
  }
  ~TransportStranger() override {
    // Whatever the stranger did, the friend's stream is intact and no message was invented.
    friend_->send({heartbeat(friend_.id(), member_.id(), 4711)});
    EXPECT_TRUE(member_.wait_received(1 + expected_));
    EXPECT_EQ(member_.received().back(), heartbeat(friend_.id(), member_.id(), 4711));
    EXPECT_EQ(member_.received().size(), 1 + expected_);
    EXPECT_EQ(friend_.unreachable_calls(), 0u);
  }

  // The frame of a message from member 5 to this one.
  std::string frame(const Message& message, uint64_t number) {
    Gather gather;
    append_message_frame(message, number, gather);
    std::vector<Gather::Piece> pieces;
    gather.pieces(pieces);
    std::string bytes;
    for (const auto& piece : pieces) bytes.append(piece.data, piece.size);
    return bytes;
  }
  Message message(uint64_t round) { return heartbeat(NodeId(5), member_.id(), round); }

  Member member_;
  Member friend_;
  size_t expected_ = 0;
};

TEST_F(TransportStranger, Random_bytes_are_closed) {
  Random random(1);
  for (int i = 0; i < 50; ++i) {
    Stranger stranger(member_.port());
    stranger.say("\x80" + random_bytes(random, 3000));
    EXPECT_TRUE(stranger.is_closed_by_peer());
  }
}

TEST_F(TransportStranger, Http_and_tls_and_grpc_are_closed) {
  for (const char* opening : {"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
                              "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"}) {
    Stranger stranger(member_.port());
    stranger.say(opening);
    EXPECT_TRUE(stranger.is_closed_by_peer()) << opening;
  }
}

TEST(TransportHttp, A_get_is_answered_and_closed_however_it_is_cut) {
  Transport::Options options = Member::options(1);
  options.answer_http = [](std::string_view path) { return "HTTP/1.1 200 OK\r\n\r\n" + std::string(path); };
  Member member(options);
  const std::string request = "GET /members?x=1 HTTP/1.1\r\nHost: x\r\n\r\n";
  for (const size_t cut : {size_t{1}, size_t{3}, size_t{4}, request.size() - 1, request.size()}) {
    Stranger stranger(member.port());
    stranger.say(request.substr(0, cut));
    stranger.say(request.substr(cut));
    EXPECT_EQ(stranger.hear(1 << 16), "HTTP/1.1 200 OK\r\n\r\n/members");
  }
  Stranger endless(member.port());
  endless.say("GET /" + std::string(4 * kMaxHelloBytes, 'x'));
  EXPECT_EQ(endless.hear(1 << 16), "");
  Stranger post(member.port());
  post.say("POST /members HTTP/1.1\r\n\r\n");
  EXPECT_EQ(post.hear(1 << 16), "");
}

TEST(TransportRemoved, A_member_is_told_who_says_that_it_was_removed) {
  std::atomic<uint64_t> told_by{0};
  Transport::Options options = Member::options(3);
  options.on_removed = [&](NodeId by) { told_by = by.value(); };
  Member removed(options);
  Member stays(1);
  stays.knows(removed);
  removed.knows(stays);
  ASSERT_TRUE(removed.wait_connected(stays.id()));
  EXPECT_EQ(told_by, 0u);
  stays->remove_peer(removed.id());
  EXPECT_TRUE(eventually([&] { return told_by == 1; }));
}

TEST_F(TransportStranger, A_stranger_that_leaves_at_once_is_nothing) {
  for (int i = 0; i < 100; ++i) Stranger(member_.port()).say(i % 2 == 0 ? "" : "KVD");
}

TEST_F(TransportStranger, Answers_say_what_is_wrong_with_a_hello) {
  const auto answer = [this](const Hello& hello) {
    Stranger stranger(member_.port());
    const auto reply = stranger.greet(hello);
    EXPECT_TRUE(reply.has_value());
    EXPECT_TRUE(stranger.is_closed_by_peer());
    EXPECT_EQ(reply->cluster_id, kCluster);
    EXPECT_EQ(reply->sender, member_.id());
    return reply->welcome;
  };
  Hello good;
  good.cluster_id = kCluster;
  good.sender = NodeId(5);
  good.receiver = member_.id();
  Hello hello = good;
  hello.cluster_id = 1;
  EXPECT_EQ(answer(hello), Welcome::kWrongCluster);
  hello = good;
  hello.receiver = NodeId(9);
  EXPECT_EQ(answer(hello), Welcome::kWrongReceiver);
  hello = good;
  hello.oldest_protocol = hello.newest_protocol = kNewestProtocol + 1;
  EXPECT_EQ(answer(hello), Welcome::kWrongProtocol);
  hello = good;
  hello.sender = friend_.id();
  hello.instance = 123;
  EXPECT_EQ(answer(hello), Welcome::kDuplicateSender);
  hello = good;
  hello.sender = NodeId(0);
  EXPECT_EQ(answer(hello), Welcome::kDuplicateSender);
}

TEST_F(TransportStranger, A_peer_that_is_refused_again_and_again_is_logged_once) {
  Hello hello;
  hello.cluster_id = kCluster + 1;
  hello.receiver = member_.id();
  ::testing::internal::CaptureStderr();
  for (uint64_t i = 0; i < 30; ++i) {
    hello.sender = NodeId(i < 29 ? 5 : 6);
    EXPECT_TRUE(Stranger(member_.port()).greet(hello));
  }
  std::istringstream log(::testing::internal::GetCapturedStderr());
  std::vector<std::string> lines;
  for (std::string line; std::getline(log, line);)
    if (line.find("refused") != line.npos) lines.push_back(line);
  ASSERT_EQ(lines.size(), 2u) << log.str();
  EXPECT_NE(lines[0].find("--initial-cluster-token"), std::string::npos) << lines[0];
  EXPECT_NE(lines[1].find(" peer=6 "), std::string::npos) << lines[1];
  EXPECT_TRUE(lines[1].ends_with(" suppressed=28")) << lines[1];
}

TEST_F(TransportStranger, Half_a_frame_then_the_end_delivers_nothing) {
  const std::string bytes = frame(message(1), 0);
  for (size_t n = 0; n < bytes.size(); n += 7) {
    Stranger stranger(member_.port());
    ASSERT_TRUE(stranger.greet(NodeId(5), member_.id()));
    stranger.say(std::string_view(bytes).substr(0, n));
  }
}

TEST_F(TransportStranger, What_came_whole_before_the_damage_is_delivered_and_the_rest_is_not) {
  Stranger stranger(member_.port());
  ASSERT_TRUE(stranger.greet(NodeId(5), member_.id()));
  std::string damaged = frame(message(2), 1);
  damaged.back() = static_cast<char>(damaged.back() ^ 1);
  stranger.say(frame(message(1), 0) + damaged + frame(message(3), 2));
  EXPECT_TRUE(stranger.is_closed_by_peer());
  ASSERT_TRUE(member_.wait_received(1));
  EXPECT_EQ(member_.received()[0], message(1));
  expected_ = 1;
}

TEST_F(TransportStranger, Bad_frames_are_closed) {
  Message foreign = message(1);
  foreign.from = NodeId(6);
  Message lost = message(1);
  lost.to = NodeId(6);
  const std::string oversize("\xff\xff\xff\xff\x01\0\0\0", 8);
  const std::string no_kind("\x08\0\0\0\x09\0\0\0", 8);
  const std::string reserved("\x08\0\0\0\x01\x01\0\0", 8);
  for (const std::string& bytes : {
           oversize, no_kind, reserved, frame(foreign, 0), frame(lost, 0),
           frame(message(1), 1),                    // not the first of the stream
           small_frame(FrameKind::kPong, 1, 0),     // not requested
           small_frame(FrameKind::kMessage, 1, 0),  // eight bytes that are not a valid message
       }) {
    Stranger stranger(member_.port());
    ASSERT_TRUE(stranger.greet(NodeId(5), member_.id()));
    stranger.say(bytes);
    EXPECT_TRUE(stranger.is_closed_by_peer());
  }
}

TEST_F(TransportStranger, A_claimed_length_takes_no_memory) {
  // Headers that announce 64 MiB each: buffers grow only with received bytes, so this is cheap.
  std::vector<std::unique_ptr<Stranger>> strangers;
  for (uint64_t i = 0; i < 32; ++i) {
    strangers.push_back(std::make_unique<Stranger>(member_.port()));
    ASSERT_TRUE(strangers.back()->greet(NodeId(100 + i), member_.id()));
    strangers.back()->say(std::string("\0\0\0\x04\x01\0\0\0", 8) + std::string(100, 'x'));
  }
}

TEST_F(TransportStranger, Frames_cut_anywhere_by_the_network_are_put_together) {
  Stranger stranger(member_.port());
  ASSERT_TRUE(stranger.greet(NodeId(5), member_.id()));
  std::string bytes;
  for (uint64_t i = 0; i < 4; ++i) bytes += frame(message(i), i);
  for (const char c : bytes) ASSERT_TRUE(stranger.say(std::string_view(&c, 1)));
  ASSERT_TRUE(member_.wait_received(4));
  for (uint64_t i = 0; i < 4; ++i) EXPECT_EQ(member_.received()[i], message(i));
  expected_ = 4;
}

TEST_F(TransportStranger, The_same_process_that_reconnects_replaces_its_older_stream) {
  Stranger older(member_.port());
  ASSERT_EQ(older.greet(NodeId(5), member_.id(), 77)->welcome, Welcome::kAccepted);
  Stranger newer(member_.port());
  ASSERT_EQ(newer.greet(NodeId(5), member_.id(), 77)->welcome, Welcome::kAccepted);
  EXPECT_TRUE(older.is_closed_by_peer());
  newer.say(frame(message(1), 0));
  EXPECT_TRUE(member_.wait_received(1));
  expected_ = 1;
}

TEST_F(TransportStranger, Unknown_members_are_heard_up_to_a_limit) {
  std::vector<std::unique_ptr<Stranger>> strangers;
  size_t accepted = 0;
  for (uint64_t i = 0; i < 100; ++i) {
    strangers.push_back(std::make_unique<Stranger>(member_.port()));
    const auto reply = strangers.back()->greet(NodeId(100 + i), member_.id());
    ASSERT_TRUE(reply);
    if (reply->welcome == Welcome::kAccepted) ++accepted;
  }
  EXPECT_EQ(accepted, 63u) << "64 less the friend, whom the member knows by its hello only";
}

TEST(TransportStrangers, Unfinished_frames_of_unknown_members_have_one_bound_for_all) {
  auto options = Member::options(1);
  options.max_frame_bytes = 1 << 20;
  Member member(options);
  std::vector<std::unique_ptr<Stranger>> strangers;
  const std::string most_of_a_frame = std::string("\0\0\x0f\0\x01\0\0\0", 8) + std::string(900 << 10, 'x');
  for (uint64_t i = 0; i < 12; ++i) {
    strangers.push_back(std::make_unique<Stranger>(member.port()));
    ASSERT_TRUE(strangers.back()->greet(NodeId(100 + i), member.id()));
    strangers.back()->say(most_of_a_frame);
  }
  const auto open = [&] {
    return std::count_if(strangers.begin(), strangers.end(),
                         [](const auto& stranger) { return stranger->is_open_now(); });
  };
  EXPECT_TRUE(eventually([&] { return open() <= 4; })) << open();
  // Messages of a member that is known only by its hello are delivered too.
  Member peer(2);
  peer.knows(member);
  EXPECT_TRUE(peer.wait_connected(member.id()));
  peer->send({heartbeat(peer.id(), member.id(), 1)});
  EXPECT_TRUE(member.wait_received(1));
}

TEST(TransportStrangers, An_outsider_of_a_lone_member_is_heard_only_once_it_is_listed) {
  auto options = Member::options(1);
  options.lists_all_members = [] { return true; };
  Member member(options);
  Stranger outsider(member.port());
  ASSERT_TRUE(outsider.greet(NodeId(5), member.id()));
  outsider.say(payload_frame("dropped", 0) + small_frame(FrameKind::kPing, 7, 1));
  const std::string pong = small_frame(FrameKind::kPong, 7, 0);
  ASSERT_EQ(outsider.hear(pong.size()), pong);
  EXPECT_TRUE(member.payloads().empty());
  outsider.say(payload_frame(std::string(1 << 20, 'x'), 2));
  EXPECT_TRUE(outsider.is_closed_by_peer());

  Member added(2);
  member.knows(added);
  added.knows(member);
  EXPECT_TRUE(added.wait_connected(member.id()));
  added->send({append_of(added.id(), member.id(), Index(1), 1 << 20)});
  EXPECT_TRUE(member.wait_received(1));
}

TEST(TransportStrangers, Slow_hellos_run_into_the_timeout) {
  auto options = Member::options(1);
  options.hello_timeout_ms = 100;
  Member member(options);
  Stranger silent(member.port());
  Stranger slow(member.port());
  Hello hello;
  hello.cluster_id = kCluster;
  hello.sender = NodeId(5);
  hello.receiver = member.id();
  const std::string bytes = encode(hello);
  // A byte every 20 ms: the whole hello would take more than a second.
  size_t said = 0;
  const bool closed = eventually([&] {
    ::poll(nullptr, 0, 20);
    return said == bytes.size() || !slow.say(std::string_view(bytes).substr(said++, 1));
  });
  EXPECT_TRUE(closed);
  EXPECT_LT(said, bytes.size());
  EXPECT_TRUE(silent.is_closed_by_peer());
}

TEST(TransportStrangers, The_oldest_of_too_many_strangers_goes_and_a_member_gets_in) {
  auto options = Member::options(1);
  options.max_strangers = 4;
  Member member(options);
  std::vector<std::unique_ptr<Stranger>> strangers;
  for (int i = 0; i < 12; ++i) strangers.push_back(std::make_unique<Stranger>(member.port()));
  for (size_t i = 0; i < 8; ++i) EXPECT_TRUE(strangers[i]->is_closed_by_peer()) << i;
  Member peer(2);
  peer.knows(member);
  EXPECT_TRUE(peer.wait_connected(member.id()));
  EXPECT_TRUE(strangers.back()->is_open_now());
}

TEST(TransportStrangers, One_host_with_many_connections_keeps_no_other_out) {
  auto options = Member::options(1);
  options.max_strangers = 4;
  Member member(options);
  constexpr uint32_t kOther = INADDR_LOOPBACK + 1;
  Stranger slow(member.port(), kOther);
  std::vector<std::unique_ptr<Stranger>> flood;
  for (int i = 0; i < 12; ++i) flood.push_back(std::make_unique<Stranger>(member.port()));
  for (size_t i = 0; i < 9; ++i) EXPECT_TRUE(flood[i]->is_closed_by_peer()) << i;
  EXPECT_EQ(slow.greet(NodeId(5), member.id(), 1)->welcome, Welcome::kAccepted);
}

TEST(TransportStrangers, A_silent_member_is_closed_after_the_idle_timeout_and_a_second_process_may_follow) {
  auto options = Member::options(1);
  options.idle_timeout_ms = 200;
  Member member(options);
  Stranger first(member.port());
  ASSERT_EQ(first.greet(NodeId(5), member.id(), 1)->welcome, Welcome::kAccepted);
  EXPECT_TRUE(first.is_closed_by_peer());
  Stranger second(member.port());
  EXPECT_EQ(second.greet(NodeId(5), member.id(), 2)->welcome, Welcome::kAccepted);
}

TEST(TransportStrangers, A_slow_frame_is_reported_and_its_bytes_count_once) {
  std::atomic<int> reports = 0;
  auto options = Member::options(1);
  options.receiving_interval_ms = 1;
  options.on_receiving = [&](NodeId from) { reports += from == NodeId(5); };
  Member member(options);
  Stranger slow(member.port());
  ASSERT_EQ(slow.greet(NodeId(5), member.id())->welcome, Welcome::kAccepted);
  const std::string frame = payload_frame(std::string(100'000, 'p'), 0);
  size_t sent = 0;
  ASSERT_TRUE(eventually([&] { return slow.say(frame.substr(sent++, 1)) && reports >= 3; }));
  slow.say(frame.substr(sent));
  ASSERT_TRUE(eventually([&] { return member.stats_of(NodeId(5)).received_bytes >= frame.size(); }));
  EXPECT_EQ(member.stats_of(NodeId(5)).received_bytes, frame.size());
}

// A server that is not kvd, and one that lies: the dialling side checks too.
class FalseServer {
 public:
  FalseServer() : listener_(::socket(AF_INET, SOCK_STREAM, 0)) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    EXPECT_EQ(::bind(listener_, reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
    EXPECT_EQ(::listen(listener_, 8), 0);
    socklen_t size = sizeof address;
    ::getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size);
    port_ = ntohs(address.sin_port);
  }
  ~FalseServer() { ::close(listener_); }
  // Takes one connection, reads the hello, answers, and waits for the other side to close.
  bool serve(const std::string& answer) {
    const int fd = ::accept(listener_, nullptr, nullptr);
    char buffer[4096];
    EXPECT_GT(::recv(fd, buffer, sizeof buffer, 0), 0);
    EXPECT_EQ(::send(fd, answer.data(), answer.size(), MSG_NOSIGNAL), static_cast<ssize_t>(answer.size()));
    pollfd waiting{fd, POLLIN, 0};
    bool closed = false;
    while (!closed && ::poll(&waiting, 1, 20000) > 0) closed = ::recv(fd, buffer, sizeof buffer, 0) <= 0;
    ::close(fd);
    return closed;
  }
  std::string url() const { return "http://127.0.0.1:" + std::to_string(port_); }

 private:
  int listener_;
  uint16_t port_ = 0;
};

// `member` has four places for strangers.
void expect_localhost_to_outlast_a_flood(Member& member) {
  Stranger slow(member.port());
  std::vector<std::unique_ptr<Stranger>> flood;
  for (uint32_t network = 1; network <= 12; ++network)
    flood.push_back(std::make_unique<Stranger>(member.port(), INADDR_LOOPBACK + (network << 8)));
  for (size_t i = 0; i < 8; ++i) EXPECT_TRUE(flood[i]->is_closed_by_peer()) << i;
  const auto reply = slow.greet(NodeId(2), member.id(), 1);
  ASSERT_TRUE(reply);
  EXPECT_EQ(reply->welcome, Welcome::kAccepted);
}

TEST(TransportStrangers, The_host_of_a_member_keeps_its_place_before_its_first_hello) {
  FalseServer server;
  auto options = Member::options(1);
  options.max_strangers = 4;
  Member member(options);
  member->add_peer({NodeId(2), {server.url()}});
  ASSERT_TRUE(server.serve("this is no answer to a hello, but the host was reached"));
  expect_localhost_to_outlast_a_flood(member);
}

TEST(TransportStrangers, So_does_the_host_that_a_joining_member_expects) {
  auto options = Member::options(1);
  options.max_strangers = 4;
  options.expected_urls = {"http://127.0.0.1:1"};
  Member member(options);
  expect_localhost_to_outlast_a_flood(member);
}

TEST(TransportStrangers, The_host_of_a_member_that_was_listed_only_after_its_hello_is_remembered) {
  Member member(1);
  Stranger early(member.port());
  ASSERT_TRUE(early.greet(NodeId(2), member.id(), 1));
  EXPECT_TRUE(member->origins().empty());
  member->add_peer({NodeId(2), {}});
  ASSERT_TRUE(eventually([&] { return member->origins().contains(NodeId(2)); }));
  EXPECT_TRUE(member->origins().at(NodeId(2)).is_localhost());
  member->remove_peer(NodeId(2));
  EXPECT_TRUE(eventually([&] { return member->origins().empty(); }));
}

TEST(TransportStrangers, The_dialling_side_checks_the_answer_too) {
  FalseServer server;
  Member member(1);
  member->add_peer({NodeId(2), {server.url()}});
  const HelloReply good{1, Welcome::kAccepted, kCluster, NodeId(2)};
  HelloReply other_cluster = good, other_member = good, other_protocol = good;
  other_cluster.cluster_id = 1;
  other_member.sender = NodeId(3);
  other_protocol.protocol = kNewestProtocol + 1;
  const std::string http = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";
  for (const std::string& answer : {http, encode(other_cluster), encode(other_member), encode(other_protocol)}) {
    EXPECT_TRUE(server.serve(answer));
    EXPECT_FALSE(member.stats_of(NodeId(2)).connected);
  }
  // A valid answer, then bytes that were not requested.
  EXPECT_TRUE(server.serve(encode(good) + small_frame(FrameKind::kPong, 1, 5)));
  EXPECT_TRUE(server.serve(encode(good) + "something else than a pong, and more than a frame of it"));
}

}  // namespace
}  // namespace kv::raft
