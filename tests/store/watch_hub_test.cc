// What a watcher is told. Those that fall behind are in watch_turns_test.cc.
#include <algorithm>

#include "watch_hub_fixture.h"

namespace kv::store {
namespace {

TEST_F(WatchHubTest, A_watch_of_the_present_gets_what_comes_after_its_creation) {
  store_.put("a", "0");
  Open o = open();
  hub().create(o.stream, {.key = "a"});
  store_.put("a", "1");
  store_.put("b", "1");
  store_.del("a");
  EXPECT_EQ(told(o), (Told{"created 0@2", "0: put a=1@3 delete a@5"}));
}

TEST_F(WatchHubTest, A_stream_that_is_closing_gets_no_events) {
  Open gone = open(), other = open();
  for (Open* const one : {&gone, &other}) {
    hub().create(one->stream, {.key = "a"});
    EXPECT_EQ(told(*one).size(), 1u);
  }
  gone.sink->closing = true;
  store_.put("a", "1");
  EXPECT_EQ(told(gone), Told{});
  EXPECT_EQ(told(other).size(), 1u);
  hub().close(gone.stream);
}

TEST_F(WatchHubTest, The_list_begins_with_the_watchers_that_are_furthest_behind) {
  options_.stream_bytes_max = 1000;
  Open quick = open(), busy = open(), stuck = open();
  hub().create(quick.stream, {.key = "a"});
  hub().create(quick.stream, {.key = "future", .start_revision = 99});
  hub().create(busy.stream, {.key = "b"});
  hub().create(stuck.stream, {.key = "c"});
  for (Open* o : {&quick, &busy, &stuck}) (void)told(*o);
  busy.sink->queued = 10;
  stuck.sink->queued = 1000;
  for (int i = 0; i < 3; ++i) store_.put("c", "1");
  settle();
  const auto listed = [&](size_t limit) {
    Told out;
    for (const WatchHub::Listed& one : hub().list(limit)) {
      out.push_back(one.spec->key + " from " + std::to_string(one.start_revision) + " at " +
                    std::to_string(one.revision) + " queued " + std::to_string(one.queued_bytes));
    }
    return out;
  };
  const Told all = {"c from 2 at 1 queued 1000", "b from 2 at 4 queued 10", "a from 2 at 4 queued 0",
                    "future from 99 at 4 queued 0"};
  for (size_t limit = 0; limit <= all.size(); ++limit)
    EXPECT_EQ(listed(limit), Told(all.begin(), all.begin() + static_cast<ptrdiff_t>(limit)));
}

TEST_F(WatchHubTest, Ranges_prefixes_and_all_keys) {
  Open o = open();
  hub().create(o.stream, {.key = "b", .range_end = "d"});
  hub().create(o.stream, {.key = "c", .range_end = kZero});
  hub().create(o.stream, {.key = kZero, .range_end = kZero});
  hub().create(o.stream, {.key = "c"});
  (void)told(o);
  store_.put("c", "1");
  EXPECT_EQ(told(o), (Told{"3: put c=1@2", "2: put c=1@2", "0: put c=1@2", "1: put c=1@2"}));
  store_.put("d", "1");
  EXPECT_EQ(told(o), (Told{"2: put d=1@3", "1: put d=1@3"}));
}

TEST_F(WatchHubTest, A_watch_of_the_past_reads_history_and_then_joins) {
  for (int i = 0; i < 2000; ++i) store_.put("k" + std::to_string(i % 10), std::string(50, 'v'));
  options_.chunk_changes = 64;
  Open o = open();
  hub().create(o.stream, {.key = "k3", .start_revision = 2});
  settle();
  store_.put("k3", "new");
  settle();
  size_t events = 0;
  int64_t last = 0;
  while (!o.sink->replies.empty()) {
    for (const auto& e : o.sink->take(hub(), o.stream).events) {
      EXPECT_GT(e.kv().mod_revision(), last);
      last = e.kv().mod_revision();
      ++events;
    }
  }
  EXPECT_EQ(events, 201U);
  EXPECT_EQ(last, 2002);
}

TEST_F(WatchHubTest, A_watch_of_the_future_gets_neither_earlier_events_nor_earlier_progress) {
  Open o = open();
  options_.progress_interval_ms = 100;
  hub().create(o.stream, {.key = "a", .start_revision = 4, .progress_notify = true});
  hub().request_progress(o.stream);
  store_.put("a", "2");
  EXPECT_EQ(told(o), (Told{"created 0@1"}));
  store_.put("a", "3");
  now_ms_ += 1'000'000;
  EXPECT_EQ(told(o), (Told{}));
  store_.put("a", "4");
  EXPECT_EQ(told(o), (Told{"0: put a=4@4", "progress -1@4"}));
}

TEST_F(WatchHubTest, Who_resumes_after_the_last_revision_is_told_of_progress) {
  store_.put("a", "2");
  Open o = open();
  hub().create(o.stream, {.key = "a", .start_revision = 3});
  hub().request_progress(o.stream);
  EXPECT_EQ(told(o), (Told{"created 0@2", "progress -1@2"}));
  store_.put("a", "3");
  EXPECT_EQ(told(o), (Told{"0: put a=3@3"}));
}

TEST_F(WatchHubTest, Refuses_in_etcds_words) {
  Open o = open();
  hub().create(o.stream, {.watch_id = 7, .key = "a"});
  hub().create(o.stream, {.watch_id = 7, .key = "b"});
  hub().create(o.stream, {.key = "b", .range_end = "a"});
  hub().create(o.stream, {.key = "b", .range_end = "b"});
  hub().create(o.stream, {.key = "b", .start_revision = -1});
  hub().cancel(o.stream, 99);
  EXPECT_EQ(told(o), (Told{"created 7@1", "created -1@1 mvcc: duplicate watch ID provided on the WatchStream",
                           "created -1@1 mvcc: watcher range is empty", "created -1@1 mvcc: watcher range is empty",
                           "created -1@1 etcdserver: mvcc: required revision has been compacted"}));
}

TEST_F(WatchHubTest, The_server_chooses_ids_that_are_free) {
  Open o = open();
  hub().create(o.stream, {.watch_id = 1, .key = "a"});
  for (int i = 0; i < 3; ++i) hub().create(o.stream, {.key = "a"});
  hub().cancel(o.stream, 0);
  hub().create(o.stream, {.key = "a"});
  EXPECT_EQ(told(o), (Told{"created 1@1", "created 0@1", "created 2@1", "created 3@1", "canceled 0@1 compacted 0",
                           "created 4@1"}));
}

TEST_F(WatchHubTest, A_compacted_start_is_created_and_then_canceled) {
  for (int i = 2; i <= 10; ++i) store_.put("a", std::to_string(i));
  ASSERT_TRUE(store_.compact(6).ok());
  Open o = open();
  hub().create(o.stream, {.key = "a", .start_revision = 5});
  EXPECT_EQ(told(o), (Told{"created 0@10", "canceled 0@0 compacted 6"}));
  EXPECT_EQ(hub().counts().watchers, 0U);
}

// etcd 18089 and 19179: a compaction must leave what a watch at its revision and after it needs.
TEST_F(WatchHubTest, At_and_after_the_compact_revision_nothing_is_lost) {
  store_.put("a", "2");
  store_.put("b", "3");
  store_.put("a", "4");
  store_.del("a");  // 5
  store_.del("b");  // 6
  store_.put("a", "7");
  for (int64_t revision = 2; revision <= 7; ++revision) {
    SCOPED_TRACE("compacted at " + std::to_string(revision));
    ASSERT_TRUE(store_.compact(revision).ok());
    for (const bool background_done : {false, true}) {
      if (background_done) {
        ASSERT_TRUE(store_.wait_compacted(revision).ok());
      }
      const Told all{"put a=2@2", "put b=3@3", "put a=4@4", "delete a@5", "delete b@6", "put a=7@7"};
      for (const int64_t start : {revision, revision + 1}) {
        Open o = open();
        hub().create(o.stream, {.key = "a", .range_end = "z", .start_revision = start});
        std::string expected = "0:";
        for (auto i = static_cast<size_t>(start - 2); i < all.size(); ++i) expected += " " + all[i];
        Told replies = told(o);
        ASSERT_GE(replies.size(), 1U);
        EXPECT_EQ(replies.size() > 1 ? replies[1] : "0:", expected);
        hub().close(o.stream);
      }
    }
  }
}

TEST_F(WatchHubTest, The_previous_value_is_that_of_the_revision_before) {
  store_.put("a", "2");
  store_.put("a", "3");
  store_.del("a");
  store_.put("a", "5");
  Open o = open();
  hub().create(o.stream, {.key = "a", .start_revision = 2, .prev_kv = true});
  hub().create(o.stream, {.key = "a", .start_revision = 2});
  EXPECT_EQ(told(o), (Told{"created 0@5", "created 1@5", "0: put a=2@2 put a=3@3 was 2 delete a@4 was 3 put a=5@5",
                           "1: put a=2@2 put a=3@3 delete a@4 put a=5@5"}));
  store_.put("a", "6");
  EXPECT_EQ(told(o), (Told{"0: put a=6@6 was 5", "1: put a=6@6"}));
  ASSERT_TRUE(store_.compact(3).ok());
  hub().create(o.stream, {.key = "a", .start_revision = 3, .prev_kv = true});
  EXPECT_EQ(told(o)[1], "2: put a=3@3 delete a@4 was 3 put a=5@5 put a=6@6 was 5") << "revision 2 is compacted";
}

TEST_F(WatchHubTest, Filters_leave_out_puts_or_deletes) {
  Open o = open();
  hub().create(o.stream, {.key = "a", .no_put = true});
  hub().create(o.stream, {.key = "a", .no_delete = true});
  (void)told(o);
  store_.put("a", "2");
  store_.del("a");
  EXPECT_EQ(told(o), (Told{"1: put a=2@2", "0: delete a@3"}));
}

TEST_F(WatchHubTest, Equal_watchers_share_one_encoding) {
  std::vector<Open> all;
  for (int i = 0; i < 50; ++i) {
    all.push_back(open());
    hub().create(all.back().stream, {.key = "a", .range_end = "b"});
    (void)told(all.back());
  }
  store_.put("a1", "v");
  settle();
  const void* const shared = all[0].sink->replies.front().shared;
  for (Open& o : all) EXPECT_EQ(o.sink->replies.front().shared, shared);
  EXPECT_EQ(hub().counts().groups, 1U);
}

TEST_F(WatchHubTest, Canceled_and_closed_watchers_leave_nothing_behind) {
  Open o = open(), p = open();
  for (int i = 0; i < 100; ++i) {
    hub().create(o.stream, {.key = "k" + std::to_string(i)});
    hub().create(p.stream, {.key = "k" + std::to_string(i), .start_revision = i % 3 == 0 ? 100 : 1});
  }
  settle();
  for (int i = 0; i < 100; ++i) hub().cancel(o.stream, i);
  EXPECT_EQ(hub().counts().watchers, 100U);
  hub().close(p.stream);
  EXPECT_EQ(hub().counts().watchers, 0U);
  EXPECT_EQ(hub().counts().groups, 0U);
  (void)told(o);
  store_.put("k1", "v");
  EXPECT_EQ(told(o), (Told{}));
}

TEST_F(WatchHubTest, Progress_is_told_to_the_idle_and_synced_only) {
  options_.progress_interval_ms = 100;
  Open o = open();
  hub().create(o.stream, {.key = "a", .progress_notify = true});
  hub().create(o.stream, {.key = "b", .progress_notify = true});
  hub().create(o.stream, {.key = "c"});
  (void)told(o);
  store_.put("a", "2");
  EXPECT_EQ(told(o), (Told{"0: put a=2@2"}));
  now_ms_ = 110;
  EXPECT_EQ(told(o), (Told{"progress 1@2"}));
  EXPECT_GT(hub().next_ms(), now_ms_);
  now_ms_ = 220;
  EXPECT_EQ(told(o), (Told{"progress 0@2", "progress 1@2"}));
}

TEST_F(WatchHubTest, Manual_progress_waits_until_all_are_synced_and_needs_a_watcher) {
  for (int i = 0; i < 10; ++i) store_.put("a", std::string(100, 'v'));
  options_.chunk_changes = 2;
  Open o = open();
  hub().request_progress(o.stream);
  EXPECT_EQ(told(o), (Told{})) << "nobody to speak for";
  hub().create(o.stream, {.key = "zzz"});
  hub().create(o.stream, {.key = "a", .start_revision = 2});
  hub().request_progress(o.stream);
  (void)hub().step(now_ms_);
  for (const WatchReply& reply : o.sink->replies) EXPECT_NE(reply.kind, Kind::kProgress);
  settle();
  EXPECT_EQ(o.sink->replies.back().kind, Kind::kProgress);
  EXPECT_EQ(o.sink->replies.back().watch_id, -1);
  EXPECT_EQ(o.sink->replies.back().revision, 11);
}

TEST_F(WatchHubTest, A_stream_that_interleaves_is_told_the_progress_of_its_synced_watchers) {
  Open o = open();
  o.sink->joins_by_watch = true;
  hub().create(o.stream, {.key = "a"});
  hub().create(o.stream, {.key = "b", .start_revision = 100});
  store_.put("c", "2");
  hub().request_progress(o.stream);
  EXPECT_EQ(told(o), (Told{"created 0@1", "created 1@1", "progress -1@2 without 1"}));
  store_.put("c", "3");
  EXPECT_EQ(told(o), (Told{})) << "it has not asked again";
  hub().request_progress(o.stream);
  EXPECT_EQ(told(o), (Told{"progress -1@3 without 1"}));
}

TEST_F(WatchHubTest, A_stream_with_many_watchers_is_told_that_after_a_pause) {
  Open o = open();
  o.sink->joins_by_watch = true;
  hub().create(o.stream, {.key = "b", .start_revision = 100});
  for (int i = 0; i < 5000; ++i) hub().create(o.stream, {.key = "a"});
  hub().request_progress(o.stream);
  EXPECT_EQ(told(o).back(), "progress -1@1 without 0");
  hub().request_progress(o.stream);
  EXPECT_EQ(told(o), (Told{}));
  ASSERT_LT(hub().next_ms(), now_ms_ + 100);
  now_ms_ = hub().next_ms();
  EXPECT_EQ(told(o), (Told{"progress -1@1 without 0"}));
}

TEST_F(WatchHubTest, A_revision_is_never_split_unless_parts_are_asked_for) {
  options_.chunk_bytes = 1'000;
  options_.stream_bytes_max = 1 << 20;
  for (int i = 0; i < 100; ++i) store_.put("k" + std::to_string(100 + i), std::string(50, 'v'));
  Open whole = open(), parts = open();
  hub().create(whole.stream, {.key = "k", .range_end = "l", .start_revision = 102, .prev_kv = true});
  hub().create(parts.stream, {.key = "k", .range_end = "l", .start_revision = 102, .prev_kv = true, .fragment = true});
  (void)told(whole);
  (void)told(parts);
  for (const bool from_history : {false, true}) {
    SCOPED_TRACE(from_history);
    if (!from_history) {
      store_.del("k", "l");
    } else {
      for (Open* o : {&whole, &parts}) {
        hub().create(o->stream,
                     {.key = "k", .range_end = "l", .start_revision = 102, .prev_kv = true, .fragment = o == &parts});
      }
    }
    settle();
    if (from_history) {
      (void)whole.sink->take(hub(), whole.stream);
      (void)parts.sink->take(hub(), parts.stream);
    }
    const WatchReply reply = whole.sink->take(hub(), whole.stream);
    EXPECT_EQ(reply.events.size(), 100U);
    EXPECT_FALSE(reply.more);
    size_t events = 0, replies = 0;
    bool more = true;
    while (!parts.sink->replies.empty()) {
      EXPECT_TRUE(more);
      const WatchReply part = parts.sink->take(hub(), parts.stream);
      EXPECT_LE(part.bytes, 1'200U);
      events += part.events.size();
      more = part.more;
      ++replies;
      settle();
    }
    EXPECT_EQ(events, 100U);
    EXPECT_FALSE(more);
    EXPECT_GT(replies, 5U);
  }
}

TEST_F(WatchHubTest, A_revision_that_fits_a_chunk_is_not_split) {
  options_.chunk_bytes = 1'000;
  for (int i = 0; i < 10; ++i) {
    for (const char* key : {"k1", "k2", "k3"}) store_.put(key, std::string(180, 'v'));
    store_.del("k", "l");
  }
  Open o = open();
  hub().create(o.stream, {.key = "k", .range_end = "l", .start_revision = 2, .prev_kv = true, .fragment = true});
  settle();
  size_t events = 0;
  for (const WatchReply& reply : o.sink->replies) {
    EXPECT_FALSE(reply.more);
    events += reply.events.size();
  }
  EXPECT_EQ(events, 60U);
}

TEST_F(WatchHubTest, Parts_hold_up_only_other_parts_if_the_client_joins_them_by_watch) {
  options_.chunk_bytes = 1'000;
  for (int i = 0; i < 100; ++i) store_.put("k" + std::to_string(100 + i), std::string(50, 'v'));
  store_.del("k", "l");
  Open o = open();
  o.sink->joins_by_watch = true;
  const auto& replies = o.sink->replies;
  const auto events_of = [&](int64_t id) {
    size_t events = 0;
    for (const WatchReply& reply : replies) events += reply.watch_id == id ? reply.events.size() : 0;
    return events;
  };
  for (int i = 0; i < 2; ++i)
    hub().create(o.stream, {.key = "k", .range_end = "l", .start_revision = 102, .prev_kv = true, .fragment = true});
  for (int i = 0; i < 3; ++i) hub().step(now_ms_);
  hub().create(o.stream, {.key = "a", .fragment = true});
  store_.put("a", "1");
  hub().step(now_ms_);
  EXPECT_EQ(events_of(2), 1U);
  EXPECT_GT(events_of(0), 0U);
  EXPECT_EQ(events_of(1), 0U);
  hub().cancel(o.stream, 0);
  settle();
  EXPECT_LT(events_of(0), 100U);
  EXPECT_EQ(events_of(1), 100U);
}

TEST_F(WatchHubTest, Who_loses_the_right_is_canceled_before_what_comes_after) {
  Open o = open();
  hub().create(o.stream, {.key = "secret"});
  hub().create(o.stream, {.key = "open"});
  (void)told(o);
  store_.put("secret", "2");
  EXPECT_EQ(told(o), (Told{"0: put secret=2@2"}));
  o.sink->forbidden = "secret";
  rights_.fetch_add(1);
  store_.put("secret", "3");
  store_.put("open", "4");
  EXPECT_EQ(told(o), (Told{"canceled 0@2 compacted 0etcdserver: permission denied", "1: put open=4@4"}));
  hub().create(o.stream, {.key = "secret"});
  EXPECT_EQ(told(o), (Told{"created -1@4 etcdserver: permission denied"}));
}

TEST_F(WatchHubTest, And_before_any_event_of_another_if_its_parts_are_unfinished) {
  options_.chunk_bytes = 1'000;
  for (int i = 0; i < 100; ++i) store_.put("k" + std::to_string(100 + i), std::string(50, 'v'));
  store_.del("k", "l");
  Open o = open();
  hub().create(o.stream, {.key = "a"});
  hub().create(o.stream, {.key = "k", .range_end = "l", .start_revision = 102, .prev_kv = true, .fragment = true});
  hub().step(now_ms_);
  hub().request_progress(o.stream);
  ASSERT_EQ(hub().held_requests(o.stream), 1U);
  o.sink->forbidden = "k";
  ++rights_;
  store_.put("a", "1");
  const Told all = told(o);
  const auto last_part = std::ranges::find_if(all.rbegin(), all.rend(), [](auto& one) { return one.ends_with("..."); });
  ASSERT_NE(last_part, all.rend());
  EXPECT_TRUE(last_part.base()->starts_with("canceled 1")) << *last_part.base();
}

TEST_F(WatchHubTest, And_a_second_before_the_progress_of_its_stream) {
  Open o = open();
  hub().create(o.stream, {.key = "a"});
  hub().create(o.stream, {.key = "secret", .start_revision = 100});
  hub().request_progress(o.stream);
  (void)told(o);
  o.sink->forbidden = "secret";
  ++rights_;
  EXPECT_EQ(told(o).size(), 1U);
  EXPECT_EQ(hub().next_ms(), now_ms_ + 1000);
  now_ms_ += 1000;
  EXPECT_EQ(told(o), (Told{"progress -1@1"}));
}

TEST_F(WatchHubTest, And_before_a_progress_that_does_not_list_it) {
  options_.stream_bytes_max = 1000;
  Open o = open();
  o.sink->joins_by_watch = true;
  hub().create(o.stream, {.key = "a"});
  hub().create(o.stream, {.key = "secret"});
  hub().create(o.stream, {.key = "b", .start_revision = 100});
  (void)told(o);
  hub().request_progress(o.stream);
  o.sink->queued += 2000;
  store_.put("secret", "1");
  o.sink->forbidden = "secret";
  ++rights_;
  settle();
  EXPECT_TRUE(o.sink->replies.empty());
}

TEST_F(WatchHubTest, And_before_a_waiting_request_takes_its_id) {
  options_.stream_bytes_max = 1;
  Open o = open();
  hub().create(o.stream, {.watch_id = 7, .key = "secret"});
  hub().create(o.stream, {.watch_id = 7, .key = "open"});
  o.sink->forbidden = "secret";
  rights_.fetch_add(1);
  EXPECT_EQ(told(o), (Told{"created 7@1", "canceled 7@1 compacted 0etcdserver: permission denied", "created 7@1"}));
}

}  // namespace
}  // namespace kv::store
