#include "base/disk/hang_guard.h"

#include <gtest/gtest.h>

#include <future>
#include <thread>

namespace kv {
namespace {

using namespace std::chrono_literals;

// Calls that hang until it is destroyed.
class LostServer {
 public:
  auto call() const {
    return [back = back_] {
      back.wait();
      return Status();
    };
  }

 private:
  std::promise<void> promise_;
  const std::shared_future<void> back_ = promise_.get_future().share();
};

TEST(HangGuard, A_call_gives_its_value_or_its_error) {
  const HangGuard guard("/mnt", 1h);
  EXPECT_EQ(*guard.run([] { return Result(std::make_unique<int>(7)); }).value(), 7);
  EXPECT_EQ(guard.run([] { return invalid_argument("no"); }), invalid_argument("no"));
}

TEST(HangGuard, Without_patience_it_starts_no_thread) {
  EXPECT_EQ(*HangGuard("/mnt", {}).run([] { return Result(std::this_thread::get_id()); }), std::this_thread::get_id());
}

TEST(HangGuard, Each_call_that_still_hangs_doubles_the_time_for_the_next) {
  const LostServer server;
  const HangGuard guard("/mnt", 10ms);
  for (const auto least : {10ms, 20ms, 40ms, 80ms}) {
    const auto began = std::chrono::steady_clock::now();
    const Status status = guard.run(server.call());
    EXPECT_GE(std::chrono::steady_clock::now() - began, least);
    EXPECT_EQ(status.code(), Code::kDeadlineExceeded);
    EXPECT_TRUE(status.text().starts_with("/mnt: ")) << status.text();
  }
}

TEST(HangGuard, A_later_call_passes_one_that_hangs) {
  const LostServer server;
  const HangGuard guard("/mnt", 10ms);
  ASSERT_FALSE(guard.run(server.call()).ok());
  const auto deadline = std::chrono::steady_clock::now() + 1min;
  while (!guard.run([] { return Status(); }).ok()) ASSERT_LT(std::chrono::steady_clock::now(), deadline);
}

Status take_200_ms() {
  std::this_thread::sleep_for(200ms);
  return {};
}

TEST(HangGuard, Long_work_gets_its_time_on_top) { EXPECT_TRUE(HangGuard("/mnt", 1ms).run(take_200_ms, 1h).ok()); }

TEST(HangGuard, A_slow_file_system_gets_more_time_once_a_call_has_ended_late) {
  const HangGuard guard("/mnt", 1ms);
  for (int attempts = 1; !guard.run(take_200_ms).ok(); ++attempts) {
    ASSERT_LT(attempts, 7);
    std::this_thread::sleep_for(400ms);
  }
}

TEST(HangGuard, Cancelling_ends_the_wait_of_another_thread_and_later_ones) {
  const LostServer server;
  HangGuard guard("/mnt", 1h);
  auto waiting = std::async(std::launch::async, [&] { return guard.run(server.call()); });
  EXPECT_EQ(waiting.wait_for(20ms), std::future_status::timeout);
  guard.cancel(10ms);
  EXPECT_EQ(waiting.get().code(), Code::kDeadlineExceeded);
  EXPECT_EQ(guard.run(server.call()).code(), Code::kDeadlineExceeded);
}

TEST(HangGuard, A_destructor_that_hangs_is_given_up_too) {
  std::promise<void> closing;
  const LostServer server;
  const auto close = [&closing, hang = server.call()](void*) {
    closing.set_value();
    (void)hang();
  };
  HangGuard("/mnt", 10ms).release(std::shared_ptr<void>(nullptr, close));
  closing.get_future().wait();
}

}  // namespace
}  // namespace kv
