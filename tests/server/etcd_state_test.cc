// The state that etcd's database and the rest of its log give. tests/kvd/etcd_data_test.py has the real etcd.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>

#include <fstream>
#include <map>

#include "fixture.h"
#include "kvdpb/etcd_log.pb.h"
#include "server/apply/alarms.h"
#include "server/apply/applier.h"
#include "server/data/etcd_log.h"
#include "server/data/etcd_numbers.h"
#include "server/data/etcd_snapshot.h"
#include "server/data/etcd_trial.h"
#include "server/members/membership.h"
#include "store/auth/auth_changes.h"
#include "store/backup/bolt_encoder.h"

namespace kv::server {
namespace {

class EtcdState : public testing::Test {
 protected:
  using Bucket = std::map<std::string, std::string>;

  template <typename Message>
  static std::string encoded(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message.SerializeAsString();
  }
  static std::string row_of_revision(int64_t main) {
    return big_endian(static_cast<uint64_t>(main)) + '_' + big_endian(0);
  }

  // Root, and eve who may write the key "e". The key "r" has the lease 9. There is one member, and 3 was removed.
  EtcdState() {
    for (const char* name : {"alarm", "cluster", "members", "members_removed", "meta"}) database_[name];
    database_["auth"] = {{"authEnabled", "\1"}, {"authRevision", big_endian(5)}};
    database_["authUsers"] = {{"root", encoded<authpb::User>("name: 'root' roles: 'root'")},
                              {"eve", encoded<authpb::User>("name: 'eve' roles: 'e'")}};
    database_["authRoles"] = {{"e", encoded<authpb::Role>("name: 'e' keyPermission { permType: WRITE key: 'e' }")}};
    add_lease("id: 9 ttl_s: 60");
    add_key("r", 2, 9);
  }

  void add_lease(const std::string& text) {
    kvdpb::EtcdLease lease;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &lease)) << text;
    database_["lease"][big_endian(static_cast<uint64_t>(lease.id()))] = lease.SerializeAsString();
  }
  void add_key(const std::string& key, int64_t revision, int64_t lease = 0) {
    mvccpb::KeyValue kv;
    kv.set_key(key);
    kv.set_create_revision(revision);
    kv.set_mod_revision(revision);
    kv.set_version(1);
    kv.set_lease(lease);
    database_["key"][row_of_revision(revision)] = kv.SerializeAsString();
  }

  // Converts database_ into a new directory, state_. It has applied entry 1.
  Status convert(std::vector<std::pair<std::string, std::string>> records = {}) {
    std::vector<store::BoltBucket> buckets;
    for (const auto& [name, rows] : database_) buckets.push_back({name, store::bolt_rows({rows.begin(), rows.end()})});
    const auto encoder = store::BoltEncoder::open(std::move(buckets)).value();
    state_ = directory_.path() + "/" + std::to_string(++states_);
    std::ofstream out(state_ + ".db", std::ios::binary);
    for (std::string bytes; encoder->remaining_bytes() > 0 && encoder->read(1 << 20, &bytes).ok();) out << bytes;
    out.close();
    const auto member = encoded<etcdserverpb::Member>("ID: 1 peerURLs: 'http://a:1'");
    records.insert(records.end(), {{member_record(1), member}, {removed_record(3), ""}});
    const auto done = convert_etcd_snapshot(state_ + ".db", state_, {.continues_log = true, .records = records});
    return done.ok() ? Status() : done.status();
  }
  std::unique_ptr<store::Store> open() const {
    store::StoreOptions options;
    options.path = state_;
    return store::Store::open(options).value();
  }

  static std::vector<raft::Entry> log_of(const std::vector<std::string>& requests) {
    std::vector<raft::Entry> log;
    for (const std::string& text : requests) {
      const bool of_members = text.starts_with("node_id");
      const auto data = of_members ? encoded<kvdpb::EtcdMemberChange>(text) : encoded<kvdpb::EtcdRequest>(text);
      log.push_back(translate_etcd_entry(raft::Index(log.size() + 2), raft::Term(1), of_members ? 1 : 0, data).value());
    }
    return log;
  }
  static std::string by(const std::string& user, int auth_revision = 5) {
    return "header { username: '" + user + "' auth_revision: " + std::to_string(auth_revision) + " } ";
  }
  Status trial(const std::vector<std::string>& requests) {
    const std::vector<raft::Entry> log = log_of(requests);
    const auto read = [&log](size_t i) { return Result<raft::Entry>(log[i]); };
    return try_etcd_entries(state_, log.size(), read, directory_.path() + "/" + std::to_string(++states_));
  }

  // Leases and users, and the number that the next grant gets.
  static std::string summary(store::Store& store) {
    std::string text;
    const auto auth = store.auth();
    text += store::auth_state_record(store.auth_enabled(), auth->revision()).second;
    for (const auto& [name, user] : auth->users()) text += name + "=" + store::encode_auth_user(*user) + "\n";
    for (const auto& [name, role] : auth->roles()) text += name + "=" + store::encode_auth_role(*role) + "\n";
    const auto batch = store.begin();
    etcdserverpb::LeaseGrantRequest next;
    etcdserverpb::LeaseGrantResponse response;
    next.set_id(20);
    EXPECT_TRUE(batch->lease_grant(next, &response).ok());
    for (int64_t id = 1; id <= 20; ++id) {
      if (const auto lease = batch->lease(id))
        text += testing::PrintToString(std::tuple(id, lease->ttl_s, lease->remaining_s, lease->grant));
    }
    return text;
  }

  std::map<std::string, Bucket> database_;
  std::string state_;

 private:
  TempDirectory directory_;
  int states_ = 0;
};

TEST_F(EtcdState, Damage_does_not_turn_authentication_off) {
  for (const Bucket& damaged :
       {Bucket{{"authEnabled", "\1"}}, Bucket{{"authEnabled", "\3"}, {"authRevision", big_endian(5)}},
        Bucket{{"authEnabmed", "\1"}, {"authRevision", big_endian(5)}}}) {
    database_["auth"] = damaged;
    EXPECT_EQ(convert().code(), Code::kDataLoss);
  }
}

TEST_F(EtcdState, Does_not_depend_on_how_much_of_the_log_etcd_had_applied) {
  ASSERT_TRUE(convert().ok());
  const auto early = open();
  std::vector<CommittedEntry> entries;
  for (const raft::Entry& entry : log_of({
           "lease_grant { ID: 7 TTL: 60 }",
           "lease_revoke { ID: 7 }",  // it has no keys, so it needs no user
           "lease_grant { ID: 3 TTL: 1 }", "lease_checkpoint {}",
           by("root") + "auth_user_add { name: 'bob' options { no_password: true } }",
           by("root") + "auth_role_add { name: 'b' }",  // root's proof may be old
           by("eve") + "put { key: 'e' }",              // eve's may not
       }))
    entries.push_back({entry, std::nullopt});
  PendingCalls calls(1, 1, 1);
  const std::atomic<uint64_t> term{1};
  ASSERT_TRUE(Applier(*early, calls, 1, 1, term).apply(entries).ok());

  add_lease("id: 3 ttl_s: 2 remaining_s: 1");
  database_["auth"]["authRevision"] = big_endian(7);
  database_["authUsers"]["bob"] = encoded<authpb::User>("name: 'bob' options { no_password: true }");
  database_["authRoles"]["b"] = encoded<authpb::Role>("name: 'b'");
  ASSERT_TRUE(convert().ok());
  const auto late = open();
  EXPECT_EQ(summary(*early), summary(*late));
  EXPECT_EQ(early->revision(), late->revision());
}

TEST_F(EtcdState, Entries_whose_outcome_is_in_doubt_are_refused) {
  ASSERT_TRUE(convert().ok());
  const std::string full = "alarm { action: ACTIVATE alarm: NOSPACE memberID: 1 }";
  const auto txn = [](const std::string& put) { return "txn { success { request_put { " + put + " } } }"; };
  const std::string nested = "txn { success { request_txn { success { request_put { key: 'n' } } } } }";
  const Status certain =
      trial({by("eve") + "put { key: 'other' }", by("eve") + txn("key: 'other'"), by("root") + nested,
             by("eve", 4) + "put { key: 'e' }", by("root") + txn("key: 'e' lease: 9 prev_kv: true"),
             R"(node_id: 2 context: '{"peerURLs":["http://b:1"]}')", full, by("root") + txn("key: 'e'")});
  EXPECT_TRUE(certain.ok()) << certain.text();
  const std::string grant = "lease_grant { ID: 7 TTL: 60 }";
  EXPECT_TRUE(trial({by("eve") + "put { key: 'e' }", grant, "lease_revoke { ID: 7 }", grant}).ok());
  const std::vector<std::vector<std::string>> in_doubt = {
      {full, by("root") + nested},
      {by("eve") + nested},
      {by("eve") + "put { key: 'e' }", "alarm { action: DEACTIVATE alarm: NOSPACE memberID: 1 }"},
      {by("root") + "put { key: 'e' lease: 9 }", "lease_grant { ID: 9 TTL: 60 }"},
      {by("root") + "put { key: 'e' lease: 9 }", by("root") + "lease_revoke { ID: 9 }",
       "lease_grant { ID: 9 TTL: 60 }"},
      {by("eve") + "put { key: 'e' }", full, "alarm { action: DEACTIVATE alarm: NOSPACE memberID: 1 }"},
      {by("eve") +
       "txn { success { request_put { key: 'e' } } failure { request_delete_range { key: 'e' range_end: 'a' } } }"},
      {by("eve") + txn("key: 'e' lease: 9")},
      {by("eve") + txn("key: 'e' prev_kv: true")},
      {full, by("eve") + "delete_range { key: 'r' }"},
      {by("root", 4) + "lease_revoke { ID: 9 }"},
      {by("root") + "auth_role_add { name: 'b' }", by("eve") + "put { key: 'e' }"},
      {by("root") + "auth_role_grant_permission { name: 'e' perm { key: 'z' range_end: 'a' } }"},
      {R"(node_id: 2 context: '{"peerURLs":["http://a:1"]}')"},
      {R"(node_id: 2 context: '{"isPromote":true}')"},
      {R"(node_id: 1 type: 3 context: '{"peerURLs":["http://a:1"],"isLearner":true}')"},
      {R"(node_id: 1 context: '{"peerURLs":["http://b:1"]}')"},
      {R"(node_id: 3 context: '{"peerURLs":["http://c:1"]}')"},
  };
  for (const auto& log : in_doubt) EXPECT_THAT(trial(log).text(), testing::HasSubstr("start etcd")) << log.back();
  EXPECT_EQ(open()->applied_index(), 1u) << "the state itself is unchanged";
}

TEST_F(EtcdState, Leases_are_in_doubt_if_the_database_has_a_later_change_of_an_alarm) {
  const std::string grant = "lease_grant { ID: 7 TTL: 60 }",
                    raise = "alarm { action: ACTIVATE alarm: NOSPACE memberID: 1 }",
                    disarm = "alarm { action: DEACTIVATE alarm: NOSPACE memberID: 1 }";
  ASSERT_TRUE(convert().ok());
  EXPECT_TRUE(trial({grant, raise}).ok());
  EXPECT_THAT(trial({grant, disarm}).text(), testing::HasSubstr("seems to be applied"));
  ASSERT_TRUE(convert({{alarm_record(etcdserverpb::NOSPACE, 1), ""}}).ok());
  EXPECT_TRUE(trial({grant, disarm}).ok());
  EXPECT_THAT(trial({grant, raise}).text(), testing::HasSubstr("seems to be applied"));
}

TEST_F(EtcdState, A_compaction_at_revision_0_is_kept) {
  ASSERT_TRUE(convert().ok());
  EXPECT_EQ(open()->stats().compact_revision, -1);
  database_["meta"]["finishedCompactRev"] = row_of_revision(0);
  ASSERT_TRUE(convert().ok());
  EXPECT_EQ(open()->stats().compact_revision, 0);
}

TEST_F(EtcdState, A_write_is_in_doubt_if_the_database_has_turned_authentication_off_after_it) {
  database_["auth"]["authEnabled"] = std::string(1, '\0');
  ASSERT_TRUE(convert().ok());
  EXPECT_THAT(trial({"delete_range { key: 'r' }", by("root", 4) + "auth_disable {}"}).text(),
              testing::HasSubstr("seems to be applied"));
}

TEST_F(EtcdState, A_field_whose_tag_has_more_than_32_bits_is_not_taken_for_a_known_one) {
  const auto translated = [](const std::string& tag_of_success) {
    const auto deletion = encoded<etcdserverpb::RequestOp>("request_delete_range { key: 'r' }");
    const std::string txn = tag_of_success + static_cast<char>(deletion.size()) + deletion;
    const char tag_of_txn = kvdpb::EtcdRequest::kTxnFieldNumber << 3 | 2;
    return translate_etcd_entry(raft::Index(2), raft::Term(1), 0,
                                std::string{tag_of_txn, static_cast<char>(txn.size())} + txn);
  };
  EXPECT_TRUE(translated("\x12").ok());
  const auto wide = translated("\x92\x80\x80\x80\x10");
  ASSERT_FALSE(wide.ok());
  EXPECT_THAT(wide.status().text(), testing::HasSubstr("etcd reads differently"));
}

TEST_F(EtcdState, A_gap_in_the_revisions_is_damage_unless_it_is_compacted_or_came_from_kvd) {
  add_key("a", 4);
  EXPECT_THAT(convert().text(), testing::HasSubstr("missing between the revisions 2 and 4"));
  database_["kvd"];
  EXPECT_TRUE(convert().ok());
  database_.erase("kvd");
  database_["meta"]["scheduledCompactRev"] = row_of_revision(3);
  EXPECT_TRUE(convert().ok());
}

TEST_F(EtcdState, A_damaged_name_of_a_bucket_is_refused) {
  const auto sound = database_;
  for (const std::string name : {"key", "auth", "lease"}) {
    database_ = sound;
    database_[name + "x"] = sound.at(name);
    database_.erase(name);
    EXPECT_EQ(convert().code(), Code::kDataLoss) << name;
  }
}

TEST_F(EtcdState, Revisions_may_jump_by_more_than_32_bits) {
  constexpr int64_t kBumped = 5'000'000'000;
  database_["meta"]["scheduledCompactRev"] = row_of_revision(kBumped);
  add_key("s", kBumped + 1);
  ASSERT_TRUE(convert().ok());
  const auto state = open();
  etcdserverpb::RangeRequest all;
  etcdserverpb::RangeResponse found;
  all.set_revision(kBumped + 1);
  all.set_key("a");
  all.set_range_end("z");
  ASSERT_TRUE(state->range(all, &found).ok());
  EXPECT_EQ(found.kvs_size(), 2);
  EXPECT_EQ(found.header().revision(), kBumped + 1);
}

}  // namespace
}  // namespace kv::server
