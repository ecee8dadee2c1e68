#include "base/logging/log_writer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <vector>

namespace kv {
namespace {

using namespace std::chrono_literals;

class LogWriterTest : public testing::Test {
 protected:
  LogWriter::Options options(std::chrono::milliseconds patience) {
    const auto write = [this](std::string_view line) {
      const std::lock_guard lock(output_);
      lines_.emplace_back(line);
    };
    return {.write = write,
            .report_gap = [write](uint64_t lines) { write("gap of " + std::to_string(lines)); },
            .waiting_bytes_max = 1500,
            .patience = patience};
  }

  std::mutex output_;  // the output is stuck while a test holds it
  std::vector<std::string> lines_;
};

TEST_F(LogWriterTest, A_line_is_written_before_its_caller_goes_on) {
  LogWriter writer(options(1h));
  for (size_t i = 1; i <= 100; ++i) {
    writer.add("line");
    ASSERT_EQ(lines_.size(), i);
  }
}

TEST_F(LogWriterTest, A_stuck_output_stops_no_caller_and_the_gap_is_reported_in_its_place) {
  LogWriter writer(options(1ms));
  const std::string first(1000, 'a'), second(1000, 'b');
  {
    const std::lock_guard stuck(output_);
    EXPECT_TRUE(writer.add(first));
    EXPECT_TRUE(writer.add(second));
    for (int i = 0; i < 3; ++i) EXPECT_FALSE(writer.add("dropped"));
    EXPECT_FALSE(writer.flush(1ms));
  }
  ASSERT_TRUE(writer.flush(1min));
  writer.add("later");
  ASSERT_TRUE(writer.flush(1min));
  EXPECT_THAT(lines_, testing::ElementsAre(first, second, "gap of 3", "later"));
}

TEST_F(LogWriterTest, A_slow_output_does_not_set_the_pace_of_callers) {
  std::atomic<bool> is_slow = true;
  std::atomic<int> written = 0;
  LogWriter writer({.write =
                        [&](std::string_view) {
                          if (is_slow) std::this_thread::sleep_for(20ms);
                          ++written;
                        },
                    .report_gap = [](uint64_t) {}});
  for (int i = 0; i < 2000; ++i) writer.add("line");
  EXPECT_LT(written, 1000);
  is_slow = false;
}

}  // namespace
}  // namespace kv
