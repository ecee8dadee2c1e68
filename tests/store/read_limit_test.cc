// Reads that must not wait for the disk, while the kernel drops random pages of the tables.
#include "store/files/read_limit.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <map>

#include "base/random.h"
#include "store/files/store_metrics.h"
#include "temp_store.h"

namespace kv::store {
namespace {

class ColdTables : public testing::Test {
 protected:
  static constexpr uint64_t kKeys = 4000;

  static StoreOptions with_tiny_caches() {
    StoreOptions options;
    options.block_cache_bytes = 64 << 10;
    options.recent_bytes = 8 << 10;
    options.large_value_bytes = 500;
    return options;
  }
  static std::string key(uint64_t number) { return std::to_string(100'000 + number); }

  // Keys have old versions in other tables, which a read must not take when it misses the newest.
  void SetUp() override {
    for (int table = 0; table < 5; ++table) {
      for (uint64_t i = 0; i < kKeys; ++i) {
        const std::string name = key(random_.below(kKeys));
        if (random_.below(8) == 0) {
          store_.del(name);
          model_.erase(name);
        } else {
          store_.put(name, model_[name] = std::to_string(i) + std::string(random_.below(600), 'v'));
        }
      }
      ASSERT_TRUE(store_->flush().ok());
    }
    store_.reopen();
  }

  void drop_pages(bool all) {
    for (const std::string& path : store_->table_paths()) {
      const int fd = ::open(path.c_str(), O_RDONLY);
      ::posix_fadvise(fd, all ? 0 : static_cast<off_t>(random_.below(1 << 20)), all ? 0 : 64 << 10,
                      POSIX_FADV_DONTNEED);
      ::close(fd);
    }
  }

  // False if it needs more.
  bool reads_right(const etcdserverpb::RangeRequest& request, Effort effort) {
    const auto [answer, needed] = read_with(effort, [&] { return store_.range(request); });
    if (needed) return false;
    std::map<std::string, std::string> found;
    for (const auto& kv : answer.value().kvs()) found[kv.key()] = kv.value();
    const auto end =
        request.range_end().empty() ? model_.upper_bound(request.key()) : model_.lower_bound(request.range_end());
    EXPECT_TRUE(found == decltype(found)(model_.lower_bound(request.key()), end)) << request.ShortDebugString();
    return true;
  }

  Random random_{1};
  TempStore store_{with_tiny_caches()};
  std::map<std::string, std::string> model_;
};

TEST_F(ColdTables, A_miss_gives_no_wrong_answer_and_does_not_count_as_damage) {
  const auto failed_before = store_metrics().failed_reads.value();
  int hits = 0, misses = 0;
  for (int i = 0; i < 3000 && !HasFailure(); ++i) {
    drop_pages(/*all=*/i % 500 == 0);
    const uint64_t first = random_.below(kKeys);
    auto request = range_request(key(first), random_.below(2) == 0 ? "" : key(first + 1 + random_.below(300)));
    if (random_.below(3) == 0) request.set_sort_order(etcdserverpb::RangeRequest::DESCEND);
    ++(reads_right(request, Effort::kMemory) ? hits : misses);
    EXPECT_TRUE(reads_right(request, Effort::kDisk));
  }
  std::cout << hits << " hits, " << misses << " misses\n";
  EXPECT_GT(hits, 0);
  EXPECT_GT(misses, 0);  // a file system without RWF_NOWAIT gives one for each table
  EXPECT_EQ(store_metrics().failed_reads.value(), failed_before);
}

}  // namespace
}  // namespace kv::store
