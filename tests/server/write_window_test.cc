#include "server/call/write_window.h"

#include <gtest/gtest.h>

#include <deque>
#include <map>
#include <string>

#include "server/call/call_turns.h"

namespace kv::server {
namespace {

using namespace std::chrono_literals;

// Fills the window with writes that each take `time`, and ends them. Returns how many there were.
size_t fill_and_end(WriteWindow& window, WriteWindow::Duration time = {}) {
  size_t writes = 0;
  for (; window.has_room(); ++writes) window.begin();
  for (size_t i = 0; i < writes && time > 0s; ++i) window.charge(time);
  for (size_t i = 0; i < writes; ++i) window.end();
  return writes;
}

TEST(WriteWindow, Quick_writes_widen_it) {
  WriteWindow window(8);
  EXPECT_EQ(fill_and_end(window), 8);
  for (int i = 0; i < 3; ++i) fill_and_end(window);
  EXPECT_GT(fill_and_end(window), 128);
}

TEST(WriteWindow, Writes_that_come_one_by_one_do_not) {
  WriteWindow window(8);
  for (int i = 0; i < 1000; ++i) {
    window.begin();
    window.end();
  }
  EXPECT_EQ(fill_and_end(window), 8);
}

TEST(WriteWindow, Slow_writes_get_as_many_places_as_fit_the_target) {
  for (const auto& [time, places] : {std::pair(2ms, 50), {10ms, 10}, {100ms, 8}, {500ms, 2}, {5000ms, 1}}) {
    WriteWindow window(8);
    for (int i = 0; i < 5; ++i) fill_and_end(window, time);
    EXPECT_EQ(fill_and_end(window, time), places);
  }
}

TEST(WriteWindow, One_very_slow_write_is_soon_forgiven) {
  WriteWindow window(8);
  window.charge(20s);
  for (int i = 0; i < 6; ++i) fill_and_end(window);
  EXPECT_GT(fill_and_end(window), 128);
}

TEST(WriteWindow, Neither_quick_writes_nor_a_short_rest_make_up_for_many_slow_ones) {
  WriteWindow window(128);
  fill_and_end(window, 70ms);
  for (int i = 0; i < 100; ++i) ASSERT_EQ(fill_and_end(window), 8);
  window.pass(20s);
  EXPECT_FALSE(window.has_expired());
  for (int i = 0; i < 100; ++i) ASSERT_LE(fill_and_end(window), 12);
  window.pass(3min);
  EXPECT_TRUE(window.has_expired());
}

TEST(WriteWindow, It_is_kept_while_a_write_is_under_way) {
  WriteWindow window(8);
  window.begin();
  window.pass(1h);
  EXPECT_FALSE(window.has_expired());
}

TEST(WriteWindow, A_full_one_holds_back_neither_other_users_nor_other_kinds_of_writes) {
  using enum CallTurns::Window;
  CallTurns turns(1000);
  std::map<std::string, int> begun;
  std::deque<CallTurns::TurnPtr> all;
  OwnCall slow, other;
  slow.identity = {.user = "slow", .revision = 1};
  other.identity = {.user = "other", .revision = 1};
  const auto line_up = [&](const OwnCall& call, CallTurns::Window window, const char* name) {
    for (int i = 0; i < 8; ++i)
      turns.line_up(call, all.emplace_back(turns.make(1, window)), [&, name] { ++begun[name]; });
  };
  for (int i = 0; i < 20; ++i) turns.charge("slow", kLongWrites, 100ms);
  line_up(slow, kLongWrites, "long");
  line_up(slow, kLongWrites, "long");
  line_up(slow, kShortWrites, "short");
  line_up(other, kLongWrites, "other");
  EXPECT_EQ(begun, (std::map<std::string, int>{{"long", 8}, {"short", 8}, {"other", 8}}));
  EXPECT_EQ(turns.waiting_of(slow), 8);
  all.pop_front();
  EXPECT_EQ(begun["long"], 9);
}

}  // namespace
}  // namespace kv::server
