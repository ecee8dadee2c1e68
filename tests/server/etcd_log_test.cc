#include "server/data/etcd_log.h"

#include <gmock/gmock.h>

#include <fstream>

#include "base/crc32c.h"
#include "fixture.h"
#include "kvdpb/command.pb.h"
#include "kvdpb/etcd_log.pb.h"
#include "raft/transport/codec.h"

namespace kv::server {
namespace {

using kvdpb::EtcdRequest;
using raft::Index;
using raft::Term;
using testing::HasSubstr;

Result<raft::Entry> translated(const EtcdRequest& request) {
  return translate_etcd_entry(Index(7), Term(2), 0, request.SerializeAsString());
}
kvdpb::Command command_of(const Result<raft::Entry>& entry) {
  EXPECT_TRUE(entry.ok()) << entry.status().text();
  kvdpb::Batch batch;
  EXPECT_TRUE(entry.ok() && batch.ParseFromString(*entry->data));
  EXPECT_EQ(batch.commands_size(), 1);
  return batch.commands_size() == 1 ? batch.commands(0) : kvdpb::Command();
}

TEST(EtcdLog, Who_asks_counts_where_etcd_looks_at_it_when_it_applies) {
  EtcdRequest put;
  put.mutable_header()->set_username("alice");
  put.mutable_header()->set_auth_revision(9);
  put.mutable_put()->set_key("k");
  EXPECT_EQ(command_of(translated(put)).user(), "alice");
  EXPECT_EQ(command_of(translated(put)).auth_revision(), 9u);
  EXPECT_FALSE(command_of(translated(put)).by_member());
  // The auto-compactor has no user name, and older versions let any client grant a lease.
  EtcdRequest grant, compaction;
  grant.mutable_lease_grant()->set_id(5);
  compaction.mutable_compaction()->set_revision(5);
  EXPECT_TRUE(command_of(translated(grant)).by_member());
  EXPECT_TRUE(command_of(translated(compaction)).by_member());
}

TEST(EtcdLog, Nested_transactions_are_kept_or_refused_and_never_left_out) {
  EtcdRequest request;
  etcdserverpb::TxnRequest* txn = request.mutable_txn();
  int levels = 1;
  const auto nest = [&](int until) {
    for (; levels < until; ++levels) txn = txn->add_success()->mutable_request_txn();
  };
  nest(50);
  const auto kept = translated(request);
  ASSERT_TRUE(kept.ok()) << kept.status().text();
  EXPECT_EQ(kept->type, raft::EntryType::kCommand);
  nest(60);
  EXPECT_THAT(translated(request).status().text(), HasSubstr("start etcd on the directory once more"));
}

TEST(EtcdLog, An_alarm_with_an_unknown_action_is_no_change) {
  EtcdRequest request;
  request.mutable_alarm()->set_action(static_cast<etcdserverpb::AlarmRequest::AlarmAction>(5));
  EXPECT_EQ(translated(request).value().type, raft::EntryType::kNoop);
}

TEST(EtcdLog, Requests_of_v2_are_no_changes) {
  // ID 1, Method "PUT", Path "/0/version".
  const auto entry = translate_etcd_entry(Index(7), Term(2), 0, "\x08\x01\x12\x03PUT\x1a\x0a/0/version");
  ASSERT_TRUE(entry.ok()) << entry.status().text();
  EXPECT_EQ(entry->type, raft::EntryType::kNoop);
}

TEST(EtcdLog, A_request_that_can_not_be_read_is_not_taken_for_one_of_v2) {
  EtcdRequest put;
  put.mutable_put()->set_key("k");
  put.mutable_header()->set_username("jose");
  std::string bytes = put.SerializeAsString();
  bytes.back() = '\xe9';
  EXPECT_THAT(translate_etcd_entry(Index(7), Term(2), 0, bytes).status().text(), HasSubstr("start etcd"));
}

kvdpb::MemberChange change_of(int type, const std::string& json) {
  kvdpb::EtcdMemberChange change;
  change.set_type(type);
  change.set_node_id(5);
  change.set_context(json);
  const auto entry = translate_etcd_entry(Index(7), Term(2), 1, change.SerializeAsString());
  EXPECT_TRUE(entry.ok()) << entry.status().text();
  kvdpb::MemberChange context;
  if (!entry.ok()) return context;
  const auto ours = raft::decode_config_change(*entry->data);
  EXPECT_TRUE(ours && ours->changes.size() == 1 && ours->changes[0].node == raft::NodeId(5));
  EXPECT_TRUE(ours && context.ParseFromString(ours->context));
  return context;
}

TEST(EtcdLog, A_member_that_is_promoted_keeps_its_name_and_urls) {
  EXPECT_FALSE(change_of(0, R"({"id":5,"peerURLs":null,"isPromote":true})").has_member());
  const auto added = change_of(3, R"({"id":5,"peerURLs":["http://a:1"],"isLearner":true,"clientURLs":null})").member();
  EXPECT_EQ(added.id(), 5u);
  EXPECT_TRUE(added.islearner());
  EXPECT_EQ(added.peerurls(0), "http://a:1");
}

// ---- the files ----

class EtcdLogFile : public testing::Test {
 protected:
  enum Type : int64_t { kMetadata = 1, kEntry = 2, kState = 3, kCrc = 4, kSnapshot = 5 };

  EtcdLogFile() {
    add(kCrc, "");
    kvdpb::EtcdMetadata metadata;
    metadata.set_node_id(1);
    metadata.set_cluster_id(2);
    add(kMetadata, metadata.SerializeAsString());
    snapshot(0, 0);
  }

  void add(Type type, const std::string& data) {
    crc_ = crc32c(crc_, data);
    kvdpb::EtcdRecord record;
    record.set_type(type);
    record.set_crc(crc_);
    record.set_data(data);
    const std::string bytes = record.SerializeAsString();
    const uint64_t padding = (8 - bytes.size() % 8) % 8;
    const uint64_t head = bytes.size() | (padding == 0 ? 0 : (0x80 | padding) << 56);
    for (int shift = 0; shift < 64; shift += 8) file_ += static_cast<char>(head >> shift);
    file_ += bytes + std::string(padding, '\0');
  }
  void snapshot(uint64_t index, uint64_t term) {
    kvdpb::EtcdPlace place;
    place.set_index(index);
    place.set_term(term);
    add(kSnapshot, place.SerializeAsString());
  }
  void entry(uint64_t index, uint64_t term) {
    kvdpb::EtcdEntry entry;
    entry.set_index(index);
    entry.set_term(term);
    add(kEntry, entry.SerializeAsString());
  }
  void state(uint64_t term, uint64_t commit) {
    kvdpb::EtcdHardState state;
    state.set_term(term);
    state.set_commit(commit);
    add(kState, state.SerializeAsString());
  }
  Result<EtcdLog> read(uint64_t applied) {
    std::ofstream(directory_.path() + "/0.wal", std::ios::binary) << file_ << std::string(5000, '\0');
    return read_etcd_log(directory_.path(), Index(applied));
  }

  std::string file_;

 private:
  TempDirectory directory_;
  uint32_t crc_ = 0;
};

TEST_F(EtcdLogFile, Has_what_follows_the_database_as_the_last_leader_wrote_it) {
  for (uint64_t i = 1; i <= 6; ++i) entry(i, 1);
  state(1, 4);
  entry(5, 3);  // instead of the old 5 and 6
  state(3, 5);
  const auto log = read(3);
  ASSERT_TRUE(log.ok()) << log.status().text();
  EXPECT_EQ(log->member_id, 1u);
  EXPECT_EQ(log->applied_term, Term(1));
  ASSERT_EQ(log->entries.size(), 2u);
  EXPECT_EQ(log->entries[0].term, Term(1));
  EXPECT_EQ(log->entries[1].term, Term(3));
  EXPECT_EQ(log->hard_state.commit, Index(5));
}

TEST_F(EtcdLogFile, Only_a_snapshot_that_contradicts_the_log_drops_the_entries_after_it) {
  for (uint64_t i = 1; i <= 9; ++i) entry(i, i < 5 ? 1 : 2);
  snapshot(3, 1);
  EXPECT_EQ(read(3).value().entries.size(), 6u);
  snapshot(6, 3);
  state(3, 6);
  EXPECT_EQ(read(6).value().entries.size(), 0u);
}

TEST_F(EtcdLogFile, A_snapshot_that_is_not_in_the_database_yet_is_told) {
  for (uint64_t i = 1; i <= 6; ++i) entry(i, 1);
  snapshot(20, 2);
  state(2, 20);
  EXPECT_THAT(read(3).status().text(), HasSubstr("Start etcd on the directory once more"));
}

TEST_F(EtcdLogFile, What_is_committed_must_be_there) {
  for (uint64_t i = 1; i <= 6; ++i) entry(i, 1);
  state(1, 7);
  EXPECT_EQ(read(3).status().code(), Code::kDataLoss);
  EXPECT_EQ(read(9).status().code(), Code::kDataLoss) << "nor is what the database has applied";
}

TEST_F(EtcdLogFile, Only_the_end_can_be_torn) {
  std::vector<size_t> at;
  for (uint64_t i = 1; i <= 100; ++i) {
    at.push_back(file_.size());
    entry(i, 1);
  }
  const std::string sound = file_;
  for (const size_t record : {at[50], at[99]}) {
    file_ = sound;
    file_[record + 3] ^= 1;
    EXPECT_THAT(read(3).status().text(), HasSubstr("whole records follow")) << "a length beyond the file";
    file_.replace(record, 8, 8, '\0');
    EXPECT_THAT(read(3).status().text(), HasSubstr("whole records follow")) << "a length of 0";
  }
  file_ = sound;
  file_.replace(1024, 512, 512, '\0');
  EXPECT_THAT(read(3).status().text(), HasSubstr("whole records follow")) << "a sector of zeros";
  file_ = sound.substr(0, 1024);
  EXPECT_TRUE(read(3).ok());
}

TEST_F(EtcdLogFile, A_wrong_bit_in_a_length_drops_no_entry) {
  for (uint64_t i = 1; i <= 5; ++i) entry(i, 1);
  const size_t length = file_.size();
  for (uint64_t i = 6; i <= 60; ++i) entry(i, 1);
  const std::string sound = file_;
  for (size_t bit = 0; bit < 64; ++bit) {
    file_ = sound;
    file_[length + bit / 8] ^= static_cast<char>(1 << bit % 8);
    const auto log = read(3);
    EXPECT_TRUE(!log.ok() || log->entries.size() == 57) << bit;
  }
}

TEST_F(EtcdLogFile, A_damaged_type_is_refused) {
  for (uint64_t i = 1; i <= 6; ++i) entry(i, 1);
  const size_t type = file_.size() + 9;
  state(1, 6);
  ASSERT_TRUE(read(3).ok());
  for (const char other : {1, 7}) {
    file_[type] = other;
    EXPECT_EQ(read(3).status().code(), Code::kDataLoss) << int{other};
  }
}

}  // namespace
}  // namespace kv::server
