#include "server/replica/paced_proposals.h"

#include <gtest/gtest.h>

#include <deque>

#include "server/call/call.h"

namespace kv::server {
namespace {

// A member whose entries cross one link, with clients that write again as soon as they have an answer.
class PacedProposalsTest : public testing::Test {
 protected:
  static constexpr size_t kLongBytes = 100'000;
  static constexpr size_t kShortBytes = 100;
  static constexpr int64_t kTimeoutMs = 7000;

  struct Clients {
    size_t bytes = 0;
    size_t idle = 0;
    size_t written = 0;
    size_t timed_out = 0;
    int64_t longest_ms = 0;  // of the writes that succeeded
  };

  void run(int64_t duration_ms, size_t bytes_per_ms, int64_t round_trip_ms) {
    for (const int64_t end_ms = now_ms_ + duration_ms; now_ms_ < end_ms; ++now_ms_) {
      write(long_);
      write(short_);
      while (proposals_.may_go()) send(bytes_per_ms, round_trip_ms);
      for (; !link_.empty() && link_.front().applied_ms <= now_ms_; link_.pop_front()) {
        for (Completion& call : calls_.take(link_.front().calls))
          if (call) call(Status(), nullptr);
        proposals_.forget_answered(now_ms_);
      }
      if (now_ms_ % 100 != 0) continue;
      calls_.expire(now_ms_);
      proposals_.expire(now_ms_);
    }
  }

  Clients long_{.bytes = kLongBytes};
  Clients short_{.bytes = kShortBytes};
  int64_t longest_queue_ms_ = 0;  // on the link
  size_t most_on_link_ = 0;       // entries

 private:
  struct Entry {
    int64_t applied_ms = 0;
    std::vector<uint64_t> calls;
  };

  void write(Clients& clients) {
    for (; clients.idle > 0; --clients.idle) {
      Completion done = [this, &clients, since_ms = now_ms_](const Status& status, google::protobuf::Message*) {
        ++clients.idle;
        ++(status.ok() ? clients.written : clients.timed_out);
        if (status.ok()) clients.longest_ms = std::max(clients.longest_ms, now_ms_ - since_ms);
      };
      const uint64_t call = *calls_.add(1, now_ms_ + kTimeoutMs, done);
      std::string command = "<" + std::to_string(call) + ">";
      command.resize(clients.bytes);
      proposals_.add(std::move(command), call, now_ms_, now_ms_ + kTimeoutMs);
    }
  }

  void send(size_t bytes_per_ms, int64_t round_trip_ms) {
    std::string batch;
    proposals_.proposed(proposals_.join(batch, kLongBytes, now_ms_), raft::Term(1), ProposalQueue::Kept::kYes);
    link_free_ms_ = std::max(link_free_ms_, now_ms_) + static_cast<int64_t>(batch.size() / bytes_per_ms);
    longest_queue_ms_ = std::max(longest_queue_ms_, link_free_ms_ - now_ms_);
    Entry& entry = link_.emplace_back(Entry{link_free_ms_ + round_trip_ms, {}});
    for (size_t at = batch.find('<'); at != std::string::npos; at = batch.find('<', at + 1))
      entry.calls.push_back(std::strtoull(&batch[at + 1], nullptr, 10));
    most_on_link_ = std::max(most_on_link_, link_.size());
  }

  PendingCalls calls_{100'000, 100'000, 0};
  PacedProposals proposals_{{.min_window_bytes = kLongBytes, .max_window_bytes = 50 * kLongBytes, .span_ms = 500},
                            calls_};
  int64_t now_ms_ = 0;
  int64_t link_free_ms_ = 0;
  std::deque<Entry> link_;
};

TEST_F(PacedProposalsTest, A_slow_link_is_kept_busy_with_a_short_queue) {
  long_.idle = 30;
  run(30'000, 1000, 2);
  EXPECT_GE(long_.written, 295u);
  EXPECT_EQ(long_.timed_out, 0u);
  EXPECT_LT(longest_queue_ms_, 1000);
}

TEST_F(PacedProposalsTest, Under_overload_the_link_carries_writes_that_succeed) {
  for (int i = 0; i < 300; ++i) {
    ++long_.idle;
    run(100, 1000, 2);
  }
  EXPECT_GT(long_.timed_out, 0u);
  EXPECT_GE(long_.written, 290u);
  EXPECT_LT(longest_queue_ms_, 1000);
}

TEST_F(PacedProposalsTest, Short_commands_pass_a_flood_of_long_ones) {
  long_.idle = 300;
  short_.idle = 1;
  run(20'000, 1000, 2);
  EXPECT_EQ(short_.timed_out, 0u);
  EXPECT_GE(short_.written, 20u);
  EXPECT_LT(short_.longest_ms, 1000);
}

TEST_F(PacedProposalsTest, Long_commands_pass_a_flood_of_short_ones) {
  long_.idle = 1;
  short_.idle = 20'000;
  run(10'000, 200, 2);
  EXPECT_EQ(long_.timed_out, 0u);
  EXPECT_GE(long_.written, 3u);
}

TEST_F(PacedProposalsTest, On_a_fast_and_far_link_the_window_grows_to_its_limit) {
  long_.idle = 200;
  run(1000, 1'000'000, 100);
  EXPECT_EQ(most_on_link_, 50u);
}

TEST_F(PacedProposalsTest, The_window_grows_with_a_disk_that_is_slower_than_its_span) {
  long_.idle = 30;
  run(20'000, 1'000'000, 700);
  EXPECT_GE(most_on_link_, 20u);
}

TEST_F(PacedProposalsTest, The_window_shrinks_with_the_link) {
  long_.idle = 60;
  run(1000, 100'000, 2);
  run(10'000, 1000, 2);
  longest_queue_ms_ = 0;
  run(5000, 1000, 2);
  EXPECT_LT(longest_queue_ms_, 1000);
}

TEST(PacedProposals, A_command_that_was_given_up_does_not_follow_the_next_and_the_last_overtakes_none) {
  PendingCalls calls(10, 10, 0);
  PacedProposals proposals({.max_short_bytes = 5, .min_window_bytes = 1}, calls);
  const auto add = [&](std::string command, int64_t expires_ms, Order order = Order::kAny) {
    Completion ignored = [](const Status&, google::protobuf::Message*) {};
    const uint64_t call = *calls.add(1, 7000, ignored);
    proposals.add(std::move(command), call, 0, expires_ms, order);
  };
  const auto propose = [&](int64_t now_ms) {
    std::string batch;
    proposals.proposed(proposals.join(batch, 1000, now_ms), raft::Term(1), ProposalQueue::Kept::kYes);
    return batch.empty() ? batch : batch.substr(2);
  };
  add("under way", 7000);
  EXPECT_EQ(propose(0), "under way");
  add("given up", 10);
  add("wanted", 7000);
  add("last", 7000, Order::kLast);
  EXPECT_FALSE(proposals.may_go());
  (void)calls.take({1});
  proposals.forget_answered(10);
  EXPECT_EQ(propose(10), "wanted");
  EXPECT_EQ(propose(10), "last");
}

TEST(PacedProposals, A_long_command_that_was_given_up_does_not_follow_a_short_one_into_the_same_entry) {
  PendingCalls calls(10, 10, 0);
  PacedProposals proposals({.max_short_bytes = 5, .min_window_bytes = 1000}, calls);
  for (const auto& [command, expires_ms] : {std::pair("first long", 7000),
                                            {"given up", 10},
                                            {"given up too", 10},
                                            {"second long", 7000},
                                            {"short", 7000}}) {
    Completion ignored = [](const Status&, google::protobuf::Message*) {};
    proposals.add(command, *calls.add(1, 7000, ignored), 0, expires_ms);
  }
  std::string batch;
  (void)proposals.join(batch, 1000, 10);
  EXPECT_EQ(batch, "\n\5short\n\12first long\n\13second long");
}

TEST(PacedProposals, Callers_take_turns_also_if_the_window_has_room_at_each_tick) {
  PendingCalls calls(10, 10, 0);
  PacedProposals proposals({.min_window_bytes = 1}, calls);
  std::vector<uint64_t> numbers;
  for (const char* const user : {"flood", "flood", "flood", "flood", "other"}) {
    const auto call = std::make_shared<OwnCall>();
    call->identity.user = user;
    Completion ignored = [](const Status&, google::protobuf::Message*) {};
    proposals.add(user, numbers.emplace_back(*calls.add(1, 7000, ignored, call)), 0, 7000);
  }
  std::string batch;
  proposals.proposed(proposals.join(batch, 1000, 0), raft::Term(1), ProposalQueue::Kept::kYes);
  ASSERT_EQ(batch, "\n\5flood");
  (void)calls.take({numbers.front()});
  proposals.forget_answered(100);
  proposals.expire(100);
  batch.clear();
  proposals.proposed(proposals.join(batch, 1, 100), raft::Term(1), ProposalQueue::Kept::kYes);
  (void)calls.take({numbers[1]});
  proposals.forget_answered(100);
  batch.clear();
  (void)proposals.join(batch, 1, 100);
  EXPECT_EQ(batch, "\n\5other");
}

}  // namespace
}  // namespace kv::server
