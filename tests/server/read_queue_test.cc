#include "server/replica/read_queue.h"

#include <gtest/gtest.h>

namespace kv::server {
namespace {

using raft::Index;

class ReadQueueTest : public testing::Test {
 protected:
  std::vector<ReadQueue::Read> reads(int count) {
    std::vector<ReadQueue::Read> made;
    for (int i = 0; i < count; ++i) made.emplace_back([this](Status status) { ends_.push_back(std::move(status)); });
    return made;
  }

  ReadQueue queue_{[](std::vector<ReadQueue::Read>&& ended, const Status& status) {
    for (ReadQueue::Read& read : ended) read.ready(status);
  }};
  std::vector<Status> ends_;
};

TEST_F(ReadQueueTest, Reads_wait_until_the_state_reaches_their_index) {
  const uint64_t id = queue_.add(reads(2), 100);
  queue_.serve(Index(50));
  EXPECT_TRUE(ends_.empty()) << "not confirmed yet";
  queue_.answered(id, Index(7));
  queue_.serve(Index(6));
  EXPECT_TRUE(ends_.empty());
  queue_.serve(Index(7));
  ASSERT_EQ(ends_.size(), 2u);
  EXPECT_TRUE(ends_[0].ok());
  EXPECT_EQ(queue_.size(), 0u);
}

class ProbeQueueTest : public ReadQueueTest {
 protected:
  static constexpr int64_t kMaxLagMs = 7000;

  void catch_up_to(uint64_t index) {
    queue_.answered(queue_.add(reads(1), INT64_MAX), Index(index));
    queue_.serve(applied_ = Index(index));
  }
  // Whether a probe passes that is confirmed at `index`; 0: it is not confirmed.
  bool passes(uint64_t index, uint64_t commit, int64_t now_ms) {
    ends_.clear();
    auto both = reads(2);
    both[0].is_probe = true;
    queue_.answered(queue_.add(std::move(both), INT64_MAX), Index(index));
    queue_.serve_probes(applied_, Index(commit), now_ms, kMaxLagMs);
    EXPECT_LE(ends_.size(), 1U) << "a read of data must wait";
    const bool passed = !ends_.empty() && ends_[0].ok();
    queue_.end(Status());
    return passed;
  }

  Index applied_;
};

TEST_F(ProbeQueueTest, A_probe_passes_slow_writes_until_reads_would_time_out) {
  catch_up_to(5);
  EXPECT_TRUE(passes(9, 9, 0));
  EXPECT_TRUE(passes(9, 9, kMaxLagMs - 1));
  EXPECT_FALSE(passes(9, 9, kMaxLagMs));
  applied_ = Index(9);
  EXPECT_FALSE(passes(20, 20, kMaxLagMs + 1)) << "no read was served since";
  catch_up_to(20);
  EXPECT_TRUE(passes(30, 30, kMaxLagMs + 2));
}

TEST_F(ProbeQueueTest, But_not_without_a_quorum_or_at_a_member_that_catches_up) {
  EXPECT_FALSE(passes(5, 5, 0)) << "it has just started";
  catch_up_to(5);
  EXPECT_FALSE(passes(0, 9, 0));
  EXPECT_FALSE(passes(10, 9, 0));
  queue_.fell_behind();
  EXPECT_FALSE(passes(9, 9, 0));
}

TEST_F(ReadQueueTest, Only_probes_that_are_not_confirmed_end_without_a_leader) {
  const auto add_two = [this] {
    auto both = reads(2);
    both[0].is_probe = true;
    return queue_.add(std::move(both), 100);
  };
  add_two();
  queue_.answered(add_two(), Index(0));
  queue_.answered(add_two(), Index(7));
  const Status no_leader(Code::kUnavailable, "no leader");
  queue_.end_unconfirmed_probes(no_leader);
  EXPECT_EQ(ends_, std::vector(2, no_leader));
  EXPECT_EQ(queue_.size(), 4u);
}

TEST_F(ReadQueueTest, A_cancelled_read_ends_at_once_and_the_others_wait_on) {
  OwnCall call;
  auto both = reads(2);
  both[0].call = &call;
  queue_.answered(queue_.add(std::move(both), 100), Index(7));
  queue_.expire(1);
  EXPECT_TRUE(ends_.empty());
  call.cancel();
  queue_.expire(2);
  ASSERT_EQ(ends_.size(), 1u);
  EXPECT_EQ(ends_[0].code(), Code::kCanceled);
  EXPECT_EQ(queue_.size(), 1u);
  queue_.serve(Index(7));
  ASSERT_EQ(ends_.size(), 2u);
  EXPECT_TRUE(ends_[1].ok());
}

TEST_F(ReadQueueTest, Refused_reads_are_asked_about_again_under_another_id) {
  const uint64_t id = queue_.add(reads(1), 100);
  queue_.answered(id, Index(0));
  const auto again = queue_.ask_again();
  ASSERT_TRUE(again);
  EXPECT_NE(*again, id);
  EXPECT_FALSE(queue_.ask_again()) << "once only";
  queue_.answered(id, Index(1));
  queue_.serve(Index(1));
  EXPECT_TRUE(ends_.empty()) << "a late answer to the first question must not count";
  queue_.answered(*again, Index(3));
  queue_.serve(Index(3));
  EXPECT_EQ(ends_.size(), 1u);
}

TEST_F(ReadQueueTest, Refused_reads_share_the_next_question_and_keep_their_own_time) {
  queue_.answered(queue_.add(reads(1), 100), Index(0));
  queue_.answered(queue_.add(reads(1), 200), Index(0));
  const auto again = queue_.ask_again();
  ASSERT_TRUE(again);
  queue_.expire(150);
  ASSERT_EQ(ends_.size(), 1u);
  queue_.answered(*again, Index(3));
  queue_.serve(Index(3));
  ASSERT_EQ(ends_.size(), 2u);
  EXPECT_TRUE(ends_[1].ok());
}

TEST_F(ReadQueueTest, Time_ends_reads_at_every_step) {
  queue_.add(reads(1), 100);
  queue_.answered(queue_.add(reads(1), 100), Index(9));
  queue_.answered(queue_.add(reads(1), 100), Index(0));
  queue_.add(reads(1), 200);
  queue_.expire(99);
  EXPECT_TRUE(ends_.empty());
  queue_.expire(100);
  ASSERT_EQ(ends_.size(), 3u);
  for (const Status& status : ends_) EXPECT_EQ(status.code(), Code::kUnavailable);
  EXPECT_EQ(queue_.size(), 1u);
}

TEST_F(ReadQueueTest, Ending_ends_all_once) {
  queue_.add(reads(1), 100);
  queue_.answered(queue_.add(reads(1), 100), Index(9));
  queue_.answered(queue_.add(reads(1), 100), Index(0));
  queue_.end({Code::kUnavailable, "etcdserver: server stopped"});
  EXPECT_EQ(ends_.size(), 3u);
  queue_.end({Code::kUnavailable, "etcdserver: server stopped"});
  queue_.expire(1000);
  EXPECT_EQ(ends_.size(), 3u);
  EXPECT_EQ(queue_.size(), 0u);
}

}  // namespace
}  // namespace kv::server
