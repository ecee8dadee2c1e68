// A batch that is written in pieces is still atomic: for readers, for checkpoints, and after a crash.
// model_test.cc and crash_test.cc run random commands in pieces.
#include <atomic>
#include <filesystem>
#include <future>
#include <thread>

#include "store/files/errors.h"
#include "store/files/rewrite.h"
#include "store/state_reader.h"
#include "temp_store.h"

namespace kv::store {
namespace {

class PiecesTest : public testing::Test {
 protected:
  static constexpr int kKeys = 300;
  static constexpr int64_t kLease = 7;

  static StoreOptions options() {
    StoreOptions o = TempStore::small();
    o.piece_bytes = 1000;
    return o;
  }

  // Each key has a directory of its own and the lease. Every third value is large.
  void SetUp() override {
    const auto batch = store_->begin();
    etcdserverpb::LeaseGrantRequest grant;
    etcdserverpb::LeaseGrantResponse granted;
    grant.set_id(kLease);
    grant.set_ttl(100);
    ASSERT_TRUE(batch->lease_grant(grant, &granted).ok());
    for (int i = 0; i < kKeys; ++i) {
      const std::string key = "/d/" + std::to_string(i) + "/k";
      node(*batch, kvdpb::NodeRequest::PUT, key);
      auto put = put_request(key, std::string(i % 3 == 0 ? 100 : 5, 'v'));
      put.set_lease(kLease);
      etcdserverpb::PutResponse response;
      ASSERT_TRUE(batch->put(put, &response).ok());
    }
    ASSERT_TRUE(batch->commit(1, 1).ok());
    before_ = contents(*store_);
  }

  static void node(ApplyBatch& batch, kvdpb::NodeRequest::Method method, const std::string& path) {
    kvdpb::NodeRequest request;
    kvdpb::NodeResponse response;
    request.set_method(method);
    request.set_path(path);
    request.set_recursive(method == kvdpb::NodeRequest::DELETE);
    ASSERT_TRUE(batch.node(request, &response).ok());
    ASSERT_EQ(response.error_code(), 0);
  }
  static void remove_tree(ApplyBatch& batch) { node(batch, kvdpb::NodeRequest::DELETE, "/d"); }
  static void delete_range(ApplyBatch& batch) {
    etcdserverpb::DeleteRangeResponse response;
    ASSERT_TRUE(batch.delete_range(delete_request(kZero, kZero), &response).ok());
    ASSERT_EQ(response.deleted(), kKeys);
  }
  static void revoke(ApplyBatch& batch) {
    etcdserverpb::LeaseRevokeRequest request;
    etcdserverpb::LeaseRevokeResponse response;
    request.set_id(kLease);
    ASSERT_TRUE(batch.lease_revoke(request, &response).ok());
  }
  // Deletes everything, and then needs one of the keys.
  static void fail(ApplyBatch& batch) {
    etcdserverpb::TxnRequest request;
    etcdserverpb::TxnResponse response;
    *request.add_success()->mutable_request_delete_range() = delete_request(kZero, kZero);
    auto& put = *request.add_success()->mutable_request_put() = put_request("/d/0/k", "");
    put.set_ignore_value(true);
    ASSERT_EQ(batch.txn(request, &response).code(), Code::kInvalidArgument);
  }

  // What readers can find out.
  static std::string contents(const Store& store) {
    etcdserverpb::RangeResponse all, one, count;
    auto counting = range_request(kZero, kZero);
    counting.set_count_only(true);
    EXPECT_TRUE(store.range(range_request(kZero, kZero), &all).ok());
    EXPECT_TRUE(store.range(range_request("/d/0/k"), &one).ok());
    EXPECT_TRUE(store.range(counting, &count).ok());
    kvdpb::NodeRequest listing;
    kvdpb::NodeResponse tree;
    listing.set_path("/");
    listing.set_recursive(true);
    EXPECT_TRUE(store.node(listing, &tree).ok());
    std::string out = std::to_string(store.hash_kv(0).value().hash) + " " + count.SerializeAsString() +
                      one.SerializeAsString() + all.SerializeAsString() + tree.SerializeAsString();
    const std::vector<std::string> keys = store.lease_keys(kLease).value();
    for (const std::string& key : keys) out += key;
    return out;
  }

  // The files as a crash would leave them now.
  std::string crash() {
    const std::string copy = copies_.path() + "/" + std::to_string(++crashes_);
    EXPECT_TRUE(store_->flush().ok());
    // RocksDB may merge tables meanwhile. The manifest names only tables that exist at its time.
    for (bool whole = false; !whole;) {
      std::error_code error;
      std::filesystem::remove_all(copy);
      std::filesystem::copy(store_.path(), copy, error);
      whole = !error && Store::inspect(copy).ok();
    }
    return copy;
  }
  static std::unique_ptr<Store> open(const std::string& path) {
    StoreOptions o = options();
    o.path = path;
    return Store::open(o).value();
  }

  void expect_atomic(void (*command)(ApplyBatch&)) {
    const auto batch = store_->begin();
    ASSERT_NO_FATAL_FAILURE(command(*batch));
    EXPECT_TRUE(contents(*store_) == before_) << "a reader sees pieces";

    const std::string crashed = crash();
    EXPECT_EQ(StateReader::open(crashed).status().code(), Code::kDataLoss) << "the files have no pieces";
    EXPECT_EQ(rewrite(crashed, {.applied_index = 5, .applied_term = 5}).status().code(), Code::kDataLoss);
    const std::unique_ptr<Store> restarted = open(crashed);
    EXPECT_EQ(restarted->applied_index(), 1u);
    EXPECT_TRUE(contents(*restarted) == before_) << "a crash leaves pieces";

    const int64_t revision = store_->revision().value();
    ASSERT_TRUE(batch->commit(2, 1).ok());
    EXPECT_EQ(store_->revision().value(), revision + 1);
    EXPECT_EQ(store_->stats().keys, 0u);
    EXPECT_EQ(store_.range(kZero, kZero, revision).kvs_size(), kKeys);
    EXPECT_TRUE(store_->lease_keys(kLease).value().empty());

    const auto replay = restarted->begin();
    ASSERT_NO_FATAL_FAILURE(command(*replay));
    ASSERT_TRUE(replay->commit(2, 1).ok());
    EXPECT_TRUE(contents(*restarted) == contents(*store_)) << "the replay differs";
    EXPECT_TRUE(contents(*open(crash())) == contents(*store_)) << "a committed batch was rolled back";
  }

  TempStore store_{options()};
  TempDir copies_;
  int crashes_ = 0;
  std::string before_;
};

TEST_F(PiecesTest, Of_a_range) { expect_atomic(delete_range); }
TEST_F(PiecesTest, Of_a_lease) { expect_atomic(revoke); }
TEST_F(PiecesTest, Of_a_tree_of_directories) { expect_atomic(remove_tree); }

TEST_F(PiecesTest, Of_compacted_keys) {
  ASSERT_TRUE(store_.compact(store_->revision().value()).ok());
  ASSERT_TRUE(store_.wait_compacted(store_->revision().value()).ok());
  before_ = contents(*store_);
  expect_atomic(delete_range);
}

TEST_F(PiecesTest, The_undo_rows_of_a_committed_batch_are_gone) {
  const auto first = store_->begin();
  remove_tree(*first);
  ASSERT_TRUE(first->commit(2, 1).ok());
  const std::string empty = contents(*store_);
  {
    const auto second = store_->begin();
    etcdserverpb::PutResponse response;
    ASSERT_TRUE(second->put(put_request("k", std::string(2000, 'v')), &response).ok());
    etcdserverpb::DeleteRangeResponse deleted;
    ASSERT_TRUE(second->delete_range(delete_request("a", "z"), &deleted).ok());
  }
  EXPECT_TRUE(contents(*store_) == empty);
}

TEST_F(PiecesTest, A_checkpoint_waits_for_the_commit) {
  const auto batch = store_->begin();
  delete_range(*batch);
  auto checkpoint = std::async(std::launch::async, [this] { return store_->checkpoint(copies_.path() + "/c"); });
  EXPECT_EQ(checkpoint.wait_for(std::chrono::milliseconds(300)), std::future_status::timeout);
  ASSERT_TRUE(batch->commit(2, 1).ok());
  EXPECT_EQ(checkpoint.get().value().applied_index, 2u);
}

TEST_F(PiecesTest, Readers_see_nothing_of_batches_that_are_dropped) {
  std::atomic<int> reads{0};
  std::jthread reader([&](const std::stop_token& stop) {
    for (; !stop.stop_requested(); ++reads) EXPECT_TRUE(contents(*store_) == before_);
  });
  for (int round = 0; round < 20 || reads < 20; ++round) remove_tree(*store_->begin());
}

TEST_F(PiecesTest, A_transaction_that_fails_late_writes_none) {
  const auto batch = store_->begin();
  fail(*batch);
  EXPECT_TRUE(StateReader::open(crash()).ok());
  ASSERT_TRUE(batch->commit(2, 1).ok());
  EXPECT_TRUE(contents(*store_) == before_);
}

TEST_F(PiecesTest, A_rollback_writes_no_value_again) {
  store_.options.large_value_bytes = 4096;
  store_.options.write_buffer_bytes = 64 << 20;
  store_.reopen();
  const std::string value(4000, 'v');
  for (int i = 0; i < kKeys; ++i) store_.put("/d/" + std::to_string(i) + "/k", value);
  before_ = contents(*store_);
  ASSERT_TRUE(store_->flush().ok());
  const uint64_t bytes = store_->stats().bytes_on_disk;
  delete_range(*store_->begin());
  ASSERT_TRUE(store_->flush().ok());
  EXPECT_LT(store_->stats().bytes_on_disk, bytes + kKeys * value.size() / 2);
  EXPECT_TRUE(contents(*store_) == before_);
}

TEST_F(PiecesTest, A_value_is_found_after_a_rollback_although_its_record_spans_many_revisions) {
  const auto batch = store_->begin();
  etcdserverpb::PutResponse response;
  ASSERT_TRUE(batch->put(put_request("/d/0/k", "first"), &response).ok());
  for (int i = 0; i < 300; ++i) {
    kvdpb::NodeRequest request;
    kvdpb::NodeResponse made;
    request.set_method(kvdpb::NodeRequest::PUT);
    request.set_path("/e/" + std::to_string(i));
    request.set_dir(true);
    ASSERT_TRUE(batch->node(request, &made).ok());
  }
  ASSERT_TRUE(batch->put(put_request("/d/1/k", "last"), &response).ok());
  ASSERT_TRUE(batch->commit(2, 1).ok());
  delete_range(*store_->begin());
  EXPECT_EQ(store_.get("/d/1/k"), "last");
}

TEST_F(PiecesTest, A_transaction_may_copy_only_so_much) {
  const std::string value(kMaxCopiedBytes / 8, 'v');
  etcdserverpb::TxnRequest copies;
  for (int i = 0; i < 9; ++i) {
    store_.put(std::to_string(i), value);
    auto& put = *copies.add_success()->mutable_request_put() = put_request(std::to_string(i), "");
    put.set_ignore_value(true);
  }
  EXPECT_EQ(store_.txn(copies).status(), writes_too_much_error());
  copies.mutable_success()->RemoveLast();
  EXPECT_TRUE(store_.txn(copies).ok());
}

}  // namespace
}  // namespace kv::store
