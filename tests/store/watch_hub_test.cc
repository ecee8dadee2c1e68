#include "store/watch/watch_hub.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <future>
#include <thread>

#include "store/change_source.h"
#include "store/watch/watch_hub_thread.h"
#include "temp_store.h"
#include "watch_client.h"

namespace kv::store {
namespace {

using Kind = WatchReply::Kind;

class WatchHubTest : public testing::Test {
 protected:
  explicit WatchHubTest(const StoreOptions& store_options = StoreOptions()) : store_(store_options) {}

  void make_hub() { hub_ = std::make_unique<WatchHub>(store_->changes(), &rights_, options_); }
  WatchHub& hub() {
    if (!hub_) make_hub();
    return *hub_;
  }

  struct Open {
    std::shared_ptr<WatchClient> sink = std::make_shared<WatchClient>();
    WatchHub::Stream* stream = nullptr;
  };
  Open open() {
    Open o;
    o.stream = hub().open(o.sink, now_ms_);
    return o;
  }
  void settle() {
    while (hub().step(now_ms_)) {
    }
  }
  // Everything that a client was sent since the last call, in short: "created 0@5", "put a=1@6", "delete a@7", ...
  std::vector<std::string> told(Open& o) {
    settle();
    std::vector<std::string> out;
    while (!o.sink->replies.empty()) {
      const WatchReply r = o.sink->take(hub(), o.stream);
      settle();
      const std::string id = std::to_string(r.watch_id), at = "@" + std::to_string(r.revision);
      switch (r.kind) {
        case Kind::kCreated: out.push_back("created " + id + at + (r.reason.empty() ? "" : " " + r.reason)); break;
        case Kind::kCanceled:
          out.push_back("canceled " + id + at + " compacted " + std::to_string(r.compact_revision) + r.reason);
          break;
        case Kind::kProgress:
          out.push_back("progress " + id + at);
          for (const int64_t behind : r.behind) out.back() += " without " + std::to_string(behind);
          break;
        case Kind::kFailed: out.push_back("failed " + r.reason); break;
        case Kind::kEvents: {
          std::string events = id + ":";
          for (const auto& e : r.events) {
            events += e.type() == mvccpb::Event::PUT ? " put " + e.kv().key() + "=" + e.kv().value()
                                                     : " delete " + e.kv().key();
            events += "@" + std::to_string(e.kv().mod_revision());
            if (e.has_prev_kv()) events += " was " + e.prev_kv().value();
          }
          out.push_back(events + (r.more ? " ..." : ""));
        }
      }
    }
    return out;
  }
  using Told = std::vector<std::string>;

  TempStore store_;
  WatchHubOptions options_;
  std::atomic<uint64_t> rights_{0};
  std::unique_ptr<WatchHub> hub_;
  int64_t now_ms_ = 0;
};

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

TEST_F(WatchHubTest, A_client_that_does_not_read_gets_no_further_answers_either) {
  options_.stream_bytes_max = 400;
  Open o = open();
  for (int i = 0; i < 100; ++i) hub().create(o.stream, {.key = "k" + std::to_string(i)});
  EXPECT_LE(o.sink->most_queued, 420U);
  EXPECT_GT(hub().held_requests(o.stream), 50U);
  EXPECT_EQ(told(o).size(), 100U);
  EXPECT_EQ(o.sink->held_requests, 0U);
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

TEST_F(WatchHubTest, And_before_a_waiting_request_takes_its_id) {
  options_.stream_bytes_max = 1;
  Open o = open();
  hub().create(o.stream, {.watch_id = 7, .key = "secret"});
  hub().create(o.stream, {.watch_id = 7, .key = "open"});
  o.sink->forbidden = "secret";
  rights_.fetch_add(1);
  EXPECT_EQ(told(o), (Told{"created 7@1", "canceled 7@1 compacted 0etcdserver: permission denied", "created 7@1"}));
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
