// Tests that long keys and values don't stay in memory: in RocksDB beyond its cache, or as the bounds of counted
// blocks.
#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>

#include "base/random.h"
#include "database_in_tests.h"
#include "harness/eventually.h"
#include "store/files/database.h"
#include "store/files/row_iterator.h"
#include "store/mvcc/counts.h"
#include "store/mvcc/history.h"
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

TEST_P(LongKeys, Are_counted_with_short_bounds) {
  TempStore store;
  const auto key = [](int i) {
    return std::to_string(1000 + i / GetParam()) + std::string(4000, 'x') + std::to_string(1000 + i);
  };
  for (int i = 0; i < 300; ++i) store.put(key(i), "");
  // The housekeeper cuts the blocks and saves them before it compacts.
  ASSERT_TRUE(store.compact(300).ok());
  ASSERT_TRUE(store.wait_compacted(300).ok());
  auto request = range_request(key(7), key(290));
  request.set_count_only(true);
  EXPECT_EQ(store.range(request).value().count(), 283);
  store.close();

  const auto database = Database::open_for_reading(store.path()).value();
  RowIterator chunks(*database, database->meta(), RowRange::with_prefix(kCountsChunkPrefix));
  size_t bytes = 0;
  for (chunks.first(); chunks.valid(); chunks.next()) bytes += chunks.value().size();
  EXPECT_GT(bytes, 0u);
  EXPECT_LT(bytes, 2000u);
}

// Compactions make the tables overlap, so that many of them wait for a merge.
TEST(LongValuesInHistory, A_scan_holds_one_of_them_however_many_tables_it_reads) {
  constexpr int64_t kFirst = 100, kTables = 12, kEnd = kFirst + 2 * kTables;
  const std::string value(1 << 20, 'v');
  TempDir directory;
  StoreOptions options;
  options.path = directory.path() + "/state";
  const auto database = Database::open(options).value();
  rocksdb::DB& db = DatabaseInTests::rocksdb(*database);
  ASSERT_TRUE(db.SetOptions(database->history(), {{"disable_auto_compactions", "true"}}).ok());
  for (int64_t revision = kFirst; revision < kEnd; revision += 2) {
    rocksdb::WriteBatch batch;
    batch.Delete(database->history(), history_key({revision - kFirst + 2, 0}));
    for (const int64_t main : {revision, revision + 1}) put_history_record(*database, {main, 0}, value, &batch);
    ASSERT_TRUE(database->write(&batch).ok());
    ASSERT_TRUE(database->flush().ok());
  }
  RowIterator rows(*database, database->history(), RowRange::all());
  const auto expect_at = [&](int64_t revision) {
    ASSERT_TRUE(rows.valid()) << revision;
    EXPECT_EQ(rows.key(), history_key({revision, 0}));
    EXPECT_EQ(rows.value().size(), value.size());
    EXPECT_LT(database->property(database->history(), "rocksdb.block-cache-pinned-usage"), 3 * value.size());
  };
  rows.first();
  for (int64_t revision = kFirst; revision < kEnd; ++revision, rows.next())
    ASSERT_NO_FATAL_FAILURE(expect_at(revision));
  EXPECT_FALSE(rows.valid());
  rows.seek_back(history_key({kEnd, 0}));
  for (int64_t revision = kEnd - 1; revision >= kFirst; --revision, rows.previous())
    ASSERT_NO_FATAL_FAILURE(expect_at(revision));
  EXPECT_FALSE(rows.valid());
}

TEST(LongValuesInHistory, Bring_the_checkpoint_of_counts_forward_so_that_a_start_need_not_read_them) {
  TempStore store;
  for (int i = 0; i < 5; ++i) store.put("k", std::string(1 << 20, 'v'));
  store.close();
  std::string mark;
  EXPECT_TRUE(Database::open_for_reading(store.path()).value()->get_meta(kMetaCounts, &mark).value());
}

TEST(LongKeysInBlocks, A_scan_asks_for_room_for_a_block_of_each_table) {
  StoreOptions options;
  options.saves_memory = true;
  options.write_buffer_bytes = 8 << 20;
  TempStore store(options);
  const auto scan = [&](AnswerRoom room) {
    etcdserverpb::RangeResponse response;
    EXPECT_TRUE(store->range(range_request("a", "b"), &response, &room).ok());
    return room;
  };
  const auto add_table = [&](const std::string& prefix, int number) {
    for (int i = 0; i < 20; ++i) store.put(prefix + std::to_string(100 + 10 * i + number) + prefix, "");
    ASSERT_TRUE(store->flush().ok());
  };
  add_table(std::string(2000, 'k'), 0);
  EXPECT_FALSE(scan(AnswerRoom::brief()).full());
  constexpr int kTables = 4;  // with one block of 2 MB each
  for (int number = 0; number < kTables; ++number) add_table(std::string(70'000, 'k'), number);
  store.reopen();
  EXPECT_TRUE(scan(AnswerRoom::brief()).full());
  EXPECT_TRUE(scan(AnswerRoom(1 << 20, [] { return false; })).full());
  const size_t held = scan(AnswerRoom()).held();
  EXPECT_GT(held, kTables * 1'000'000u);
  std::atomic<bool> cancel = false;
  ASSERT_TRUE(store->defragment(cancel).ok());
  EXPECT_TRUE(harness::eventually([&] { return scan(AnswerRoom()).held() < held; }));
}

TEST(LongKeysInBlocks, So_does_the_list_of_a_leases_keys) {
  StoreOptions options;
  options.write_buffer_bytes = 16 << 20;
  TempStore store(options);
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(60);
  for (const int64_t id : {1, 2}) {
    grant.set_id(id);
    const auto granted =
        store.apply<etcdserverpb::LeaseGrantResponse>([&](ApplyBatch& b, auto* r) { return b.lease_grant(grant, r); });
    ASSERT_TRUE(granted.ok());
  }
  const std::string prefix(70'000, 'k');
  for (int i = 0; i < 25; ++i) {
    auto put = put_request(prefix + std::to_string(100 + i) + prefix, "");
    put.set_lease(2);
    ASSERT_TRUE(store.put(put).ok());
  }
  ASSERT_TRUE(store->flush().ok());
  store.reopen();
  AnswerRoom refusing(1 << 20, [] { return false; }), unlimited;
  ASSERT_TRUE(store->lease_keys(1, &refusing).ok());
  EXPECT_TRUE(refusing.full());
  EXPECT_EQ(store->lease_keys(2, &unlimited).value().size(), 25u);
  EXPECT_GT(unlimited.held(), 2'000'000u);
}

TEST(LargeValuesInFormat1, Count_for_scans_and_are_merged_early_under_a_limit) {
  for (const bool has_limit : {false, true}) {
    StoreOptions options;
    options.may_raise_format = [] { return false; };
    if (has_limit) options.max_unmerged_scan_bytes = 16 << 20;
    TempStore store(options);
    constexpr size_t kTables = 6, kValueBytes = 1 << 20;
    for (size_t i = 0; i < kTables; ++i) {
      store.put("key", std::string(kValueBytes, 'v'));
      ASSERT_TRUE(store->flush().ok());
    }
    const auto holds_each_table = [&] {
      AnswerRoom room;
      etcdserverpb::RangeResponse response;
      EXPECT_TRUE(store->range(range_request("a", "b"), &response, &room).ok());
      return room.held() > kTables * kValueBytes;
    };
    EXPECT_TRUE(harness::eventually([&] { return holds_each_table() == !has_limit; })) << has_limit;
  }
}

TEST(LongKeysInBlocks, A_get_of_a_short_neighbour_reads_little) {
  TempDir directory;
  StoreOptions options;
  options.path = directory.path() + "/state";
  const auto database = Database::open(options).value();
  rocksdb::WriteBatch batch;
  batch.Put(database->head(), "a", "");
  for (int i = 0; i < 600; ++i) batch.Put(database->head(), "b" + std::string(65'000, 'x') + std::to_string(i), "");
  ASSERT_TRUE(database->write(&batch).ok());
  ASSERT_TRUE(database->flush().ok());
  const uint64_t before = rocksdb::get_perf_context()->block_read_byte;
  rocksdb::PinnableSlice value;
  ASSERT_TRUE(database->get(database->head(), "a", &value).ok());
  EXPECT_LT(rocksdb::get_perf_context()->block_read_byte - before, 300'000u);
}

// Returns how many keys each table has after a merge. The keys share all but their last bytes.
std::vector<uint64_t> keys_of_tables(int keys, size_t key_bytes) {
  TempDir directory;
  StoreOptions options;
  options.path = directory.path() + "/state";
  options.write_buffer_bytes = 128 << 20;  // one flush takes all
  const auto database = Database::open(options).value();
  for (int i = 0; i < keys; ++i) {
    rocksdb::WriteBatch batch;
    batch.Put(database->head(), std::string(key_bytes - 8, 'x') + std::to_string(10'000'000 + i), "");
    EXPECT_TRUE(database->write(&batch).ok());
  }
  std::atomic<bool> cancel = false;
  EXPECT_TRUE(database->defragment(cancel).ok());
  rocksdb::TablePropertiesCollection tables;
  EXPECT_TRUE(DatabaseInTests::rocksdb(*database).GetPropertiesOfAllTables(database->head(), &tables).ok());
  std::vector<uint64_t> counts;
  for (const auto& [path, table] : tables) {
    if (table->num_entries > table->num_deletions) counts.push_back(table->num_entries);
  }
  return counts;
}

TEST(LongKeysInTables, Are_spread_so_that_a_merge_rewrites_few) {
  EXPECT_LT(std::ranges::max(keys_of_tables(16'000, 4000)), 5000u);
}

TEST(LongKeysInTables, Are_not_spread_so_far_that_their_bounds_fill_the_memory) {
  EXPECT_EQ(keys_of_tables(1000, 65'000).size(), 1u);
}

TEST(LongKeysInTables, Short_ones_stay_together) { EXPECT_EQ(keys_of_tables(200'000, 128).size(), 1u); }

INSTANTIATE_TEST_SUITE_P(Shared, LongKeys, testing::Values(1, 2, 50, 3000));

}  // namespace
}  // namespace kv::store
