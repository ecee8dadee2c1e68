// What can be read from a stopped member's directory: what the cluster had agreed on, and no more.
// Reading changes nothing.
#include "server/data/cold_state.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <fstream>
#include <iterator>
#include <map>
#include <tuple>

#include "members_fixture.h"
#include "raft/log/log_store.h"
#include "server/data/known_commit.h"

namespace kv::server {
namespace {

namespace fs = std::filesystem;
using raft::ChangeType;
using raft::EntryType;
using raft::Index;
using raft::NodeId;
using raft::Term;

raft::Payload payload(std::string bytes) { return std::make_shared<const std::string>(std::move(bytes)); }

raft::Payload put_command(const std::string& key) {
  kvdpb::Batch batch;
  kvdpb::Command& command = *batch.add_commands();
  command.mutable_put()->set_key(key);
  return payload(batch.SerializeAsString());
}

raft::Payload no_space_command(uint64_t member) {
  kvdpb::Batch batch;
  kvdpb::Command& command = *batch.add_commands();
  command.set_by_member(true);
  command.mutable_alarm()->set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  command.mutable_alarm()->set_memberid(member);
  command.mutable_alarm()->set_alarm(etcdserverpb::NOSPACE);
  return payload(batch.SerializeAsString());
}

raft::Payload change_command(ChangeType type, uint64_t member) {
  return payload(encode(raft::ConfigChange{.changes = {{type, NodeId(member)}}, .context = {}}));
}

struct Write {
  raft::Payload data;
  EntryType type = EntryType::kCommand;
};

// Appends to the log of a member that does not run; `committed` of the entries are known to be so.
void append(const std::string& log_path, const std::vector<Write>& writes, size_t committed) {
  raft::LogStore::Options options;
  options.path = log_path;
  options.prepare_files = false;
  auto log = raft::LogStore::open(options);
  ASSERT_TRUE(log.ok()) << log.status().to_string();
  raft::HardState hard = (*log)->hard_state();
  if (hard.term == Term(0)) hard.term = Term(1);
  const Index last = (*log)->last_index();
  std::vector<raft::Entry> entries;
  for (const Write& write : writes)
    entries.push_back({.index = last + entries.size() + 1, .term = hard.term, .type = write.type, .data = write.data});
  hard.commit = std::max(hard.commit, last + committed);
  ASSERT_TRUE((*log)->write(hard, entries, true).ok());
}

// The member learns that its log is committed up to here.
void tell_commit(const std::string& log_path, Index commit) {
  raft::LogStore::Options options;
  options.path = log_path;
  options.prepare_files = false;
  auto log = raft::LogStore::open(options);
  ASSERT_TRUE(log.ok()) << log.status().to_string();
  raft::HardState hard = (*log)->hard_state();
  hard.commit = commit;
  ASSERT_TRUE((*log)->write(hard, {}, true).ok());
}

// Name, inode, size, times and content of everything in a directory.
using Fingerprint = std::map<std::string, std::tuple<ino_t, off_t, int64_t, int64_t, std::string>>;
Fingerprint fingerprint(const std::string& directory) {
  Fingerprint found;
  for (const auto& entry : fs::recursive_directory_iterator(directory)) {
    struct stat s {};
    EXPECT_EQ(::lstat(entry.path().c_str(), &s), 0) << entry.path();
    std::ifstream in(entry.path(), std::ios::binary);
    std::string content;
    if (S_ISREG(s.st_mode)) content.assign(std::istreambuf_iterator<char>(in), std::istreambuf_iterator<char>());
    found[entry.path()] = {s.st_ino, s.st_size, s.st_mtim.tv_sec * 1'000'000'000 + s.st_mtim.tv_nsec,
                           s.st_ctim.tv_sec * 1'000'000'000 + s.st_ctim.tv_nsec, std::move(content)};
  }
  return found;
}

class ColdStateTest : public testing::Test {
 protected:
  ColdStateTest() : options_(quick_options(directory_.path(), "m", "http://127.0.0.1:" + std::to_string(free_port()))) {
    run([this](Member& member) {
      id_ = member.id();
      for (int i = 0; i < 20; ++i) EXPECT_TRUE(put(member, "k" + std::to_string(i), "v").status.ok());
    });
  }

  // Starts the member, waits until it leads, and stops it after `what`.
  void run(const std::function<void(Member&)>& what) {
    const auto member = start(options_);
    ASSERT_TRUE(member);
    ASSERT_TRUE(eventually([&] { return member->leader() != 0; }, 60));
    // When a read is answered, all of the log is applied.
    ASSERT_TRUE(eventually([&] { return get(*member, "k0").status.ok(); }, 60));
    what(*member);
    member->stop(0);
  }
  uint32_t hash_of_member() {
    uint32_t hash = 0;
    run([&](Member& member) { hash = call(member, &Member::hash_kv, etcdserverpb::HashKVRequest()).response.hash(); });
    return hash;
  }
  uint32_t cold_hash() {
    const auto hash = hash_offline(options_.data_dir, 0);
    EXPECT_TRUE(hash.ok()) << hash.status().to_string();
    return hash.ok() ? hash->hash : 0;
  }
  std::string log_path() const { return options_.data_dir + "/log"; }

  const TempDirectory directory_;
  const MemberOptions options_;
  uint64_t id_ = 0;
};

TEST_F(ColdStateTest, Looking_changes_nothing) {
  append(log_path(), {{put_command("in the log only")}}, 0);
  const Fingerprint before = fingerprint(options_.data_dir);
  const uint32_t cold = cold_hash();
  EXPECT_TRUE(fingerprint(options_.data_dir) == before);
  EXPECT_EQ(cold, hash_of_member());
}

TEST_F(ColdStateTest, Two_may_look_at_the_same_time_and_the_member_waits) {
  const auto look = [this](const std::function<Status()>& meanwhile) {
    const auto reader = [&](ColdState&, const AskParent&) { return to_result(meanwhile()); };
    return ColdState::read(options_.data_dir, {}, reader).status();
  };
  Status started;
  const auto start_member = [&] {
    started = Member::start(options_, must_not_fail).status();
    return Status();
  };
  EXPECT_EQ(look([&] { return look(start_member); }), Status());
  EXPECT_EQ(started.code(), Code::kUnavailable) << started.to_string();
}

TEST_F(ColdStateTest, What_an_alarm_refused_is_not_in_it) {
  append(log_path(), {{put_command("before")}, {no_space_command(id_)}, {put_command("refused")}}, 3);
  const uint32_t cold = cold_hash();
  run([&](Member& member) {
    EXPECT_EQ(get(member, "before").response.kvs_size(), 1);
    EXPECT_EQ(get(member, "refused").response.kvs_size(), 0);
  });
  EXPECT_EQ(cold, hash_of_member());
}

TEST_F(ColdStateTest, What_another_voter_has_not_confirmed_is_not_in_it) {
  append(log_path(), {{put_command("alone")}, {change_command(ChangeType::kAddVoter, 77), EntryType::kConfigChange}},
         0);
  const uint32_t alone = cold_hash();
  append(log_path(), {{put_command("not confirmed")}}, 0);
  EXPECT_EQ(cold_hash(), alone);
}

// ---- known_commit ----

class KnownCommitTest : public testing::Test {
 protected:
  static constexpr uint64_t kSelf = 1;

  Index known(std::vector<uint64_t> voters, uint64_t applied) const {
    raft::LogStore::Options options;
    options.path = log_path_;
    options.read_only = true;
    const auto log = raft::LogStore::open(options);
    EXPECT_TRUE(log.ok()) << log.status().to_string();
    raft::Configuration configuration;
    for (const uint64_t voter : voters) configuration.voters.emplace_back(voter);
    const auto found = known_commit(**log, configuration, Index(applied), NodeId(kSelf));
    EXPECT_TRUE(found.ok()) << found.status().to_string();
    return found.ok() ? *found : Index(0);
  }
  void append(const std::vector<Write>& writes, size_t committed) const {
    server::append(log_path_, writes, committed);
  }
  static Write put() { return {put_command("k")}; }
  static Write change(ChangeType type, uint64_t member) {
    return {change_command(type, member), EntryType::kConfigChange};
  }

  const TempDirectory directory_;
  const std::string log_path_ = directory_.path() + "/log";
};

TEST_F(KnownCommitTest, Lone_voter_has_committed_all_that_it_has) {
  append({put(), put(), put()}, 1);
  EXPECT_EQ(known({kSelf}, 0), Index(3));
  EXPECT_EQ(known({kSelf}, 2), Index(3));
}

TEST_F(KnownCommitTest, One_of_several_knows_what_it_was_told) {
  append({put(), put(), put()}, 1);
  EXPECT_EQ(known({kSelf, 2, 3}, 0), Index(1));
  EXPECT_EQ(known({kSelf, 2, 3}, 2), Index(2)) << "what is applied is committed";
}

TEST_F(KnownCommitTest, Learner_of_a_lone_voter_is_no_voter) {
  append({put(), put()}, 1);
  EXPECT_EQ(known({2}, 0), Index(1));
}

TEST_F(KnownCommitTest, Member_without_a_configuration_knows_what_it_was_told) {
  append({put(), put()}, 1);
  EXPECT_EQ(known({}, 0), Index(1));
}

TEST_F(KnownCommitTest, Time_alone_ends_with_the_entry_that_adds_a_voter) {
  append({put(), change(ChangeType::kAddLearner, 2), put(), change(ChangeType::kAddVoter, 2), put()}, 0);
  EXPECT_EQ(known({kSelf}, 0), Index(4));
}

TEST_F(KnownCommitTest, Time_alone_begins_when_the_removal_of_the_others_is_committed) {
  append({change(ChangeType::kRemove, 2), put(), put()}, 0);
  EXPECT_EQ(known({kSelf, 2}, 0), Index(0));
  tell_commit(log_path_, Index(1));
  EXPECT_EQ(known({kSelf, 2}, 0), Index(3)) << "told of the removal, it knows the rest by itself";
}

}  // namespace
}  // namespace kv::server
