// Answers that wait for their client: all of them arrive if the client reads, new ones wait meanwhile, and a client
// that reads nothing is disconnected.
#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <ctime>
#include <map>
#include <string>
#include <vector>

#include "api/net_fixture.h"

namespace kv::test {
namespace {

constexpr uint32_t kInternalError = 2;
constexpr size_t kMiB = 1 << 20;

class AnswerRoomTest : public NetTest {
 protected:
  AnswerRoomTest() { options_.max_queued_bytes = kMiB; }

  static void ask(RawHttp2& client, uint32_t id, const char* path, int32_t response_size = 0) {
    client.send_headers(id, grpc_fields(path), kEndHeaders);
    client.send_data(id, simple_request(response_size), kEndStream);
  }
  // Waits until the server has processed everything sent before; returns the streams answered by then.
  static std::vector<uint32_t> settle(RawHttp2& client) {
    client.send_ping();
    std::vector<uint32_t> answered;
    while (const auto frame = client.next()) {
      if (frame->type == kPing) break;
      if (frame->type != kHeaders) continue;
      client.decode(*frame);
      answered.push_back(frame->stream);
    }
    return answered;
  }
  // Two answers, on streams 1 and 3, that together exceed the limit for waiting answers.
  void fill(RawHttp2& client) {
    for (const uint32_t id : {1, 3}) {
      ask(client, id, kHoldRead);
      take_held().done({}, simple_response(kMiB + kMiB / 2));
      while (const auto frame = client.next()) {
        if (frame->type != kHeaders) continue;
        client.decode(*frame);
        EXPECT_EQ(frame->stream, id);
        break;
      }
    }
  }
  // Opens all windows wide.
  static void read_on(RawHttp2& client, uint32_t streams) {
    client.open_window(0, 1 << 30);
    for (uint32_t id = 1; id <= streams; id += 2) client.open_window(id, 1 << 30);
  }
};

TEST_F(AnswerRoomTest, A_client_that_reads_gets_everything_however_much_waits) {
  start();
  RawHttp2 client(port());
  constexpr uint32_t kLast = 39;
  for (uint32_t id = 1; id <= kLast; id += 2) ask(client, id, kUnaryCall, 3 * kMiB);
  std::map<uint32_t, size_t> bytes;
  size_t ended = 0;
  while (ended < (kLast + 1) / 2) {
    const auto frame = client.next();
    ASSERT_TRUE(frame.has_value()) << ended << " answers are complete";
    if (frame->type == kHeaders) {
      client.decode(*frame);
      if ((frame->flags & kEndStream) != 0) ++ended;
    }
    if (frame->type != kData) continue;
    bytes[frame->stream] += frame->payload.size();
    client.open_window(0, static_cast<uint32_t>(frame->payload.size()));
    client.open_window(frame->stream, static_cast<uint32_t>(frame->payload.size()));
  }
  for (uint32_t id = 1; id <= kLast; id += 2) EXPECT_GT(bytes[id], 3 * kMiB) << id;
}

TEST_F(AnswerRoomTest, Reads_wait_while_too_much_waits_for_the_client) {
  start();
  RawHttp2 client(port(), setting(4, 0));
  fill(client);
  ask(client, 5, kHoldRead);
  ask(client, 7, "/kvd.test.Door/Post");
  EXPECT_EQ(settle(client), std::vector<uint32_t>());
  EXPECT_EQ(calls_held(), 2U) << "the third read must not be worked on yet";
  ask(client, 9, kHold);
  HeldCall write = take_held();  // writes continue
  write.done({}, simple_response(1));

  read_on(client, 9);
  HeldCall read = take_held();
  read.done({}, simple_response(1));
  std::map<uint32_t, bool> ended;
  while (ended.size() < 5) {
    const auto frame = client.next();
    ASSERT_TRUE(frame.has_value());
    if (frame->type != kHeaders) continue;
    client.decode(*frame);
    if ((frame->flags & kEndStream) != 0) ended[frame->stream] = true;
  }
}

TEST_F(AnswerRoomTest, A_read_that_waits_is_forgotten_with_its_client) {
  start();
  {
    RawHttp2 client(port(), setting(4, 0));
    fill(client);
    ask(client, 5, kHoldRead);
    ask(client, 7, "/kvd.test.Door/Post");
    client.send_headers(9, {{":method", "GET"}, {":scheme", "http"}, {":path", "/version"}, {":authority", "h"}},
                        kEndHeaders | kEndStream);
    settle(client);
    client.reset(5);
    settle(client);
  }
  EXPECT_TRUE(eventually([&] { return server_->connections() == 0; }));
  EXPECT_EQ(calls_held(), 2U);
}

TEST_F(AnswerRoomTest, A_stream_that_ends_does_not_search_the_waiting_work_of_all_others) {
  constexpr uint32_t kFirst = 5, kLast = 305;
  start();
  RawHttp2 client(port(), setting(4, 0));
  fill(client);
  const auto kept = std::make_shared<int>();
  const std::clock_t began = std::clock();
  std::vector<HeldCall> calls;
  for (uint32_t id = kFirst; id <= kLast; id += 2) {
    ask(client, id, kHold);
    calls.push_back(take_held());
    for (int i = 0; i < 1000; ++i) calls.back().call->post([kept] {});
  }
  settle(client);
  const std::clock_t lined_up = std::clock();
  for (uint32_t id = kFirst; id <= kLast; id += 2) client.reset(id);
  EXPECT_TRUE(eventually([&] { return kept.use_count() == 1; }));
  EXPECT_LT(std::clock() - lined_up, 3 * (lined_up - began)) << "CPU time to drop the work, and to line it up";
}

TEST_F(AnswerRoomTest, A_short_answer_does_not_wait_for_the_end_of_a_long_one) {
  options_.max_queued_bytes = 64 * kMiB;
  start();
  RawHttp2 client(port(), setting(4, 0x7fffffff));
  client.open_window(0, 1 << 20);
  ask(client, 1, kUnaryCall, 32 * kMiB);
  ASSERT_TRUE(client.next_of(kData).has_value());
  ask(client, 3, kUnaryCall, 100);
  client.open_window(0, 1 << 30);
  size_t of_the_long_one = 0;
  while (const auto frame = client.next()) {
    if (frame->type == kHeaders) client.decode(*frame);
    if (frame->type == kData && frame->stream == 3) break;
    if (frame->type == kData) of_the_long_one += frame->payload.size();
  }
  EXPECT_LT(of_the_long_one, 16 * kMiB);
}

TEST_F(AnswerRoomTest, A_short_response_may_follow_one_that_is_longer_than_the_limit) {
  start();
  RawHttp2 client(port(), setting(4, 0));
  client.send_headers(1, grpc_fields(kStream), kEndHeaders);
  for (const size_t bytes : {size_t{4 * kMiB}, size_t{10}}) {
    stream(0)->stream->write(stream_response(bytes));
    settle(client);
  }
  client.send_ping();
  EXPECT_TRUE(client.next_of(kPing).has_value());
}

TEST_F(AnswerRoomTest, Writers_of_all_streams_wait_when_they_have_queued_too_much_together) {
  start();
  RawHttp2 client(port(), setting(4, 0));
  for (const uint32_t id : {1, 3, 5}) client.send_headers(id, grpc_fields(kStream), kEndHeaders);
  const auto first = stream(0), second = stream(1), idle = stream(2);
  for (const auto& open : {first, second}) open->stream->write(stream_response(kMiB * 3 / 4));
  EXPECT_TRUE(eventually([&] { return first->stream->queued_bytes() > 64 * kMiB; }));
  EXPECT_EQ(idle->stream->queued_bytes(), 0U) << "one whose client takes what it gets goes on";
  std::atomic<bool> goes_on{false};
  second->stream->on_drained(kMiB, [&] { goes_on = true; });
  settle(client);
  EXPECT_FALSE(goes_on);
  client.open_window(0, 1 << 30);
  client.open_window(1, 1 << 30);
  EXPECT_TRUE(eventually([&] { return goes_on.load(); }));
  EXPECT_LT(second->stream->queued_bytes(), kMiB);
  for (const auto& open : {first, second, idle}) open->stream->finish(Status());
}

TEST_F(AnswerRoomTest, A_stream_whose_client_takes_nothing_ends_after_the_stall_timeout) {
  options_.stall_timeout_ms = 200;
  start();
  RawHttp2 client(port());
  client.send({.type = kSettings, .payload = setting(4, 0)});
  ask(client, 1, kUnaryCall, 100);
  client.send_headers(3, grpc_fields(kStream), kEndHeaders);
  const auto open = stream(0);
  open->stream->write(stream_response(1000));
  for (int i = 0; i < 2; ++i) {
    const auto reset = client.next_of(kRstStream);
    ASSERT_TRUE(reset.has_value());
    // CANCEL would make etcd's clients repeat a write.
    EXPECT_EQ(error_code(*reset), kInternalError);
  }
  EXPECT_TRUE(eventually([&] { return open->cancelled; }));
  client.send({.type = kSettings, .payload = setting(4, 65535)});
  ask(client, 5, kUnaryCall, 100);
  while (const auto frame = client.next()) {
    if (frame->type == kHeaders) client.decode(*frame);
    if (frame->stream == 5 && (frame->flags & kEndStream) != 0) return;
  }
  FAIL() << "the connection serves no more";
}

TEST_F(AnswerRoomTest, A_stream_whose_client_takes_one_byte_at_a_time_ends_as_well) {
  options_.stall_timeout_ms = 100;
  start();
  RawHttp2 client(port(), setting(4, 0));
  ask(client, 1, kUnaryCall, 100'000);
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  while (std::chrono::steady_clock::now() < end) {
    client.open_window(1, 1);
    const auto frame = client.next();
    ASSERT_TRUE(frame.has_value());
    if (frame->type != kRstStream) continue;
    EXPECT_EQ(error_code(*frame), kInternalError);
    return;
  }
  FAIL() << "the client still holds its answer";
}

TEST_F(AnswerRoomTest, A_connection_whose_client_gives_no_window_ends_after_the_stall_timeout) {
  options_.stall_timeout_ms = 200;
  start();
  RawHttp2 client(port(), setting(4, 0x7fffffff));  // of the streams, not of the connection
  ask(client, 1, kUnaryCall, 2 * kMiB);
  EXPECT_TRUE(client.peer().closes());
}

}  // namespace
}  // namespace kv::test
