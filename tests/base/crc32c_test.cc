#include "base/crc32c.h"

#include <gtest/gtest.h>

#include <numeric>
#include <string>

namespace kv {
namespace {

TEST(Crc32c, Matches_RFC_3720_wherever_the_bytes_are_cut) {
  std::string bytes(32, 0);
  std::iota(bytes.begin(), bytes.end(), 0);
  for (size_t cut = 0; cut <= bytes.size(); ++cut)
    EXPECT_EQ(crc32c(crc32c(0, bytes.substr(0, cut)), bytes.substr(cut)), 0x46dd794eU) << cut;
}

}  // namespace
}  // namespace kv
