// Damaged files are named and refused; they never cause an empty or a wrong state.
#include <gmock/gmock.h>

#include <fstream>

#include "base/random.h"
#include "database_in_tests.h"
#include "store/files/database.h"
#include "store/files/row_iterator.h"
#include "store/files/table_files.h"
#include "store/files/watched_files.h"
#include "store/nodes/node_records.h"
#include "temp_store.h"

namespace kv::store {
namespace {

namespace fs = std::filesystem;

class DamageTest : public testing::Test {
 protected:
  void SetUp() override {
    // With the values in head, a range does not read all tables.
    store_.options.large_value_bytes = StoreOptions().large_value_bytes;
    store_.reopen();
    for (int i = 0; i < 400; ++i)
      store_.put("key" + std::to_string(i), std::string(300, static_cast<char>('a' + i % 26)));
    ASSERT_TRUE(store_->flush().ok());
    store_.close();
  }
  std::vector<fs::path> files(const std::string& extension_or_name) {
    std::vector<fs::path> out;
    for (const auto& entry : fs::directory_iterator(store_.path())) {
      const fs::path p = entry.path();
      if (p.extension() == extension_or_name || p.filename().string().starts_with(extension_or_name)) out.push_back(p);
    }
    return out;
  }
  Status open() {
    auto result = Store::open(options());
    return result.status();
  }
  StoreOptions options() {
    StoreOptions o = TempStore::small();
    o.path = store_.path();
    return o;
  }
  static void flip(const fs::path& file, size_t at) {
    std::fstream f(file, std::ios::in | std::ios::out | std::ios::binary);
    f.seekg(static_cast<std::streamoff>(at));
    const char c = static_cast<char>(f.get());
    f.seekp(static_cast<std::streamoff>(at));
    f.put(static_cast<char>(c ^ 0x40));
  }

  TempStore store_;
};

TEST_F(DamageTest, Missing_CURRENT_beside_tables_is_data_loss_not_a_new_store) {
  fs::remove(store_.path() + "/CURRENT");
  const Status s = open();
  EXPECT_EQ(s.code(), Code::kDataLoss);
  EXPECT_THAT(s.text(), testing::HasSubstr(store_.path()));
}

TEST_F(DamageTest, A_new_table_is_not_written_through_a_link) {
  const std::string table = store_.path() + "/999999.sst", other = store_.path() + "/other";
  std::ofstream(other) << "content";
  fs::create_symlink(other, table);
  const auto watched = watch_files(rocksdb::FileSystem::Default(), store_.path(), "writing", [](const Status&) {});
  std::unique_ptr<rocksdb::FSWritableFile> file;
  ASSERT_TRUE(watched->NewWritableFile(table, {}, &file, nullptr).ok());
  EXPECT_EQ(fs::file_size(other), 7U);
}

TEST_F(DamageTest, Missing_table_is_data_loss) {
  for (const auto& file : files(".sst")) fs::remove(file);
  const Status s = open();
  EXPECT_EQ(s.code(), Code::kDataLoss) << s.to_string();
  EXPECT_THAT(s.text(), testing::HasSubstr("No such file"));
}

TEST_F(DamageTest, Missing_manifest_is_data_loss) {
  for (const auto& file : files("MANIFEST-")) fs::remove(file);
  EXPECT_EQ(open().code(), Code::kDataLoss);
}

TEST_F(DamageTest, Damaged_manifest_is_data_loss) {
  const fs::path manifest = files("MANIFEST-").at(0);
  flip(manifest, fs::file_size(manifest) / 2);
  EXPECT_EQ(open().code(), Code::kDataLoss);
}

TEST_F(DamageTest, Store_that_is_not_there_is_not_made_unless_asked_for) {
  StoreOptions o = options();
  o.path += ".none";
  o.create_if_missing = false;
  EXPECT_EQ(Store::open(o).status().code(), Code::kNotFound);
  EXPECT_FALSE(fs::exists(o.path));
}

TEST_F(DamageTest, Unknown_format_is_refused) {
  {
    const auto database = Database::open(options()).value();
    rocksdb::WriteBatch batch;
    batch.Put(database->meta(), slice(kMetaFormat), encode_int64(99));
    ASSERT_TRUE(database->write(&batch).ok());
  }
  const Status s = open();
  EXPECT_EQ(s.code(), Code::kDataLoss);
  EXPECT_THAT(s.text(), testing::HasSubstr("format 99"));
}

// A flipped bit in a table is detected by its block's checksum when it is read, on opening or for a request. Then the
// answer is DataLoss or, if the bit does not matter, the correct one.
TEST_F(DamageTest, Flipped_bit_is_never_read_as_data) {
  const std::string copy = store_.path() + ".copy";
  fs::copy(store_.path(), copy, fs::copy_options::recursive);
  etcdserverpb::RangeResponse truth;
  {
    auto store = Store::open(options()).value();
    ASSERT_TRUE(store->range(range_request(kZero, kZero), &truth).ok());
  }
  int refused = 0, right = 0;
  Random random(1);
  for (int i = 0; i < 40; ++i) {
    fs::remove_all(store_.path());
    fs::copy(copy, store_.path(), fs::copy_options::recursive);
    const auto tables = files(".sst");
    const fs::path table = tables[random.below(tables.size())];
    flip(table, random.below(fs::file_size(table)));
    auto result = Store::open(options());
    if (!result.ok()) {
      ASSERT_EQ(result.status().code(), Code::kDataLoss) << result.status().to_string();
      ++refused;
      continue;
    }
    etcdserverpb::RangeResponse response;
    const Status s = (*result)->range(range_request(kZero, kZero), &response);
    if (!s.ok()) {
      ASSERT_EQ(s.code(), Code::kDataLoss) << s.to_string();
      ASSERT_THAT(s.text(), testing::HasSubstr(".sst"));
      ++refused;
      continue;
    }
    ASSERT_EQ(response.SerializeAsString(), truth.SerializeAsString());
    ++right;
  }
  EXPECT_GT(refused, 10);
  EXPECT_GT(right, 1);
  fs::remove_all(copy);
}

// RocksDB 7.8 loses the error of the first read in a further table of a level, unless it ignores range deletions.
TEST_F(DamageTest, A_scan_that_steps_into_a_damaged_table_fails) {
  fs::path middle;
  {
    const auto database = Database::open(options()).value();
    rocksdb::DB& db = DatabaseInTests::rocksdb(*database);
    for (const std::string row : {"a", "b", "c"}) {
      rocksdb::WriteBatch batch;
      batch.Put(database->lease(), row, "value");
      ASSERT_TRUE(database->write(&batch).ok());
      ASSERT_TRUE(database->flush().ok());
      rocksdb::CompactRangeOptions move;
      move.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kSkip;
      ASSERT_TRUE(db.CompactRange(move, database->lease(), nullptr, nullptr).ok());
    }
    rocksdb::ColumnFamilyMetaData family;
    db.GetColumnFamilyMetaData(database->lease(), &family);
    const auto level = std::ranges::find(family.levels, 3U, [](const auto& one) { return one.files.size(); });
    ASSERT_TRUE(level != family.levels.end() && level->level > 0);
    middle = fs::path(store_.path()) / level->files[1].relative_filename;
  }
  flip(middle, 4);

  const auto database = Database::open(options()).value();
  for (const bool forward : {true, false}) {
    RowIterator rows(*database, database->lease(), RowRange::all());
    forward ? rows.first() : rows.last();
    while (rows.valid()) forward ? rows.next() : rows.previous();
    EXPECT_EQ(rows.status("").code(), Code::kDataLoss) << forward;
    rows.first();
    EXPECT_EQ(rows.status("").code(), Code::kDataLoss) << "a seek must not hide it";
  }
}

TEST_F(DamageTest, A_scan_that_stops_at_a_key_of_its_batch_keeps_the_error_before_it) {
  fs::path table;
  {
    const auto database = Database::open(options()).value();
    rocksdb::ColumnFamilyMetaData family;
    DatabaseInTests::rocksdb(*database).GetColumnFamilyMetaData(database->head(), &family);
    for (const auto& level : family.levels)
      for (const auto& file : level.files) table = fs::path(store_.path()) / file.relative_filename;
  }
  flip(table, 4);
  store_.open();
  const auto batch = store_->begin();
  etcdserverpb::PutResponse put;
  ASSERT_TRUE(batch->put(put_request("last", "stop"), &put).ok());
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare* const none_stops = request.add_compare();
  none_stops->set_key("a");
  none_stops->set_range_end("z");
  none_stops->set_target(etcdserverpb::Compare::VALUE);
  none_stops->set_result(etcdserverpb::Compare::NOT_EQUAL);
  none_stops->set_value("stop");
  etcdserverpb::TxnResponse response;
  EXPECT_EQ(batch->txn(request, &response).code(), Code::kDataLoss);
  EXPECT_EQ(batch->commit(1000, 1).code(), Code::kDataLoss);
}

TEST_F(DamageTest, A_read_that_ends_inside_a_table_is_an_error) {
  const fs::path table = files(".sst").at(0);
  const size_t size = fs::file_size(table);
  std::unique_ptr<rocksdb::FSRandomAccessFile> file;
  ASSERT_TRUE(TableFiles().NewRandomAccessFile(table, {}, &file, nullptr).ok());
  std::string scratch(2 * size, '\0');
  rocksdb::Slice got;
  EXPECT_TRUE(file->Read(0, scratch.size(), {}, &got, scratch.data(), nullptr).ok());
  fs::resize_file(table, size - 1);
  EXPECT_TRUE(file->Read(0, scratch.size(), {}, &got, scratch.data(), nullptr).IsCorruption());
}

// An expiry has no client to tell.
TEST_F(DamageTest, A_lease_that_cannot_be_read_when_it_ends_fails_the_batch) {
  {
    const auto database = Database::open(options()).value();
    rocksdb::WriteBatch batch;
    batch.Put(database->meta(), std::string(kMetaRecordPrefix) + node_lease_record(7), "\xff\xff");
    ASSERT_TRUE(database->write(&batch).ok());
  }
  store_.open();
  const auto batch = store_->begin();
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_id(7);
  etcdserverpb::LeaseGrantResponse granted;
  ASSERT_TRUE(batch->lease_grant(grant, &granted).ok());
  etcdserverpb::LeaseRevokeRequest revoke;
  revoke.set_id(7);
  etcdserverpb::LeaseRevokeResponse revoked;
  EXPECT_EQ(batch->lease_revoke(revoke, &revoked).code(), Code::kDataLoss);
  EXPECT_EQ(batch->commit(1000, 1).code(), Code::kDataLoss);
}

TEST_F(DamageTest, Damaged_record_of_head_names_its_key) {
  {
    const auto database = Database::open(options()).value();
    rocksdb::WriteBatch batch;
    batch.Put(database->head(), "key7", "\xff\xff");
    ASSERT_TRUE(database->write(&batch).ok());
  }
  store_.open();
  const Status s = store_.range(range_request("key7")).status();
  EXPECT_EQ(s.code(), Code::kDataLoss);
  EXPECT_THAT(s.text(), testing::HasSubstr("key7"));
  // Applying must stop too: another member would not fail here.
  const auto batch = store_->begin();
  etcdserverpb::PutResponse response;
  EXPECT_EQ(batch->put(put_request("key7", "x"), &response).code(), Code::kDataLoss);
  EXPECT_EQ(batch->commit(1000, 1).code(), Code::kDataLoss);
}

}  // namespace
}  // namespace kv::store
