#include "base/system/spent_pages.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>

namespace kv {
namespace {

TEST(SpentPages, Are_released_and_nothing_around_them_changes) {
  constexpr size_t kMiB = 1 << 20, kMargin = 12'345, kPiece = 100'003;
  std::string memory(16 * kMiB + 2 * kMargin, 'x');
  const std::span buffer(memory.data() + kMargin, 16 * kMiB);
  for (size_t from = 0; from < buffer.size(); from += kPiece) {
    const size_t to = std::min(from + kPiece, buffer.size());
    ASSERT_EQ(std::string_view(buffer.data() + from, to - from).find('\0'), std::string_view::npos) << from;
    release_spent_pages(buffer, from, to);
  }
  EXPECT_GE(memory.find('\0'), kMargin);
  EXPECT_LT(memory.rfind('\0'), kMargin + buffer.size());
  EXPECT_GE(memory.rfind('\0') - memory.find('\0'), 12 * kMiB);
}

TEST(SpentPages, Of_a_short_buffer_stay) {
  std::string buffer(7 << 20, 'x');
  release_spent_pages(buffer, 0, buffer.size());
  EXPECT_EQ(buffer.find('\0'), std::string::npos);
}

}  // namespace
}  // namespace kv
