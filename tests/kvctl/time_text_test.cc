#include "kvctl/text/time_text.h"

#include <gtest/gtest.h>

namespace kv::kvctl {
namespace {

constexpr int64_t kNowMs = 1'766'337'914'123;

TEST(TimeText, Durations_and_times_say_since_when) {
  EXPECT_EQ(parse_since("90s", kNowMs), kNowMs - 90'000);
  EXPECT_EQ(parse_since("2h30m", kNowMs), kNowMs - 9'000'000);
  EXPECT_EQ(parse_since("3d", kNowMs), kNowMs - 3 * 86'400'000);
  const std::string time = local_time(kNowMs);
  EXPECT_EQ(parse_since(time, kNowMs), kNowMs - 123);
  EXPECT_EQ(parse_since(time.substr(0, 16), kNowMs), kNowMs / 60'000 * 60'000);
  EXPECT_EQ(parse_since(time.substr(0, 10) + "T" + time.substr(11), kNowMs), kNowMs - 123);
  for (const char* wrong : {"", "yesterday", "-1h", "12", "2026-13-01", "99999999999d"})
    EXPECT_FALSE(parse_since(wrong, kNowMs)) << wrong;
}

TEST(TimeText, A_time_may_have_a_fraction_and_a_zone) {
  EXPECT_EQ(parse_time(utc_time(kNowMs)), kNowMs);
  EXPECT_EQ(parse_time("2025-12-21 18:55:14.123999+01:30"), kNowMs);
  EXPECT_EQ(parse_time("2025-12-21T17:25:14.1Z"), kNowMs - 23);
  for (const char* wrong : {"1h", "2025-02-30", "2025-12-21 17:25.5", "2025-12-21 17:25 CET"})
    EXPECT_FALSE(parse_time(wrong)) << wrong;
}

TEST(TimeText, Programs_get_UTC) { EXPECT_EQ(utc_time(kNowMs), "2025-12-21T17:25:14.123Z"); }

}  // namespace
}  // namespace kv::kvctl
