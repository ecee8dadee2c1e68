// What the proxy remembers of reads: for whom, for how long, and what a write removes.
#include "proxy/range_cache.h"

#include <gtest/gtest.h>

namespace kv::proxy {
namespace {

using std::chrono::milliseconds;

etcdserverpb::RangeRequest range(const std::string& key, const std::string& end = {}) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_range_end(end);
  return request;
}

RangeCache::Answer answer(size_t bytes = 1) {
  auto response = std::make_shared<etcdserverpb::RangeResponse>();
  response->add_kvs()->set_value(std::string(bytes, 'x'));
  return response;
}

class RangeCacheTest : public testing::Test {
 protected:
  void add(const etcdserverpb::RangeRequest& request) { cache_.add(request, "", answer(), now_, cache_.writes()); }
  bool knows(const etcdserverpb::RangeRequest& request) { return cache_.find(request, "", now_) != nullptr; }

  RangeCache cache_{{.answers = 3, .bytes = 4000, .age = milliseconds(100)}};
  RangeCache::Time now_{std::chrono::hours(1)};
};

TEST_F(RangeCacheTest, An_answer_is_for_the_same_question_of_the_same_user) {
  add(range("a"));
  auto serializable = range("a");
  serializable.set_serializable(true);
  EXPECT_TRUE(knows(serializable));
  EXPECT_FALSE(knows(range("a", "b")));
  EXPECT_EQ(cache_.find(range("a"), "alice", now_), nullptr);
  now_ += milliseconds(101);
  EXPECT_FALSE(knows(range("a"))) << "too old";
}

TEST_F(RangeCacheTest, A_write_removes_what_it_may_change) {
  for (const auto& request : {range("a"), range("a", "c"), range("b", std::string(1, '\0'))}) add(request);
  cache_.forget("b", "");
  EXPECT_TRUE(knows(range("a")));
  EXPECT_FALSE(knows(range("a", "c")));
  EXPECT_FALSE(knows(range("b", std::string(1, '\0'))));
  cache_.forget("A", "Z");
  EXPECT_TRUE(knows(range("a")));
  cache_.forget("A", std::string(1, '\0'));
  EXPECT_FALSE(knows(range("a")));
}

TEST_F(RangeCacheTest, An_answer_from_before_a_write_is_not_kept) {
  const uint64_t writes = cache_.writes();
  cache_.forget("a", "");
  cache_.add(range("a"), "", answer(), now_, writes);
  EXPECT_FALSE(knows(range("a")));
}

TEST(RangeCache, Long_keys_are_not_kept_because_each_write_would_compare_them) {
  RangeCache cache({});
  for (const size_t more : {0, 1}) {
    const auto request = range("a", std::string(RangeCache::kMaxKeyBytes - 1 + more, 'b'));
    cache.add(request, "", answer(), {}, cache.writes());
    EXPECT_EQ(cache.find(request, "", {}) != nullptr, more == 0);
  }
}

TEST_F(RangeCacheTest, What_was_asked_for_last_stays) {
  for (const char* key : {"a", "b", "c"}) add(range(key));
  EXPECT_TRUE(knows(range("a")));
  add(range("d"));
  EXPECT_TRUE(knows(range("a")));
  EXPECT_FALSE(knows(range("b")));
  cache_.add(range("large"), "", answer(900), now_, cache_.writes());
  EXPECT_FALSE(knows(range("large")));
  EXPECT_TRUE(knows(range("d")));
}

}  // namespace
}  // namespace kv::proxy
