// The cost of a request before it is processed: limited by the bytes that its client has sent, and by the time
// allowed for sending them.
#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <future>
#include <memory>
#include <string>
#include <vector>

#include "api/json/gateway.h"
#include "api/net_fixture.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::test {
namespace {

class RequestCostTest : public NetTest {
 protected:
  // Reads until this many requests are answered, and everything else that the server has sent.
  static size_t answers(RawHttp2& client, size_t at_least) {
    size_t count = 0;
    for (int pings = 0; pings < 2;) {
      const auto frame = client.next();
      if (!frame) break;
      if (frame->type == kHeaders) ++count;
      // A PING is answered before other queued data is sent, so it takes two.
      if (frame->type == kPing) ++pings;
      if (frame->type == kPing || (frame->type == kHeaders && count == at_least)) client.send_ping();
    }
    return count;
  }
};

TEST_F(RequestCostTest, Binary_metadata_in_many_parts_is_counted_as_what_it_becomes) {
  start();
  RawHttp2 client(port());
  const Fields fields{{std::string(30000, 'k') + "-bin", std::string(30000, ',')}};
  EXPECT_EQ(client.call(1, kEmptyCall, grpc_frame(""), fields).grpc_status(), 8);
  const Fields few{{"k-bin", "AA,AA,AA"}};
  EXPECT_EQ(client.call(3, kEmptyCall, grpc_frame(""), few).grpc_status(), 0);
}

TEST_F(RequestCostTest, Complete_messages_of_requests_that_do_not_end_are_counted) {
  options_.max_queued_bytes = 1 << 20;
  start();
  RawHttp2 client(port());
  const std::string message = simple_request(0, 200'000);
  for (uint32_t id = 1; id < 41; id += 2) {
    client.send_headers(id, grpc_fields(kHold), kEndHeaders);
    for (size_t at = 0; at < message.size(); at += 16000) client.send_data(id, message.substr(at, 16000));
  }
  const size_t refused = answers(client, 14);
  EXPECT_GE(refused, 14U);
  EXPECT_LT(refused, 20U) << "those that fit are kept";
  EXPECT_EQ(calls_held(), 0U);
}

TEST_F(RequestCostTest, Reads_that_take_long_are_done_in_turns_with_those_of_others) {
  start();
  constexpr uint32_t kReads = 40;
  RawHttp2 greedy(port()), modest(port());
  const auto read = [this](RawHttp2& client, uint32_t id) {
    client.send_headers(id, grpc_fields(kHoldRead), kEndHeaders);
    client.send_data(id, simple_request(0), kEndStream);
    return take_held();
  };
  std::vector<HeldCall> reads;
  for (uint32_t i = 0; i < kReads; ++i) reads.push_back(read(greedy, 2 * i + 1));
  const HeldCall other = read(modest, 1);

  std::promise<void> all_posted;
  reads[0].call->post([&] { all_posted.get_future().wait(); });
  std::atomic<uint32_t> done{0};
  for (const HeldCall& one : reads) {
    one.call->post([&done] {
      const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(2);
      while (std::chrono::steady_clock::now() < end) {
      }
      ++done;
    });
  }
  std::promise<uint32_t> done_before;
  other.call->post([&] { done_before.set_value(done.load()); });
  all_posted.set_value();
  EXPECT_LT(done_before.get_future().get(), kReads / 2);
  EXPECT_TRUE(eventually([&] { return done == kReads; }));
}

TEST_F(RequestCostTest, All_connections_together_have_one_budget_and_short_calls_get_through) {
  constexpr size_t kBudget = 8 << 20, kClients = 8, kRequests = 20, kBytes = 200'000;
  options_.memory_budget_bytes = kBudget;
  start();
  const std::string message = simple_request(0, kBytes);
  std::vector<std::unique_ptr<RawHttp2>> clients;
  size_t kept = kClients * kRequests;
  for (size_t i = 0; i < kClients; ++i) {
    RawHttp2& client = *clients.emplace_back(std::make_unique<RawHttp2>(port()));
    for (uint32_t id = 1; id < 2 * kRequests; id += 2) {
      client.send_headers(id, grpc_fields(kHold), kEndHeaders);
      for (size_t at = 0; at < message.size(); at += 16000) client.send_data(id, message.substr(at, 16000));
    }
    client.send_ping();
    kept -= answers(client, SIZE_MAX);
  }
  EXPECT_GT(kept * kBytes, kBudget / 2);
  EXPECT_LE(kept * kBytes, kBudget + kClients * (MemoryBudget::kLeastShare + kBytes));
  RawHttp2 other(port());
  EXPECT_EQ(other.call(1, kEmptyCall, grpc_frame("")).grpc_status(), 0);
}

TEST_F(RequestCostTest, Heads_of_open_requests_are_counted) {
  options_.max_queued_bytes = 1 << 20;
  start();
  RawHttp2 client(port());
  for (uint32_t id = 1; id < 201; id += 2)
    client.send_headers(id, grpc_fields(kHold, {{"x", std::string(16000, 'x')}}), kEndHeaders);
  const size_t refused = answers(client, 34);
  EXPECT_GE(refused, 34U);
  EXPECT_LT(refused, 100U);
}

TEST_F(RequestCostTest, A_request_that_does_not_end_is_cut_off) {
  options_.body_timeout_ms = 50;
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields(kHold), kEndHeaders);
  client.send_data(1, simple_request(0));
  const Reply reply = client.read_reply(1);
  EXPECT_EQ(reply.grpc_status(), 14);
  EXPECT_EQ(reply.grpc_message(), "grpc: the request did not end in time");
  EXPECT_EQ(calls_held(), 0U);
  client.send_headers(3, grpc_fields(kHold), kEndHeaders);
  client.send_data(3, simple_request(0), kEndStream);
  HeldCall held = take_held();
  client.send_headers(5, grpc_fields(kHold), kEndHeaders);
  EXPECT_EQ(client.read_reply(5).grpc_status(), 14);
  EXPECT_FALSE(held.call->cancelled()) << "the limit is for the request alone";
  held.done({}, simple_response(1));
  EXPECT_EQ(client.read_reply(3).grpc_status(), 0);
}

TEST_F(RequestCostTest, So_is_a_server_stream_without_its_request) {
  options_.body_timeout_ms = 50;
  start();
  RawHttp2 client(port());
  client.send_headers(1, grpc_fields("/grpc.testing.TestService/StreamingOutputCall"), kEndHeaders);
  EXPECT_EQ(client.read_reply(1).grpc_message(), "grpc: the request did not end in time");
}

TEST_F(RequestCostTest, Writers_that_get_room_together_take_turns_with_other_clients) {
  constexpr uint32_t kWriters = 40, kHoarder = 2 * kWriters + 1;
  options_.max_queued_bytes = 1 << 20;
  start();
  RawHttp2 greedy(port(), setting(4, 0)), modest(port());
  modest.send_headers(1, grpc_fields(kHoldRead), kEndHeaders);
  modest.send_data(1, simple_request(0), kEndStream);
  const HeldCall other = take_held();
  for (uint32_t id = 1; id <= kHoarder; id += 2) greedy.send_headers(id, grpc_fields(kStream), kEndHeaders);
  stream(kWriters)->stream->write(stream_response(3 << 20));
  ASSERT_TRUE(eventually([&] { return server_->memory_bytes() > (3 << 20); }));
  const auto first = stream(0)->stream;
  ASSERT_TRUE(eventually([&] { return first->queued_bytes() > 0; })) << "the connection has no room";

  std::atomic<uint32_t> done{0};
  std::promise<uint32_t> done_before;
  for (uint32_t i = 0; i < kWriters; ++i) {
    stream(i)->stream->on_drained(1, [&] {
      const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(2);
      while (std::chrono::steady_clock::now() < end) {
      }
      if (++done == 1) other.call->post([&] { done_before.set_value(done.load()); });
    });
  }
  greedy.reset(kHoarder);
  EXPECT_LT(done_before.get_future().get(), kWriters / 2);
  EXPECT_TRUE(eventually([&] { return done == kWriters; }));
}

TEST_F(RequestCostTest, A_method_that_nobody_knows_is_not_repeated_at_length) {
  start();
  RawHttp2 client(port());
  std::string path = "/grpc.testing.TestService/";
  for (int i = 0; i < 15000; ++i) path += "é";
  const Reply reply = client.call(1, path, grpc_frame(""));
  EXPECT_EQ(reply.grpc_status(), 12);
  EXPECT_LT(reply.grpc_message().size(), 7000U);
}

// Admits no caller.
class ClosedGate final : public Gate {
 public:
  bool closed() const override { return true; }
  void admit(CallPtr, Right, absl::AnyInvocable<void(Status)> admitted) override {
    ++asked;
    admitted({Code::kUnauthenticated, "etcdserver: invalid auth token"});
  }
  std::atomic<int> asked{0};
};

TEST_F(RequestCostTest, Nothing_is_read_for_those_whom_the_gate_refuses) {
  ClosedGate gate;
  api::CallTable table(&gate);
  table.add(api::unary_row<grpc::testing::SimpleRequest, grpc::testing::SimpleResponse>(
      kHold, Right::kUser, [](CallPtr, auto, Done<grpc::testing::SimpleResponse>) { FAIL(); }));
  table.add(api::unary_row<etcdserverpb::PutRequest, etcdserverpb::PutResponse>(
      "/etcdserverpb.KV/Put", Right::kUser, [](CallPtr, auto, Done<etcdserverpb::PutResponse>) { FAIL(); }));
  auto server = api::Server::listen(options_, table, api::gateway_routes(table, {.max_request_bytes = 4096}));
  ASSERT_TRUE(server.ok());
  (*server)->start();
  RawHttp2 client((*server)->bound_ports().at(0));
  // Not protobuf: decoding it would fail with status 13.
  for (const size_t bytes : {10, 100'000}) {
    const uint32_t id = bytes == 10 ? 1 : 3;
    EXPECT_EQ(client.call(id, kHold, grpc_frame(std::string(bytes, '\xff'))).grpc_status(), 16);
  }
  RawPeer http((*server)->bound_ports().at(0));
  http.send("POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 8\r\n\r\nnot JSON");
  EXPECT_NE(http.receive_until("\r\n\r\n").find(" 401 "), std::string::npos);
  EXPECT_EQ(gate.asked, 3);
}

}  // namespace
}  // namespace kv::test
