// Users, roles and permissions as state: what commands do, what they answer, what survives, and what a request needs.
#include <ctime>
#include <functional>
#include <optional>
#include <set>
#include <thread>

#include "store/auth/auth_changes.h"
#include "store/auth/auth_errors.h"
#include "store/auth/auth_rights.h"
#include "temp_store.h"

namespace kv::store {
namespace {

using authpb::Permission;
using etcdserverpb::TxnRequest;

etcdserverpb::AuthUserAddRequest add_user(const std::string& name, const std::string& hash = "$2b$04$hash") {
  etcdserverpb::AuthUserAddRequest r;
  r.set_name(name);
  r.set_hashedpassword(hash);
  return r;
}
etcdserverpb::AuthUserDeleteRequest delete_user(const std::string& name) {
  etcdserverpb::AuthUserDeleteRequest r;
  r.set_name(name);
  return r;
}
etcdserverpb::AuthUserChangePasswordRequest change_password(const std::string& name, const std::string& hash) {
  etcdserverpb::AuthUserChangePasswordRequest r;
  r.set_name(name);
  r.set_hashedpassword(hash);
  return r;
}
etcdserverpb::AuthUserGrantRoleRequest grant_role(const std::string& user, const std::string& role) {
  etcdserverpb::AuthUserGrantRoleRequest r;
  r.set_user(user);
  r.set_role(role);
  return r;
}
etcdserverpb::AuthUserRevokeRoleRequest revoke_role(const std::string& user, const std::string& role) {
  etcdserverpb::AuthUserRevokeRoleRequest r;
  r.set_name(user);
  r.set_role(role);
  return r;
}
etcdserverpb::AuthRoleAddRequest add_role(const std::string& name) {
  etcdserverpb::AuthRoleAddRequest r;
  r.set_name(name);
  return r;
}
etcdserverpb::AuthRoleDeleteRequest delete_role(const std::string& name) {
  etcdserverpb::AuthRoleDeleteRequest r;
  r.set_role(name);
  return r;
}
etcdserverpb::AuthRoleGrantPermissionRequest grant(const std::string& role, Permission::Type type,
                                                   const std::string& key, const std::string& range_end = "") {
  etcdserverpb::AuthRoleGrantPermissionRequest r;
  r.set_name(role);
  r.mutable_perm()->set_permtype(type);
  r.mutable_perm()->set_key(key);
  r.mutable_perm()->set_range_end(range_end);
  return r;
}
etcdserverpb::AuthRoleRevokePermissionRequest revoke(const std::string& role, const std::string& key,
                                                     const std::string& range_end = "") {
  etcdserverpb::AuthRoleRevokePermissionRequest r;
  r.set_role(role);
  r.set_key(key);
  r.set_range_end(range_end);
  return r;
}

class AuthTest : public testing::Test {
 protected:
  template <typename Request>
  Status apply(const Request& request) {
    const auto batch = store_->begin();
    Status status = batch->auth().apply(request);
    EXPECT_TRUE(batch->commit(store_->applied_index() + 1, 1).ok());
    return status;
  }
  template <typename Request>
  void must(const Request& request) {
    const Status status = apply(request);
    ASSERT_TRUE(status.ok()) << status.to_string();
  }
  // "root" may do everything, "alice" has permission `type` on [key, range_end).
  void enable_with_alice(Permission::Type type, const std::string& key, const std::string& range_end) {
    must(add_user("root"));
    must(grant_role("root", "root"));
    must(add_user("alice"));
    must(add_role("writer"));
    must(grant("writer", type, key, range_end));
    must(grant_role("alice", "writer"));
    must(etcdserverpb::AuthEnableRequest());
  }
  Identity now(const std::string& user) { return {user, store_->auth()->revision()}; }
  template <typename Request>
  Status permit(const Identity& who, const Request& request) {
    const auto batch = store_->begin();
    return Rights(batch->auth().now(), who, *batch).permit(request);
  }
  void hang_on_lease(int64_t lease, const std::string& key) {
    const auto batch = store_->begin();
    if (!batch->lease(lease)) {
      etcdserverpb::LeaseGrantRequest request;
      request.set_id(lease);
      request.set_ttl(60);
      etcdserverpb::LeaseGrantResponse granted;
      ASSERT_TRUE(batch->lease_grant(request, &granted).ok());
    }
    auto put = put_request(key, "v");
    put.set_lease(lease);
    etcdserverpb::PutResponse response;
    ASSERT_TRUE(batch->put(put, &response).ok());
    ASSERT_TRUE(batch->commit(store_->applied_index() + 1, 1).ok());
  }

  TempStore store_;
};

TEST_F(AuthTest, A_new_store_asks_nobody_who_they_are) {
  EXPECT_FALSE(store_->auth_enabled());
  EXPECT_EQ(store_->auth()->revision(), 1u);
  EXPECT_TRUE(store_->auth()->permit_root({}).ok());
  EXPECT_TRUE(store_->auth()->permit_write({}, "a", kZero).ok());
}

TEST_F(AuthTest, Users_and_roles_answer_as_etcd_does) {
  EXPECT_EQ(apply(etcdserverpb::AuthEnableRequest()), root_user_missing_error());
  EXPECT_EQ(apply(add_user("")), user_empty_error());
  must(add_user("root"));
  EXPECT_EQ(apply(add_user("root")), user_exists_error());
  EXPECT_EQ(apply(etcdserverpb::AuthEnableRequest()), root_role_missing_error());
  EXPECT_EQ(apply(grant_role("nobody", "root")), user_not_found_error());
  EXPECT_EQ(apply(grant_role("root", "reader")), role_not_found_error());
  must(grant_role("root", "root"));  // the one role that need not exist
  const uint64_t before = store_->auth()->revision();
  must(grant_role("root", "root"));  // again: nothing changes
  EXPECT_EQ(store_->auth()->revision(), before);

  EXPECT_EQ(apply(add_role("")), role_empty_error());
  must(add_role("reader"));
  EXPECT_EQ(apply(add_role("reader")), role_exists_error());
  etcdserverpb::AuthRoleGrantPermissionRequest nothing;
  nothing.set_name("reader");
  EXPECT_EQ(apply(nothing), permission_not_given_error());
  EXPECT_EQ(apply(grant("reader", Permission::READ, "")), invalid_auth_management_error());
  EXPECT_EQ(apply(grant("reader", Permission::READ, "b", "a")), invalid_auth_management_error());
  EXPECT_EQ(apply(grant("reader", Permission::READ, "b", "b")), invalid_auth_management_error());
  EXPECT_EQ(apply(grant("nobody", Permission::READ, "a")), role_not_found_error());
  must(grant("reader", Permission::READ, "b", kZero));
  EXPECT_EQ(apply(revoke("reader", "b")), permission_not_granted_error());
  EXPECT_EQ(apply(revoke("nobody", "b")), role_not_found_error());
  must(revoke("reader", "b", kZero));

  EXPECT_EQ(apply(revoke_role("nobody", "reader")), user_not_found_error());
  EXPECT_EQ(apply(revoke_role("root", "reader")), role_not_granted_error());
  EXPECT_EQ(apply(delete_role("nobody")), role_not_found_error());
  EXPECT_EQ(apply(delete_user("nobody")), user_not_found_error());
  EXPECT_EQ(apply(change_password("nobody", "h")), user_not_found_error());

  must(add_role("root"));
  must(etcdserverpb::AuthEnableRequest());
  must(etcdserverpb::AuthEnableRequest());
  EXPECT_TRUE(store_->auth_enabled());
  EXPECT_EQ(apply(delete_user("root")), invalid_auth_management_error());
  EXPECT_EQ(apply(delete_role("root")), invalid_auth_management_error());
  EXPECT_EQ(apply(revoke_role("root", "root")), invalid_auth_management_error());
  must(etcdserverpb::AuthDisableRequest());
  EXPECT_FALSE(store_->auth_enabled());
  must(delete_user("root"));
}

TEST_F(AuthTest, A_permission_that_is_granted_again_changes_its_kind) {
  must(add_role("r"));
  must(grant("r", Permission::READ, "b", "c"));
  must(grant("r", Permission::WRITE, "b"));
  must(grant("r", Permission::WRITE, "a"));
  must(grant("r", Permission::READWRITE, "b", "c"));
  const auto state = store_->auth();
  const auto& permissions = state->role("r")->permissions;
  ASSERT_EQ(permissions.size(), 3u);
  EXPECT_EQ(permissions[0].key(), "a");
  EXPECT_EQ(permissions[1].range_end(), "");
  EXPECT_EQ(permissions[2].permtype(), Permission::READWRITE);
}

TEST(AuthChanges, A_grant_changes_both_permissions_that_etcd_has_for_one_range) {
  authpb::Role role;
  role.set_name("r");
  for (const auto type : {Permission::READ, Permission::READWRITE})
    *role.add_keypermission() = grant("r", type, "a", "b").perm();
  AuthTable table;
  table.publish(*AuthTable::read({auth_record_of(role)}));
  AuthChanges changes(table);
  ASSERT_TRUE(changes.apply(grant("r", Permission::READ, "a", "b")).ok());
  EXPECT_NE(changes.now().role("r")->keys->readable.end_after("a"), nullptr);
  EXPECT_EQ(changes.now().role("r")->keys->writable.end_after("a"), nullptr);
}

TEST(AuthChanges, Deleting_a_role_of_many_users_takes_about_as_long_as_reading_them) {
  AuthTable::Records records;
  authpb::User user;
  for (int i = 10; i < 25; ++i) {  // so many that their keys are merged
    authpb::Role role;
    role.set_name(std::to_string(i));
    *role.add_keypermission() = grant("", Permission::READ, role.name()).perm();
    records.push_back(auth_record_of(role));
    user.add_roles(role.name());
  }
  for (int i = 0; i < 10'000; ++i) {
    user.set_name(std::to_string(i));
    records.push_back(auth_record_of(user));
  }
  AuthTable table;
  const std::clock_t begun = std::clock();
  table.publish(*AuthTable::read(records));
  const std::clock_t read = std::clock();
  AuthChanges changes(table);
  ASSERT_TRUE(changes.apply(delete_role("10")).ok());
  EXPECT_LT(std::clock() - read, 15 * (read - begun));
  EXPECT_EQ(changes.now().user("77")->readable.end_after("10"), nullptr);
  EXPECT_NE(changes.now().user("77")->readable.end_after("11"), nullptr);
  EXPECT_EQ(changes.records().size(), 10'002u);
}

TEST_F(AuthTest, All_of_it_is_there_after_a_restart) {
  enable_with_alice(Permission::READWRITE, "a", "b");
  auto carol = add_user("carol", "");
  carol.mutable_options()->set_no_password(true);
  must(carol);
  const auto before = store_->auth();
  store_.reopen();
  const auto after = store_->auth();
  EXPECT_TRUE(store_->auth_enabled());
  EXPECT_EQ(after->revision(), before->revision());
  EXPECT_EQ(after->users().size(), 3u);
  EXPECT_EQ(after->user("alice")->password_hash, "$2b$04$hash");
  EXPECT_EQ(after->user("alice")->proved_since, before->user("alice")->proved_since);
  EXPECT_TRUE(after->user("carol")->no_password);
  EXPECT_TRUE(after->permit_write(now("alice"), "a1", "").ok());
  EXPECT_FALSE(after->permit_write(now("alice"), "b", "").ok());
  EXPECT_TRUE(after->permit_root(now("root")).ok());
}

TEST_F(AuthTest, A_batch_that_is_not_committed_changes_nothing) {
  must(add_user("root"));
  {
    const auto batch = store_->begin();
    ASSERT_TRUE(batch->auth().apply(add_user("alice")).ok());
    EXPECT_NE(batch->auth().now().user("alice"), nullptr);
    EXPECT_EQ(store_->auth()->user("alice"), nullptr);
  }
  EXPECT_EQ(store_->auth()->user("alice"), nullptr);
  EXPECT_EQ(store_->auth()->revision(), 2u);
}

TEST_F(AuthTest, Damage_is_found_when_the_store_is_opened) {
  const auto batch = store_->begin();
  batch->put_record(auth_user_record("alice"), "\x02");
  ASSERT_TRUE(batch->commit(1, 1).ok());
  const StoreOptions options = store_.options;
  store_.close();
  const auto opened = Store::open(options);
  ASSERT_FALSE(opened.ok());
  EXPECT_EQ(opened.status().code(), Code::kDataLoss);
}

TEST_F(AuthTest, Rights_are_asked_in_etcds_order) {
  enable_with_alice(Permission::READ, "a", "b");
  const auto state = store_->auth();
  EXPECT_EQ(state->permit_read({}, "a", ""), user_empty_error());
  EXPECT_EQ(state->permit_read({"alice", 0}, "a", ""), user_empty_error());
  // The bearer of a certificate without a name.
  EXPECT_EQ(state->permit_read(now(""), "a", ""), permission_denied_error());
  EXPECT_EQ(state->permit_root(now("")), user_empty_error());
  EXPECT_EQ(state->permit_read({"alice", 1}, "a", ""), old_auth_revision_error());
  EXPECT_EQ(state->permit_read(now("mallory"), "a", ""), permission_denied_error());
  EXPECT_EQ(state->permit_read(now("alice"), "b", ""), permission_denied_error());
  EXPECT_TRUE(state->permit_read(now("alice"), "a", "").ok());
  EXPECT_EQ(state->permit_write(now("alice"), "a", ""), permission_denied_error());
  EXPECT_EQ(state->permit_root(now("mallory")), user_not_found_error());
  EXPECT_EQ(state->permit_root(now("alice")), permission_denied_error());
  EXPECT_TRUE(state->permit_root(now("root")).ok());
  EXPECT_EQ(state->permit_user(now("mallory")), permission_denied_error());
  EXPECT_TRUE(state->permit_user(now("alice")).ok());
}

TEST_F(AuthTest, A_proof_holds_until_the_password_changes_or_the_user_goes) {
  enable_with_alice(Permission::READWRITE, "a", "b");
  const Identity alice = now("alice");
  // Changes to other users and to permissions are looked up, and do not invalidate an identity.
  must(add_user("bob"));
  must(grant("writer", Permission::READ, "z"));
  EXPECT_TRUE(store_->auth()->permit_write(alice, "a", "").ok());
  must(change_password("alice", "other"));
  EXPECT_EQ(store_->auth()->permit_write(alice, "a", ""), old_auth_revision_error());

  const Identity second = now("alice");
  must(delete_user("alice"));
  EXPECT_EQ(store_->auth()->permit_write(second, "a", ""), permission_denied_error());
  must(add_user("alice"));
  must(grant_role("alice", "writer"));
  EXPECT_EQ(store_->auth()->permit_write(second, "a", ""), old_auth_revision_error());

  const Identity third = now("alice");
  must(etcdserverpb::AuthDisableRequest());
  must(etcdserverpb::AuthEnableRequest());
  EXPECT_EQ(store_->auth()->permit_write(third, "a", ""), old_auth_revision_error());
  EXPECT_TRUE(store_->auth()->permit_write(now("alice"), "a", "").ok());
}

TEST_F(AuthTest, A_role_that_is_deleted_takes_its_rights_with_it_for_good) {
  enable_with_alice(Permission::READWRITE, "a", "b");
  auto carol = add_user("carol", "");
  carol.mutable_options()->set_no_password(true);
  must(carol);
  must(grant_role("carol", "writer"));
  must(delete_role("writer"));
  EXPECT_EQ(store_->auth()->permit_read(now("alice"), "a", ""), permission_denied_error());
  must(add_role("writer"));
  must(grant("writer", Permission::READWRITE, "a", "b"));
  EXPECT_EQ(store_->auth()->permit_read(now("alice"), "a", ""), permission_denied_error());
  EXPECT_TRUE(store_->auth()->user("carol")->no_password);  // etcd forgets it here
}

TEST_F(AuthTest, Later_commands_of_a_batch_meet_what_earlier_ones_did) {
  enable_with_alice(Permission::READWRITE, "a", "b");
  const Identity alice = now("alice");
  const auto batch = store_->begin();
  const auto may_write = [&] { return Rights(batch->auth().now(), alice, *batch).permit(put_request("a", "v")); };
  EXPECT_TRUE(may_write().ok());
  ASSERT_TRUE(batch->auth().apply(revoke_role("alice", "writer")).ok());
  EXPECT_EQ(may_write(), permission_denied_error());
}

TEST_F(AuthTest, Ranges_that_alternate_between_roles_are_passed_in_one_step) {
  for (const char* role : {"0", "1"}) must(add_role(role));
  for (const char* user : {"alice", "bob"}) {
    must(add_user(user));
    for (const char* role : {"0", "1"}) must(grant_role(user, role));
  }
  for (int i = 100; i < 300; ++i)
    must(grant(std::to_string(i % 2), Permission::READ, std::to_string(i), std::to_string(i + 1)));
  const auto end_of = [&](const char* user) { return store_->auth()->user(user)->readable.end_after("100"); };
  EXPECT_EQ(*end_of("alice"), "300");
  EXPECT_EQ(end_of("alice"), end_of("bob"));
  EXPECT_EQ(store_->auth()->user("alice")->writable.end_after("100"), nullptr);
  must(revoke("0", "200", "201"));
  EXPECT_EQ(*end_of("alice"), "200");
  must(revoke_role("alice", "1"));
  EXPECT_EQ(*end_of("alice"), "101");
  EXPECT_EQ(*end_of("bob"), "200");
}

TEST_F(AuthTest, The_users_of_a_large_role_share_its_keys_and_see_its_changes) {
  enable_with_alice(Permission::READWRITE, "a", "b");
  must(add_role("large"));
  must(add_user("bob"));
  for (const char* user : {"alice", "bob"}) must(grant_role(user, "large"));
  for (int i = 100; i < 200; ++i) must(grant("large", Permission::READ, "k" + std::to_string(i)));
  must(grant("large", Permission::WRITE, "b", "c"));
  const auto state = store_->auth();
  ASSERT_NE(state->user("bob")->readable.end_after("k150"), nullptr);
  EXPECT_EQ(state->user("alice")->readable.end_after("k150"), state->user("bob")->readable.end_after("k150"));
  EXPECT_TRUE(permit(now("alice"), delete_request("a", "c")).ok());
  EXPECT_EQ(permit(now("bob"), delete_request("a", "c")), permission_denied_error());
  EXPECT_EQ(permit(now("bob"), put_request("k150", "v")), permission_denied_error());
  hang_on_lease(7, "a1");
  hang_on_lease(7, "b1");
  auto put = put_request("b2", "v");
  put.set_lease(7);
  EXPECT_TRUE(permit(now("alice"), put).ok());
  EXPECT_EQ(permit(now("bob"), put), permission_denied_error());
  must(revoke("large", "b", "c"));
  EXPECT_EQ(permit(now("alice"), delete_request("b", "")), permission_denied_error());
  for (int i = 101; i < 200; ++i) must(revoke("large", "k" + std::to_string(i)));
  EXPECT_TRUE(store_->auth()->permit_read(now("bob"), "k100", "").ok());
  EXPECT_EQ(store_->auth()->permit_read(now("bob"), "k101", ""), permission_denied_error());
}

TEST_F(AuthTest, A_previous_value_must_be_readable) {
  enable_with_alice(Permission::WRITE, "a", "b");
  auto put = put_request("a", "v");
  EXPECT_TRUE(permit(now("alice"), put).ok());
  put.set_prev_kv(true);
  EXPECT_EQ(permit(now("alice"), put), permission_denied_error());
  auto deletion = delete_request("a", "b");
  EXPECT_TRUE(permit(now("alice"), deletion).ok());
  deletion.set_prev_kv(true);
  EXPECT_EQ(permit(now("alice"), deletion), permission_denied_error());
  EXPECT_EQ(permit(now("alice"), delete_request("a", "c")), permission_denied_error());
}

// The keys below a directory expire with its TTL, so a user that sets one could have other users' keys deleted.
TEST_F(AuthTest, A_directory_gets_a_ttl_from_those_who_may_write_all_below) {
  enable_with_alice(Permission::READWRITE, "/d", "");
  kvdpb::NodeRequest request;
  request.set_method(kvdpb::NodeRequest::PUT);
  request.set_path("/d");
  request.set_ttl_s(1);
  EXPECT_EQ(permit(now("alice"),
                   [&] {
                     auto r = request;
                     r.set_dir(true);
                     return r;
                   }()),
            permission_denied_error());
  EXPECT_EQ(permit(now("alice"),
                   [&] {
                     auto r = request;
                     r.set_prev_exist(true);
                     return r;
                   }()),
            permission_denied_error());
  request.set_value("v");
  EXPECT_TRUE(permit(now("alice"), request).ok());
  must(grant("writer", Permission::READWRITE, "/d/", "/d0"));
  request.clear_value();
  request.set_dir(true);
  EXPECT_TRUE(permit(now("alice"), request).ok());
}

// CVE-2026-33343: nested transactions were not checked.
TEST_F(AuthTest, Transactions_are_looked_at_to_every_depth_on_both_ways) {
  enable_with_alice(Permission::READWRITE, "a", "b");
  const std::vector<std::function<void(TxnRequest*)>> forbidden = {
      [](TxnRequest* t) { t->add_compare()->set_key("c"); },
      [](TxnRequest* t) {
        auto* compare = t->add_compare();
        compare->set_key("a");
        compare->set_range_end(kZero);
      },
      [](TxnRequest* t) { t->add_success()->mutable_request_range()->set_key("c"); },
      [](TxnRequest* t) { t->add_failure()->mutable_request_range()->set_key("c"); },
      [](TxnRequest* t) { *t->add_success()->mutable_request_put() = put_request("c", ""); },
      [](TxnRequest* t) { *t->add_failure()->mutable_request_put() = put_request("c", ""); },
      [](TxnRequest* t) { *t->add_failure()->mutable_request_delete_range() = delete_request("a", "c"); },
  };
  for (const bool on_success : {true, false}) {
    for (size_t i = 0; i <= forbidden.size(); ++i) {
      for (int depth = 0; depth < 4; ++depth) {
        TxnRequest request;
        TxnRequest* inner = &request;
        for (int d = 0; d < depth; ++d)
          inner = (on_success ? inner->add_success() : inner->add_failure())->mutable_request_txn();
        inner->add_compare()->set_key("a");
        *inner->add_success()->mutable_request_put() = put_request("a1", "");
        if (i < forbidden.size()) forbidden[i](inner);
        const Status expected = i < forbidden.size() ? permission_denied_error() : Status();
        EXPECT_EQ(permit(now("alice"), request), expected) << "case " << i << " at depth " << depth;
        EXPECT_EQ(permit({}, request), user_empty_error());
      }
    }
  }
  EXPECT_EQ(permit({}, TxnRequest()), user_empty_error());
}

// GHSA-xg4h-6gfc-h4m8.
TEST_F(AuthTest, A_right_to_one_key_does_not_open_all_after_it) {
  enable_with_alice(Permission::READWRITE, "a", "");
  EXPECT_TRUE(permit(now("alice"), range_request("a")).ok());
  EXPECT_EQ(permit(now("alice"), range_request("a", kZero)), permission_denied_error());
  EXPECT_EQ(permit(now("alice"), range_request("a", "b")), permission_denied_error());
  EXPECT_EQ(permit(now("alice"), range_request(kZero, kZero)), permission_denied_error());
}

TEST_F(AuthTest, A_lease_is_as_forbidden_as_the_most_forbidden_key_on_it) {
  enable_with_alice(Permission::READWRITE, "a", "b");
  hang_on_lease(7, "a1");
  const auto rights = [&](auto ask) {
    const auto batch = store_->begin();
    const Identity alice = now("alice"), root = now("root"), nobody;
    const AuthState& state = batch->auth().now();
    EXPECT_TRUE(ask(Rights(state, root, *batch)).ok());
    EXPECT_EQ(ask(Rights(state, nobody, *batch)), user_empty_error());
    return ask(Rights(state, alice, *batch));
  };
  const auto write = [](const Rights& r) { return r.permit_to_write_lease(7); };
  const auto read = [](const Rights& r) { return r.permit_to_read_lease(7); };
  EXPECT_TRUE(rights(write).ok());
  EXPECT_TRUE(rights(read).ok());
  auto put = put_request("a2", "v");
  put.set_lease(7);
  EXPECT_TRUE(permit(now("alice"), put).ok());
  hang_on_lease(7, "c");
  EXPECT_EQ(rights(write), permission_denied_error());
  EXPECT_EQ(rights(read), permission_denied_error());
  EXPECT_EQ(permit(now("alice"), put), permission_denied_error());
}

// Its expiry removes the directory with everything below, although no key is attached to it.
TEST_F(AuthTest, A_lease_of_a_directory_is_for_those_who_may_delete_the_directory) {
  enable_with_alice(Permission::READWRITE, "/alice", "/alicf");
  const auto make_directory = [&](const std::string& path, int64_t lease) {
    kvdpb::NodeRequest request;
    request.set_method(kvdpb::NodeRequest::PUT);
    request.set_path(path);
    request.set_dir(true);
    request.set_ttl_s(3600);
    request.set_lease(lease);
    const auto made =
        store_.apply<kvdpb::NodeResponse>([&](ApplyBatch& b, auto* response) { return b.node(request, response); });
    ASSERT_TRUE(made.ok() && made->error_code() == 0);
  };
  make_directory("/alice/mine", 7);
  make_directory("/prod", 8);
  store_.put("/prod/db", "secret");

  const Identity alice = now("alice"), root = now("root");
  const auto batch = store_->begin();
  const AuthState& state = batch->auth().now();
  for (const LeaseHoldings* leases :
       {static_cast<const LeaseHoldings*>(batch.get()), static_cast<const LeaseHoldings*>(store_.operator->())}) {
    const Rights rights(state, alice, *leases);
    EXPECT_TRUE(rights.permit_to_write_lease(7).ok());
    EXPECT_TRUE(rights.permit_to_read_lease(7).ok());
    EXPECT_TRUE(rights.permit_to_read_directory_on(7).ok());
    EXPECT_EQ(rights.permit_to_write_lease(8), permission_denied_error());
    EXPECT_EQ(rights.permit_to_read_lease(8), permission_denied_error());
    EXPECT_EQ(rights.permit_to_read_directory_on(8), permission_denied_error());
    auto put = put_request("/alice/key", "v");
    put.set_lease(8);
    EXPECT_EQ(rights.permit(put), permission_denied_error());
    EXPECT_TRUE(Rights(state, root, *leases).permit_to_write_lease(8).ok());
  }
  // A user that may write only the directory itself, and nothing below, may not end the lease either.
  must(grant("writer", Permission::READWRITE, "/prod"));
  EXPECT_EQ(Rights(*store_->auth(), alice, *store_).permit_to_write_lease(8), permission_denied_error());
  must(grant("writer", Permission::READWRITE, "/prod/", "/prod0"));
  EXPECT_TRUE(Rights(*store_->auth(), alice, *store_).permit_to_write_lease(8).ok());
}

TEST_F(AuthTest, A_forbidden_key_that_moves_on_a_lease_is_never_missed) {
  enable_with_alice(Permission::READWRITE, "m", "n");
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_id(7);
  grant.set_ttl(60);
  ASSERT_TRUE(
      store_.apply<etcdserverpb::LeaseGrantResponse>([&](ApplyBatch& b, auto* r) { return b.lease_grant(grant, r); })
          .ok());
  const auto move_lease = [&](const std::string& from, const std::string& to) {
    TxnRequest txn;
    txn.add_success()->mutable_request_delete_range()->set_key(from);
    auto* put = txn.add_success()->mutable_request_put();
    put->set_key(to);
    put->set_lease(7);
    ASSERT_TRUE(store_.txn(txn).ok());
  };
  move_lease("none", "m");
  move_lease("none", "z");
  const Identity alice = now("alice");
  const std::jthread mover([&](const std::stop_token& stop) {
    while (!stop.stop_requested()) {
      move_lease("z", "a");
      move_lease("a", "z");
    }
  });
  while (store_->revision().value() < 10'000)
    ASSERT_EQ(Rights(*store_->auth(), alice, *store_).permit_to_write_lease(7), permission_denied_error());
}

// Permissions are checked while commands are applied, and all writes wait meanwhile.
TEST_F(AuthTest, A_lease_with_many_keys_is_asked_about_as_quickly_as_one_with_few) {
  struct Counting final : LeaseHoldings {
    Result<std::optional<std::string>> next_key_on(int64_t, std::string_view from) const override {
      ++asked;
      const auto key = keys.lower_bound(from);
      return key == keys.end() ? std::nullopt : std::optional(*key);
    }
    Result<std::optional<std::string>> directory_on(int64_t) const override { return std::optional<std::string>(); }
    std::set<std::string, std::less<>> keys;
    mutable int asked = 0;
  };
  Counting leases;
  for (int i = 0; i < 1000; ++i) {
    leases.keys.insert("a" + std::to_string(i));
    leases.keys.insert("m" + std::to_string(i));
  }
  enable_with_alice(Permission::READWRITE, "a", "b");
  must(grant("writer", Permission::READWRITE, "m", "n"));
  TxnRequest txn;
  for (int i = 0; i < 100; ++i) {
    auto* put = txn.add_success()->mutable_request_put();
    put->set_key("a" + std::to_string(i));
    put->set_lease(7);
  }
  const Identity alice = now("alice");
  EXPECT_TRUE(Rights(*store_->auth(), alice, leases).permit(txn).ok());
  EXPECT_EQ(leases.asked, 3) << "for each of her ranges, and for what is behind them";
  leases.asked = 0;
  leases.keys.insert("c");
  EXPECT_EQ(Rights(*store_->auth(), alice, leases).permit(txn), permission_denied_error());
  EXPECT_EQ(leases.asked, 2);
}

// A reader that sees data committed after a change of permissions finds the new permissions, and was notified.
TEST_F(AuthTest, Rights_are_published_before_the_data_committed_with_them) {
  struct Listener final : CommitListener {
    explicit Listener(TempStore& s) : store(s) {}
    void rights_changed() override {
      ++told;
      enabled = store->auth_enabled();
      value = store.get("k");
    }
    void committed() override {}
    TempStore& store;
    int told = 0;
    bool enabled = false;
    std::string value;
  } listener(store_);
  must(add_user("root"));
  must(grant_role("root", "root"));
  store_->set_commit_listener(&listener);
  const auto batch = store_->begin();
  etcdserverpb::PutResponse response;
  ASSERT_TRUE(batch->put(put_request("k", "v"), &response).ok());
  ASSERT_TRUE(batch->auth().apply(etcdserverpb::AuthEnableRequest()).ok());
  ASSERT_TRUE(batch->commit(store_->applied_index() + 1, 1).ok());
  EXPECT_EQ(listener.told, 1);
  EXPECT_TRUE(listener.enabled);
  EXPECT_EQ(listener.value, "(none)");
  EXPECT_EQ(store_.get("k"), "v");
  store_->set_commit_listener(nullptr);
}

}  // namespace
}  // namespace kv::store
