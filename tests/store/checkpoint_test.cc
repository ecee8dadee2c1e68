#include <gmock/gmock.h>
#include <sys/stat.h>

#include <array>
#include <atomic>
#include <filesystem>
#include <fstream>
#include <set>
#include <thread>

#include "base/system/files.h"
#include "store/files/database.h"
#include "store/files/table_check.h"
#include "store/store.h"
#include "temp_store.h"

namespace kv::store {
namespace {

namespace fs = std::filesystem;
using testing::HasSubstr;

// The copy, opened as a separate store.
std::unique_ptr<Store> open_copy(const std::string& path) {
  StoreOptions options = TempStore::small();
  options.path = path;
  options.create_if_missing = false;
  auto store = Store::open(options);
  EXPECT_TRUE(store.ok()) << store.status().to_string();
  return store.ok() ? std::move(*store) : nullptr;
}

uint32_t hash(const Store& store, int64_t revision = 0) { return store.hash_kv(revision).value().hash; }

std::vector<fs::path> files_of(const std::string& path, const std::string& extension) {
  std::vector<fs::path> found;
  for (const auto& entry : fs::directory_iterator(path)) {
    if (entry.path().extension() == extension) found.push_back(entry.path());
  }
  return found;
}

TEST(Checkpoint, A_flipped_bit_is_found_in_the_data_index_and_filter_of_a_table) {
  constexpr size_t kFooterBytes = 53;  // it has no checksum, and part of it is padding
  TempStore s;
  TempDir directory;
  const std::string path = directory.path() + "/copy";
  for (int i = 0; i < 300; ++i) s.put("key" + std::to_string(i), std::string(50, 'a'));
  ASSERT_TRUE(s->checkpoint(path).ok());
  ASSERT_FALSE(files_of(path, ".sst").empty());
  for (const fs::path& table : files_of(path, ".sst")) {
    ASSERT_TRUE(verify_table(table).ok()) << verify_table(table).text();
    std::string bytes;
    ASSERT_TRUE(read_file(table, &bytes).ok());
    const auto read = [&](uint64_t offset, size_t size, std::string* out) {
      *out = bytes.substr(offset, size);
      return Status();
    };
    for (size_t at = 0; at < bytes.size() - kFooterBytes; at += 37) {
      bytes[at] ^= 1;
      EXPECT_EQ(verify_table("t", bytes.size(), read).code(), Code::kDataLoss) << at << " of " << bytes.size();
      bytes[at] ^= 1;
    }
  }
}

TEST(Checkpoint, Holds_the_state_as_it_was_whatever_comes_after) {
  TempStore s;
  TempDir directory;
  const std::string path = directory.path() + "/copy";
  for (int i = 0; i < 300; ++i) s.put("key" + std::to_string(i % 50), std::string(100, 'a') + std::to_string(i));
  ASSERT_TRUE(s.compact(200).ok());
  {
    const auto batch = s->begin();
    etcdserverpb::LeaseGrantRequest grant;
    grant.set_id(7);
    grant.set_ttl(60);
    etcdserverpb::LeaseGrantResponse granted;
    ASSERT_TRUE(batch->lease_grant(grant, &granted).ok());
    batch->put_record("member/1", "one");
    ASSERT_TRUE(batch->commit(400, 3).ok());
  }
  const auto info = s->checkpoint(path);
  ASSERT_TRUE(info.ok()) << info.status().to_string();
  EXPECT_EQ(info->applied_index, 400u);
  EXPECT_EQ(info->applied_term, 3u);
  EXPECT_EQ(info->revision, 301);
  EXPECT_EQ(info->compact_revision, 200);
  EXPECT_THAT(info->records, testing::ElementsAre(testing::Pair("member/1", "one")));
  EXPECT_EQ(s->durable_index(), 400u);
  const uint32_t then = hash(*s);
  {
    const auto batch = s->begin();
    etcdserverpb::PutResponse response;
    ASSERT_TRUE(batch->put(put_request("key1", "after"), &response).ok());
    batch->put_record("member/2", "two");
    ASSERT_TRUE(batch->commit(401, 3).ok());
  }
  ASSERT_TRUE(s.wait_compacted(200).ok());
  const auto copy = open_copy(path);
  ASSERT_TRUE(copy);
  EXPECT_EQ(copy->applied_index(), 400u);
  EXPECT_EQ(copy->applied_term(), 3u);
  EXPECT_EQ(copy->revision(), Revision(301));
  EXPECT_EQ(copy->stats().keys, 50u);
  EXPECT_EQ(hash(*copy), then);
  EXPECT_NE(hash(*copy), hash(*s));
  EXPECT_TRUE(copy->lease(7));
  EXPECT_FALSE(copy->record("member/2"));
}

TEST(Checkpoint, Outlives_the_state_that_it_was_made_of) {
  TempDir directory;
  const std::string path = directory.path() + "/copy";
  {
    TempStore s;
    s.put("a", "1");
    ASSERT_TRUE(s->checkpoint(path).ok());
  }
  const auto copy = open_copy(path);
  ASSERT_TRUE(copy);
  etcdserverpb::RangeResponse response;
  ASSERT_TRUE(copy->range(range_request("a"), &response).ok());
  ASSERT_EQ(response.kvs_size(), 1);
  EXPECT_EQ(response.kvs(0).value(), "1");
}

TEST(Checkpoint, Made_while_others_apply_and_compact_holds_whole_batches) {
  TempStore s;
  TempDir directory;
  std::atomic<bool> stop{false};
  std::thread writer([&] {
    for (uint64_t i = 1; !stop; ++i) {
      const auto batch = s->begin();
      etcdserverpb::PutResponse response;
      const std::string value = std::to_string(i) + std::string(i % 500, 'x');
      // Head, history, lease rows and meta change together.
      EXPECT_TRUE(batch->put(put_request("a" + std::to_string(i % 70), value), &response).ok());
      EXPECT_TRUE(batch->put(put_request("b" + std::to_string(i % 70), value), &response).ok());
      if (i % 100 == 0) {
        etcdserverpb::CompactionRequest request;
        etcdserverpb::CompactionResponse compacted;
        request.set_revision(static_cast<int64_t>(i));
        EXPECT_TRUE(batch->compact(request, &compacted).ok());
      }
      batch->put_record("index", std::to_string(i));
      EXPECT_TRUE(batch->commit(i, 1).ok());
    }
  });
  uint64_t before = 0;
  for (int n = 0; n < 8; ++n) {
    const uint64_t least = s->applied_index();
    const std::string path = directory.path() + "/copy" + std::to_string(n);
    const auto info = s->checkpoint(path);
    ASSERT_TRUE(info.ok()) << info.status().to_string();
    EXPECT_GE(info->applied_index, least);
    EXPECT_GE(info->applied_index, before);
    before = info->applied_index;
    const auto copy = open_copy(path);
    ASSERT_TRUE(copy);
    EXPECT_EQ(copy->applied_index(), info->applied_index);
    EXPECT_EQ(copy->revision().value(), static_cast<int64_t>(2 * info->applied_index) + 1);
    if (info->applied_index == 0) continue;
    EXPECT_EQ(copy->record("index"), std::to_string(info->applied_index));
    for (const char* key : {"a", "b"}) {
      etcdserverpb::RangeResponse response;
      ASSERT_TRUE(copy->range(range_request(key + std::to_string(info->applied_index % 70)), &response).ok());
      ASSERT_EQ(response.kvs_size(), 1);
      EXPECT_THAT(response.kvs(0).value(), testing::StartsWith(std::to_string(info->applied_index)));
    }
  }
  stop = true;
  writer.join();
}

TEST(Checkpoint, Is_for_its_owner_alone) {
  TempStore s;
  TempDir directory;
  const std::string path = directory.path() + "/copy";
  s.put("a", "1");
  ASSERT_TRUE(s->checkpoint(path).ok());
  struct stat st;
  ASSERT_EQ(::stat(path.c_str(), &st), 0);
  EXPECT_EQ(st.st_mode & 0777, 0700u);
}

TEST(Checkpoint, Never_replaces_what_is_there) {
  TempStore s;
  TempDir directory;
  EXPECT_EQ(s->checkpoint(directory.path()).status().code(), Code::kAlreadyExists);
  EXPECT_TRUE(fs::exists(directory.path()));
  EXPECT_FALSE(s->checkpoint(directory.path() + "/no/such/parent").ok());
}

TEST(Checkpoint, Inspection_says_what_is_there_and_leaves_it_alone) {
  TempStore s;
  TempDir directory;
  const std::string path = directory.path() + "/copy";
  s.put("a", "1");
  ASSERT_TRUE(s->checkpoint(path).ok());
  const auto names = [&] {
    std::vector<std::string> out;
    for (const auto& entry : fs::directory_iterator(path)) {
      out.push_back(entry.path().filename().string() + " " + std::to_string(entry.file_size()));
    }
    std::sort(out.begin(), out.end());
    return out;
  };
  const auto before = names();
  const auto info = Store::inspect(path);
  ASSERT_TRUE(info.ok()) << info.status().to_string();
  EXPECT_EQ(info->applied_index, 1u);
  EXPECT_EQ(names(), before);
  EXPECT_EQ(Store::inspect(directory.path() + "/nothing").status().code(), Code::kNotFound);
  EXPECT_EQ(Store::inspect(directory.path()).status().code(), Code::kDataLoss);
}

// Writes batches that fill one family for a while, and then put the same number into each. Between them it pauses, so
// that flushes find empty memtables.
class BusyDatabase : public testing::Test {
 protected:
  static std::array<rocksdb::ColumnFamilyHandle*, 3> families(const Database& database) {
    return {database.head(), database.lease(), database.meta()};
  }

  void write(const std::stop_token& stop) {
    for (int number = 0; !stop.stop_requested(); ++number) {
      rocksdb::WriteBatch batch;
      for (int row = 0; row < 5000; ++row) batch.Put(database_->head(), std::to_string(row), "");
      for (auto* family : families(*database_)) batch.Put(family, "number", std::to_string(number));
      EXPECT_TRUE(database_->write(&batch).ok());
      std::this_thread::sleep_for(std::chrono::milliseconds(number % 20));
    }
  }

  static void expect_whole_batches_in(const std::string& path) {
    const auto files = Database::open_for_reading(path).value();
    std::set<std::string> numbers;
    for (auto* family : families(*files)) {
      rocksdb::PinnableSlice number;
      files->get(family, "number", &number).PermitUncheckedError();
      numbers.insert(number.ToString());
    }
    EXPECT_THAT(numbers, testing::SizeIs(1));
  }

  TempDir directory_;
  StoreOptions options_{.path = directory_.path() + "/state", .flush_on_close = false};
  std::unique_ptr<Database> database_ = Database::open(options_).value();
};

TEST_F(BusyDatabase, A_checkpoint_has_whole_batches) {
  const std::jthread writer([this](const std::stop_token& stop) { write(stop); });
  for (int round = 0; round < 60; ++round) {
    const std::string copy = directory_.path() + "/" + std::to_string(round);
    ASSERT_TRUE(database_->checkpoint(copy).ok());
    expect_whole_batches_in(copy);
  }
}

TEST_F(BusyDatabase, So_has_what_a_crash_leaves_of_a_defragmentation) {
  for (int round = 0; round < 30; ++round) {
    {
      const std::jthread writer([this](const std::stop_token& stop) { write(stop); });
      std::atomic<bool> cancel = false;
      ASSERT_TRUE(database_->defragment(cancel).ok());
    }
    database_.reset();
    expect_whole_batches_in(options_.path);
    database_ = Database::open(options_).value();
  }
}

TEST(Flushes, The_database_tells_while_it_holds_writes_back) {
  TempDir directory;
  const auto database = Database::open({.path = directory.path() + "/state", .write_buffer_bytes = 64 << 10}).value();
  const auto becomes = [&](bool wanted) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(120);
    while (database->throttles_writes() != wanted) {
      if (std::chrono::steady_clock::now() > deadline) return false;
      std::this_thread::sleep_for(std::chrono::microseconds(100));
    }
    return true;
  };
  EXPECT_FALSE(database->throttles_writes());
  {
    const std::jthread writer([&](const std::stop_token& stop) {
      const std::string value(64 << 10, 'v');  // each write begins a flush
      for (rocksdb::WriteBatch batch; !stop.stop_requested(); batch.Clear()) {
        batch.Put(database->head(), "k", value);
        ASSERT_TRUE(database->write(&batch).ok());
      }
    });
    EXPECT_TRUE(becomes(true));
  }
  EXPECT_TRUE(becomes(false));
}

TEST(Flushes, A_write_does_not_fail_because_the_flush_of_another_thread_has_stopped_writes) {
  TempDir directory;
  const auto database = Database::open({.path = directory.path() + "/state", .write_buffer_bytes = 64 << 10}).value();
  const std::string value(64 << 10, 'v');  // each write begins a flush
  std::vector<std::jthread> writers;
  for (int thread = 0; thread < 4; ++thread) {
    writers.emplace_back([&] {
      for (int round = 0; round < 50; ++round) {
        rocksdb::WriteBatch batch;
        batch.Put(database->head(), "k", value);
        const Status written = database->write(&batch);
        ASSERT_TRUE(written.ok()) << written.text();
      }
    });
  }
}

TEST(Checkpoint, Inspection_finds_a_file_that_is_cut_short_or_gone) {
  TempStore s;
  TempDir directory;
  s.put("a", "1");
  const std::string cut = directory.path() + "/cut";
  const std::string gone = directory.path() + "/gone";
  ASSERT_TRUE(s->checkpoint(cut).ok());
  s.put("a", "2");
  ASSERT_TRUE(s->checkpoint(gone).ok());
  const auto tables = files_of(cut, ".sst");
  ASSERT_FALSE(tables.empty());
  // Not in place: the state uses the same file.
  const fs::path copy = tables[0].string() + ".copy";
  fs::copy_file(tables[0], copy);
  fs::resize_file(copy, fs::file_size(copy) / 2);
  fs::rename(copy, tables[0]);
  EXPECT_EQ(Store::inspect(cut).status().code(), Code::kDataLoss);
  fs::remove(files_of(gone, ".sst").front());
  EXPECT_EQ(Store::inspect(gone).status().code(), Code::kDataLoss);
}

}  // namespace
}  // namespace kv::store
