// Watchers that fall behind, and how they take turns with the others.
#include <gmock/gmock.h>

#include <algorithm>
#include <future>
#include <thread>

#include "store/watch/watch_hub_thread.h"
#include "watch_hub_fixture.h"

namespace kv::store {
namespace {

TEST_F(WatchHubTest, A_slow_stream_falls_behind_alone_and_within_its_bound) {
  options_.stream_bytes_max = 10'000;
  options_.chunk_bytes = 2'000;
  Open slow = open(), quick = open();
  hub().create(slow.stream, {.key = "a"});
  hub().create(quick.stream, {.key = "a"});
  size_t quick_events = 0;
  for (int i = 0; i < 500; ++i) {
    store_.put("a", std::string(500, 'v'));
    settle();
    while (!quick.sink->replies.empty()) quick_events += quick.sink->take(hub(), quick.stream).events.size();
  }
  EXPECT_EQ(quick_events, 500U);
  EXPECT_EQ(hub().counts().unsynced, 1U);
  EXPECT_LE(slow.sink->most_queued, 10'000U + 2'600U);
  // It continues to read, and has everything in the end.
  int64_t next = 2;
  (void)slow.sink->take(hub(), slow.stream);
  while (true) {
    settle();
    if (slow.sink->replies.empty()) break;
    for (const auto& e : slow.sink->take(hub(), slow.stream).events) ASSERT_EQ(e.kv().mod_revision(), next++);
    EXPECT_LE(slow.sink->most_queued, 10'000U + 2'600U);
  }
  EXPECT_EQ(next, 502);
  EXPECT_EQ(hub().counts().unsynced, 0U);
}

TEST_F(WatchHubTest, A_stream_with_a_short_queue_gets_small_chunks_and_rides_in_no_large_one) {
  for (int i = 0; i < 200; ++i) store_.put("a", std::string(500, 'v'));
  Open quick = open(), slow = open();
  slow.sink->limit = 4'000;
  hub().create(quick.stream, {.key = "a", .start_revision = 2});
  hub().create(slow.stream, {.key = "a", .start_revision = 2});
  EXPECT_EQ(told(quick).size(), 2U);
  int64_t next = 2;
  for (; !slow.sink->replies.empty(); settle())
    for (const auto& e : slow.sink->take(hub(), slow.stream).events) ASSERT_EQ(e.kv().mod_revision(), next++);
  EXPECT_EQ(next, 202);
  EXPECT_LE(slow.sink->most_queued, 2 * slow.sink->limit);
}

TEST_F(WatchHubTest, Streams_with_short_queues_still_share_a_large_revision) {
  store_.put("a", "small");
  store_.put("a", std::string(50'000, 'v'));
  Open one = open(), other = open();
  for (Open* const o : {&one, &other}) {
    o->sink->limit = 4'000;
    hub().create(o->stream, {.key = "a", .start_revision = 2});
  }
  (void)hub().step(now_ms_);
  for (const Open* const o : {&one, &other}) EXPECT_EQ(o->sink->replies.back().events.size(), 2U);
}

TEST_F(WatchHubTest, A_caller_with_many_watchers_that_are_behind_gets_one_turn_like_any_other) {
  std::vector<Open> all;
  for (uint64_t i = 0; i <= 100; ++i) {
    all.push_back(open());
    all.back().sink->is_costly = true;
    all.back().sink->caller_number = i < 100 ? 1 : 2;
  }
  const std::string large(options_.converted_max + 1, 'v');  // so each needs a turn of its own
  store_.put("a", large);
  for (Open& o : all) hub().create(o.stream, {.key = "a", .start_revision = 2});
  for (int i = 0; i < 2; ++i) (void)hub().step(now_ms_);
  EXPECT_GT(all.back().sink->queued, large.size());
}

TEST_F(WatchHubTest, A_watcher_near_the_present_does_not_wait_for_the_old_history_of_its_callers_others) {
  options_.chunk_bytes = 1000;
  options_.riders_max = 1;
  Open crowd = open(), recent = open();
  for (int i = 0; i < 20; ++i) store_.put("large", std::string(options_.chunk_bytes, 'v'));
  store_.put("small", "v");
  for (int i = 0; i < 100; ++i) hub().create(crowd.stream, {.key = "large", .start_revision = 2});
  hub().create(recent.stream, {.key = "small", .start_revision = 22});
  for (int i = 0; i < 2; ++i) (void)hub().step(now_ms_);
  EXPECT_EQ(recent.sink->replies.back().kind, Kind::kEvents);
  EXPECT_EQ(told(crowd).size(), 100U * 21);
}

TEST_F(WatchHubTest, Riders_of_the_leaders_own_caller_get_the_first_seats) {
  options_.riders_max = 10;
  Open crowd = open(), modest = open();
  crowd.sink->is_costly = true;
  modest.sink->caller_number = 1;
  store_.put("a", std::string(options_.converted_max + 1, 'v'));  // so each needs a turn of its own
  for (int i = 0; i < 30; ++i) hub().create(crowd.stream, {.key = "a", .start_revision = 2});
  for (int i = 0; i < 10; ++i) hub().create(modest.stream, {.key = "b", .start_revision = 2});
  for (int i = 0; i < 2; ++i) (void)hub().step(now_ms_);
  EXPECT_EQ(hub().counts().unsynced, 29U);
}

TEST_F(WatchHubTest, Riders_with_long_keys_take_more_seats) {
  options_.riders_max = 100;
  Open crowd = open();
  store_.put("a", "v");
  for (int i = 0; i < 30; ++i)
    hub().create(crowd.stream, {.key = "a", .range_end = std::string(50'000 + i, 'z'), .start_revision = 2});
  (void)hub().step(now_ms_);
  EXPECT_GE(hub().counts().unsynced, 26U);
  EXPECT_EQ(told(crowd).size(), 30U * 2);
}

TEST_F(WatchHubTest, Equal_riders_share_the_seats_of_their_keys) {
  options_.riders_max = 100;
  Open crowd = open();
  store_.put("a", "v");
  for (int i = 0; i < 30; ++i)
    hub().create(crowd.stream, {.key = "a", .range_end = std::string(50'000, 'z'), .start_revision = 2});
  (void)hub().step(now_ms_);
  EXPECT_EQ(hub().counts().unsynced, 0U);
}

TEST_F(WatchHubTest, A_caller_with_very_many_responses_in_one_step_falls_behind_alone) {
  options_.responses_max = 200;
  options_.chunk_bytes = 1;  // a response for each revision
  Open crowd = open(), modest = open();
  modest.sink->caller_number = 1;
  for (int i = 0; i < 100; ++i) hub().create(crowd.stream, {.key = "a"});
  hub().create(modest.stream, {.key = "a"});
  for (int i = 0; i < 20; ++i) store_.put("a", "v");
  (void)hub().step(now_ms_);
  EXPECT_EQ(modest.sink->replies.size(), 21U);
  EXPECT_LE(crowd.sink->replies.size(), 100U + 250 + 100);  // created, new, and one turn
  EXPECT_EQ(told(crowd).size(), 100U * 21);
}

TEST_F(WatchHubTest, So_do_many_callers_that_each_stay_within_their_part) {
  options_.responses_max = 400;
  options_.chunk_bytes = 1;
  std::vector<Open> all;
  for (uint64_t caller = 0; caller < 100; ++caller) {
    all.push_back(open());
    all.back().sink->caller_number = caller;
    hub().create(all.back().stream, {.key = "a"});
  }
  for (int i = 0; i < 50; ++i) store_.put("a", "v");
  (void)hub().step(now_ms_);
  EXPECT_LE(hub().counts().events, 100U * 25);
  for (Open& o : all) EXPECT_EQ(told(o).size(), 51U);
}

TEST_F(WatchHubTest, Riders_of_another_caller_do_not_cut_a_turn_short) {
  options_.chunk_bytes = 1000;
  Open modest = open(), greedy = open();
  modest.sink->caller_number = 1;
  greedy.sink->caller_number = 2;
  for (int i = 0; i < 50; ++i) store_.put("large", std::string(options_.chunk_bytes, 'v'));
  store_.put("small", "v");
  hub().create(modest.stream, {.key = "small", .start_revision = 2});
  hub().create(greedy.stream, {.key = "large", .start_revision = 2});
  for (int i = 0; i < 2; ++i) (void)hub().step(now_ms_);
  EXPECT_EQ(modest.sink->replies.back().kind, Kind::kEvents);
  EXPECT_EQ(told(greedy).size(), 51U);
}

TEST_F(WatchHubTest, A_revision_of_many_short_events_needs_room_to_be_converted) {
  options_.converted_events_max = 5;
  for (int i = 0; i < 20; ++i) store_.put("a" + std::to_string(i), "");
  Open plain = open(), costly = open();
  costly.sink->is_costly = true;
  for (Open* o : {&plain, &costly}) {
    o->sink->room = {Code::kUnavailable, "no room"};
    hub().create(o->stream, {.key = "a", .range_end = "b"});
    (void)told(*o);
  }
  store_.del("a", "b");
  EXPECT_THAT(told(plain), testing::ElementsAre(testing::HasSubstr("delete a19")));
  EXPECT_EQ(told(costly), Told{"failed no room"});
}

TEST_F(WatchHubTest, Streams_whose_events_are_converted_take_turns_and_delay_no_others) {
  constexpr size_t kCostly = 100, kValueBytes = 10'000;
  std::vector<Open> costly;
  for (size_t i = 0; i < kCostly; ++i) {
    costly.push_back(open());
    costly.back().sink->is_costly = true;
    hub().create(costly.back().stream, {.key = "a"});
    (void)told(costly.back());
  }
  Open quick = open();
  hub().create(quick.stream, {.key = "a"});
  (void)told(quick);
  const auto served = [&] {
    return static_cast<size_t>(std::ranges::count_if(costly, [](const Open& o) { return o.sink->queued > 0; }));
  };
  size_t steps = 0;
  for (int i = 0; i < 3; ++i) {
    store_.put("a", std::string(kValueBytes, 'v'));
    const size_t before = served();
    (void)hub().step(now_ms_);
    EXPECT_LE(served() - before, 2 * options_.converted_max / kValueBytes);
    EXPECT_EQ(quick.sink->take(hub(), quick.stream).events.size(), 1U) << "in the first step, whatever the others need";
  }
  while (hub().step(now_ms_)) ++steps;
  EXPECT_GT(steps, kCostly * kValueBytes / (2 * options_.converted_max));
  for (Open& o : costly) {
    int64_t next = 2;
    while (!o.sink->replies.empty())
      for (const auto& e : o.sink->take(hub(), o.stream).events) EXPECT_EQ(e.kv().mod_revision(), next++);
    EXPECT_EQ(next, 5);
  }
  EXPECT_EQ(hub().counts().unsynced, 0U);
}

TEST_F(WatchHubTest, Few_riders_get_a_copy_of_a_small_part_of_a_chunk) {
  options_.copies_max = 50'000;
  for (int i = 0; i < 2; ++i) store_.put("a", std::string(10'000, 'v'));
  Open leader = open();
  hub().create(leader.stream, {.key = "a", .start_revision = 2});
  std::vector<Open> riders;
  for (int i = 0; i < 100; ++i) {
    riders.push_back(open());
    hub().create(riders.back().stream, {.key = "a", .start_revision = 3});
  }
  const auto served = [&] {
    return std::ranges::count_if(riders, [](const Open& o) { return o.sink->queued > 10'000; });
  };
  (void)hub().step(now_ms_);
  EXPECT_EQ(served(), 5);
  (void)hub().step(now_ms_);
  EXPECT_EQ(served(), 100) << "the others share the next chunk";
}

TEST_F(WatchHubTest, Copies_of_a_short_event_count_with_their_memory) {
  options_.copies_max = 20'000;
  options_.riders_max = 1;
  Open o = open();
  for (int i = 0; i < 500; ++i) hub().create(o.stream, {.key = "a", .range_end = "b" + std::to_string(i)});
  (void)told(o);
  store_.put("a", "");
  (void)hub().step(now_ms_);
  const size_t at_once = o.sink->replies.size();
  EXPECT_LT(at_once * sizeof(WatchEvents), options_.copies_max);
  EXPECT_EQ(told(o).size(), 500U);
}

TEST_F(WatchHubTest, A_client_that_does_not_read_gets_no_further_answers_either) {
  options_.stream_bytes_max = 400;
  Open o = open();
  for (int i = 0; i < 100; ++i) hub().create(o.stream, {.key = "k" + std::to_string(i)});
  EXPECT_LE(o.sink->most_queued, 420U);
  EXPECT_GT(hub().held_requests(o.stream), 50U);
  EXPECT_EQ(told(o).size(), 100U);
  EXPECT_EQ(o.sink->held_requests, 0U);
}

TEST_F(WatchHubTest, A_stream_that_events_keep_full_takes_all_cancellations_and_some_other_requests) {
  options_.stream_bytes_max = 10 << 10;
  Open o = open();
  for (int i = 0; i < 100; ++i) hub().create(o.stream, {.key = "a", .range_end = "b" + std::to_string(i)});
  (void)told(o);
  for (int round = 0; round < 2; ++round) {
    store_.put("a", std::string(1000, 'v'));
    settle();
    for (int i = 0; i < 40; ++i) hub().cancel(o.stream, round * 40 + i);
    EXPECT_EQ(hub().held_requests(o.stream), 0U);
    for (int i = 0; i < 15; ++i) hub().create(o.stream, {.key = "other"});
    EXPECT_EQ(hub().held_requests(o.stream), 5U);
    (void)told(o);
  }
  EXPECT_EQ(hub().counts().watchers, 50U);
}

TEST_F(WatchHubTest, A_compaction_that_overtakes_a_slow_stream_cancels_its_watchers) {
  options_.stream_bytes_max = 2'000;
  Open o = open();
  hub().create(o.stream, {.key = "a"});
  for (int i = 0; i < 50; ++i) {
    store_.put("a", std::string(200, 'v'));
    settle();
  }
  ASSERT_TRUE(store_.compact(50).ok());
  const Told replies = told(o);
  EXPECT_EQ(replies.back(), "canceled 0@0 compacted 50");
  EXPECT_EQ(hub().counts().watchers, 0U);
}

class SmallRing : public WatchHubTest {
 protected:
  SmallRing() : WatchHubTest(TempStore::small()) {}
};

TEST_F(SmallRing, What_the_ring_has_lost_is_read_from_history) {
  Open o = open();
  hub().create(o.stream, {.key = "a"});
  (void)told(o);
  // The hub sees none of it until the ring has long moved on.
  for (int i = 0; i < 1000; ++i) store_.put("a", std::string(100, 'v'));
  settle();
  int64_t next = 2;
  while (!o.sink->replies.empty()) {
    for (const auto& e : o.sink->take(hub(), o.stream).events) ASSERT_EQ(e.kv().mod_revision(), next++);
    settle();
  }
  EXPECT_EQ(next, 1002);
}

TEST_F(SmallRing, Watchers_that_it_has_lost_catch_up_together_whatever_history_others_read) {
  options_.chunk_bytes = 1000;
  Open idle = open(), crowd = open();
  for (int i = 0; i < 20; ++i) store_.put("old", std::string(options_.chunk_bytes, 'v'));
  for (int i = 0; i < 100; ++i) hub().create(idle.stream, {.key = "k" + std::to_string(i), .fragment = true});
  for (int i = 0; i < 100; ++i) hub().create(crowd.stream, {.key = "old", .start_revision = 2, .fragment = true});
  store_.put("large", std::string(100'000, 'v'));
  store_.put("k50", "1");
  store_.put("x", "1");
  for (int i = 0; i < 2; ++i) {
    hub().create(crowd.stream, {.key = "x", .start_revision = 24});  // nearer to the present
    ASSERT_GT(hub().counts().unsynced, 200U - 100 * i);
    (void)hub().step(now_ms_);
  }
  EXPECT_EQ(idle.sink->replies.back().kind, Kind::kEvents);
  EXPECT_LE(hub().counts().unsynced, 102U);
}

TEST_F(SmallRing, Watches_of_a_future_that_the_ring_has_lost_begin_at_their_revisions) {
  Open o = open();
  hub().create(o.stream, {.key = "b"});
  for (const int64_t start : {4, 1001, 1002})
    hub().create(o.stream, {.watch_id = start, .key = "a", .start_revision = start});
  (void)told(o);
  for (int i = 0; i < 3; ++i) store_.put("a", "");
  for (int i = 0; i < 996; ++i) store_.put("c", std::string(100, 'v'));
  store_.put("a", "");
  Told events = told(o);
  std::ranges::sort(events);
  EXPECT_EQ(events, (Told{"1001: put a=@1001", "4: put a=@4 put a=@1001"}));
  store_.put("a", "");
  EXPECT_EQ(told(o).size(), 3u);
}

TEST_F(WatchHubTest, Slow_lookups_of_predecessors_delay_no_other_and_cut_no_revision) {
  options_.lookup_time_max = std::chrono::nanoseconds(1);  // one lookup a step
  for (const char* key : {"a", "b", "c", "d"}) store_.put(key, key);
  Open slow = open(), equal = open(), in_parts = open(), other = open();
  hub().create(slow.stream, {.key = "a", .range_end = "e", .prev_kv = true});
  hub().create(equal.stream, {.key = "a", .range_end = "e", .prev_kv = true});
  hub().create(in_parts.stream, {.key = "a", .range_end = "e", .prev_kv = true, .fragment = true});
  hub().create(other.stream, {.key = "x"});
  for (Open* const one : {&slow, &equal, &in_parts, &other}) (void)told(*one);
  store_.put("a0", "new");
  store_.del("a", "e");
  store_.put("x", "1");
  ASSERT_TRUE(hub().step(now_ms_));
  EXPECT_EQ(other.sink->replies.size(), 1u);
  const Told whole = {"0: put a0=new@6",
                      "0: delete a@7 was a delete a0@7 was new delete b@7 was b delete c@7 was c delete d@7 was d"};
  EXPECT_EQ(told(slow), whole);
  EXPECT_EQ(told(equal), whole);
  EXPECT_EQ(told(in_parts), (Told{"0: put a0=new@6", "0: delete a@7 was a ...", "0: delete a0@7 was new ...",
                                  "0: delete b@7 was b ...", "0: delete c@7 was c ...", "0: delete d@7 was d"}));
}

TEST(WatchHubThreadTest, Requests_get_as_much_time_as_long_steps) {
  using std::chrono::milliseconds;
  struct SlowSink final : WatchSink {
    std::string refuse(const WatchSpec&) override { return {}; }
    void created(int64_t, int64_t, std::string_view) override {}
    void canceled(int64_t, int64_t, int64_t, std::string_view) override {}
    void events(int64_t, int64_t, const WatchSlice&, bool, bool) override {
      std::this_thread::sleep_for(milliseconds(500));
      ++steps;
    }
    void progress(int64_t, int64_t) override {}
    void failed(const Status&) override {}
    void held(size_t) override {}
    size_t queued_bytes() const override { return 0; }
    void call_when_drained(size_t) override {}
    int steps = 0;
  };
  TempStore store{StoreOptions()};
  for (int i = 0; i < 30; ++i) store.put("a", "v");
  const auto sink = std::make_shared<SlowSink>();
  WatchHubOptions one_change_a_step;
  one_change_a_step.chunk_changes = 1;
  std::promise<int> steps;
  WatchHubThread hub(store->changes(), one_change_a_step, Clock::system());
  ASSERT_TRUE(hub.post([sink](WatchHub& h) { h.create(h.open(sink, 0), {.key = "a", .start_revision = 1}); }));
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(hub.post([](WatchHub&) { std::this_thread::sleep_for(milliseconds(10)); }));
  ASSERT_TRUE(hub.post([&](WatchHub&) { steps.set_value(sink->steps); }));
  EXPECT_LT(steps.get_future().get(), 15);
}

TEST(WatchHubThreadTest, Connections_take_turns_and_each_keeps_its_order) {
  TempStore store{StoreOptions()};
  std::promise<void> blocked, posted, done;
  std::string order;
  WatchHubThread hub(store->changes(), WatchHubOptions(), Clock::system());
  ASSERT_TRUE(hub.post([&](WatchHub&) {
    blocked.set_value();
    posted.get_future().wait();
  }));
  blocked.get_future().wait();
  for (const char name : std::string("abcXY"))
    EXPECT_TRUE(hub.post([&, name](WatchHub&) { order += name; }, /*connection=*/name < 'a' ? 2 : 1));
  EXPECT_TRUE(hub.post([&](WatchHub&) { done.set_value(); }, 1));
  posted.set_value();
  done.get_future().wait();
  EXPECT_EQ(order, "aXbYc");
}

TEST(WatchHubThreadTest, Is_woken_by_commits_and_ends_its_streams) {
  TempStore store{StoreOptions()};
  struct Sink final : WatchSink {
    std::string refuse(const WatchSpec&) override { return {}; }
    void created(int64_t, int64_t, std::string_view) override { ready = true; }
    void canceled(int64_t, int64_t, int64_t, std::string_view) override {}
    void events(int64_t, int64_t, const WatchSlice& slice, bool, bool) override {
      seen += slice.size();
      seen.notify_all();
    }
    void progress(int64_t, int64_t) override {}
    void failed(const Status& status) override { end = status; }
    void held(size_t) override {}
    size_t queued_bytes() const override { return 0; }
    void call_when_drained(size_t) override {}
    std::atomic<bool> ready{false};
    std::atomic<size_t> seen{0};
    Status end;
  };
  const auto sink = std::make_shared<Sink>();
  {
    WatchHubThread hub(store->changes(), {}, Clock::system());
    store->set_commit_listener(&hub);
    EXPECT_TRUE(hub.post([sink](WatchHub& h) { h.create(h.open(sink, 0), {.key = "a", .start_revision = 1}); }));
    for (size_t i = 1; i <= 2000; ++i) {
      store.put("a", "v");
      // Sometimes the hub sleeps, sometimes it is busy.
      if (i % 7 == 0) {
        for (size_t seen = sink->seen; seen < i; seen = sink->seen) sink->seen.wait(seen);
      }
    }
    for (size_t seen = sink->seen; seen < 2000; seen = sink->seen) sink->seen.wait(seen);
    while (hub.untold_revisions() > 0) std::this_thread::yield();
    // What is committed while the hub is busy is not reported yet.
    std::promise<void> busy, go_on;
    EXPECT_TRUE(hub.post([&](WatchHub&) {
      busy.set_value();
      go_on.get_future().wait();
    }));
    busy.get_future().wait();
    for (int i = 0; i < 3; ++i) store.put("b", "v");
    EXPECT_EQ(hub.untold_revisions(), 3);
    go_on.set_value();
    while (hub.untold_revisions() > 0) std::this_thread::yield();
    store->set_commit_listener(nullptr);
    hub.stop({Code::kUnavailable, "etcdserver: server stopped"});
    EXPECT_EQ(sink->end.text(), "etcdserver: server stopped");
    EXPECT_FALSE(hub.post([](WatchHub&) {}));
  }
  EXPECT_EQ(sink->seen, 2000U);
}

}  // namespace
}  // namespace kv::store
