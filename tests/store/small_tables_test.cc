// Tests that small tables are joined, and that the sums over tables follow flushes and merges in any order.
#include "store/tables/small_tables.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <latch>
#include <thread>

#include "database_in_tests.h"
#include "harness/eventually.h"
#include "store/files/database_options.h"
#include "store/files/row_iterator.h"
#include "store/files/table_sizes.h"
#include "temp_store.h"

namespace kv::store {
namespace {

constexpr size_t kPerJoin = SmallTables::kTablesPerJoin;

// The tables are named and numbered by their place.
rocksdb::ColumnFamilyMetaData family_of(const std::vector<uint64_t>& sizes, int level = 6) {
  std::vector<rocksdb::SstFileMetaData> tables(sizes.size());
  for (size_t i = 0; i < sizes.size(); ++i) {
    tables[i].file_number = i;
    tables[i].name = std::to_string(i);
    tables[i].size = sizes[i];
  }
  rocksdb::ColumnFamilyMetaData family;
  family.levels.emplace_back(level, 0, std::move(tables));
  return family;
}

std::string chosen_from(const rocksdb::ColumnFamilyMetaData& family, const std::set<uint64_t>& left_out = {}) {
  const auto join = SmallTables::choose(family, left_out);
  return join ? join->tables.front().name + " to " + join->tables.back().name : "none";
}

TEST(SmallTables, The_smallest_neighbours_are_chosen) {
  std::vector<uint64_t> sizes(60, 1000);
  std::fill_n(sizes.begin() + 30, kPerJoin, 999);
  EXPECT_EQ(chosen_from(family_of(sizes)), "30 to 45");
  EXPECT_EQ(chosen_from(family_of(sizes), {31}), "32 to 47");
  EXPECT_EQ(chosen_from(family_of(sizes), {15, 30, 45}), "none");
  EXPECT_EQ(chosen_from(family_of(sizes, /*level=*/0)), "none");
}

TEST(SmallTables, Few_or_large_ones_are_not_chosen) {
  EXPECT_EQ(chosen_from(family_of(std::vector<uint64_t>(kPerJoin - 1, 1))), "none");
  EXPECT_EQ(chosen_from(family_of(std::vector<uint64_t>(100, SmallTables::kSmallBytes))), "none");
  EXPECT_EQ(chosen_from(family_of(std::vector<uint64_t>(kPerJoin, SmallTables::kSmallBytes - 1))), "0 to 15");
}

TEST(SmallTables, Long_bounds_make_larger_ones_count_as_small) {
  constexpr uint64_t kBytes = 4 << 20;
  for (const auto& [key_bytes, chosen] : {std::pair(kBytes / 64, "none"), std::pair(kBytes / 64 + 1, "0 to 15")}) {
    auto tables = family_of(std::vector<uint64_t>(kPerJoin, kBytes)).levels[0].files;
    for (auto& table : tables) table.smallestkey = table.largestkey = std::string(key_bytes, 'k');
    rocksdb::ColumnFamilyMetaData family;
    family.levels.emplace_back(6, 0, std::move(tables));
    EXPECT_EQ(chosen_from(family), chosen);
  }
}

class JoinedTables : public testing::Test {
 protected:
  static constexpr int kFlushes = 100;

  void open(size_t many_tables, uint64_t max_bound_bytes = UINT64_MAX) {
    StoreOptions options;
    options.path = directory_.path() + "/state";
    options.many_tables = many_tables;
    options.max_bound_bytes = max_bound_bytes;
    database_ = nullptr;
    database_ = Database::open(options).value();
  }
  void flush_ascending_rows() {
    for (int row = 1000; row < 1000 + kFlushes; ++row) {
      rocksdb::WriteBatch batch;
      batch.Put(database_->history(), std::to_string(row), "value");
      ASSERT_TRUE(database_->write(&batch).ok());
      ASSERT_TRUE(database_->flush().ok());
    }
  }
  size_t tables() const {
    rocksdb::ColumnFamilyMetaData family;
    DatabaseInTests::rocksdb(*database_).GetColumnFamilyMetaData(database_->history(), &family);
    return family.file_count;
  }
  void expect_all_rows() const {
    RowIterator rows(*database_, database_->history(), RowRange::all());
    int next = 1000;
    for (rows.first(); rows.valid(); rows.next()) ASSERT_EQ(rows.key(), std::to_string(next++));
    EXPECT_EQ(next, 1000 + kFlushes);
  }

  TempDir directory_;
  std::unique_ptr<Database> database_;
};

TEST_F(JoinedTables, Stay_few_while_they_are_written) {
  open(/*many_tables=*/20);
  flush_ascending_rows();
  EXPECT_TRUE(harness::eventually([&] { return tables() <= 20 + 2 * kPerJoin; })) << tables();
  expect_all_rows();
  constexpr size_t kBoundBytes = 8;  // of each table; meta has one too
  EXPECT_TRUE(harness::eventually([&] { return database_->bound_bytes() < kBoundBytes * (tables() + 5); }));
}

TEST_F(JoinedTables, Stay_fewer_while_their_bounds_take_much_memory) {
  open(/*many_tables=*/10 * kFlushes, /*max_bound_bytes=*/200);
  flush_ascending_rows();
  EXPECT_TRUE(harness::eventually([&] { return tables() <= kFlushes / 4; })) << tables();
  expect_all_rows();
}

TEST_F(JoinedTables, Include_those_of_an_earlier_run) {
  open(/*many_tables=*/SIZE_MAX);
  flush_ascending_rows();
  EXPECT_GT(tables(), kFlushes * 3u / 4);
  open(/*many_tables=*/30);
  EXPECT_TRUE(harness::eventually([&] { return tables() <= 30; })) << tables();
  expect_all_rows();
}

TEST_F(JoinedTables, A_damaged_one_is_left_alone) {
  open(/*many_tables=*/SIZE_MAX);
  flush_ascending_rows();
  rocksdb::ColumnFamilyMetaData family;
  DatabaseInTests::rocksdb(*database_).GetColumnFamilyMetaData(database_->history(), &family);
  const auto& level = *std::ranges::max_element(family.levels, {}, [](const auto& one) { return one.files.size(); });
  const std::string path = level.files[40].db_path + level.files[40].name;
  std::fstream(path).seekp(5).write("damage", 6);
  open(/*many_tables=*/0);
  EXPECT_TRUE(harness::eventually([&] { return tables() <= 2 * kPerJoin + 5; })) << tables();
  EXPECT_TRUE(std::filesystem::exists(path));
  rocksdb::WriteBatch batch;
  batch.Put(database_->history(), "2000", "value");
  EXPECT_TRUE(database_->write(&batch).ok());
  EXPECT_TRUE(database_->flush().ok());
}

TEST(MovedTables, Do_not_keep_their_indexes_in_memory) {
  TempDir directory;
  const auto database = Database::open({.path = directory.path() + "/state", .block_cache_bytes = 1 << 20}).value();
  constexpr int kTables = 20, kRowsPerTable = 2000;
  for (int table = 0; table < kTables; ++table) {
    rocksdb::WriteBatch batch;
    for (int row = 0; row < kRowsPerTable; ++row)
      batch.Put(database->history(), std::to_string(1'000'000 + table * kRowsPerTable + row), std::string(4000, 'v'));
    ASSERT_TRUE(database->write(&batch).ok());
    ASSERT_TRUE(database->flush().ok());
  }
  EXPECT_LT(database->property(database->history(), "rocksdb.block-cache-pinned-usage"), kTables * 2000u);
}

// Holds up the merge that its owner runs.
struct HeldMerge final : rocksdb::EventListener {
  void OnTableFileCreationStarted(const rocksdb::TableFileCreationBriefInfo&) override {
    if (std::this_thread::get_id() != owner) return;
    has_begun.count_down();
    may_end.wait();
  }

  std::atomic<std::thread::id> owner;
  std::latch has_begun{1}, may_end{1};
};

// The last step of a defragmentation is such a merge too.
TEST(MergeWithinALevel, No_new_table_is_moved_between_its_tables) {
  TempDir directory;
  const StoreOptions options{.path = directory.path()};
  rocksdb::Options head(state_options(options, /*for_reading=*/false), state_families(options, nullptr)[1].options);
  const auto held = std::make_shared<HeldMerge>();
  head.listeners = {held};
  rocksdb::DB* opened = nullptr;
  ASSERT_TRUE(rocksdb::DB::Open(head, options.path, &opened).ok());
  const std::unique_ptr<rocksdb::DB> db(opened);
  const auto add_table = [&](const std::string& key) {
    EXPECT_TRUE(db->Put({}, key, "value").ok() && db->Flush({}).ok());
  };
  const auto merge_level = [&](int level) {
    rocksdb::ColumnFamilyMetaData family;
    db->GetColumnFamilyMetaData(&family);
    std::vector<std::string> names;
    for (const auto& table : family.levels[level].files) names.push_back(table.name);
    EXPECT_TRUE(db->CompactFiles({}, names, head.num_levels - 1).ok());
  };
  for (const char* key : {"a", "z"}) {
    add_table(key);
    merge_level(0);
  }
  std::jthread merge([&] {
    held->owner = std::this_thread::get_id();
    merge_level(head.num_levels - 1);
  });
  held->has_begun.wait();
  constexpr int kNewTables = 16;  // so many that RocksDB begins a second merge
  for (int i = 0; i < kNewTables; ++i) add_table("m" + std::to_string(i));
  held->may_end.count_down();
  merge.join();
  std::string value;
  for (const char* key : {"a", "m0", "m15", "z"}) EXPECT_TRUE(db->Get({}, key, &value).ok()) << key;
}

// Each job makes one table with one row.
class ReportedJobs {
 public:
  void create(int job) {
    rocksdb::TableFileCreationInfo table;
    table.job_id = job;
    table.file_path = path(job);
    table.file_size = 1;
    sizes_.OnTableFileCreated(table);
  }
  void flushed(int job) {
    rocksdb::FlushJobInfo flush{};
    flush.file_path = path(job);
    flush.table_properties = *one_row();
    sizes_.OnFlushCompleted(nullptr, flush);
  }
  void merged(int job, int input, int output) {
    rocksdb::CompactionJobInfo merge{};
    merge.job_id = job;
    merge.output_level = 6;
    merge.input_files = {path(input)};
    merge.output_files = {path(output)};
    merge.table_properties[path(output)] = one_row();
    sizes_.OnCompactionCompleted(nullptr, merge);
  }
  uint64_t tables() const { return sizes_.growth().by_deleting_directories; }

 private:
  static std::string path(int job) { return "/state/" + std::to_string(job) + ".sst"; }
  static std::shared_ptr<rocksdb::TableProperties> one_row() {
    auto table = std::make_shared<rocksdb::TableProperties>();
    table->column_family_name = "meta";
    table->raw_value_size = 1;
    return table;
  }

  TableSizes sizes_;
};

TEST(TableSizes, Count_only_live_tables_in_whatever_order_jobs_report) {
  std::array order = {0, 1, 2, 3};
  do {
    ReportedJobs jobs;
    for (const int job : {1, 3, 4}) jobs.create(job);
    const std::function<void()> reports[] = {[&] { jobs.flushed(1); }, [&] { jobs.merged(2, 1, 1); },
                                             [&] { jobs.merged(3, 1, 3); }, [&] { jobs.merged(4, 3, 4); }};
    for (const int report : order) reports[report]();
    EXPECT_EQ(jobs.tables(), 1u) << testing::PrintToString(order);
  } while (std::ranges::next_permutation(order).found);
}

}  // namespace
}  // namespace kv::store
