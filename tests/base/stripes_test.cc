#include "base/stripes.h"

#include <gtest/gtest.h>

#include <thread>
#include <vector>

#include "base/metrics.h"

namespace kv {
namespace {

TEST(Stripes, Counters_lose_nothing_when_there_are_more_threads_than_stripes) {
  std::vector<Counter> counters(1500);
  std::vector<std::jthread> threads;
  for (size_t i = 0; i < 2 * kStripes; ++i) {
    threads.emplace_back([&] {
      for (size_t n = 0; n < counters.size(); ++n) counters[n].add(n);
    });
  }
  threads.clear();
  for (size_t n = 0; n < counters.size(); ++n) ASSERT_EQ(counters[n].value(), 2 * kStripes * n);
}

TEST(Stripes, A_replaced_value_lives_as_long_as_its_last_reader) {
  auto first = std::make_shared<int>(1);
  const std::weak_ptr alive = first;
  ReadMostly<int> current(std::exchange(first, nullptr));
  auto read = current.get();
  EXPECT_EQ(current.exchange(std::make_shared<int>(2)), read);
  EXPECT_FALSE(alive.expired());
  read.reset();
  EXPECT_TRUE(alive.expired());
}

TEST(Stripes, No_reader_gets_an_older_value_than_another_has_seen) {
  ReadMostly<int> current(std::make_shared<int>(0));
  std::atomic<int> seen = 0;
  std::vector<std::jthread> readers;
  for (int i = 0; i < 3; ++i) {
    readers.emplace_back([&](const std::stop_token& stop) {
      while (!stop.stop_requested()) {
        const int before = seen;
        const int now = *current.get();
        ASSERT_GE(now, before);
        seen = now;
      }
    });
  }
  for (int n = 1; n <= 2000; ++n) current.exchange(std::make_shared<int>(n));
}

}  // namespace
}  // namespace kv
