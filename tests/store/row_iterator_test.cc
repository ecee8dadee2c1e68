// Tests that no read pays for rows that were deleted elsewhere. They count the tombstones that RocksDB steps over: that
// measures the work, whatever the machine does meanwhile.
#include "store/files/row_iterator.h"

#include <absl/functional/function_ref.h>
#include <gmock/gmock.h>
#include <rocksdb/perf_context.h>

#include <algorithm>
#include <set>

#include "base/random.h"
#include "harness/eventually.h"
#include "store/change_source.h"
#include "store/files/database.h"
#include "store/files/deleted_ranges.h"
#include "store/nodes/node_tree.h"
#include "temp_store.h"

namespace kv::store {
namespace {

using harness::eventually;

constexpr int kDeleted = 3000;
// How many one read may step over. A few are harmless: rows that the read itself is about.
constexpr uint64_t kFew = 20;

uint64_t traces_seen(absl::FunctionRef<void()> work) {
  rocksdb::get_perf_context()->Reset();
  work();
  const uint64_t seen = rocksdb::get_perf_context()->internal_delete_skipped_count;
  return seen;
}

// So large that everything stays in memory, where no RocksDB compaction removes a tombstone.
StoreOptions roomy() {
  StoreOptions options = TempStore::small();
  options.write_buffer_bytes = 64 << 20;
  return options;
}

std::string number(int i) { return std::to_string(100000 + i); }

TEST(RowRange, With_a_prefix_ends_behind_the_last_row_that_begins_so) {
  EXPECT_EQ(RowRange::with_prefix("ab").end, "ac");
  EXPECT_EQ(RowRange::with_prefix("a\xff\xff").end, "b");
  EXPECT_EQ(RowRange::with_prefix("\xff\xff").end, std::nullopt);
  EXPECT_EQ(RowRange::with_prefix("").end, std::nullopt);
}

TEST(RowIterator, One_with_a_snapshot_releases_flushed_memtables_and_sees_the_same_rows) {
  constexpr int kRows = 4;
  TempDir directory;
  StoreOptions options = roomy();
  options.path = directory.path() + "/state";
  const auto database = Database::open(options).value();
  auto* const family = database->lease();
  const auto put = [&](const std::string& row, const std::string& value) {
    rocksdb::WriteBatch batch;
    batch.Put(family, row, value);
    ASSERT_TRUE(database->write(&batch).ok());
  };
  for (int i = 0; i < kRows; ++i) put(number(i), "old");
  const auto snapshot = database->take_snapshot();
  RowIterator rows(*database, family, RowRange::all(), {.snapshot = snapshot.get()});
  const auto expect_after_a_flush = [&](void (RowIterator::*move)(), int row) {
    put(number(row), std::string(8 << 20, 'n'));
    put(number(row) + "new", "");
    ASSERT_TRUE(database->flush().ok());
    ASSERT_TRUE(eventually([&] { return rows.is_stale(); }));
    (rows.*move)();
    ASSERT_TRUE(rows.valid());
    EXPECT_EQ(rows.key(), number(row));
    EXPECT_EQ(rows.value(), "old");
    EXPECT_TRUE(eventually([&] { return database->property(family, "rocksdb.size-all-mem-tables") < 4 << 20; }));
  };
  expect_after_a_flush(&RowIterator::first, 0);
  for (int i = 1; i < kRows; ++i) expect_after_a_flush(&RowIterator::next, i);
  for (int i = kRows - 2; i >= 0; --i) expect_after_a_flush(&RowIterator::previous, i);
}

TEST(DeletedRanges, Bounds_that_are_too_long_to_remember_hide_no_row) {
  TempDir directory;
  StoreOptions options = roomy();
  options.path = directory.path() + "/state";
  const auto database = Database::open(options).value();
  const std::string low(100'000, '0'), high(100'000, '9');
  rocksdb::WriteBatch batch;
  for (int i = 0; i < kDeleted; ++i) batch.Delete(database->lease(), number(i));
  for (const std::string& row : {low, high}) batch.Put(database->lease(), row, "");
  ASSERT_TRUE(database->write(&batch).ok());

  DeletedRanges deleted;
  int found = 0;
  const auto scan = [&] {
    EXPECT_TRUE(deleted.scan(*database, database->lease(), RowRange::all(), [&](auto) { return ++found > 0; }).ok());
  };
  scan();
  EXPECT_LT(traces_seen(scan), 100u);
  EXPECT_EQ(found, 4);
}

TEST(DeletedRanges, A_scan_finds_every_row_and_passes_a_long_run_of_deleted_ones_once) {
  TempDir directory;
  StoreOptions options = roomy();
  options.path = directory.path() + "/state";
  const auto database = Database::open(options).value();
  rocksdb::WriteBatch batch;
  for (int i = 0; i < kDeleted; ++i) batch.Delete(database->lease(), number(i));

  DeletedRanges deleted;
  std::set<std::string> rows;
  Random random(1);
  const auto any = [&] { return number(static_cast<int>(random.below(kDeleted / 50)) * 50); };
  const auto scan = [&](const std::string& begin, const std::string& end, size_t limit) {
    std::vector<std::string> found, expected(rows.lower_bound(begin), rows.lower_bound(end));
    expected.resize(std::min(expected.size(), limit));
    const uint64_t seen = traces_seen([&] {
      const auto take = [&](std::string_view row) { return found.emplace_back(row), found.size() < limit; };
      EXPECT_TRUE(deleted.scan(*database, database->lease(), {begin, end}, take).ok());
    });
    EXPECT_EQ(found, expected) << begin << " to " << end;
    // Not each time, or it would leave the first scan nothing to learn.
    if (!random.one_in(3)) return seen;
    const bool is_open = random.one_in(4), reverse = random.one_in(2);
    const RowRange range{begin, is_open ? std::nullopt : std::optional(end)};
    expected.assign(rows.lower_bound(begin), is_open ? rows.end() : rows.lower_bound(end));
    if (reverse) std::ranges::reverse(expected);
    found.clear();
    for (RowScan all(*database, database->lease(), range, {}, reverse, &deleted); all.valid(); all.next())
      found.emplace_back(all.key());
    EXPECT_EQ(found, expected) << begin << " to " << end << ", open " << is_open << ", reverse " << reverse;
    return seen;
  };
  for (int step = 0; step < 1000 && !HasFailure(); ++step) {
    if (rows.size() > random.below(12)) {
      const auto gone = std::next(rows.begin(), static_cast<ptrdiff_t>(random.below(rows.size())));
      batch.Delete(database->lease(), rows.extract(gone).value());
    } else {
      const std::string& row = *rows.insert(any() + std::string(random.below(2), '\0')).first;
      batch.Put(database->lease(), row, "");
      deleted.added(row);
    }
    ASSERT_TRUE(database->write(&batch).ok());
    batch.Clear();
    const std::string one = any(), other = any();
    scan(std::min(one, other), std::max(one, other), 1 + random.below(5));
  }
  scan(number(0), number(kDeleted), SIZE_MAX);
  EXPECT_LT(scan(number(0), number(kDeleted), SIZE_MAX), kDeleted / 10);
}

TEST(RowIterator, Stays_in_its_range_whichever_way_it_goes) {
  TempDir directory;
  StoreOptions options = roomy();
  options.path = directory.path() + "/state";
  const auto database = Database::open(options).value();
  rocksdb::WriteBatch batch;
  for (const char* row : {"a", "b", "c", "d", "e"}) batch.Put(database->lease(), row, "");
  ASSERT_TRUE(database->write(&batch).ok());
  const auto at = [](const RowIterator& it) { return it.valid() ? std::string(it.key()) : "-"; };

  RowIterator it(*database, database->lease(), {"b", "d"});
  EXPECT_EQ(at(it), "-");
  it.first();
  EXPECT_EQ(at(it), "b");
  it.previous();
  EXPECT_EQ(at(it), "-");
  it.last();
  EXPECT_EQ(at(it), "c");
  it.next();
  EXPECT_EQ(at(it), "-");
  it.seek("a");
  EXPECT_EQ(at(it), "b");
  it.seek("cc");
  EXPECT_EQ(at(it), "-");
  it.seek_back("e");
  EXPECT_EQ(at(it), "c");
  it.seek_back("a");
  EXPECT_EQ(at(it), "-");
  EXPECT_TRUE(it.status("").ok());

  for (const RowRange& nothing : {RowRange{"d", "b"}, RowRange{"b", "b"}}) {
    RowIterator none(*database, database->lease(), nothing);
    none.first();
    EXPECT_EQ(at(none), "-");
    none.seek_back("c");
    EXPECT_EQ(at(none), "-");
    EXPECT_TRUE(none.status("").ok());
  }
}

TEST(Deleted_rows, Of_one_lease_cost_nothing_when_another_is_looked_at) {
  TempStore s(roomy());
  const auto grant = [&s](int64_t id) {
    etcdserverpb::LeaseGrantRequest request;
    request.set_id(id);
    request.set_ttl(60);
    ASSERT_TRUE(s.apply<etcdserverpb::LeaseGrantResponse>([&](ApplyBatch& b, auto* r) {
                   return b.lease_grant(request, r);
                 }).ok());
  };
  const auto revoke = [&s](int64_t id) {
    etcdserverpb::LeaseRevokeRequest request;
    request.set_id(id);
    ASSERT_TRUE(s.apply<etcdserverpb::LeaseRevokeResponse>([&](ApplyBatch& b, auto* r) {
                   return b.lease_revoke(request, r);
                 }).ok());
  };
  for (const int64_t id : {1, 2, 3}) grant(id);
  const auto batch = s->begin();
  for (int i = 0; i < kDeleted; ++i) {
    etcdserverpb::PutRequest put = put_request(number(i), "");
    put.set_lease(2);
    etcdserverpb::PutResponse r;
    ASSERT_TRUE(batch->put(put, &r).ok());
  }
  ASSERT_TRUE(batch->commit(s->applied_index() + 1, 1).ok());
  s.reopen();
  revoke(2);

  EXPECT_LE(traces_seen([&] { EXPECT_TRUE(s->lease_keys(1).value().empty()); }), kFew);
  EXPECT_LE(traces_seen([&] { EXPECT_TRUE(s->lease_keys(3).value().empty()); }), kFew);
  EXPECT_LE(traces_seen([&] { EXPECT_EQ(s->next_key_on(1, "").value(), std::nullopt); }), kFew);
  EXPECT_LE(traces_seen([&] { revoke(1); }), kFew);
  EXPECT_GE(traces_seen([&] { EXPECT_TRUE(s->lease_keys(2).value().empty()); }), static_cast<uint64_t>(kDeleted))
      << "nothing was counted";
}

TEST(Deleted_rows, Of_directories_cost_nothing_where_others_are_written_and_listed) {
  TempStore s(roomy());
  const auto write = [&s](kvdpb::NodeRequest::Method method, const std::string& path, bool directory) {
    kvdpb::NodeRequest request;
    request.set_method(method);
    request.set_path(path);
    request.set_dir(directory);
    request.set_recursive(method == kvdpb::NodeRequest::DELETE);
    const auto response = s.apply<kvdpb::NodeResponse>([&](ApplyBatch& b, auto* r) { return b.node(request, r); });
    ASSERT_TRUE(response.ok() && response->error_code() == 0) << path;
  };
  for (int i = 0; i < kDeleted; ++i) write(kvdpb::NodeRequest::PUT, "/m/" + number(i), true);
  write(kvdpb::NodeRequest::DELETE, "/m", true);

  for (const std::string path : {"/a", "/z"}) {
    EXPECT_LE(traces_seen([&] { write(kvdpb::NodeRequest::PUT, path + "/new", false); }), kFew) << path;
    EXPECT_LE(traces_seen([&] {
                kvdpb::NodeRequest request;
                request.set_path(path);
                kvdpb::NodeResponse response;
                ASSERT_TRUE(s->node(request, &response).ok());
                EXPECT_EQ(response.node().nodes_size(), 1);
              }),
              kFew)
        << path;
  }

  // Writes at their own place pass them once, and still find what is created there.
  const auto remove = [&s] {
    kvdpb::NodeRequest request;
    request.set_method(kvdpb::NodeRequest::DELETE);
    request.set_path("/m");
    request.set_dir(true);
    return s.apply<kvdpb::NodeResponse>([&](ApplyBatch& b, auto* r) { return b.node(request, r); })->error_code();
  };
  EXPECT_GE(traces_seen(remove), static_cast<uint64_t>(kDeleted)) << "nothing was counted";
  EXPECT_LE(traces_seen([&] { EXPECT_EQ(remove(), node_error::kKeyNotFound); }), kFew);
  write(kvdpb::NodeRequest::PUT, "/m/" + number(kDeleted / 2), true);
  EXPECT_EQ(remove(), node_error::kDirectoryNotEmpty);
}

TEST(Deleted_rows, Of_compacted_keys_are_passed_once_by_writes) {
  TempStore s(roomy());
  for (int i = 0; i < kDeleted; ++i) s.put("m" + number(i), "");
  const auto remove = [&s] {
    etcdserverpb::DeleteRangeRequest request;
    request.set_key("m");
    request.set_range_end("n");
    return s
        .apply<etcdserverpb::DeleteRangeResponse>([&](ApplyBatch& b, auto* r) { return b.delete_range(request, r); })
        ->deleted();
  };
  EXPECT_EQ(remove(), kDeleted);
  s.put("z", "");
  ASSERT_TRUE(s.compact(s->revision().value()).ok());
  ASSERT_TRUE(s.wait_compacted(s->revision().value()).ok());
  EXPECT_GE(traces_seen([&] { EXPECT_EQ(remove(), 0); }), static_cast<uint64_t>(kDeleted)) << "nothing was counted";
  EXPECT_LE(traces_seen([&] { EXPECT_EQ(remove(), 0); }), kFew);
  s.put("m" + number(kDeleted / 2), "");
  EXPECT_EQ(remove(), 1);
}

TEST(Deleted_rows, So_are_tombstones_which_a_read_of_the_past_still_needs) {
  TempStore s(roomy());
  for (int i = 0; i < kDeleted; ++i) s.put("m" + number(i), "");
  const int64_t before = s->revision().value();
  const auto steps_of_deletion = [&s] {
    traces_seen([&s] { s.del("m", "n"); });
    return rocksdb::get_perf_context()->next_on_memtable_count;
  };
  s.del("m", "n");
  EXPECT_GE(steps_of_deletion(), static_cast<uint64_t>(kDeleted)) << "nothing was counted";
  EXPECT_LE(steps_of_deletion(), kFew);

  const auto keys_in_a_write = [&s](int64_t revision, etcdserverpb::RangeRequest::SortOrder order) {
    etcdserverpb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key("z");
    etcdserverpb::RangeRequest& range = *txn.add_success()->mutable_request_range();
    range.set_key("m");
    range.set_range_end("n");
    range.set_revision(revision);
    range.set_sort_order(order);
    return s.txn(txn).value().responses(1).response_range().kvs_size();
  };
  for (const auto order : {etcdserverpb::RangeRequest::ASCEND, etcdserverpb::RangeRequest::DESCEND}) {
    for (const int i : {0, kDeleted / 2, kDeleted - 1}) s.put("m" + number(i), "");
    EXPECT_EQ(keys_in_a_write(0, order), 3);
    EXPECT_EQ(keys_in_a_write(before, order), kDeleted);
    s.del("m", "n");
    EXPECT_EQ(keys_in_a_write(s->revision().value() - 1, order), 3);
    EXPECT_EQ(keys_in_a_write(0, order), 0);
  }
}

// Compacted rows lie directly before the first change that a watcher or a hash reads.
TEST(Deleted_rows, Of_compacted_history_cost_nothing_to_who_reads_what_came_later) {
  TempStore s(roomy());
  for (int i = 0; i < kDeleted; ++i) s.put(number(i), "");
  s.del(kZero, kZero);
  // A revision without a change of a key: deletions at the compact revision itself would be kept.
  kvdpb::NodeRequest directory;
  directory.set_method(kvdpb::NodeRequest::PUT);
  directory.set_path("/d");
  directory.set_dir(true);
  ASSERT_TRUE(s.apply<kvdpb::NodeResponse>([&](ApplyBatch& b, auto* r) { return b.node(directory, r); }).ok());
  const int64_t compacted = s->revision().value();
  ASSERT_TRUE(s.compact(compacted).ok());
  ASSERT_TRUE(s.wait_compacted(compacted).ok());
  // More than the ring in memory holds, so that the files are read.
  const std::string large(s.options.recent_bytes, 'x');
  for (int i = 0; i < 3; ++i) s.put("late", large);

  int changes = 0;
  EXPECT_LE(traces_seen([&] {
              const auto count = [&changes](const Change&) { return ++changes, true; };
              ASSERT_TRUE(s->changes().read({compacted, 0}, s->revision().value(), count).ok());
            }),
            kFew);
  EXPECT_EQ(changes, 3);
  EXPECT_LE(traces_seen([&] { EXPECT_EQ(s.get("late", compacted + 1), large); }), kFew);
}

}  // namespace
}  // namespace kv::store
