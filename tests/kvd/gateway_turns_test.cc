#include "gateway_turns.h"

#include <gtest/gtest.h>

namespace kvd {
namespace {

class BusyGateway : public testing::Test {
 protected:
  // A connection that is always ready. It takes `steps` steps, and then notes how many all have taken.
  void keep_working(uint64_t network, int steps, int* all_steps_at_end = nullptr) {
    if (steps == 0) {
      if (all_steps_at_end != nullptr) *all_steps_at_end = all_steps_;
      return;
    }
    boost::asio::post(io_, [=, this] {
      ++all_steps_;
      auto next = [=, this] { keep_working(network, steps - 1, all_steps_at_end); };
      if (turns_.try_take()) return next();
      turns_.async_wait(kv::Origin{.network = network, .host = 1}, next);
    });
  }

  boost::asio::io_context io_;
  GatewayTurns turns_{io_};
  int all_steps_ = 0;
};

TEST_F(BusyGateway, One_connection_passes_the_thousand_of_another_network) {
  constexpr int kCrowd = 1000, kSteps = 50;
  for (int i = 0; i < kCrowd; ++i) keep_working(/*network=*/1, kSteps);
  int all_steps_at_end = 0;
  keep_working(/*network=*/2, kSteps, &all_steps_at_end);
  io_.run();
  EXPECT_EQ(all_steps_, (kCrowd + 1) * kSteps);
  EXPECT_LT(all_steps_at_end, kCrowd + kSteps * 3 * int{GatewayTurns::kStepsPerPass});
}

TEST_F(BusyGateway, Steps_go_on_at_once_when_it_is_calm_again) {
  for (int i = 0; i < 100; ++i) keep_working(/*network=*/1, /*steps=*/10);
  io_.run();
  EXPECT_TRUE(turns_.try_take());
}

}  // namespace
}  // namespace kvd
