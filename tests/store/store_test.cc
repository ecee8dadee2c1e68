#include "store/store.h"

#include <gmock/gmock.h>
#include <sys/stat.h>

#include <algorithm>
#include <atomic>
#include <string>
#include <vector>

#include "temp_store.h"

namespace kv::store {
namespace {

TEST(Store, New_store_is_at_revision_1_with_nothing_applied) {
  TempStore s;
  EXPECT_EQ(s->revision(), Revision(1));
  EXPECT_EQ(s->applied_index(), 0u);
  EXPECT_EQ(s->stats().keys, 0u);
  EXPECT_EQ(s.range("a").header().revision(), 1);
}

TEST(Store, Directory_is_for_its_owner_alone) {
  TempStore s;
  struct stat st;
  ASSERT_EQ(::stat(s.path().c_str(), &st), 0);
  EXPECT_EQ(st.st_mode & 0777, 0700u);
}

TEST(Store, Put_sets_revisions_and_version_as_etcd_does) {
  TempStore s;
  EXPECT_EQ(s.put("a", "1"), 2);
  EXPECT_EQ(s.put("a", "2"), 3);
  const auto r = s.range("a");
  ASSERT_EQ(r.kvs_size(), 1);
  EXPECT_EQ(r.count(), 1);
  EXPECT_EQ(r.kvs(0).create_revision(), 2);
  EXPECT_EQ(r.kvs(0).mod_revision(), 3);
  EXPECT_EQ(r.kvs(0).version(), 2);
  EXPECT_EQ(r.kvs(0).value(), "2");
}

TEST(Store, Deleted_key_is_gone_now_and_there_in_the_past) {
  TempStore s;
  s.put("a", "1");
  EXPECT_EQ(s.del("a"), 3);
  EXPECT_EQ(s.get("a"), "(none)");
  EXPECT_EQ(s.get("a", 2), "1");
  s.put("a", "2");
  EXPECT_EQ(s.range("a").kvs(0).version(), 1);
  EXPECT_EQ(s.range("a").kvs(0).create_revision(), 4);
  EXPECT_EQ(s.get("a", 3), "(none)");
  EXPECT_EQ(s.get("a", 2), "1");
}

// Debian's RocksDB is built with assertions, so a size that it does not expect anywhere aborts the process.
TEST(Store, Keys_and_values_of_any_size_come_through_flushes_and_compactions) {
  TempStore s;
  const std::vector<size_t> sizes = {1, 100, 64 << 10, 1 << 20, 8 << 20};
  const auto value = [](size_t size, int round) { return std::string(size, static_cast<char>('a' + round)); };
  for (int round = 0; round < 3; ++round) {
    for (const size_t size : sizes) {
      s.put(std::string(std::min<size_t>(size, 1 << 20), 'k'), value(size, round));
      s.put("z" + std::to_string(size), "");
    }
    s.del("z", "zz");
    ASSERT_TRUE(s->flush().ok());
    ASSERT_TRUE(s.compact(s->revision().value()).ok());
  }
  ASSERT_TRUE(s.wait_compacted(s->revision().value()).ok());
  std::atomic<bool> cancel{false};
  ASSERT_TRUE(s->defragment(cancel).ok());
  s.reopen();
  for (const size_t size : {size_t{1}, size_t{100}, size_t{64} << 10, size_t{8} << 20}) {
    EXPECT_TRUE(s.get(std::string(std::min<size_t>(size, 1 << 20), 'k')) == value(size, 2)) << size;
  }
  EXPECT_EQ(s->stats().keys, 4u);
}

TEST(Store, Delete_of_nothing_makes_no_revision) {
  TempStore s;
  s.put("a", "1");
  EXPECT_EQ(s.del("b"), 2);
  EXPECT_EQ(s->revision(), Revision(2));
}

TEST(Store, Batch_commands_see_each_other_and_nobody_sees_them_before_commit) {
  TempStore s;
  const auto batch = s->begin();
  etcdserverpb::PutResponse put;
  ASSERT_TRUE(batch->put(put_request("a", "1"), &put).ok());
  ASSERT_TRUE(batch->put(put_request("a", "2"), &put).ok());
  EXPECT_EQ(put.header().revision(), 3);
  etcdserverpb::DeleteRangeRequest all = delete_request("a", "z");
  all.set_prev_kv(true);
  etcdserverpb::DeleteRangeResponse deleted;
  ASSERT_TRUE(batch->delete_range(all, &deleted).ok());
  ASSERT_EQ(deleted.prev_kvs_size(), 1);
  EXPECT_EQ(deleted.prev_kvs(0).version(), 2);
  ASSERT_TRUE(batch->put(put_request("b", "3"), &put).ok());
  EXPECT_EQ(s.range("a", "z").count(), 0);
  EXPECT_EQ(s->revision(), Revision(1));
  ASSERT_TRUE(batch->commit(7, 3).ok());
  EXPECT_EQ(s->applied_index(), 7u);
  EXPECT_EQ(s->applied_term(), 3u);
  EXPECT_EQ(s.list("a", "z"), "b=3");
  EXPECT_EQ(s.list("a", "z", 3), "a=2");
  EXPECT_EQ(s.list("a", "z", 2), "a=1");
}

TEST(Store, Future_and_compacted_revisions_are_refused) {
  TempStore s;
  s.put("a", "1");
  s.put("a", "2");
  s.put("a", "3");
  EXPECT_EQ(s.range(range_request("a", "", 5)).status(),
            Status(Code::kOutOfRange, "etcdserver: mvcc: required revision is a future revision"));
  ASSERT_TRUE(s.compact(3).ok());
  EXPECT_EQ(s.range(range_request("a", "", 2)).status(),
            Status(Code::kOutOfRange, "etcdserver: mvcc: required revision has been compacted"));
  EXPECT_EQ(s.get("a", 3), "2");
  EXPECT_EQ(s.compact(3).code(), Code::kOutOfRange);
  EXPECT_EQ(s.compact(9).text(), "etcdserver: mvcc: required revision is a future revision");
}

TEST(Store, Everything_survives_a_restart) {
  TempStore s;
  s.put("a", "1");
  s.put("b", "2");
  s.del("a");
  const uint64_t applied = s->applied_index();
  ASSERT_TRUE(s.compact(2).ok());
  s.reopen();
  EXPECT_EQ(s->applied_index(), applied + 1);
  EXPECT_EQ(s->revision(), Revision(4));
  EXPECT_EQ(s->stats().compact_revision, 2);
  EXPECT_EQ(s.list("a", "z"), "b=2");
  EXPECT_EQ(s.list("a", "z", 3), "a=1 b=2");
}

TEST(Store, Durable_index_is_what_has_been_flushed) {
  TempStore s;
  s.put("a", "1");
  EXPECT_EQ(s->durable_index(), 0u);
  ASSERT_TRUE(s->flush().ok());
  EXPECT_EQ(s->durable_index(), 1u);
  s.put("a", "2");
  EXPECT_EQ(s->durable_index(), 1u);
  s.reopen();
  EXPECT_EQ(s->durable_index(), 2u);
}

TEST(Store, Records_are_part_of_the_batch) {
  TempStore s;
  auto batch = s->begin();
  batch->put_record("members/1", "one");
  batch->put_record("members/2", "two");
  batch->put_record("other", "x");
  ASSERT_TRUE(batch->commit(1, 1).ok());
  batch = s->begin();
  batch->delete_record("members/1");
  ASSERT_TRUE(batch->commit(2, 1).ok());
  s.reopen();
  EXPECT_EQ(s->record("members/1"), std::nullopt);
  EXPECT_EQ(s->record("members/2"), "two");
  EXPECT_THAT(s->records({"members/"}), testing::ElementsAre(testing::Pair("members/2", "two")));
  EXPECT_EQ(s->revision(), Revision(1));
}

TEST(Store, Second_opener_is_refused_as_unavailable) {
  TempStore s;
  StoreOptions options;
  options.path = s.path();
  EXPECT_EQ(Store::open(options).status().code(), Code::kUnavailable);
}

TEST(Store, Txn_is_one_revision_and_reads_its_own_writes) {
  TempStore s;
  s.put("a", "1");
  etcdserverpb::TxnRequest t;
  auto* c = t.add_compare();
  c->set_key("a");
  c->set_target(etcdserverpb::Compare::VALUE);
  c->set_value("1");
  *t.add_success()->mutable_request_put() = put_request("b", "2");
  *t.add_success()->mutable_request_range() = range_request("a", "z");
  *t.add_success()->mutable_request_delete_range() = delete_request("a");
  *t.add_failure()->mutable_request_put() = put_request("c", "3");
  const auto r = s.txn(t).value();
  EXPECT_TRUE(r.succeeded());
  EXPECT_EQ(r.header().revision(), 3);
  EXPECT_EQ(r.responses(1).response_range().count(), 2);
  EXPECT_EQ(r.responses(1).response_range().header().revision(), 3);
  EXPECT_EQ(s.list("a", "z"), "b=2");
  EXPECT_EQ(s.txn(t).value().succeeded(), false);
  EXPECT_EQ(s.list("a", "z"), "b=2 c=3");
}

// A short answer may need a long search.
TEST(BriefReads, End_among_keys_that_are_not_there) {
  TempStore s;
  for (int i = 0; i < 300; ++i) s.put("k" + std::to_string(i), "v");
  const int64_t before = s.put("z", "v") - 300;
  s.del("k", "l");
  const auto is_long = [&](const etcdserverpb::RangeRequest& request) {
    auto room = AnswerRoom::brief();
    etcdserverpb::RangeResponse response;
    EXPECT_TRUE(s->range(request, &response, &room).ok());
    return room.full();
  };
  EXPECT_TRUE(is_long(range_request("k", "l"))) << "all deleted";
  EXPECT_TRUE(is_long(range_request("k", "l", before))) << "none made yet";
  EXPECT_FALSE(is_long(range_request("y", "zz")));
  etcdserverpb::TxnRequest txn;
  txn.add_compare()->set_key("k");
  txn.mutable_compare(0)->set_range_end("l");
  txn.add_success()->mutable_request_range()->set_key("z");
  auto room = AnswerRoom::brief();
  etcdserverpb::TxnResponse response;
  EXPECT_TRUE(s->txn(txn, &response, &room).ok());
  EXPECT_TRUE(room.full()) << "a compare looks as well";
}

// Clients ask like this for the holder of a lock, and for the contender before them.
TEST(SortedReads, Need_room_only_for_about_their_limit) {
  using etcdserverpb::RangeRequest;
  constexpr int kSorted = 1000;
  TempStore s;
  for (int i = 0; i < kSorted; ++i) s.put("k" + std::to_string(i * 7 % kSorted), std::string(i % 100, 'v'));
  for (int i = 0; i < kSorted; i += 3) s.put("k" + std::to_string(i), "again");
  for (const auto target : {RangeRequest::CREATE, RangeRequest::MOD, RangeRequest::VERSION}) {
    for (const auto order : {RangeRequest::ASCEND, RangeRequest::DESCEND}) {
      RangeRequest request = range_request("k", "l");
      request.set_sort_target(target);
      request.set_sort_order(order);
      etcdserverpb::RangeResponse expected, first;
      ASSERT_TRUE(s->range(request, &expected).ok());
      expected.mutable_kvs()->DeleteSubrange(10, kSorted - 10);
      expected.set_more(true);
      request.set_limit(10);
      AnswerRoom room(16 << 10), too_small(2 << 10);
      ASSERT_TRUE(s->range(request, &first, &room).ok());
      EXPECT_FALSE(room.full());
      EXPECT_EQ(first.DebugString(), expected.DebugString());
      ASSERT_TRUE(s->range(request, &first, &too_small).ok());
      EXPECT_TRUE(too_small.full());
    }
  }
}

}  // namespace
}  // namespace kv::store
