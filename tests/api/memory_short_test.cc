// Clients that request large answers and read nothing: the memory for clients stays within its budget, and other
// clients are still served.
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <atomic>
#include <thread>

#include "api/json/gateway.h"
#include "api/net/server.h"
#include "api/raw_peer.h"
#include "api/services/services.h"
#include "etcdserverpb/rpc.grpc.pb.h"
#include "server/fixture.h"

namespace kv::test {
namespace {

using namespace etcdserverpb;

class MemoryShort : public testing::Test {
 protected:
  static constexpr size_t kBudget = 64 << 20, kValue = 1 << 20, kKeys = 8;

  void SetUp() override {
    auto member = server::Member::start(server::lone_options(directory_.path()),
                                        [](Status status) { FAIL() << status.to_string(); });
    ASSERT_TRUE(member.ok()) << member.status().to_string();
    member_ = *std::move(member);
    api::add_kv(table_, *member_);
    api::ServerOptions options{.listen_urls = {"http://127.0.0.1:0"}, .memory_budget_bytes = kBudget};
    // Hoarders must give way because memory is short, not because their time has run out.
    options.stall_timeout_ms = options.body_timeout_ms = 3'600'000;
    auto server = api::Server::listen(options, table_, api::gateway_routes(table_, {.max_request_bytes = 2 << 20}));
    ASSERT_TRUE(server.ok()) << server.status().to_string();
    server_ = *std::move(server);
    server_->start();
    stub_ = KV::NewStub(grpc::CreateChannel("127.0.0.1:" + std::to_string(port()), grpc::InsecureChannelCredentials()));
    for (size_t i = 0; i < kKeys; ++i) {
      PutRequest request;
      request.set_key("k" + std::to_string(i));
      request.set_value(std::string(kValue, 'v'));
      PutResponse response;
      const grpc::Status status = stub_->Put(context().get(), request, &response);
      ASSERT_TRUE(status.ok()) << status.error_message();
    }
  }
  void TearDown() override {
    server_.reset();
    if (member_) member_->stop(0);
  }

  uint16_t port() const { return server_->bound_ports()[0]; }
  static std::unique_ptr<grpc::ClientContext> context() {
    auto out = std::make_unique<grpc::ClientContext>();
    out->set_wait_for_ready(true);
    out->set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(60));
    return out;
  }
  static RangeRequest all() {
    RangeRequest request;
    request.set_key("k");
    request.set_range_end("l");
    return request;
  }
  // A client that reads gets everything that is stored. While the other clients' answers are ended one by one, it
  // may be told to retry. All their answers are made first, which takes seconds each with sanitizers.
  void expect_answer() {
    constexpr int kPatienceSeconds = 240;
    const auto channel = grpc::CreateCustomChannel("127.0.0.1:" + std::to_string(port()),
                                                   grpc::InsecureChannelCredentials(), unlimited());
    RangeResponse response;
    grpc::Status status;
    const auto read = [&] {
      grpc::ClientContext call;
      call.set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(kPatienceSeconds));
      status = KV::NewStub(channel)->Range(&call, all(), &response);
      return status.ok();
    };
    EXPECT_TRUE(server::eventually(read, kPatienceSeconds)) << status.error_message();
    EXPECT_EQ(response.kvs_size(), static_cast<int>(kKeys));
  }
  static grpc::ChannelArguments unlimited() {
    grpc::ChannelArguments arguments;
    arguments.SetMaxReceiveMessageSize(-1);
    return arguments;
  }
  // Each of a few threads may build one answer beyond the memory that is left when it begins.
  void expect_within_budget() { EXPECT_LT(server_->memory_bytes(), kBudget + 4 * 2 * kKeys * kValue); }

  server::TempDirectory directory_;
  std::unique_ptr<server::Member> member_;
  api::CallTable table_{nullptr};
  std::unique_ptr<api::Server> server_;
  std::unique_ptr<KV::Stub> stub_;
};

TEST_F(MemoryShort, Answers_that_are_not_taken_give_way_to_others) {
  std::vector<std::unique_ptr<RawHttp2>> hoarders;
  const std::string request = grpc_frame(all().SerializeAsString());
  for (int i = 0; i < 30; ++i) {
    RawHttp2& client = *hoarders.emplace_back(std::make_unique<RawHttp2>(port()));
    client.send_headers(1, grpc_fields("/etcdserverpb.KV/Range"), kEndHeaders);
    client.send_data(1, request, kEndStream);
  }
  for (int i = 0; i < 3; ++i) {
    expect_answer();
    expect_within_budget();
  }
}

TEST_F(MemoryShort, So_do_those_of_the_gateway_whose_client_does_not_read_its_socket) {
  std::vector<std::unique_ptr<RawPeer>> hoarders;
  const std::string body = R"({"key":"aw==","range_end":"bA=="})";
  for (int i = 0; i < 30; ++i) {
    RawPeer& client = *hoarders.emplace_back(std::make_unique<RawPeer>(port(), 4096));
    client.send("POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" +
                body);
  }
  for (int i = 0; i < 3; ++i) {
    expect_answer();
    expect_within_budget();
  }
}

// Each connection has sent as much of a large request as it may, and then stops.
TEST_F(MemoryShort, Requests_that_stand_still_give_way_too) {
  std::vector<std::unique_ptr<RawHttp2>> hoarders;
  PutRequest request;
  request.set_key("a");
  request.set_value(std::string(kValue, 'v'));
  const std::string message = grpc_frame(request.SerializeAsString()).substr(0, kValue - 10);
  for (int i = 0; i < 100; ++i) {
    RawHttp2& client = *hoarders.emplace_back(std::make_unique<RawHttp2>(port()));
    client.send_headers(1, grpc_fields("/etcdserverpb.KV/Put"), kEndHeaders);
    for (size_t at = 0; at < message.size(); at += 16000) client.send_data(1, message.substr(at, 16000));
  }
  expect_within_budget();
  grpc::Status status;
  const auto put = [&] {
    PutResponse response;
    status = stub_->Put(context().get(), request, &response);
    return status.ok();
  };
  EXPECT_TRUE(server::eventually(put, 60)) << status.error_message();
}

}  // namespace
}  // namespace kv::test
