// Tests that long keys don't make RocksDB keep more in memory than its cache may hold.
#include <gtest/gtest.h>

#include "base/random.h"
#include "store/files/database.h"
#include "temp_store.h"

namespace kv::store {
namespace {

// The parameter is the number of neighbours that share a prefix of 4,000 bytes.
class LongKeys : public testing::TestWithParam<int> {};

TEST_P(LongKeys, Are_found_with_little_pinned_in_the_cache) {
  constexpr int kKeys = 3000;
  constexpr uint64_t kKeyBytes = kKeys * 4000;
  TempDir directory;
  StoreOptions options;
  options.path = directory.path() + "/state";
  const auto database = Database::open(options).value();
  Random random(1);
  std::vector<std::string> keys;
  std::string prefix(4000, ' ');
  rocksdb::WriteBatch batch;
  for (int i = 0; i < kKeys; ++i) {
    if (i % GetParam() == 0) std::ranges::generate(prefix, [&] { return static_cast<char>(random.next()); });
    batch.Put(database->head(), keys.emplace_back(prefix + std::to_string(i)), std::to_string(i));
  }
  ASSERT_TRUE(database->write(&batch).ok());
  const auto expect_pinned_below = [&](uint64_t bytes) {
    for (int i = 0; i < kKeys; i += 7) {
      rocksdb::PinnableSlice value;
      ASSERT_TRUE(database->get(database->head(), keys[i], &value, nullptr).ok()) << i;
      ASSERT_EQ(value.ToString(), std::to_string(i));
    }
    EXPECT_LT(database->property(database->head(), "rocksdb.block-cache-pinned-usage"), bytes);
  };
  ASSERT_TRUE(database->flush().ok());
  expect_pinned_below(kKeyBytes / 20);
  std::atomic<bool> cancel = false;
  ASSERT_TRUE(database->defragment(cancel).ok());
  expect_pinned_below(kKeyBytes / 200);
}

INSTANTIATE_TEST_SUITE_P(Shared, LongKeys, testing::Values(1, 2, 50, 3000));

}  // namespace
}  // namespace kv::store
