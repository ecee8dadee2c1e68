#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "proxy/answer_turns.h"

namespace kv::proxy {
namespace {

TEST(CallerLines, A_caller_waits_only_for_its_own_calls_however_many_others_have_some) {
  CallerLines lines(1);
  std::vector<Turn> turns;
  turns.reserve(3000);
  const auto wait_as = [&](int caller) {
    OwnCall call;
    call.identity.user = std::to_string(caller);
    lines.wait(call, {}, [&turns](Turn turn) { turns.push_back(std::move(turn)); });
  };
  for (int caller = 0; caller < 2000; ++caller) wait_as(caller);
  EXPECT_EQ(turns.size(), 2000U);
  wait_as(0);
  EXPECT_EQ(turns.size(), 2000U) << "its line has outlived the sweeps";
  turns.front().reset();
  EXPECT_EQ(turns.size(), 2001U);
}

}  // namespace
}  // namespace kv::proxy
