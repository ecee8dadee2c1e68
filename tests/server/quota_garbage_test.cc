// When a member defragments for its quota, with a state, a clock and a disk that the test moves by hand.
#include "server/guards/quota_garbage.h"

#include <gtest/gtest.h>

#include <utility>

namespace kv::server {
namespace {

class QuotaGarbageTest : public testing::Test {
 protected:
  static constexpr int64_t kQuota = 1'000'000;

  QuotaGarbage::Ports ports() {
    return {.state = [this] { return state_; },
            .has_disk_alarm = [this] { return has_disk_alarm_; },
            .now_ms = [this] { return now_ms_; },
            .wait_compacted = [](int64_t, const QuotaGarbage::Done& done) { done(Status()); },
            .on_worker = [](const std::function<void()>& then) { return then(), true; },
            .flush = [this] { ++flushes_; },
            .ask_for_defragmentation = [this](QuotaGarbage::Done done) { asked_ = std::move(done); }};
  }
  void SetUp() override { ASSERT_FALSE(defragments_at(0)); }

  void compact() { ++state_.compact_revision; }
  bool may_shrink() const { return state_.compact_revision > garbage_.freed_revision(); }
  // Looks at a state of this size. True: a defragmentation is under way.
  bool defragments_at(uint64_t bytes) {
    state_.bytes = bytes;
    garbage_.look(has_disk_alarm_, has_disk_alarm_);
    return asked_ != nullptr;
  }
  void finish_at(uint64_t bytes, const Status& status = {}) {
    ASSERT_NE(asked_, nullptr);
    std::exchange(asked_, nullptr)(garbage_.defragment(cancel_, [&] {
      state_.bytes = bytes;
      now_ms_ += 1'000;
      return status;
    }));
  }

  QuotaGarbage::State state_;
  int64_t now_ms_ = 0;
  bool has_disk_alarm_ = false;
  int flushes_ = 0;
  std::atomic<bool> cancel_{false};
  QuotaGarbage::Done asked_;
  QuotaGarbage garbage_{kQuota, ports()};
};

TEST_F(QuotaGarbageTest, Only_a_compaction_near_the_quota_is_followed_by_a_defragmentation) {
  EXPECT_FALSE(defragments_at(900'000));
  compact();
  EXPECT_FALSE(defragments_at(600'000));
  EXPECT_TRUE(defragments_at(700'000));
  EXPECT_TRUE(may_shrink());
  finish_at(300'000);
  EXPECT_FALSE(may_shrink());
  EXPECT_FALSE(defragments_at(900'000));
}

TEST_F(QuotaGarbageTest, A_compaction_during_a_defragmentation_needs_another) {
  compact();
  ASSERT_TRUE(defragments_at(900'000));
  compact();
  ASSERT_TRUE(defragments_at(950'000));
  finish_at(700'000);
  EXPECT_TRUE(may_shrink());
  EXPECT_FALSE(defragments_at(800'000)) << "less than half of what was left has been used";
  EXPECT_TRUE(defragments_at(900'000));
}

TEST_F(QuotaGarbageTest, A_pause_follows_a_defragmentation_that_has_freed_little) {
  compact();
  ASSERT_TRUE(defragments_at(980'000));
  finish_at(970'000);
  compact();
  now_ms_ += 3'999;
  EXPECT_FALSE(defragments_at(1'000'000));
  now_ms_ += 1;
  EXPECT_TRUE(defragments_at(1'000'000));
}

TEST_F(QuotaGarbageTest, Growth_ends_the_pause) {
  compact();
  ASSERT_TRUE(defragments_at(980'000));
  finish_at(970'000);
  compact();
  EXPECT_TRUE(defragments_at(1'100'000));
}

TEST_F(QuotaGarbageTest, Twice_the_quota_counts_as_live_only_if_little_was_written_meanwhile) {
  compact();
  ASSERT_TRUE(defragments_at(1'950'000));
  state_.put_bytes += kQuota / 2;
  finish_at(1'950'000);
  EXPECT_FALSE(garbage_.has_outgrown_quota());

  compact();
  ASSERT_TRUE(defragments_at(1'950'000)) << "there is no pause at this size";
  finish_at(1'950'000);
  EXPECT_TRUE(garbage_.has_outgrown_quota());

  EXPECT_FALSE(defragments_at(1'500'000));
  EXPECT_FALSE(garbage_.has_outgrown_quota());
}

TEST_F(QuotaGarbageTest, A_failed_defragmentation_ends_the_wait_but_shows_no_live_data) {
  compact();
  ASSERT_TRUE(defragments_at(1'950'000));
  finish_at(1'950'000, {Code::kFailedPrecondition, "no room"});
  EXPECT_FALSE(may_shrink());
  EXPECT_FALSE(garbage_.has_outgrown_quota());
}

TEST_F(QuotaGarbageTest, A_full_disk_gets_one_flush_and_the_defragmentation_later) {
  has_disk_alarm_ = true;
  compact();
  EXPECT_FALSE(defragments_at(900'000));
  EXPECT_FALSE(defragments_at(900'000));
  EXPECT_EQ(flushes_, 1);
  has_disk_alarm_ = false;
  EXPECT_TRUE(defragments_at(900'000));
}

TEST_F(QuotaGarbageTest, A_state_from_a_snapshot_has_garbage_whatever_was_freed_before) {
  compact();
  ASSERT_TRUE(defragments_at(900'000));
  finish_at(300'000);
  garbage_.state_replaced();
  EXPECT_TRUE(may_shrink());
  EXPECT_TRUE(defragments_at(900'000));
}

TEST_F(QuotaGarbageTest, A_cancelled_defragmentation_has_freed_nothing) {
  compact();
  ASSERT_TRUE(defragments_at(900'000));
  cancel_ = true;
  finish_at(900'000, {Code::kCanceled, "cancelled"});
  EXPECT_TRUE(may_shrink());
}

}  // namespace
}  // namespace kv::server
