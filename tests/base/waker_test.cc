#include "base/system/waker.h"

#include <gtest/gtest.h>

#include <thread>

namespace kv {
namespace {

TEST(Waker, A_burst_wakes_once_at_its_end_and_delays_no_other_thread) {
  int woken = 0;
  const Waker waker([&] { ++woken; });
  {
    const Waker::Burst outer;
    waker.wake();
    {
      const Waker::Burst inner;
      waker.wake();
    }
    EXPECT_EQ(woken, 0);
    std::thread([&] { waker.wake(); }).join();
    EXPECT_EQ(woken, 1);
  }
  EXPECT_EQ(woken, 2);
}

TEST(Waker, One_that_ends_during_a_burst_is_not_called) {
  const Waker::Burst burst;
  Waker([] { ADD_FAILURE(); }).wake();
}

}  // namespace
}  // namespace kv
