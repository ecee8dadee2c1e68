// Attacks on HTTP/2 servers. Each is limited, none causes a crash, and other clients are served meanwhile.
#include <gtest/gtest.h>

#include <future>
#include <string>
#include <thread>

#include "api/net/io/left_behind.h"
#include "api/net/io/parse_thread.h"
#include "api/net/wire/frame_scanner.h"
#include "api/net_fixture.h"

namespace kv::test {
namespace {

constexpr uint32_t kEnhanceYourCalm = 11;

class Http2AbuseTest : public NetTest {
 protected:
  // Reads until GOAWAY; its error code, or -1. Then the connection must end.
  int goaway(RawHttp2& client, std::string* why = nullptr) {
    const auto frame = client.next_of(kGoAway);
    if (!frame) return -1;
    if (why != nullptr) *why = debug_data(*frame);
    EXPECT_TRUE(client.peer().closes());
    return static_cast<int>(error_code(*frame));
  }
  void expect_others_are_served() {
    RawHttp2 other(port());
    EXPECT_EQ(other.call(1, kEmptyCall, grpc_frame("")).grpc_status(), 0);
    EXPECT_EQ(other.call(3, kUnaryCall, simple_request(10)).grpc_status(), 0);
  }
};

TEST_F(Http2AbuseTest, Rapid_resets_end_the_connection) {  // CVE-2023-44487
  options_.max_resets_per_second = 100;
  start();
  RawHttp2 client(port());
  std::string flood;
  for (uint32_t id = 1; id < 2000; id += 2) {
    flood += encode_frame(
        {.type = kHeaders, .flags = kEndHeaders, .stream = id, .payload = encode_fields(grpc_fields(kHold))});
    flood += encode_frame({.type = kRstStream, .stream = id, .payload = big_endian_32(8)});
  }
  client.peer().send(flood);
  std::string why;
  EXPECT_EQ(goaway(client, &why), static_cast<int>(kEnhanceYourCalm));
  EXPECT_EQ(why, "too_many_resets");
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, A_call_that_is_cancelled_before_it_is_sent_ends_no_other) {
  start();
  RawHttp2 client(port());
  EXPECT_EQ(client.call(1, kEmptyCall, grpc_frame("")).grpc_status(), 0);
  client.reset(3);
  EXPECT_EQ(client.call(5, kEmptyCall, grpc_frame("")).grpc_status(), 0);
}

TEST(LeftBehind, What_others_have_left_refuses_no_health_check_and_no_priority_client) {
  const auto left = std::make_shared<api::LeftBehind>(1 << 20, 1000);
  const auto of_others = left->add({1, 1}, 2 << 20), own = left->add({2, 1}, 10);
  EXPECT_TRUE(left->refuses({2, 1}, ClientRecord{}, 10));
  EXPECT_FALSE(left->refuses({2, 1}, ClientRecord{.has_priority = true}, 10));
  EXPECT_FALSE(left->refuses({2, 1}, ClientRecord{.probes = true}, 10));
  EXPECT_TRUE(left->refuses({1, 1}, ClientRecord{.probes = true}, 10));
}

TEST(LeftBehind, Refuses_the_host_then_its_network_then_all_strangers) {
  constexpr size_t kBudget = 64 << 20, kLarge = 100'000;
  const auto left = std::make_shared<api::LeftBehind>(kBudget, 1000);
  const Origin guilty{.network = 1, .host = 5}, neighbour{.network = 1, .host = 6}, other{.network = 2, .host = 5};
  const ClientRecord stranger, user{.user = 1};
  const auto refused = [&] {
    return std::array{left->refuses(guilty, stranger, kLarge), left->refuses(neighbour, stranger, kLarge),
                      left->refuses(other, stranger, kLarge), left->refuses(other, user, kLarge)};
  };
  std::vector<std::shared_ptr<void>> calls = {left->add(guilty, kBudget / 4)};
  EXPECT_EQ(refused(), (std::array{true, false, false, false}));
  EXPECT_FALSE(left->refuses(guilty, stranger, 1000));
  calls.push_back(left->add(guilty, kBudget / 2));
  EXPECT_EQ(refused(), (std::array{true, true, false, false}));
  EXPECT_TRUE(left->refuses(guilty, user, 1));
  calls.push_back(left->add(guilty, kBudget / 2));
  EXPECT_EQ(refused(), (std::array{true, true, true, false}));
  EXPECT_FALSE(left->refuses(neighbour, stranger, 1));
  calls.push_back(left->add(neighbour, 1));
  EXPECT_TRUE(left->refuses(neighbour, stranger, 1)) << "many hosts could each leave a little more";
  calls.clear();
  EXPECT_EQ(refused(), (std::array{false, false, false, false}));
}

TEST(ParseThread, A_user_waits_for_one_request_of_strangers_however_many_connections_they_have) {
  api::ParseThread parser;
  std::promise<void> filled, over;
  std::string order;
  const auto slow = [&order](char who) {
    return [&order, who] {
      order += who;
      std::this_thread::sleep_for(std::chrono::milliseconds(2));  // longer than a turn
    };
  };
  std::promise<void> began;
  ASSERT_TRUE(parser.push({.connection = 1, .origin = {}}, [&] {
    began.set_value();
    filled.get_future().wait();
  }));
  began.get_future().wait();
  for (uint64_t connection = 2; connection < 6; ++connection) ASSERT_TRUE(parser.push({connection, {}}, slow('s')));
  ASSERT_TRUE(parser.push({.connection = 6, .origin = {.network = 1}}, slow('n')));
  for (int i = 0; i < 2; ++i) ASSERT_TRUE(parser.push({7, {}, /*user=*/1}, slow('u')));
  const auto held = std::make_shared<int>();
  parser.drop(9, parser.push({9, {}}, [held, work = slow('d')] { work(); }));
  EXPECT_EQ(held.use_count(), 1) << "dropped work is destroyed at once";
  ASSERT_TRUE(parser.push({8, {}}, [&] { over.set_value(); }));
  filled.set_value();
  over.get_future().wait();
  EXPECT_EQ(order, "usunsss");
}

TEST(ParseThread, Costly_work_of_many_networks_lets_other_work_pass) {
  api::ParseThread parser;
  std::promise<void> filled, over;
  std::string order;
  ASSERT_TRUE(parser.push({1, {}, 0, /*is_costly=*/true}, [&] { filled.get_future().wait(); }));
  for (uint64_t network = 2; network < 6; ++network)
    ASSERT_TRUE(parser.push({network, {.network = network}, 0, /*is_costly=*/true}, [&] { order += 'c'; }));
  parser.drop(2, parser.push({2, {.network = 2}, 0, /*is_costly=*/true}, [&] { order += 'd'; }));
  ASSERT_TRUE(parser.push({6, {.network = 6}, 0, /*is_costly=*/true}, [&] { over.set_value(); }));
  ASSERT_TRUE(parser.push({5, {.network = 5}}, [&] { order += 's'; }));
  filled.set_value();
  over.get_future().wait();
  EXPECT_EQ(order, "scccc");
}

TEST(FrameScanner, Only_these_frames_are_taken_out_however_the_bytes_are_cut) {
  const auto reset = [](uint32_t id) {
    return encode_frame({.type = kRstStream, .stream = id, .payload = big_endian_32(8)});
  };
  const std::string begin = std::string(24, 'p') + reset(1) + encode_frame({.type = kHeaders, .stream = 3});
  const std::string middle = encode_frame({.type = kData, .stream = 3, .payload = reset(5)}) + reset(3) + reset(4);
  const std::string all = begin + reset(5) + middle + reset(7) + reset(9) + reset(1);
  for (size_t piece = 1; piece <= all.size(); ++piece) {
    api::FrameScanner filter;
    std::string passed;
    size_t resets = 0;
    for (size_t at = 0; at < all.size(); at += piece)
      resets +=
          filter.filter(std::string_view(all).substr(at, piece), [&](std::string_view bytes) { passed += bytes; });
    EXPECT_EQ(passed, begin + middle + reset(1)) << piece;
    EXPECT_EQ(resets, 3U) << piece;
  }
}

TEST(FrameScanner, A_head_is_unfinished_until_its_last_byte) {
  api::FrameScanner scanner;
  const auto after = [&](std::string_view bytes) {
    scanner.filter(bytes, [](std::string_view) {});
    return scanner.unfinished_head();
  };
  const auto whole = [](uint8_t type) {
    return encode_frame({.type = type, .flags = kEndHeaders, .stream = 1, .payload = "ab"});
  };
  EXPECT_EQ(after(std::string(24, 'p') + whole(kHeaders)), 0U);
  EXPECT_EQ(after(encode_frame({.type = kHeaders, .stream = 1})), 2U);
  EXPECT_EQ(after(whole(kContinuation).substr(0, 10)), 2U);
  EXPECT_EQ(after("b" + whole(kHeaders).substr(0, 10)), 3U);
  EXPECT_EQ(after("b" + whole(kData).substr(0, 10)), 0U);
}

TEST_F(Http2AbuseTest, Resets_that_the_client_provokes_end_the_connection) {  // CVE-2025-8671
  options_.max_resets_per_second = 100;
  start();
  RawHttp2 client(port());
  std::string flood;
  for (uint32_t id = 1; id < 2000; id += 2) {
    flood += encode_frame(
        {.type = kHeaders, .flags = kEndHeaders, .stream = id, .payload = encode_fields(grpc_fields(kHold))});
    flood += encode_frame({.type = kWindowUpdate, .stream = id, .payload = big_endian_32(0x7fffffff)});  // too much
  }
  client.peer().send(flood);
  EXPECT_EQ(goaway(client), static_cast<int>(kEnhanceYourCalm));
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, Malformed_requests_without_end_end_the_connection) {
  options_.max_resets_per_second = 100;
  start();
  RawHttp2 client(port());
  std::string flood;
  for (uint32_t id = 1; id < 2000; id += 2) {
    flood +=
        encode_frame({.type = kHeaders, .flags = kEndHeaders, .stream = id, .payload = encode_fields({{"A", "b"}})});
  }
  client.peer().send(flood);
  EXPECT_EQ(goaway(client), static_cast<int>(kEnhanceYourCalm));
  expect_others_are_served();
}

// The answer was produced, but its client does not want it.
TEST_F(Http2AbuseTest, Resets_of_answers_that_were_not_taken_end_the_connection) {
  options_.max_resets_per_second = 100;
  start();
  RawHttp2 client(port());
  std::string flood;
  const Fields get{{":method", "GET"}, {":scheme", "http"}, {":authority", "h"}, {":path", "/version"}};
  for (uint32_t id = 1; id < 2000; id += 2) {
    flood += encode_frame(
        {.type = kHeaders, .flags = kEndHeaders | kEndStream, .stream = id, .payload = encode_fields(get)});
    flood += encode_frame({.type = kRstStream, .stream = id, .payload = big_endian_32(8)});
  }
  client.peer().send(flood);
  EXPECT_EQ(goaway(client), static_cast<int>(kEnhanceYourCalm));
  expect_others_are_served();
}

// It would keep the metadata of thousands of calls for a client that reads nothing.
TEST_F(Http2AbuseTest, Work_that_waits_for_room_ends_with_its_stream) {
  options_.max_queued_bytes = 100'000;
  start();
  RawHttp2 client(port(), setting(4, 0));  // reads no answer
  client.send_headers(1, grpc_fields(kHoldRead), kEndHeaders);
  client.send_data(1, simple_request(0), kEndStream);
  const HeldCall held = take_held();
  for (const uint32_t stream : {3U, 5U}) {
    client.send_headers(stream, grpc_fields(kUnaryCall), kEndHeaders);
    client.send_data(stream, simple_request(150'000), kEndStream);
  }
  ASSERT_TRUE(eventually([&] { return server_->memory_bytes() > 300'000; }));
  auto work = std::make_shared<int>();
  const std::weak_ptr<int> waits = work;
  held.call->post([work = std::move(work)] {});
  client.send_ping();  // is answered after the posted work was looked at
  while (client.next_of(kPing)->flags != kAck) {
  }
  EXPECT_FALSE(waits.expired()) << "there was room";
  client.reset(1);
  EXPECT_TRUE(eventually([&] { return waits.expired(); }));
}

TEST_F(Http2AbuseTest, Resets_of_answered_streams_are_no_abuse) {
  options_.max_resets_per_second = 10;
  start();
  RawHttp2 client(port());
  for (uint32_t id = 1; id < 100; id += 2) {
    EXPECT_EQ(client.call(id, kEmptyCall, grpc_frame("")).grpc_status(), 0);
    client.reset(id);
  }
  EXPECT_EQ(client.call(101, kEmptyCall, grpc_frame("")).grpc_status(), 0);
}

TEST_F(Http2AbuseTest, A_flood_of_settings_ends_the_connection) {
  options_.max_control_frames_per_second = 100;
  start();
  RawHttp2 client(port());
  std::string flood;
  for (int i = 0; i < 2000; ++i) flood += encode_frame({.type = kSettings, .payload = setting(4, 65535)});
  client.peer().send(flood);
  EXPECT_EQ(goaway(client), static_cast<int>(kEnhanceYourCalm));
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, A_flood_of_priorities_ends_the_connection) {
  options_.max_control_frames_per_second = 100;
  start();
  RawHttp2 client(port());
  std::string flood;
  const std::string priority("\0\0\0\3\1", 5);
  for (int i = 0; i < 2000; ++i) flood += encode_frame({.type = kPriority, .stream = 1, .payload = priority});
  client.peer().send(flood);
  EXPECT_EQ(goaway(client), static_cast<int>(kEnhanceYourCalm));
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, A_flood_of_empty_data_frames_ends_the_connection) {
  options_.max_control_frames_per_second = 100;
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields(kHold), kEndHeaders);
  std::string flood;
  for (int i = 0; i < 2000; ++i) flood += encode_frame({.type = kData, .stream = 1});
  client.peer().send(flood);
  EXPECT_EQ(goaway(client), static_cast<int>(kEnhanceYourCalm));
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, Pings_too_often_are_told_so_as_grpc_clients_understand_it) {
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields(kHold), kEndHeaders);
  client.send_data(1, simple_request(0), kEndStream);
  const HeldCall held = take_held();
  for (int i = 0; i < 4; ++i) client.send_ping();
  std::string why;
  EXPECT_EQ(goaway(client, &why), static_cast<int>(kEnhanceYourCalm));
  EXPECT_EQ(why, "too_many_pings");
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, A_ping_after_each_answer_is_no_abuse) {
  options_.max_control_frames_per_second = 5;
  start();
  RawHttp2 client(port());
  for (uint32_t id = 1; id < 100; id += 2) {
    EXPECT_EQ(client.call(id, kEmptyCall, grpc_frame("")).grpc_status(), 0);
    client.send_ping();
  }
  EXPECT_EQ(client.call(101, kEmptyCall, grpc_frame("")).grpc_status(), 0);
}

TEST_F(Http2AbuseTest, Pings_as_often_as_allowed_are_no_abuse) {
  options_.keepalive_min_time_ms = 1;
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields(kHold), kEndHeaders);
  client.send_data(1, simple_request(0), kEndStream);
  const HeldCall held = take_held();
  for (int i = 0; i < 10; ++i) {
    client.send_ping();
    ASSERT_TRUE(client.next_of(kPing).has_value()) << i;
    client.peer().receive(20);  // nothing arrives; this only waits
  }
  EXPECT_EQ(client.call(3, kEmptyCall, grpc_frame("")).grpc_status(), 0);
}

TEST_F(Http2AbuseTest, Continuations_without_end_are_cut_off) {
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields(kEmptyCall), 0);
  for (int i = 0; i < 10000; ++i) {
    if (!client.send({.type = kContinuation, .stream = 1, .payload = encode_fields({{"a", "b"}})})) break;
  }
  EXPECT_TRUE(client.peer().closes());
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, A_head_above_the_limit_is_refused_and_the_connection_lives) {
  options_.max_header_bytes = 8 << 10;
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields(kEmptyCall, {{"x", std::string(9000, 'x')}}), kEndHeaders);
  client.send_data(1, grpc_frame(""), kEndStream);
  EXPECT_EQ(client.read_reply(1).grpc_status(), 8);
  Fields plain{{":method", "GET"}, {":scheme", "http"}, {":path", "/version"}, {"x", std::string(9000, 'x')}};
  client.send_headers(3, plain, kEndHeaders | kEndStream);
  EXPECT_EQ(client.read_reply(3).header(":status"), "431");
  EXPECT_EQ(client.call(5, kEmptyCall, grpc_frame("")).grpc_status(), 0);
}

TEST_F(Http2AbuseTest, A_header_bomb_ends_the_connection) {
  start();
  RawHttp2 client(port());
  // One field of 4,000 bytes goes into the table; each further byte of the block repeats it: 16 KiB on the wire expand
  // to 60 MiB of headers.
  std::string block = encode_fields({{":method", "POST"}, {":scheme", "http"}, {":path", kEmptyCall}});
  block += '\x40';  // literal, indexed
  block += encode_fields({{"x", std::string(4000, 'x')}}).substr(1);
  block += std::string(16000 - block.size(), '\xbe');  // the table's first entry
  client.send({.type = kHeaders, .flags = kEndHeaders, .stream = 1, .payload = block});
  std::string why;
  EXPECT_EQ(goaway(client, &why), static_cast<int>(kEnhanceYourCalm));
  EXPECT_EQ(why, "header_bomb");
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, Headers_that_do_not_end_are_cut_off) {
  options_.header_timeout_ms = 50;
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields(kEmptyCall), 0);
  EXPECT_EQ(goaway(client), static_cast<int>(kEnhanceYourCalm));
}

TEST_F(Http2AbuseTest, So_are_those_of_a_stream_that_was_refused) {
  options_.header_timeout_ms = 50;
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields("/no.Such/Call"), kEndHeaders);
  ASSERT_TRUE(client.next_of(kRstStream));
  client.send_headers(1, grpc_fields(kEmptyCall), 0);
  std::string why;
  EXPECT_EQ(goaway(client, &why), static_cast<int>(kEnhanceYourCalm));
  EXPECT_EQ(why, "slow_headers");
}

TEST_F(Http2AbuseTest, A_writer_that_ignores_its_queue_loses_a_peer_that_never_reads) {
  options_.max_queued_bytes = 4 << 20;
  start();
  RawHttp2 client(port(), setting(4, 0), 4096);
  client.send_headers(1, grpc_fields(kStream), kEndHeaders);
  const auto open = stream(0);
  for (int written = 0; open->stream->write(stream_response(100000)); ++written) ASSERT_LT(written, 10000);
  EXPECT_TRUE(eventually([&] { return open->cancelled && server_->connections() == 0; }));
}

TEST_F(Http2AbuseTest, Requests_that_never_end_are_refused_when_they_hold_too_much) {
  options_.max_queued_bytes = 1 << 20;
  start();
  RawHttp2 client(port());
  const std::string piece = simple_request(0, 200000).substr(0, 16000);
  uint32_t refused = 0;
  for (uint32_t id = 1; id < 401; id += 2) {
    client.send_headers(id, grpc_fields(kUnaryCall), kEndHeaders);
    client.send_data(id, piece);
  }
  client.send_headers(401, grpc_fields(kEmptyCall), kEndHeaders);
  client.send_data(401, grpc_frame(""), kEndStream);
  while (const auto frame = client.next()) {
    if (frame->type != kHeaders) continue;
    client.decode(*frame);
    if (frame->stream == 401) break;
    ++refused;
  }
  constexpr uint32_t kFit = (1 << 20) / 16000;
  EXPECT_GE(refused, 200 - kFit - 1);
  EXPECT_LT(refused, 200U) << "those that fit are kept";
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, A_long_request_waits_for_another_but_not_for_ever) {
  options_.max_queued_bytes = 1 << 20;
  start();
  RawHttp2 client(port());
  for (const uint32_t id : {1, 3}) {
    client.send_headers(id, grpc_fields(kUnaryCall), kEndHeaders);
    client.send_data(id, simple_request(0, 500'000).substr(0, 1000));
  }
  client.send_headers(5, grpc_fields(kUnaryCall), kEndHeaders);
  client.send_data(5, simple_request(0, 6000).substr(0, 1000));
  bool is_narrow = false, medium_one_has_passed = false;
  while (const auto frame = client.next(60'000)) {
    is_narrow |= frame->type == kSettings && frame->payload == setting(4, 4 << 10);
    medium_one_has_passed |= frame->type == kWindowUpdate && frame->stream == 5;
    if (frame->type != kWindowUpdate || frame->stream != 3) continue;
    EXPECT_TRUE(medium_one_has_passed);
    EXPECT_TRUE(is_narrow);
    return;
  }
  FAIL() << "the second got no window";
}

TEST_F(Http2AbuseTest, More_streams_than_allowed_are_refused_to_those_who_could_not_know) {
  options_.max_concurrent_streams = 10;
  start();
  std::string requests;
  for (uint32_t id = 1; id < 31; id += 2) {
    requests += encode_frame(
        {.type = kHeaders, .flags = kEndHeaders, .stream = id, .payload = encode_fields(grpc_fields(kStream))});
  }
  RawHttp2 client(port(), {}, 0, requests);
  for (int i = 0; i < 5; ++i) {
    const auto frame = client.next_of(kRstStream);
    ASSERT_TRUE(frame.has_value());
    EXPECT_EQ(error_code(*frame), 7U);  // REFUSED_STREAM: safe to try again
    EXPECT_GE(frame->stream, 21U);
  }
  // What the refused streams sent before the refusal arrived does no harm.
  client.send_data(21, stream_request("x"), kEndStream);
  stream(0)->stream->finish(Status::ok_status());
  client.send_data(1, "", kEndStream);
  EXPECT_EQ(client.read_reply(1).grpc_status(), 0);
  EXPECT_EQ(client.call(31, kEmptyCall, grpc_frame("")).grpc_status(), 0);
}

TEST_F(Http2AbuseTest, More_streams_than_allowed_end_the_connection_of_those_who_knew) {
  options_.max_concurrent_streams = 10;
  start();
  RawHttp2 client(port());
  for (uint32_t id = 1; id < 31; id += 2) client.send_headers(id, grpc_fields(kStream), kEndHeaders);
  EXPECT_EQ(goaway(client), 1);  // PROTOCOL_ERROR
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, Streams_opened_again_end_the_connection) {
  start();
  RawHttp2 client(port());
  EXPECT_EQ(client.call(1, kEmptyCall, grpc_frame("")).grpc_status(), 0);
  client.send_headers(1, grpc_fields(kEmptyCall), kEndHeaders);
  EXPECT_EQ(goaway(client), 5);  // STREAM_CLOSED
}

TEST_F(Http2AbuseTest, Random_bytes_after_the_preface_close_the_connection_and_nothing_else) {
  start();
  uint64_t state = 1;
  for (int round = 0; round < 200; ++round) {
    RawPeer peer(port());
    std::string bytes = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + encode_frame({.type = kSettings});
    for (int i = 0; i < 500; ++i) {
      state = state * 6364136223846793005U + 1442695040888963407U;
      bytes += static_cast<char>(state >> 56);
    }
    peer.send(bytes);
    peer.shutdown_write();
    EXPECT_TRUE(peer.closes());
  }
  expect_others_are_served();
}

TEST_F(Http2AbuseTest, Frames_damaged_at_random_close_the_connection_and_nothing_else) {
  start();
  std::string good = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + encode_frame({.type = kSettings});
  good += encode_frame(
      {.type = kHeaders, .flags = kEndHeaders, .stream = 1, .payload = encode_fields(grpc_fields(kStream))});
  good += encode_frame({.type = kData, .stream = 1, .payload = stream_request("hello")});
  good += encode_frame({.type = kWindowUpdate, .stream = 1, .payload = big_endian_32(1000)});
  good += encode_frame({.type = kData, .flags = kEndStream, .stream = 1, .payload = stream_request("again")});
  uint64_t state = 1;
  for (size_t at = 24; at < good.size(); ++at) {
    state = state * 6364136223846793005U + 1442695040888963407U;
    std::string bad = good;
    bad[at] = static_cast<char>(bad[at] ^ (1 + (state >> 56) % 255));
    RawPeer peer(port());
    peer.send(bad);
    peer.shutdown_write();
    EXPECT_TRUE(peer.closes()) << at;
  }
  expect_others_are_served();
}

}  // namespace
}  // namespace kv::test
