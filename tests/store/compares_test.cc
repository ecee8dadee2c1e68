// Compares of ranges: decided together, and cheaply however many there are.
#include "store/mvcc/compares.h"

#include <gtest/gtest.h>

#include <map>

#include "base/random.h"
#include "temp_store.h"

namespace kv::store {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::RequestOp;
using etcdserverpb::TxnRequest;

// Keys in memory, which counts how many it is asked for.
class CountingView final : public View {
 public:
  std::map<std::string, Record, std::less<>> records;
  size_t read = 0;

  Result<bool> get(std::string_view, int64_t, Values, Record*) override { return false; }
  Status scan(const KeyRange& range, int64_t, bool, Values, Visitor visit) override {
    for (const auto& [key, record] : records) {
      if (!range.contains(key)) continue;
      ++read;
      if (!visit(key, record)) break;
    }
    return {};
  }
  Result<int64_t> count(const KeyRange&, int64_t) override { return 0; }
};

std::string random_key(Random& random) {
  std::string key(1 + random.below(2), 'a');
  for (char& c : key) c = static_cast<char>('a' + random.below(4));
  return key;
}

Compare random_compare(Random& random) {
  Compare compare;
  compare.set_key(random_key(random));
  compare.set_range_end(random.one_in(6) ? kZero : random_key(random));
  compare.set_target(static_cast<Compare::CompareTarget>(random.below(6)));  // 5: unknown
  compare.set_result(static_cast<Compare::CompareResult>(random.below(5)));  // 4: unknown
  const auto number = static_cast<int64_t>(random.below(3));
  if (compare.target() == Compare::VALUE) compare.set_value(random_key(random));
  if (compare.target() == Compare::VERSION) compare.set_version(number);
  if (compare.target() == Compare::CREATE) compare.set_create_revision(number);
  if (compare.target() == Compare::MOD) compare.set_mod_revision(number);
  if (compare.target() == Compare::LEASE) compare.set_lease(number);
  return compare;
}

bool holds_for_all(const TxnRequest& request, const CountingView& view) {
  for (const Compare& compare : request.compare()) {
    const KeyRange range = KeyRange::of(compare.key(), compare.range_end());
    bool any = false;
    for (const auto& [key, record] : view.records) {
      if (!range.contains(key)) continue;
      any = true;
      if (!holds(compare, record)) return false;
    }
    if (!any && !holds_without_keys(compare)) return false;
  }
  return true;
}

TEST(RangeCompares, Are_decided_as_if_each_read_its_range_but_no_key_is_read_twice) {
  int held = 0;
  for (uint64_t seed = 1; seed <= 3000; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    CountingView view;
    std::vector<std::string> values(8);
    for (std::string& value : values) {
      value = random_key(random);
      Record record;
      record.value = value;
      record.version = static_cast<int64_t>(random.below(3));
      record.create_revision = static_cast<int64_t>(random.below(3));
      record.mod.main = static_cast<int64_t>(random.below(3));
      record.lease = static_cast<int64_t>(random.below(3));
      view.records.emplace(random_key(random), record);
    }
    std::vector<TxnRequest> txns(1 + random.below(4));
    RangeCompares compares;
    for (TxnRequest& txn : txns) {
      for (uint64_t i = random.below(5); i > 0; --i) *txn.add_compare() = random_compare(random);
      compares.add(txn);
    }
    for (const TxnRequest& txn : txns) {
      const bool expected = holds_for_all(txn, view);
      held += expected && txn.compare_size() > 0 ? 1 : 0;
      EXPECT_EQ(compares.hold(txn, view, 1).value(), expected);
    }
    EXPECT_LE(view.read, view.records.size());
  }
  EXPECT_GT(held, 300) << "hardly any transaction succeeded: the test proves little";
}

// As many operations as one request has room for: each transaction of the outer two levels holds `kEach` others.
constexpr int kEach = 42;
template <typename Fill>
void fill_deeply(TxnRequest* txn, Fill fill, int depth = 0) {
  for (int i = 0; i < kEach; ++i) {
    if (depth < 2) {
      fill_deeply(txn->add_success()->mutable_request_txn(), fill, depth + 1);
    } else {
      fill(txn);
    }
  }
}

class CostlyTxn : public testing::Test {
 protected:
  static constexpr int kKeys = 20'000;

  CostlyTxn() : store_(StoreOptions()) {
    const auto batch = store_->begin();
    etcdserverpb::PutResponse response;
    for (int i = 0; i < kKeys; ++i) EXPECT_TRUE(batch->put(put_request("k" + std::to_string(i), "v"), &response).ok());
    EXPECT_TRUE(batch->commit(1, 1).ok());
    store_.reopen();
  }

  TempStore store_;
};

// Each of these took hours.
TEST_F(CostlyTxn, Compares_of_everything_cost_no_more_than_a_few) {
  TxnRequest txn;
  fill_deeply(&txn, [n = 0](TxnRequest* inner) mutable {
    Compare* compare = inner->add_compare();
    compare->set_key("k" + std::to_string(n++ % 10));
    compare->set_range_end(kZero);
    compare->set_result(Compare::GREATER);
    compare->set_target(Compare::CREATE);
  });
  txn.add_success()->mutable_request_put()->set_key("done");
  ASSERT_TRUE(check(txn, /*max_txn_ops=*/1024).ok());
  const auto response = store_.txn(txn);
  ASSERT_TRUE(response.ok());
  for (const auto& middle : response->responses())
    for (const auto& inner : middle.response_txn().responses()) EXPECT_TRUE(inner.response_txn().succeeded());
  EXPECT_EQ(store_.range("done").count(), 1);
}

TEST_F(CostlyTxn, Deletes_of_everything_cost_no_more_than_one) {
  TxnRequest txn;
  fill_deeply(&txn, [n = 0](TxnRequest* inner) mutable {
    auto* deletion = inner->add_success()->mutable_request_delete_range();
    deletion->set_key("k" + std::to_string(n++ % 10));
    deletion->set_range_end(n % 2 == 0 ? kZero : "l");
  });
  const auto response = store_.txn(txn);
  ASSERT_TRUE(response.ok());
  EXPECT_EQ(store_.range("k", "l").count(), 0);
}

TEST_F(CostlyTxn, Keys_that_are_written_after_a_delete_are_deleted_by_the_next) {
  TxnRequest txn;
  const auto remove = [&txn](const std::string& key, const std::string& end) {
    auto* deletion = txn.add_success()->mutable_request_delete_range();
    deletion->set_key(key);
    deletion->set_range_end(end);
  };
  remove("k1", "k2");
  remove("k3", kZero);
  txn.add_success()->mutable_request_put()->set_key("k5");
  remove("k", kZero);
  remove("k", kZero);
  const auto response = store_.txn(txn);
  ASSERT_TRUE(response.ok());
  int64_t deleted = 0;
  for (const auto& one : response->responses()) deleted += one.response_delete_range().deleted();
  EXPECT_EQ(deleted, kKeys + 1);
  EXPECT_EQ(response->responses(4).response_delete_range().deleted(), 0);
  EXPECT_EQ(store_.range("k", "l").count(), 0);
}

// A member that has a caller for the answer reads ranges while it applies the transaction.
TEST_F(CostlyTxn, Ranges_that_take_too_long_are_left_out_of_the_answer) {
  TxnRequest txn;
  txn.add_success()->mutable_request_put()->set_key("done");
  fill_deeply(&txn, [](TxnRequest* inner) {
    auto* range = inner->add_success()->mutable_request_range();
    range->set_key("k");
    range->set_range_end(kZero);
    range->set_min_mod_revision(INT64_MAX);
  });
  const auto batch = store_->begin();
  etcdserverpb::TxnResponse response;
  EXPECT_TRUE(batch->txn(txn, &response).ok());
  EXPECT_TRUE(batch->answer_room().full());
  EXPECT_TRUE(batch->commit(store_->applied_index() + 1, 1).ok());
  EXPECT_EQ(store_.range("done").count(), 1);
}

}  // namespace
}  // namespace kv::store
