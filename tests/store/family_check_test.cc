#include "store/family_check.h"

#include <gmock/gmock.h>

#include <functional>
#include <map>

#include "store/files/database.h"
#include "store/files/rewrite.h"
#include "store/files/row_iterator.h"
#include "temp_store.h"

namespace kv::store {
namespace {

using testing::HasSubstr;

class FamilyCheckTest : public testing::Test {
 protected:
  using Family = rocksdb::ColumnFamilyHandle* (Database::*)() const;

  void put_with_lease(const std::string& key) {
    const auto batch = store_->begin();
    etcdserverpb::LeaseGrantRequest grant;
    grant.set_id(7);
    grant.set_ttl(60);
    etcdserverpb::LeaseGrantResponse granted;
    ASSERT_TRUE(batch->lease_grant(grant, &granted).ok());
    etcdserverpb::PutRequest put;
    put.set_key(key);
    put.set_lease(7);
    etcdserverpb::PutResponse answer;
    ASSERT_TRUE(batch->put(put, &answer).ok());
    ASSERT_TRUE(batch->commit(store_->applied_index() + 1, 1).ok());
  }

  // The result of the check when `family` lacks what `write` does.
  std::string check_without(Family family, const std::function<void()>& write) {
    store_.close();
    std::map<std::string, std::string> before;
    with_rows(family, [&](const Database&, RowIterator& rows) {
      for (; rows.valid(); rows.next()) before.emplace(rows.key(), rows.value());
    });
    store_.open();
    write();
    store_.close();
    EXPECT_EQ(check_families(store_.path()).text(), "");
    with_rows(family, [&](const Database& database, RowIterator& rows) {
      rocksdb::WriteBatch batch;
      for (; rows.valid(); rows.next()) batch.Delete((database.*family)(), slice(rows.key()));
      for (const auto& [row, value] : before) batch.Put((database.*family)(), row, value);
      EXPECT_TRUE(database.write(&batch).ok() && database.flush().ok());
    });
    return check_families(store_.path()).text();
  }

  void with_rows(Family family, const std::function<void(const Database&, RowIterator&)>& use) {
    const auto database = Database::open({.path = store_.path()});
    ASSERT_TRUE(database.ok());
    RowIterator rows(**database, ((**database).*family)(), RowRange::all());
    rows.first();
    use(**database, rows);
  }

  TempStore store_;
};

TEST_F(FamilyCheckTest, Head_without_a_new_key_is_found) {
  EXPECT_THAT(check_without(&Database::head, [&] { store_.put("a", "1"); }), HasSubstr("a key differs"));
}

TEST_F(FamilyCheckTest, Head_without_a_deletion_is_found) {
  store_.put("a", "1");
  EXPECT_THAT(check_without(&Database::head, [&] { store_.del("a"); }), HasSubstr("a key differs"));
}

TEST_F(FamilyCheckTest, History_without_the_last_batch_is_found) {
  store_.put("a", "1");
  EXPECT_THAT(check_without(&Database::history, [&] { store_.put("b", "1"); }), HasSubstr("ends at revision 2"));
}

TEST_F(FamilyCheckTest, So_is_one_without_any) {
  EXPECT_THAT(check_without(&Database::history, [&] { store_.put("a", "1"); }), HasSubstr("ends at revision 1"));
}

TEST_F(FamilyCheckTest, Meta_without_the_last_batch_is_found) {
  EXPECT_THAT(check_without(&Database::meta, [&] { store_.put("a", "1"); }), HasSubstr("ends at revision 2"));
}

TEST_F(FamilyCheckTest, A_key_that_would_outlive_its_lease_is_found) {
  const auto write = [&] {
    put_with_lease("a");
    store_.put("b", "1");
  };
  EXPECT_THAT(check_without(&Database::lease, write), HasSubstr("missing from its lease"));
}

TEST_F(FamilyCheckTest, A_last_revision_that_only_makes_a_directory_is_sound) {
  for (const std::string path : {"/first", "/after-a-key"}) {
    kvdpb::NodeRequest request;
    request.set_method(kvdpb::NodeRequest::PUT);
    request.set_path(path);
    request.set_dir(true);
    ASSERT_TRUE(store_.apply<kvdpb::NodeResponse>([&](ApplyBatch& b, auto* r) { return b.node(request, r); }).ok());
    store_.close();
    EXPECT_EQ(check_families(store_.path()).text(), "") << path;
    store_.open();
    store_.put("a", "1");
  }
}

TEST_F(FamilyCheckTest, An_empty_state_and_a_raised_revision_are_sound) {
  store_.close();
  EXPECT_EQ(check_families(store_.path()).text(), "");
  store_.open();
  store_.put("a", "1");
  store_.close();
  ASSERT_TRUE(rewrite(store_.path(), {.applied_index = 100, .applied_term = 2, .bump_revision = 1000}).ok());
  EXPECT_EQ(check_families(store_.path()).text(), "");
}

}  // namespace
}  // namespace kv::store
