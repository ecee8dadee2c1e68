// Databases of etcd's format, written and read back. That etcd accepts them is tested by
// tests/kvd/etcd_snapshot_test.py.
#include "store/backup/bolt_encoder.h"

#include <gtest/gtest.h>
#include <stdlib.h>
#include <unistd.h>

#include <cstring>
#include <filesystem>
#include <fstream>

#include "base/random.h"
#include "base/system/files.h"
#include "store/backup/bolt_file.h"
#include "store/backup/bolt_layout.h"

namespace kv::store {
namespace {

using Rows = std::vector<std::pair<std::string, std::string>>;

std::string number(size_t n) {
  std::string digits = std::to_string(n);
  return std::string(17 - digits.size(), '0') + digits;
}

class BoltEncoderTest : public testing::Test {
 protected:
  BoltEncoderTest() : path_((std::filesystem::temp_directory_path() / "kvd_bolt_XXXXXX").string()) {
    ::close(::mkstemp(path_.data()));
  }
  ~BoltEncoderTest() override { std::filesystem::remove(path_); }

  // Writes buckets, reads them back and compares.
  void expect_same(const std::vector<std::pair<std::string, Rows>>& buckets) {
    std::vector<BoltBucket> given;
    for (const auto& [name, rows] : buckets) given.push_back({name, bolt_rows(rows)});
    auto encoder = BoltEncoder::open(std::move(given));
    ASSERT_TRUE(encoder.ok()) << encoder.status().text();
    std::ofstream out(path_, std::ios::binary | std::ios::trunc);
    for (std::string bytes; (*encoder)->remaining_bytes() > 0;) {
      ASSERT_TRUE((*encoder)->read(10'000, &bytes).ok());
      out << bytes;
    }
    out.close();
    EXPECT_EQ(std::filesystem::file_size(path_), (*encoder)->size_bytes());

    const auto file = BoltFile::open(path_);
    ASSERT_TRUE(file.ok()) << file.status().text();
    EXPECT_EQ((*file)->database_bytes() + kBackupSumBytes, (*encoder)->size_bytes());
    std::vector<std::pair<std::string, Rows>> found;
    const auto read = (*file)->each_bucket([&](std::string_view name) {
      Rows& rows = found.emplace_back(name, Rows()).second;
      return (*file)->each(name, [&](std::string_view key, std::string_view value) {
        rows.emplace_back(key, value);
        return Status();
      });
    });
    EXPECT_TRUE(read.ok()) << read.text();
    EXPECT_TRUE(found == buckets);
  }

  std::string path_;
};

TEST_F(BoltEncoderTest, Buckets_without_rows) { expect_same({{"a", {}}, {"b", {}}}); }

TEST_F(BoltEncoderTest, Leaves_and_branches_of_any_size) {
  for (const size_t count : {1, 100, 3'000, 400'000}) {
    Rows rows;
    for (size_t i = 0; i < count; ++i) rows.emplace_back(number(i), std::string(count < 10'000 ? i % 300 : 5, 'x'));
    expect_same({{"few", {{"a", "1"}}}, {"many", rows}, {"none", {}}});
  }
}

TEST_F(BoltEncoderTest, Values_longer_than_pages) {
  Random random(1);
  Rows rows;
  for (size_t i = 0; i < 40; ++i) rows.emplace_back(number(i), std::string(random.next() % 300'000, 'x'));
  rows.emplace_back(number(40), std::string(5'000'000, 'y'));
  expect_same({{"key", rows}});
}

TEST_F(BoltEncoderTest, Keys_longer_than_pages) {
  for (const size_t bytes : {2'100, 70'000}) {
    Rows rows;
    // Leaves with long keys are large. The values fill enough of them for several levels of branches.
    for (size_t i = 0; i < 100; ++i) rows.emplace_back(number(i) + std::string(bytes, 'k'), std::string(500'000, 'v'));
    expect_same({{"names", rows}});
  }
}

// ---- damaged and crafted files ----

class BoltDamageTest : public BoltEncoderTest {
 protected:
  static constexpr size_t kPage = 4096;

  // One bucket: a branch above leaves.
  void SetUp() override {
    Rows rows;
    for (size_t i = 0; i < 300; ++i) rows.emplace_back(number(i), std::string(200, 'x'));
    expect_same({{"key", rows}});
    ASSERT_TRUE(kv::read_file(path_, &sound_).ok());
    bytes_ = sound_;
    for (size_t at = 2 * kPage; at + kPage <= bytes_.size(); at += kPage)
      if (get<uint16_t>(at + 8) == bolt::kBranch) branch_ = at;
    ASSERT_NE(branch_, 0u);
    leaf_ = get<uint64_t>(branch_ + 24) * kPage;
  }

  template <typename T>
  T get(size_t at) const {
    T value;
    std::memcpy(&value, &bytes_[at], sizeof value);
    return value;
  }
  template <typename T>
  void set(size_t at, T value) {
    std::memcpy(&bytes_[at], &value, sizeof value);
  }
  // Makes the second meta the newer one, with this many pages.
  void claim_pages(uint64_t pages) {
    const size_t meta = kPage + bolt::kPageHeaderBytes;
    set(meta + 40, pages);
    set<uint64_t>(meta + 48, 1000);
    set(meta + 56, bolt::fnv1a(std::string_view(bytes_).substr(meta, 56)));
  }
  // Writes the changed bytes and reads all rows. The next change begins with the sound bytes again.
  Status read() {
    std::ofstream(path_, std::ios::binary | std::ios::trunc) << std::exchange(bytes_, sound_);
    const auto file = BoltFile::open(path_);
    if (!file.ok()) return file.status();
    return (*file)->each("key", [](std::string_view, std::string_view) { return Status(); });
  }

  std::string sound_, bytes_;
  size_t branch_ = 0, leaf_ = 0;  // offsets
};

TEST_F(BoltDamageTest, Rows_are_never_left_out_in_silence) {
  EXPECT_TRUE(read().ok());
  set<uint64_t>(branch_ + 24, 0);
  EXPECT_EQ(read().code(), Code::kDataLoss) << "a child that is page 0";
  set<uint32_t>(leaf_ + 16, bolt::kBucketFlag);
  EXPECT_EQ(read().code(), Code::kDataLoss) << "a row that is marked as a bucket";
  for (const size_t page : {branch_, leaf_}) {
    set<uint16_t>(page + 10, get<uint16_t>(page + 10) - 1);
    EXPECT_EQ(read().code(), Code::kDataLoss) << "a count that is too small";
  }
  set<uint16_t>(branch_ + 10, 0);
  EXPECT_EQ(read().code(), Code::kDataLoss) << "a branch without children";
  set<uint16_t>(leaf_ + 10, 0);
  EXPECT_EQ(read().code(), Code::kDataLoss) << "a leaf that seems empty";
  for (const size_t element : {0, get<uint16_t>(leaf_ + 10) - 1}) {
    set<uint32_t>(leaf_ + bolt::kPageHeaderBytes + element * bolt::kElementBytes + 12, 0);
    EXPECT_EQ(read().code(), Code::kDataLoss) << "a value that seems empty";
  }
}

TEST_F(BoltDamageTest, A_file_is_not_believed_to_be_longer_than_it_is) {
  bytes_.resize(bytes_.size() / 2);
  EXPECT_EQ(read().code(), Code::kDataLoss);
  EXPECT_TRUE(BoltFile::is_one(path_));
  claim_pages(uint64_t{1} << 40);
  set<uint32_t>(leaf_ + 12, 0xfffffff0);  // overflow pages, which must not be allocated
  EXPECT_EQ(read().code(), Code::kDataLoss);
  set<uint32_t>(leaf_ + 12, 0xfffffff0);
  EXPECT_EQ(read().code(), Code::kDataLoss);
}

TEST_F(BoltDamageTest, No_more_pages_are_read_than_the_file_has) {
  // Every leaf reaches to the end of the file.
  const uint64_t pages = bytes_.size() / kPage;
  for (size_t i = 0; i < get<uint16_t>(branch_ + 10); ++i) {
    const auto child = get<uint64_t>(branch_ + 24 + i * bolt::kElementBytes);
    set(child * kPage + 12, static_cast<uint32_t>(pages - child - 1));
  }
  EXPECT_EQ(read().code(), Code::kDataLoss);

  // Both children of each branch are the next branch, so there are 2^58 ways down.
  for (const uint64_t claimed : {pages + 60, uint64_t{1} << 40}) {
    bytes_.resize(pages * kPage);
    bytes_.resize((pages + 60) * kPage);
    for (uint64_t page = pages; page < pages + 58; ++page) {
      set(page * kPage, page);
      set(page * kPage + 8, bolt::kBranch);
      set<uint16_t>(page * kPage + 10, 2);
      set<uint32_t>(page * kPage + 16, 2 * bolt::kElementBytes);
      for (const size_t child : {24, 40}) set(page * kPage + child, page + 1);
    }
    set((pages + 58) * kPage, pages + 58);
    set((pages + 58) * kPage + 8, bolt::kLeaf);
    set(branch_ + 24, pages);
    claim_pages(claimed);
    EXPECT_EQ(read().code(), Code::kDataLoss);
  }
}

TEST_F(BoltDamageTest, A_database_inside_a_backup_of_kvd_does_not_count) {
  bytes_.replace(0, kPage, kPage, 'x');
  bytes_.replace(0, 8, std::string("KVDBACK\0", 8));
  EXPECT_EQ(read().code(), Code::kInvalidArgument);
  EXPECT_FALSE(BoltFile::is_one(path_));
  bytes_.replace(0, kPage, kPage, '\0');
  EXPECT_TRUE(read().ok()) << "in etcd's data directory, the second meta is enough";
  EXPECT_FALSE(BoltFile::is_one(path_)) << "it may be a backup whose magic is damaged";
}

// The plan has an entry for each leaf. A leaf with one of these rows is a tenth padding, so the size tells how many.
TEST(BoltEncoder, The_leaves_of_a_large_bucket_hold_many_large_rows) {
  static constexpr size_t kRows = 150'000, kValueBytes = 33'000;
  class LargeRows final : public BoltRows {
    Status rewind() override { return given_ = 0, Status(); }
    Result<bool> next(std::string* key, std::string* value) override {
      *key = number(given_);
      value->resize(kValueBytes);
      return given_++ < kRows;
    }
    size_t given_ = 0;
  };
  std::vector<BoltBucket> buckets;
  buckets.push_back({"key", std::make_unique<LargeRows>()});
  EXPECT_LT(BoltEncoder::open(std::move(buckets)).value()->size_bytes(), kRows * kValueBytes / 100 * 104);
}

}  // namespace
}  // namespace kv::store
