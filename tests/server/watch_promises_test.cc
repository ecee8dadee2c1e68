// The six promises of watches (docs/design.md, "The watch hub") while leaders change and members restart.
#include <gtest/gtest.h>

#include <map>
#include <set>
#include <thread>

#include "base/random.h"
#include "watch_fixture.h"

namespace kv::server::watching {
namespace {

class ThreeWatched : public ThreeMembers {
 protected:
  ThreeWatched()
      : ThreeMembers([](MemberOptions& options) {
          options.watch_progress_interval_ms = 100;
          options.unsafe_no_fsync = true;  // no machine crashes here
        }) {}
};

TEST_F(ThreeWatched, Without_a_leader_only_those_end_that_asked_for_one) {
  auto needs = std::make_shared<InlineCall>();
  needs->has_leader = true;
  Watching demanding(*members_[0], needs), modest(*members_[0]);
  for (Watching* w : {&demanding, &modest}) {
    w->stream->request(create("a", kZero, 1));
    EXPECT_TRUE(w->inbox->next()->created());
  }
  ASSERT_TRUE(put(*members_[0], "a", "1").status.ok());
  EXPECT_EQ(modest.inbox->next()->events_size(), 1);
  members_[1].reset();
  members_[2].reset();
  ASSERT_TRUE(eventually([&] { return !members_[0]->expects_leader(); }));
  Watching refused(*members_[0], needs);
  EXPECT_EQ(refused.stream, nullptr);
  EXPECT_EQ(refused.inbox->end(0), Status(Code::kUnavailable, "etcdserver: no leader"));
  EXPECT_EQ(demanding.inbox->end(), Status(Code::kUnavailable, "etcdserver: no leader"));
  // Alone, it still reports what it knows.
  Watching past(*members_[0]);
  past.stream->request(create("a", "", 1));
  EXPECT_TRUE(past.inbox->next()->created());
  EXPECT_EQ(past.inbox->next()->events_size(), 1);
  EXPECT_EQ(modest.inbox->end(0), std::nullopt);
}

// Writers write, leaders change, members restart, and watchers follow on all members. When a watcher's member stops, it
// continues on another one from the last revision it saw. Afterwards the events are compared with the key space itself,
// read revision by revision, which does not use the watch hub.
class WatchPromises : public ThreeWatched {
 protected:
  static constexpr int kKeys = 12;
  static std::string key(uint64_t i) { return "k" + std::to_string(10 + i); }

  struct Seen {
    int64_t revision = 0;  // mod_revision
    std::string key;
    bool deleted = false;
    std::string value;
    auto operator<=>(const Seen&) const = default;
  };
  // One response, or several that are parts of one.
  struct Delivery {
    std::vector<Seen> events;
    int64_t header_revision = 0;
    bool progress = false;
    int64_t next_before = 0;  // the first revision that was not seen before it
  };
  struct Watcher {
    uint64_t number = 0;
    std::string begin, end;
    bool fragment = false;
    int64_t next = 2;
    size_t resumed = 0;
    std::vector<Delivery> deliveries;
  };

  std::shared_ptr<Member> member(size_t i) {
    const std::lock_guard lock(members_mutex_);
    return members_[i % 3];
  }

  // Allows the writers this many more attempts. Without a limit, the duration of a restart would determine the length
  // of the history, and reading that revision by revision takes quadratic time.
  void allow(int writes) {
    const std::lock_guard lock(allowed_mutex_);
    allowed_ += writes;
    allowed_changed_.notify_all();
  }
  bool take() {
    std::unique_lock lock(allowed_mutex_);
    allowed_changed_.wait(lock, [this] { return stop_ || allowed_ > 0; });
    --allowed_;
    return !stop_;
  }

  void write(uint64_t seed) {
    Random random(seed);
    while (take()) {
      const auto m = member(random.below(3));
      if (!m) continue;
      switch (random.below(4)) {
        case 0:
        case 1: (void)put(*m, key(random.below(kKeys)), std::to_string(random.next())); break;
        case 2: {
          etcdserverpb::DeleteRangeRequest request;
          request.set_key(key(random.below(kKeys)));
          if (random.one_in(3)) request.set_range_end("k99");
          (void)call(*m, &Member::delete_range, request);
          break;
        }
        default: {
          etcdserverpb::TxnRequest request;
          const uint64_t first = random.below(kKeys - 4);
          for (uint64_t i = 0; i < 4; ++i) {
            auto* p = request.add_success()->mutable_request_put();
            p->set_key(key(first + i));
            p->set_value(std::string(200, static_cast<char>('a' + random.below(26))));
          }
          (void)call(*m, &Member::txn, request);
        }
      }
    }
  }

  // Until `until_` is known and reached.
  void watch(Watcher& watcher) {
    size_t at = watcher.number;
    while (true) {
      auto m = member(at++);
      if (!m) {
        std::this_thread::yield();
        continue;
      }
      Watching w(*m);
      auto request = create(watcher.begin, watcher.end, watcher.next);
      request.mutable_create_request()->set_fragment(watcher.fragment);
      request.mutable_create_request()->set_progress_notify(true);
      w.stream->request(request);
      Delivery delivery{.next_before = watcher.next};
      for (uint64_t n = 0;; ++n) {
        const int64_t until = until_;
        if (until != 0 && watcher.next > until) return;
        if (n % 8 == 7) {
          WatchRequest progress;
          progress.mutable_progress_request();
          w.stream->request(progress);
        }
        const auto response = w.inbox->next(200);
        if (!response) {
          if (w.inbox->end(0)) break;
          // A member that is cut off from the others may have nothing for a while: sometimes try another.
          if (until != 0 && n > 50) break;
          continue;
        }
        if (response->created()) continue;
        for (const auto& e : response->events()) {
          delivery.events.push_back(
              {e.kv().mod_revision(), e.kv().key(), e.type() == mvccpb::Event::DELETE, e.kv().value()});
        }
        if (response->fragment()) continue;
        delivery.header_revision = response->header().revision();
        delivery.progress = delivery.events.empty();
        watcher.next = std::max(watcher.next,
                                delivery.progress ? delivery.header_revision + 1 : delivery.events.back().revision + 1);
        watcher.deliveries.push_back(std::exchange(delivery, {.next_before = watcher.next}));
      }
      ++watcher.resumed;
      // The stream must be destroyed before its member.
      w.stream.reset();
      m.reset();
    }
  }

  // Stops a member that has streams: they end first, as a front end does it.
  void restart(size_t i) {
    std::shared_ptr<Member> gone;
    {
      const std::lock_guard lock(members_mutex_);
      gone = std::exchange(members_[i], nullptr);
    }
    gone->stop(50);
    // Writers and watchers may still be in its calls.
    EXPECT_TRUE(eventually([&] { return gone.use_count() == 1; }, 30));
    gone.reset();
    std::shared_ptr<Member> back = start(options_[i]);
    const std::lock_guard lock(members_mutex_);
    members_[i] = std::move(back);
  }

  void run() {
    for (uint64_t i = 0; i < 9; ++i) {
      Watcher& w = watchers_.emplace_back();
      w.number = i;
      w.begin = i < 3 ? key(i * 2) : "k";
      w.end = i < 3 ? "" : i < 6 ? "l" : kZero;
      w.fragment = i % 3 == 2;
    }
    std::vector<std::thread> threads;
    for (uint64_t seed = 1; seed <= 3; ++seed) threads.emplace_back([this, seed] { write(seed); });
    std::vector<std::thread> watching;
    for (Watcher& w : watchers_) watching.emplace_back([this, &w] { watch(w); });
    // The leader stops, and restarts when another member leads.
    for (int round = 0; round < (getenv("KVD_TEST_LONG") != nullptr ? 20 : 3); ++round) {
      const int64_t before = revision();
      const auto written = [&] {
        allow(10);
        return revision() >= before + 60;
      };
      EXPECT_TRUE(eventually(written, 60)) << "nothing gets written";
      size_t leader = 0;
      for (size_t i = 0; i < 3; ++i) {
        if (members_[i]->id() == members_[i]->leader()) leader = i;
      }
      allow(300);
      restart(leader);
    }
    stop_ = true;
    allow(0);
    for (std::thread& t : threads) t.join();
    EXPECT_TRUE(eventually([&] { return put(*members_[0], key(0), "last").status.ok(); }, 30));
    EXPECT_TRUE(eventually([&] { return get(*members_[1], key(0)).status.ok(); }, 30));
    // The last revision affects every watcher.
    etcdserverpb::TxnRequest last;
    for (uint64_t i = 0; i < kKeys; ++i) {
      last.add_success()->mutable_request_put()->set_key(key(i));
      last.mutable_success()->rbegin()->mutable_request_put()->set_value("end");
    }
    EXPECT_TRUE(eventually([&] { return call(*members_[0], &Member::txn, last).status.ok(); }, 30));
    until_ = revision();
    for (std::thread& t : watching) t.join();
    read_history();
  }

  int64_t revision() {
    etcdserverpb::RangeRequest request;
    request.set_key("k");
    request.set_serializable(true);
    int64_t highest = 0;
    for (size_t i = 0; i < 3; ++i) {
      if (const auto m = member(i)) {
        highest = std::max(highest, call(*m, &Member::range, request).response.header().revision());
      }
    }
    return highest;
  }

  // By reading the key space at each revision.
  void read_history() {
    std::map<std::string, std::string> before;
    for (int64_t revision = 2; revision <= until_; ++revision) {
      etcdserverpb::RangeRequest request;
      request.set_key("k");
      request.set_range_end("l");
      request.set_revision(revision);
      // The first read ensures that the member has everything; a quorum round trip for each of
      // thousands takes too long.
      request.set_serializable(revision > 2);
      const auto answer = call(*members_[0], &Member::range, request);
      ASSERT_TRUE(answer.status.ok()) << answer.status.to_string();
      std::map<std::string, std::string> now;
      for (const auto& kv : answer.response.kvs()) {
        now[kv.key()] = kv.value();
        if (kv.mod_revision() == revision) history_.insert({revision, kv.key(), false, kv.value()});
      }
      for (const auto& [k, value] : before) {
        if (!now.contains(k)) history_.insert({revision, k, true, ""});
      }
      before = std::move(now);
    }
    ASSERT_GT(history_.size(), 100U);
  }

  bool concerns(const Watcher& w, const std::string& k) const {
    return w.end.empty() ? k == w.begin : k >= w.begin && (w.end == kZero || k < w.end);
  }
  std::set<Seen> history_of(const Watcher& w, int64_t from, int64_t upto) const {
    std::set<Seen> out;
    for (const Seen& s : history_) {
      if (s.revision >= from && s.revision <= upto && concerns(w, s.key)) out.insert(s);
    }
    return out;
  }

  std::mutex members_mutex_;  // guards members_ from the first restart on
  std::atomic<bool> stop_{false};
  std::mutex allowed_mutex_;  // guards allowed_
  std::condition_variable allowed_changed_;
  int allowed_ = 0;
  std::atomic<int64_t> until_{0};
  std::deque<Watcher> watchers_;
  std::set<Seen> history_;
};

TEST_F(WatchPromises, Ordered_events_come_by_revision_and_never_go_back) {
  run();
  for (const Watcher& w : watchers_) {
    int64_t last = 0, header = 0;
    for (const Delivery& d : w.deliveries) {
      for (const Seen& e : d.events) {
        EXPECT_GE(e.revision, last) << "watcher " << w.number;
        last = e.revision;
      }
      if (d.progress) {
        EXPECT_GE(d.header_revision, std::max(last, header));
      }
      header = std::max(header, d.header_revision);
    }
  }
}

TEST_F(WatchPromises, Unique_no_event_comes_twice) {
  run();
  for (const Watcher& w : watchers_) {
    std::set<std::pair<int64_t, std::string>> seen;
    for (const Delivery& d : w.deliveries) {
      for (const Seen& e : d.events) {
        EXPECT_TRUE(seen.emplace(e.revision, e.key).second) << e.key << " at " << e.revision << " twice";
      }
    }
  }
}

TEST_F(WatchPromises, Atomic_a_revision_comes_whole) {
  run();
  size_t of_several = 0;
  for (const Watcher& w : watchers_) {
    for (const Delivery& d : w.deliveries) {
      std::map<int64_t, std::set<Seen>> revisions;
      for (const Seen& e : d.events) revisions[e.revision].insert(e);
      for (const auto& [revision, events] : revisions) {
        EXPECT_EQ(events, history_of(w, revision, revision)) << "revision " << revision;
        of_several += events.size() > 1 ? 1 : 0;
      }
    }
  }
  EXPECT_GT(of_several, 50U) << "nothing was there to be split";
}

TEST_F(WatchPromises, Reliable_no_event_is_missing_and_none_is_made_up) {
  run();
  for (const Watcher& w : watchers_) {
    std::set<Seen> seen;
    for (const Delivery& d : w.deliveries) seen.insert(d.events.begin(), d.events.end());
    EXPECT_EQ(seen, history_of(w, 2, until_)) << "watcher " << w.number;
  }
}

TEST_F(WatchPromises, Resumable_at_another_member_from_the_last_revision) {
  run();
  size_t resumed = 0;
  for (const Watcher& w : watchers_) {
    resumed += w.resumed;
    // Also from any revision, at any member.
    for (int64_t from = 2; from <= until_; from += 37) {
      Watching again(*members_[static_cast<size_t>(from) % 3]);
      again.stream->request(create(w.begin, w.end, from));
      std::set<Seen> seen;
      EXPECT_TRUE(again.inbox->next()->created());
      const std::set<Seen> expected = history_of(w, from, until_);
      while (seen.size() < expected.size()) {
        const auto response = again.inbox->next();
        ASSERT_TRUE(response);
        for (const auto& e : response->events())
          seen.insert({e.kv().mod_revision(), e.kv().key(), e.type() == mvccpb::Event::DELETE, e.kv().value()});
      }
      EXPECT_EQ(seen, expected);
    }
  }
  EXPECT_GE(resumed, 3U) << "no watcher ever lost its member";
}

TEST_F(WatchPromises, Bookmarkable_what_a_progress_notification_covers_was_delivered) {
  run();
  size_t notifications = 0;
  for (const Watcher& w : watchers_) {
    for (const Delivery& d : w.deliveries) {
      if (!d.progress) continue;
      ++notifications;
      EXPECT_EQ(history_of(w, d.next_before, d.header_revision), std::set<Seen>())
          << "watcher " << w.number << " was told of " << d.header_revision;
    }
  }
  EXPECT_GT(notifications, 20U);
}

}  // namespace
}  // namespace kv::server::watching
