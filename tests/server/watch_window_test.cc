#include "server/streams/watch_window.h"

#include <gtest/gtest.h>

namespace kv::server {
namespace {

TEST(WatchWindow, Slow_readers_together_do_not_make_the_budget_short) {
  MemoryBudget budget(256 << 20);
  MemoryAccount queues(budget);
  EXPECT_GE(WatchWindow(&budget).bytes(), 4U << 20);
  for (int i = 0; i < 3000; ++i) queues.add(static_cast<ptrdiff_t>(WatchWindow(&budget).bytes()));
  EXPECT_FALSE(budget.is_short());
}

TEST(WatchWindow, A_quick_reader_earns_a_long_queue_beside_them_and_loses_it_when_it_is_slow) {
  MemoryBudget budget(256 << 20);
  MemoryAccount others(budget);
  others.add(128 << 20);
  WatchWindow window(&budget);
  for (int i = 0; i < 30; ++i) window.drained(WatchWindow::kQuickMs);
  EXPECT_EQ(window.bytes(), 4U << 20);
  for (int i = 0; i < 10; ++i) window.drained(WatchWindow::kQuickMs + 1);
  EXPECT_EQ(window.bytes(), MemoryBudget::kLeastBacklog);
}

}  // namespace
}  // namespace kv::server
