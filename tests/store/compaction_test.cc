#include "store/mvcc/compaction.h"

#include <map>
#include <set>

#include "database_in_tests.h"
#include "model.h"
#include "random_requests.h"
#include "store/mvcc/history.h"
#include "store/state_builder.h"
#include "temp_store.h"

namespace kv::store {

namespace {

// What the files really contain, which readers can't see.
struct Contents {
  std::map<std::string, Rev> tombstones;  // in head
  std::set<std::string> live;             // in head
  std::map<Rev, std::string> history;     // revision -> key, "-key" for a tombstone
  size_t history_records = 0;
  size_t head_bytes = 0;
  int64_t format = 0;

  static Contents of(const std::string& path) {
    StoreOptions options;
    options.path = path;
    const auto database = Database::open(options).value();
    Contents c;
    std::string format;
    EXPECT_TRUE(database->get_meta(kMetaFormat, &format).value() && decode_int64(format, &c.format));
    RowIterator head(*database, database->head(), RowRange::all());
    for (head.first(); head.valid(); head.next()) {
      Record r;
      EXPECT_TRUE(decode_record(head.value(), &r));
      c.head_bytes += head.value().size();
      if (r.tombstone) {
        c.tombstones[std::string(head.key())] = r.mod;
      } else {
        c.live.emplace(head.key());
      }
    }
    RowIterator history(*database, database->history(), RowRange::all());
    for (history.first(); history.valid(); history.next()) {
      ++c.history_records;
      Rev first;
      HistoryReader reader;
      EXPECT_TRUE(decode_history_key(history.key(), &first) && reader.open(first, history.value()));
      for (size_t i = 0; i < reader.count(); ++i) {
        Change change;
        EXPECT_TRUE(reader.change(i, &change));
        const bool added =
            c.history.emplace(change.record.mod, (change.record.tombstone ? "-" : "") + std::string(change.key)).second;
        EXPECT_TRUE(added) << "revision " << change.record.mod.main << " is there twice";
      }
    }
    return c;
  }

  // "2.0=a 3.0=-b"
  std::string history_text() const {
    std::string out;
    for (const auto& [rev, key] : history) {
      out += (out.empty() ? "" : " ") + std::to_string(rev.main) + "." + std::to_string(rev.sub) + "=" + key;
    }
    return out;
  }
};

Contents contents(TempStore& store) {
  store.close();
  Contents c = Contents::of(store.path());
  store.open();
  return c;
}

StoreOptions in_format_1() {
  StoreOptions options = TempStore::small();
  options.may_raise_format = [] { return false; };
  return options;
}

// The keys k0 to k199 in one batch, and so in one record.
void put_together(TempStore& s) {
  const auto put_all = [](ApplyBatch& batch, etcdserverpb::PutResponse* r) {
    for (int i = 0; i < 200; ++i) KV_RETURN_IF_ERROR(batch.put(put_request("k" + std::to_string(i), "old"), r));
    return Status();
  };
  ASSERT_TRUE(s.apply<etcdserverpb::PutResponse>(put_all).ok());
}

int64_t compact_all(TempStore& s) {
  const int64_t revision = s.put("mark", "");
  EXPECT_TRUE(s.compact(revision).ok() && s.wait_compacted(revision).ok());
  return revision;
}

TEST(Compaction, Splits_a_record_only_where_it_removes_a_change) {
  TempStore s;
  put_together(s);
  compact_all(s);
  EXPECT_EQ(contents(s).history_records, 2u) << "the batch, and the mark";
  s.put("k100", "new");
  const int64_t compacted = compact_all(s);
  EXPECT_EQ(contents(s).history_records, 4u);
  EXPECT_EQ(contents(s).history.size(), 201u);
  s.del("k", "l");
  for (int i = 0; i < 200; ++i) EXPECT_EQ(s.get("k" + std::to_string(i), compacted), i == 100 ? "new" : "old") << i;
}

TEST(Compaction, Keeps_the_survivors_of_a_record_together_when_the_disk_is_short) {
  StoreOptions options = TempStore::small();
  options.least_free_bytes = UINT64_MAX / 2;
  TempStore s(options), split;
  int64_t compacted = 0;
  for (TempStore* one : {&s, &split}) {
    put_together(*one);
    for (const int step : {6, 2}) {
      for (int i = 0; i < 200; i += step) one->del("k" + std::to_string(i));
      compacted = compact_all(*one);
    }
  }
  EXPECT_EQ(contents(s).history_records, 2u) << "the batch, and the mark";
  EXPECT_EQ(contents(s).history, contents(split).history);
  EXPECT_EQ(s->hash_kv(0)->hash, split->hash_kv(0)->hash);
  s.del("k", "l");
  for (int i = 1; i < 200; i += 2) EXPECT_EQ(s.get("k" + std::to_string(i), compacted), "old") << i;
}

TEST(Compaction, A_large_value_is_stored_once_and_outlives_it) {
  TempStore s;
  const std::string large(1 << 20, 'x');
  s.put("large", large);
  compact_all(s);
  EXPECT_LT(contents(s).head_bytes, 100u);
  EXPECT_EQ(contents(s).format, 2);
  EXPECT_TRUE(s.get("large") == large);
  EXPECT_TRUE(s.list("l", "m") == "large=" + large);
}

TEST(Compaction, A_state_keeps_format_1_until_it_may_raise_it_and_hashes_the_same) {
  TempStore old(in_format_1()), raised;
  for (TempStore* s : {&old, &raised}) {
    put_together(*s);
    s->put("large", std::string(5000, 'x'));
    compact_all(*s);
  }
  const Contents c = contents(old);
  EXPECT_EQ(c.format, 1);
  EXPECT_EQ(c.history_records, c.history.size());
  EXPECT_GT(c.head_bytes, 5000u);
  EXPECT_EQ(old->hash_kv(0, {}).value().hash, raised->hash_kv(0, {}).value().hash);
}

TEST(Compaction, Changes_between_the_gaps_that_etcd_left_are_still_found) {
  TempStore s;
  s.close();
  std::filesystem::remove_all(s.path());
  const auto builder = StateBuilder::create(s.path(), 2000).value();
  const std::vector<Rev> revs = {{2, 0}, {2, 900}, {3, 700}, {4, 0}, {259, 0}, {260, 0}, {1000, 0}};
  for (size_t i = 0; i < revs.size(); ++i) {
    mvccpb::KeyValue kv;
    kv.set_key("k" + std::to_string(i));
    kv.set_create_revision(revs[i].main);
    kv.set_mod_revision(revs[i].main);
    kv.set_version(1);
    ASSERT_TRUE(builder->add(revs[i], kv, false).ok());
  }
  ASSERT_TRUE(builder->finish({1, 1, 2000}).ok());
  s.open();
  ASSERT_TRUE(s.wait_compacted(2000).ok());
  s.del("k", "l");
  EXPECT_EQ(s.list("k", "l", 2000), "k0= k1= k2= k3= k4= k5= k6=");
  compact_all(s);
  EXPECT_EQ(contents(s).history.size(), 1u);
}

TEST(StateBuilder, Its_last_change_may_be_of_a_key_that_is_in_a_table_already) {
  TempStore s;
  s.close();
  std::filesystem::remove_all(s.path());
  auto builder = StateBuilder::create(s.path(), -1).value();
  constexpr int64_t kLast = 2600;  // more than all memtables hold
  mvccpb::KeyValue kv;
  kv.set_value(std::string(100'000, 'v'));
  for (int64_t revision = 2; revision <= kLast; ++revision) {
    const int64_t created = revision == kLast ? 2 : revision;
    kv.set_key("k" + std::to_string(created));
    kv.set_create_revision(created);
    kv.set_mod_revision(revision);
    kv.set_version(revision == kLast ? 2 : 1);
    ASSERT_TRUE(builder->add({revision, 0}, kv, false).ok());
  }
  ASSERT_TRUE(builder->finish({1, 1, kLast}).ok());
  builder.reset();
  s.open();
  EXPECT_EQ(s->stats().keys, uint64_t{kLast - 2});
}

TEST(Compaction, Keeps_the_newest_of_each_key_below_and_everything_from_the_revision_on) {
  TempStore s;
  s.put("a", "2");
  s.put("a", "3");
  s.put("b", "4");
  s.put("a", "5");
  s.put("a", "6");
  ASSERT_TRUE(s.compact(4).ok());
  ASSERT_TRUE(s.wait_compacted(4).ok());
  EXPECT_EQ(contents(s).history_text(), "3.0=a 4.0=b 5.0=a 6.0=a");
  EXPECT_EQ(s.list("a", "z", 4), "a=3 b=4");
  EXPECT_EQ(s.list("a", "z", 5), "a=5 b=4");
}

// A watch that starts at the compact revision must find what happened there (etcd issues 18089, 19179).
TEST(Compaction, Keeps_the_delete_that_is_the_compact_revision_until_the_next) {
  TempStore s;
  s.put("a", "2");
  s.put("b", "3");
  s.del("a");
  s.put("b", "5");
  ASSERT_TRUE(s.compact(4).ok());
  ASSERT_TRUE(s.wait_compacted(4).ok());
  Contents c = contents(s);
  EXPECT_EQ(c.history_text(), "3.0=b 4.0=-a 5.0=b");
  EXPECT_TRUE(c.tombstones.empty()) << "head needs it no more";
  EXPECT_EQ(s.list("a", "z", 4), "b=3");
  ASSERT_TRUE(s.compact(5).ok());
  ASSERT_TRUE(s.wait_compacted(5).ok());
  EXPECT_EQ(contents(s).history_text(), "5.0=b");
}

TEST(Compaction, One_below_the_delete_keeps_the_value_before_it) {
  TempStore s;
  s.put("a", "2");
  s.put("a", "3");
  s.del("a");
  ASSERT_TRUE(s.compact(3).ok());
  ASSERT_TRUE(s.wait_compacted(3).ok());
  const Contents c = contents(s);
  EXPECT_EQ(c.history_text(), "3.0=a 4.0=-a");
  EXPECT_EQ(c.tombstones.size(), 1u);
  EXPECT_EQ(s.get("a", 3), "3");
  EXPECT_EQ(s.get("a", 4), "(none)");
}

TEST(Compaction, Of_the_present_revision_leaves_nothing_of_deleted_keys) {
  TempStore s;
  for (int i = 0; i < 300; ++i) s.put("k" + std::to_string(i), "v");
  s.del("k", "l");
  s.put("z", "last");
  ASSERT_TRUE(s.compact(s->revision().value()).ok());
  ASSERT_TRUE(s.wait_compacted(s->revision().value()).ok());
  const Contents c = contents(s);
  EXPECT_EQ(c.history.size(), 1u);
  EXPECT_EQ(c.live, std::set<std::string>{"z"});
  EXPECT_TRUE(c.tombstones.empty());
}

TEST(Compaction, Key_put_again_after_its_tombstone_went_is_as_new) {
  TempStore s;
  s.put("a", "2");
  s.del("a");
  s.put("b", "4");
  ASSERT_TRUE(s.compact(4).ok());
  ASSERT_TRUE(s.wait_compacted(4).ok());
  s.put("a", "5");
  EXPECT_EQ(s.range("a").kvs(0).version(), 1);
  EXPECT_EQ(s.range("a").kvs(0).create_revision(), 5);
  EXPECT_EQ(s.get("a", 4), "(none)");
  s.reopen();
  s.put("a", "6");
  EXPECT_EQ(s.range("a").kvs(0).version(), 2);
  EXPECT_EQ(s.get("a", 4), "(none)");
  EXPECT_EQ(s.get("a", 5), "5");
}

TEST(Compaction, Record_of_a_batch_that_reaches_over_the_revision_is_cut_in_two) {
  TempStore s;
  const auto batch = s->begin();
  etcdserverpb::PutResponse r;
  for (int i = 2; i <= 9; ++i) ASSERT_TRUE(batch->put(put_request(i % 2 ? "odd" : "even", std::to_string(i)), &r).ok());
  ASSERT_TRUE(batch->commit(1, 1).ok());
  ASSERT_TRUE(s.compact(6).ok());
  ASSERT_TRUE(s.wait_compacted(6).ok());
  const Contents c = contents(s);
  EXPECT_EQ(c.history_text(), "5.0=odd 6.0=even 7.0=odd 8.0=even 9.0=odd");
  EXPECT_EQ(c.history_records, 2u);
  for (int64_t at = 6; at <= 9; ++at) {
    EXPECT_EQ(s.get("even", at), std::to_string(at / 2 * 2));
    EXPECT_EQ(s.get("odd", at), std::to_string((at - 1) / 2 * 2 + 1));
  }
}

TEST(Compaction, Survives_a_restart_and_revisions_never_go_back) {
  // etcd issue 17780: the last revision was a delete, and was compacted.
  TempStore s;
  s.put("a", "2");
  s.del("a");
  ASSERT_TRUE(s.compact(3).ok());
  ASSERT_TRUE(s.wait_compacted(3).ok());
  s.reopen();
  EXPECT_EQ(s->revision(), Revision(3));
  EXPECT_EQ(s->stats().compact_revision, 3);
  EXPECT_EQ(s.range(range_request("a", "", 2)).status().code(), Code::kOutOfRange);
  EXPECT_EQ(s.put("b", "4"), 4);
}

TEST(Compaction, Who_waits_when_the_store_closes_is_told) {
  TempStore s;
  s.put("a", "2");
  Status answer;
  s->wait_compacted(2, [&](Status status) { answer = std::move(status); });
  EXPECT_TRUE(answer.ok());
  s.close();
  EXPECT_EQ(answer, Status(Code::kUnavailable, "etcdserver: server stopped"));
  s.open();
}

// The same keys are deleted, put again and compacted all the time, while the background removes their tombstones: no
// put may be lost to a removal that was decided before it.
TEST(Compaction, Removing_tombstones_never_takes_a_put_with_it) {
  TempStore s;
  constexpr int kKeys = 40;
  for (int round = 0; round < 150; ++round) {
    std::string expected;
    for (int i = 0; i < kKeys; ++i) s.del("k" + std::to_string(i));
    s.put("z", "x");
    ASSERT_TRUE(s.compact(s->revision().value()).ok());
    for (int i = 0; i < kKeys; ++i) s.put("k" + std::to_string(i), std::to_string(round));
    for (int i = 0; i < kKeys; ++i) ASSERT_EQ(s.get("k" + std::to_string(i)), std::to_string(round)) << i;
  }
}

// RocksDB delays background writes itself when it is behind, and aborted on one of more than 100 KB: a member with
// values of a few kilobytes crashed while history was compacted, and again at each start.
TEST(Compaction, Goes_on_slowly_with_large_values_while_RocksDB_is_behind) {
  TempStore s(in_format_1());
  const std::string large(300 << 10, 'x');
  etcdserverpb::PutResponse r;
  const auto batch = s->begin();
  // A small put before each, so that they share a record, which compaction splits into one record for each.
  for (const std::string key : {"a", "b"}) {
    ASSERT_TRUE(batch->put(put_request(key, "small"), &r).ok());
    ASSERT_TRUE(batch->put(put_request(key + "-large", large), &r).ok());
  }
  ASSERT_TRUE(batch->commit(1, 1).ok());
  const int64_t last = s.put("c", "last");
  s.close();

  StoreOptions options = in_format_1();
  options.path = s.path();
  const auto database = Database::open(options).value();
  std::chrono::milliseconds waited{0};
  const auto compact = [&](int64_t revision) {
    HeadGuard guard;
    Compaction compaction(*database, guard);
    KV_CHECK(compaction.load().ok(), "load");
    const auto wait = [&waited](std::chrono::milliseconds time) { waited += time; };
    return compaction.run(revision, {[] { return true; }, [](int64_t) {}, wait});
  };
  ASSERT_TRUE(compact(2).ok());
  EXPECT_EQ(waited.count(), 0) << "nothing to wait for yet";

  // Eight tables in level 0, which are never compacted.
  ASSERT_TRUE(
      DatabaseInTests::rocksdb(*database).SetOptions(database->meta(), {{"disable_auto_compactions", "true"}}).ok());
  for (int i = 0; i < 9; ++i) {
    rocksdb::WriteBatch mark;
    mark.Put(database->meta(), "behind", std::to_string(i));
    ASSERT_TRUE(database->write(&mark).ok());
    ASSERT_TRUE(database->flush().ok());
  }
  const auto compacted = compact(last);
  ASSERT_TRUE(compacted.ok()) << compacted.status().to_string();
  EXPECT_GE(waited.count(), 2 * 290) << "two values of 300 KiB, at 1 MiB a second";
}

// ---- interrupted anywhere

class InterruptedCompaction : public testing::TestWithParam<int> {};

// A history with all kinds of changes, compacted twice before; then a third compaction, stopped after its nth write and
// resumed by a restart, for every n. Reads are checked after the stop and after the end. In the end the files must hold
// the same as without the stop.
TEST_P(InterruptedCompaction, Goes_on_where_it_was_and_readers_never_notice) {
  const auto build = [](TempStore& s, Model& model) {
    RandomRequests requests(7);
    uint64_t index = 0;
    for (int i = 0; i < 90; ++i) {
      const auto batch = s->begin();
      for (uint64_t n = 1 + requests.random().below(5); n > 0; --n) {
        if (requests.random().one_in(3)) {
          etcdserverpb::DeleteRangeResponse r;
          const auto request = requests.delete_range();
          KV_CHECK(model.delete_range(request, &r).ok() && batch->delete_range(request, &r).ok(), "delete");
        } else {
          etcdserverpb::PutResponse r;
          const auto request = put_request(requests.key(), requests.value());
          KV_CHECK(model.put(request, &r).ok() && batch->put(request, &r).ok(), "put");
        }
      }
      if (i == 25 || i == 50) {
        etcdserverpb::CompactionRequest request;
        request.set_revision(model.revision() - 10);
        etcdserverpb::CompactionResponse r;
        KV_CHECK(model.compact(request, &r).ok() && batch->compact(request, &r).ok(), "compact");
      }
      KV_CHECK(batch->commit(++index, 1).ok(), "commit");
      if (i == 35 || i == 50) KV_CHECK(s.wait_compacted(model.compact_revision()).ok(), "wait");
    }
  };
  const auto compact_mark = [](TempStore& s, int64_t revision) {
    StoreOptions options;
    options.path = s.path();
    auto database = Database::open(options).value();
    rocksdb::WriteBatch mark;
    mark.Put(database->meta(), slice(kMetaCompact), encode_int64(revision));
    KV_CHECK(database->write(&mark).ok(), "mark");
    return database;
  };
  const auto expect_reads = [](TempStore& s, const Model& model, int64_t compact_revision) {
    for (int64_t at = compact_revision; at <= model.revision(); ++at) {
      etcdserverpb::RangeResponse expected;
      ASSERT_TRUE(model.range(range_request(kZero, kZero, at), &expected).ok());
      ASSERT_EQ(s.range(kZero, kZero, at).DebugString(), expected.DebugString()) << "at " << at;
    }
  };

  TempStore s;
  Model model;
  build(s, model);
  const int64_t target = model.revision() - GetParam();
  s.close();

  // One run without a stop, on a copy, gives the expected result.
  const std::string copy = s.path() + ".copy";
  std::filesystem::copy(s.path(), copy, std::filesystem::copy_options::recursive);
  int writes = 0;
  const auto run = [&](const Database& database, int stop_after) {
    HeadGuard guard;
    Compaction compaction(database, guard);
    compaction.limits = {20, 3, 1000};
    KV_CHECK(compaction.load().ok(), "load");
    writes = 0;
    const auto result = compaction.run(target, {[&] { return ++writes != stop_after; }, [](int64_t) {}, [](auto) {}});
    KV_CHECK(result.ok(), "run");
    return *result;
  };
  Contents expected;
  {
    auto database = compact_mark(s, target);
    ASSERT_TRUE(run(*database, -1));
    database.reset();
    expected = Contents::of(s.path());
  }
  const int all_writes = writes;
  ASSERT_GT(all_writes, 20);
  for (const auto& [rev, key] : expected.history) {
    EXPECT_TRUE(rev.main >= target || key[0] != '-') << "a tombstone survived at " << rev.main;
  }
  for (const auto& [key, rev] : expected.tombstones) EXPECT_GT(rev.main, target) << key;

  for (int stop_after = 1; stop_after <= all_writes; ++stop_after) {
    SCOPED_TRACE("stopped after write " + std::to_string(stop_after));
    std::filesystem::remove_all(s.path());
    std::filesystem::copy(copy, s.path(), std::filesystem::copy_options::recursive);
    {
      auto database = compact_mark(s, target);
      run(*database, stop_after);
    }
    // The housekeeper resumes it immediately; readers run meanwhile.
    s.open();
    expect_reads(s, model, target);
    if (testing::Test::HasFatalFailure()) return;
    ASSERT_TRUE(s.wait_compacted(target).ok());
    expect_reads(s, model, target);
    if (testing::Test::HasFatalFailure()) return;
    s.close();
    const Contents c = Contents::of(s.path());
    ASSERT_EQ(c.history_text(), expected.history_text());
    ASSERT_EQ(c.tombstones, expected.tombstones);
    ASSERT_EQ(c.live, expected.live);
  }
  std::filesystem::remove_all(copy);
}

INSTANTIATE_TEST_SUITE_P(BelowPresent, InterruptedCompaction, testing::Values(0, 17));

}  // namespace
}  // namespace kv::store
