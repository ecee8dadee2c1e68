// When the proxy lets a stream receive a long message.
#include <gtest/gtest.h>

#include <condition_variable>
#include <deque>
#include <thread>

#include "proxy/answer_turns.h"

namespace kv::proxy {
namespace {

constexpr size_t kMebibyte = 1 << 20;

class IntakeTest : public testing::Test {
 protected:
  // Like a message that has arrived, it keeps its memory but not its turn.
  void wish(size_t messages) {
    for (size_t i = 0; i < messages; ++i) {
      intake_.wait(call_, kMebibyte, stop_.get_token(), [this](Result<std::shared_ptr<Intake::Room>> room) {
        const std::lock_guard lock(mutex_);
        if (room.ok()) unread_.emplace_back(&budget_).force((*room)->memory.held());
        room.ok() ? ++admitted_ : ++ended_;
        changed_.notify_all();
      });
    }
  }
  bool reaches(const size_t& count, size_t wanted) {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, std::chrono::minutes(1), [&] { return count >= wanted; });
  }
  void read_all() {
    const std::lock_guard lock(mutex_);
    unread_.clear();
  }

  void SetUp() override { call_->memory = &budget_; }
  void TearDown() override { stop_.request_stop(); }

  MemoryBudget budget_{64 * kMebibyte};
  const CallPtr call_ = std::make_shared<OwnCall>();
  std::stop_source stop_;
  std::mutex mutex_;  // guards the next four
  std::condition_variable changed_;
  std::deque<DrawnMemory> unread_;
  size_t admitted_ = 0;
  size_t ended_ = 0;
  Intake intake_{4 * kMebibyte};
};

TEST_F(IntakeTest, Memory_does_not_get_short_while_clients_read) {
  wish(400);
  for (size_t read = 0; read < 400; read += 30) {
    ASSERT_TRUE(reaches(admitted_, read));
    ASSERT_FALSE(budget_.is_short());
    read_all();
  }
}

TEST_F(IntakeTest, Clients_that_do_not_read_let_it_get_short_so_that_they_are_closed) {
  wish(50);
  EXPECT_TRUE(reaches(admitted_, 50));
  EXPECT_TRUE(budget_.is_short());
}

TEST_F(IntakeTest, Shorter_messages_that_keep_passing_do_not_starve_a_long_one) {
  wish(1);
  read_all();
  DrawnMemory idle_streams(&budget_);
  idle_streams.force(39 * kMebibyte + 1);
  wish(1);
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
  while (budget_.used() < 40 * kMebibyte && std::chrono::steady_clock::now() < deadline) {
    intake_.wait(call_, kMebibyte / 2, stop_.get_token(), [](Result<std::shared_ptr<Intake::Room>>) {});
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  EXPECT_GE(budget_.used(), 40 * kMebibyte);
}

TEST_F(IntakeTest, Streams_can_end_while_they_wait) {
  wish(100);
  stop_.request_stop();
  EXPECT_TRUE(reaches(ended_, 100 - 56));
}

}  // namespace
}  // namespace kv::proxy
