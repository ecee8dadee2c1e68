// Watches on one member: etcd's protocol on a stream, and what it may hold.
#include <gtest/gtest.h>

#include "watch_fixture.h"

namespace kv::server::watching {
namespace {

class LoneWatch : public testing::Test {
 protected:
  LoneWatch() : options_(quick_options(directory_.path(), "m1", "http://127.0.0.1:" + std::to_string(free_port()))) {
    options_.watch_progress_interval_ms = 100;
    options_.max_request_bytes = 1 << 20;
  }
  Member& member() {
    if (!member_) {
      member_ = start(options_);
      EXPECT_TRUE(eventually([&] { return member_->leader() != 0; }));
    }
    return *member_;
  }

  TempDirectory directory_;
  MemberOptions options_;
  std::optional<MemoryBudget> budget_;  // the hub closes a stream after the test's body has ended
  std::unique_ptr<Member> member_;
};

TEST_F(LoneWatch, Answers_as_etcd_does) {
  ASSERT_TRUE(put(member(), "a", "1").status.ok());
  Watching w(member());
  w.stream->request(create("a"));
  auto response = w.inbox->next();
  ASSERT_TRUE(response);
  EXPECT_TRUE(response->created());
  EXPECT_EQ(response->header().revision(), 2);
  EXPECT_EQ(response->header().member_id(), member().id());
  EXPECT_EQ(response->header().cluster_id(), member().cluster_id());
  EXPECT_GT(response->header().raft_term(), 0U);
  ASSERT_TRUE(put(member(), "a", "2").status.ok());
  response = w.inbox->next();
  ASSERT_TRUE(response);
  EXPECT_EQ(response->header().revision(), 3);
  EXPECT_EQ(response->header().member_id(), member().id());
  ASSERT_EQ(response->events_size(), 1);
  EXPECT_EQ(response->events(0).kv().value(), "2");
  EXPECT_EQ(response->events(0).kv().version(), 2);
  WatchRequest cancel;
  cancel.mutable_cancel_request()->set_watch_id(0);
  w.stream->request(cancel);
  response = w.inbox->next();
  ASSERT_TRUE(response);
  EXPECT_TRUE(response->canceled());
  EXPECT_EQ(response->compact_revision(), 0);
  // An unknown kind of request is ignored, and the empty key is the smallest.
  w.stream->request(WatchRequest());
  w.stream->request(create("", "b", 2));
  EXPECT_TRUE(w.inbox->next()->created());
  EXPECT_EQ(w.inbox->next()->events_size(), 2);
}

TEST_F(LoneWatch, Progress_by_request_and_by_the_clock) {
  Watching w(member());
  auto request = create("a");
  request.mutable_create_request()->set_progress_notify(true);
  w.stream->request(request);
  EXPECT_TRUE(w.inbox->next()->created());
  auto response = w.inbox->next();
  ASSERT_TRUE(response);
  EXPECT_EQ(response->watch_id(), 0);
  EXPECT_EQ(response->events_size(), 0);
  WatchRequest progress;
  progress.mutable_progress_request();
  w.stream->request(progress);
  do {
    response = w.inbox->next();
    ASSERT_TRUE(response);
  } while (response->watch_id() != -1);
  EXPECT_GE(response->header().revision(), 1);
}

TEST_F(LoneWatch, Splits_large_responses_when_asked) {
  // Several revisions of one history chunk, and one revision above the limit.
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i < 100; ++i) {
    auto* p = txn.add_success()->mutable_request_put();
    p->set_key("k" + std::to_string(100 + i));
    p->set_value(std::string(9000, 'v'));
  }
  ASSERT_TRUE(call(member(), &Member::txn, txn).status.ok());
  ASSERT_TRUE(call(member(), &Member::txn, txn).status.ok());
  for (const bool fragment : {false, true}) {
    Watching w(member());
    auto request = create("k", "l", 2);
    request.mutable_create_request()->set_prev_kv(true);
    request.mutable_create_request()->set_fragment(fragment);
    w.stream->request(request);
    EXPECT_TRUE(w.inbox->next()->created());
    int events = 0, responses = 0;
    std::map<int64_t, int> responses_of_revision;
    while (events < 200) {
      const auto response = w.inbox->next();
      ASSERT_TRUE(response);
      std::set<int64_t> revisions;
      for (const auto& e : response->events()) revisions.insert(e.kv().mod_revision());
      for (const int64_t revision : revisions) ++responses_of_revision[revision];
      events += response->events_size();
      ++responses;
      if (fragment) {
        EXPECT_LT(response->ByteSizeLong(), (1U << 20) + (512U << 10));
        EXPECT_TRUE(response->fragment() || events == 200 || !responses_of_revision.contains(3));
      } else {
        EXPECT_FALSE(response->fragment());
      }
    }
    EXPECT_EQ(events, 200);
    if (fragment) {
      EXPECT_GT(responses, 2);
    } else {
      EXPECT_EQ(responses_of_revision[2], 1);
      EXPECT_EQ(responses_of_revision[3], 1);
    }
  }
}

// Fills the stream, and uses up the requests that may pass then. All further ones wait, however quick the hub is.
void stop_reading(Watching& w) {
  w.inbox->queued = 1U << 30;
  WatchRequest progress;  // has no answer while there is no watch
  progress.mutable_progress_request();
  for (size_t i = 0; i < store::WatchHubOptions().extra_answers_max(); ++i) w.stream->request(progress);
  EXPECT_TRUE(eventually([&] { return w.stream->waiting() == 0; }));
}

TEST_F(LoneWatch, Requests_of_a_client_that_does_not_read_wait) {
  Watching w(member());
  stop_reading(w);
  for (int i = 0; i < 100; ++i) w.stream->request(create("k" + std::to_string(i)));
  // The hub takes a connection's work in order, so it has seen them all when it has answered a later stream.
  Watching later(member());
  later.stream->request(create("k"));
  EXPECT_TRUE(later.inbox->next()->created());
  EXPECT_EQ(w.inbox->size(), 0U);
  EXPECT_GE(w.stream->waiting(), WatchStream::kWaitingMax);
  std::atomic<bool> ready{false};
  w.stream->when_waiting(WatchStream::kWaitingMax / 2, [&] { ready = true; });
  EXPECT_FALSE(ready);
  EXPECT_TRUE(eventually([&] {
    w.inbox->drain();
    return ready.load();
  }));
  for (int i = 0; i < 100; ++i) EXPECT_TRUE(w.inbox->next()->created());
  EXPECT_TRUE(eventually([&] { return w.stream->waiting() == 0; }));
}

TEST_F(LoneWatch, Short_requests_that_wait_are_counted_and_fill_the_stream_when_memory_is_short) {
  MemoryBudget& budget = budget_.emplace(16 << 10);
  const auto call = std::make_shared<InlineCall>();
  call->memory = &budget;
  Watching w(member(), call);
  stop_reading(w);
  size_t requests = 0;
  for (; !w.stream->is_full(); ++requests) w.stream->request(create(std::string(500, 'k')));
  EXPECT_LT(requests, WatchStream::kWaitingMax);
  EXPECT_GT(budget.used(), budget.max() / 2);

  w.stream.reset();
  EXPECT_TRUE(eventually([&] {
    w.inbox->drain();
    return w.inbox.use_count() == 1;
  }));
  EXPECT_EQ(budget.used(), 0u);
}

TEST_F(LoneWatch, What_its_watches_take_is_bounded_and_given_back) {
  MemoryBudget& budget = budget_.emplace(1 << 20);
  const auto call = std::make_shared<InlineCall>();
  call->memory = &budget;
  Watching w(member(), call);
  const std::string prefix(50'000, 'k');
  int64_t made = 0;
  std::optional<WatchResponse> response;
  for (;; ++made) {
    w.stream->request(create(prefix + std::to_string(made)));
    response = w.inbox->next();
    ASSERT_TRUE(response && response->created());
    if (response->canceled()) break;
    ASSERT_LT(made, 100);
  }
  EXPECT_EQ(response->cancel_reason(), "rpc error: code = ResourceExhausted desc = etcdserver: too many requests");
  EXPECT_GT(made, 5);
  EXPECT_GT(budget.used(), 800'000U);
  WatchRequest cancel;
  cancel.mutable_cancel_request()->set_watch_id(0);
  w.stream->request(cancel);
  EXPECT_TRUE(w.inbox->next()->canceled());
  w.stream->request(create(prefix));
  EXPECT_FALSE(w.inbox->next()->canceled()) << "there is room again";
  w.stream.reset();
  EXPECT_TRUE(eventually([&] { return budget.used() == 0; }));
}

TEST_F(LoneWatch, A_connection_gets_a_few_when_others_have_filled_the_budget) {
  MemoryBudget& budget = budget_.emplace(1 << 20);
  DrawnMemory of_others(&budget);
  of_others.force(budget.max());
  const auto call = std::make_shared<InlineCall>();
  call->memory = &budget;
  call->client = std::make_shared<ClientRecord>();
  size_t made = 0;
  for (std::deque<Watching> streams; streams.size() < 20;) {
    Watching& w = streams.emplace_back(member(), call);
    w.stream->request(create("k"));
    made += w.inbox->next()->canceled() ? 0 : 1;
  }
  EXPECT_GE(made, 3u);
  EXPECT_LE(made, 8u);
  EXPECT_TRUE(eventually([&] { return budget.used() == of_others.held(); }));
}

TEST_F(LoneWatch, A_reader_that_never_fills_its_queue_gets_long_chunks_although_memory_is_scarce) {
  constexpr int kRevisions = 200;
  for (int i = 0; i < kRevisions; ++i) ASSERT_TRUE(put(member(), "k", std::string(10'000, 'v')).status.ok());
  MemoryBudget& budget = budget_.emplace(64 << 20);
  DrawnMemory of_others(&budget);
  of_others.force(budget.max() / 2);
  const auto call = std::make_shared<InlineCall>();
  call->memory = &budget;
  Watching w(member(), call);
  w.stream->request(create("k", "", 2));
  EXPECT_TRUE(w.inbox->next()->created());
  std::vector<int> sizes;
  for (int events = 0; events < kRevisions; events += sizes.back()) sizes.push_back(w.inbox->next()->events_size());
  EXPECT_EQ(sizes.front(), 1);
  EXPECT_GT(std::ranges::max(sizes), 10);
}

TEST_F(LoneWatch, Ends_with_the_member) {
  Watching w(member());
  w.stream->request(create("a"));
  EXPECT_TRUE(w.inbox->next()->created());
  member().stop(100);
  EXPECT_EQ(w.inbox->end(), Status(Code::kUnavailable, "etcdserver: server stopped"));
  Watching late(member());
  EXPECT_EQ(late.inbox->end(), Status(Code::kUnavailable, "etcdserver: server stopped"));
}

TEST_F(LoneWatch, A_destroyed_stream_gets_nothing_more) {
  auto w = std::make_unique<Watching>(member());
  const auto inbox = w->inbox;
  w->stream->request(create("a"));
  EXPECT_TRUE(inbox->next()->created());
  w.reset();
  EXPECT_TRUE(eventually([&] { return inbox.use_count() == 1; })) << "the hub must let the sink go";
  ASSERT_TRUE(put(member(), "a", "1").status.ok());
  EXPECT_EQ(inbox->size(), 0U);
}

TEST(LeaderlessTest, Tells_once_when_patience_is_over) {
  Leaderless leaderless(1000);
  int told = 0, dropped = 0;
  const auto kept = leaderless.when_lost([&] { ++told; });
  auto early = leaderless.when_lost([&] { ++dropped; });
  leaderless.expire(10'000);
  leaderless.leader_known(false, 0);
  leaderless.leader_known(false, 500);
  leaderless.expire(999);
  EXPECT_EQ(told, 0);
  early.reset();
  leaderless.leader_known(true, 999);
  leaderless.expire(5000);
  EXPECT_EQ(told, 0) << "a leader is known";
  leaderless.leader_known(false, 5000);
  leaderless.expire(5999);
  EXPECT_EQ(told, 0);
  leaderless.expire(6000);
  leaderless.expire(9000);
  EXPECT_EQ(told, 1);
  EXPECT_EQ(dropped, 0);
}

}  // namespace
}  // namespace kv::server::watching
