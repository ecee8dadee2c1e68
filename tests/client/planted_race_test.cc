// Races that are planted on purpose: tsan_suppressions.cc must hide none of them.
#include <gtest/gtest.h>

#include <atomic>
#include <cstdlib>
#include <thread>

#include "client/async.h"
#include "client/connection/calls.h"
#include "client/connection/poller.h"
#include "client/servers.h"

namespace kv::client {
namespace {

// A flag that orders nothing in the sanitizer's eyes.
class Unordered {
 public:
  void set() { set_.store(true, std::memory_order_relaxed); }
  void wait() const {
    while (!set_.load(std::memory_order_relaxed)) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }

 private:
  std::atomic<bool> set_{false};
};

void expect_report(void (*race)(Servers&), const std::string& frame) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  const auto run = [race] {
    Servers servers("etcd", 1);
    race(servers);
  };
  EXPECT_EXIT((run(), std::exit(0)), testing::ExitedWithCode(66), "data race.*" + frame);
}

void race_with_a_callback(Servers& servers) {
  int64_t shared = 0;
  Unordered touched, over;
  const auto client = servers.client();
  Async async(*client);
  async.get("a", {}, {}, [&](Result<GetResponse>) {
    shared = 1;
    touched.set();
    over.wait();
  });
  touched.wait();
  shared = 2;
  over.set();
}

// gRPC fills the answer in on the poller's thread.
void race_with_an_answer(Servers& servers) {
  const auto endpoint = *Dialer::create({})->dial(servers.cluster.endpoint(0));
  Unordered answered;
  Poller::Done done = [&](bool) { answered.set(); };
  etcdserverpb::StatusResponse response;
  grpc::Status status;
  grpc::ClientContext context;
  Poller poller;
  const auto call = endpoint->maintenance->AsyncStatus(&context, {}, poller.queue());
  call->Finish(&response, &status, Poller::tag(done));
  answered.wait();
  response.set_leader(0);
}

TEST(PlantedRace, With_a_callback_is_reported) { expect_report(race_with_a_callback, "kv::client::Loop::run"); }
TEST(PlantedRace, With_an_answer_that_grpc_decodes_is_reported) { expect_report(race_with_an_answer, "set_leader"); }

}  // namespace
}  // namespace kv::client
