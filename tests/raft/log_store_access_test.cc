// A log that is only read, and a log with a file that belongs to another user.
#include <gtest/gtest.h>
#include <poll.h>
#include <rocksdb/file_system.h>
#include <sys/stat.h>

#include <algorithm>
#include <map>
#include <tuple>

#include "raft/log_fixture.h"

namespace kv::raft {
namespace {

constexpr std::string_view kForeign = "of another user";

// Refuses writes to a file that begins with kForeign, whatever its name is.
class GuardedFiles final : public rocksdb::FileSystemWrapper {
 public:
  GuardedFiles() : rocksdb::FileSystemWrapper(rocksdb::FileSystem::Default()) {}
  const char* Name() const override { return "GuardedFiles"; }
  rocksdb::IOStatus NewRandomRWFile(const std::string& name, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSRandomRWFile>* file,
                                    rocksdb::IODebugContext* debug) override {
    std::string begin(kForeign.size(), '\0');
    std::ifstream(name, std::ios::binary).read(begin.data(), static_cast<std::streamsize>(begin.size()));
    if (begin == kForeign) return rocksdb::IOStatus::IOError(name, "Permission denied");
    return target()->NewRandomRWFile(name, options, file, debug);
  }
};

class LogStoreAccessTest : public ::testing::Test {
 protected:
  LogStoreAccessTest() {
    options_.memtable_bytes = 64 << 10;
    log_ = open_log(options_);
  }
  // Ten kilobytes per entry.
  void write(uint64_t index) {
    ASSERT_TRUE(log_->write(HardState{Term(1), NodeId(1), Index(index)},
                            {make_entry(index, 1, std::string(10'000, static_cast<char>('a' + index % 26)))}, true)
                    .ok());
  }
  // A file that is still being created doesn't count: it is removed when the log is closed.
  bool has_spare() const {
    const auto names = files_with(options_.path, "wal-spare-");
    return std::any_of(names.begin(), names.end(), [](const std::string& name) { return !name.ends_with(".new"); });
  }
  // Writes until the log has a table and a spare file, and returns the next index.
  uint64_t write_until_spare(uint64_t next = 1) {
    while ((!has_spare() || files_with(options_.path, ".sst").empty()) && next < 5000 && !HasFatalFailure()) {
      write(next++);
      ::poll(nullptr, 0, 1);  // files are removed in the background
    }
    return next;
  }

  TempDir dir_;
  LogStore::Options options_ = log_options(dir_ / "log");
  std::unique_ptr<LogStore> log_;
};

// Name, inode, size, times and content of every file.
std::map<std::string, std::tuple<ino_t, off_t, int64_t, int64_t, std::string>> fingerprint(const std::string& path) {
  std::map<std::string, std::tuple<ino_t, off_t, int64_t, int64_t, std::string>> found;
  for (const std::string& name : files_with(path, "")) {
    struct stat s {};
    EXPECT_EQ(::stat(name.c_str(), &s), 0) << name;
    found[name] = {s.st_ino, s.st_size, s.st_mtim.tv_sec * 1'000'000'000 + s.st_mtim.tv_nsec,
                   s.st_ctim.tv_sec * 1'000'000'000 + s.st_ctim.tv_nsec, read_file(name)};
  }
  return found;
}

TEST_F(LogStoreAccessTest, Reading_finds_all_and_changes_nothing) {
  const uint64_t next = write_until_spare();
  ASSERT_LT(next, 5000u) << "no table was written";
  for (uint64_t i = next; i < next + 3; ++i) write(i);
  ASSERT_TRUE(log_->put_meta("who", "me").ok());
  const LogModel written = model_of(*log_);
  log_.reset();
  write_file(options_.path + "/wal-spare-.new", "half");

  const auto before = fingerprint(options_.path);
  LogStore::Options reading = options_;
  reading.read_only = true;
  log_ = open_log(reading);
  ASSERT_TRUE(log_);
  EXPECT_TRUE(same(model_of(*log_), written));
  EXPECT_EQ(*log_->get_meta("who"), "me");
  EXPECT_EQ(log_->put_meta("who", "you").code(), Code::kFailedPrecondition);
  EXPECT_EQ(log_->write(std::nullopt, {make_entry(next + 3, 1, "x")}, true).code(), Code::kFailedPrecondition);
  log_.reset();
  EXPECT_TRUE(fingerprint(options_.path) == before);

  log_ = open_log(options_);
  ASSERT_TRUE(log_);
  EXPECT_TRUE(same(model_of(*log_), written));
}

TEST_F(LogStoreAccessTest, Reading_says_what_is_missing) {
  write(1);
  log_.reset();
  LogStore::Options reading = options_;
  reading.read_only = true;
  std::filesystem::remove(options_.path + "/SYNCED");
  EXPECT_EQ(LogStore::open(reading).status().code(), Code::kDataLoss);
  reading.path = dir_ / "none";
  EXPECT_EQ(LogStore::open(reading).status().code(), Code::kNotFound);
  EXPECT_FALSE(std::filesystem::exists(reading.path));
}

TEST_F(LogStoreAccessTest, A_spare_that_cannot_be_written_is_deleted_and_the_log_goes_on) {
  uint64_t next = write_until_spare();
  log_.reset();
  // The log may have used its spare just before it closed.
  for (int attempt = 0; attempt < 20 && !has_spare(); ++attempt) {
    log_ = open_log(options_);
    ASSERT_TRUE(log_);
    next = write_until_spare(next);
    log_.reset();
  }
  std::vector<ino_t> foreign;
  for (const std::string& spare : files_with(options_.path, "wal-spare-")) {
    write_file(spare, std::string(kForeign));
    struct stat s {};
    ASSERT_EQ(::stat(spare.c_str(), &s), 0);
    foreign.push_back(s.st_ino);
  }
  ASSERT_FALSE(foreign.empty());
  options_.file_system = std::make_shared<GuardedFiles>();
  log_ = open_log(options_);
  ASSERT_TRUE(log_);
  for (const uint64_t end = next + 50; next < end; ++next) ASSERT_NO_FATAL_FAILURE(write(next));
  for (const std::string& name : files_with(options_.path, "")) EXPECT_NE(read_file(name), kForeign) << name;
  const LogModel written = model_of(*log_);
  log_.reset();
  log_ = open_log(options_);
  ASSERT_TRUE(log_);
  EXPECT_TRUE(same(model_of(*log_), written));
}

}  // namespace
}  // namespace kv::raft
