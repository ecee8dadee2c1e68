#include "server/apply/applier.h"

#include <absl/functional/function_ref.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>

#include <future>
#include <random>
#include <thread>

#include "fixture.h"
#include "kvdpb/command.pb.h"
#include "server/call/errors.h"
#include "server/members/membership.h"
#include "server/replica/apply_pipeline.h"

namespace kv::server {
namespace {

constexpr uint64_t kSelf = 7;
constexpr uint64_t kOther = 8;

class ApplierTest : public testing::Test {
 protected:
  ApplierTest() {
    // Without the ring of recent changes every value comes from RocksDB, where bytes_read() counts it.
    auto opened = store::Store::open({.path = directory_.path() + "/state", .recent_bytes = 0});
    EXPECT_TRUE(opened.ok()) << opened.status().to_string();
    store_ = std::move(*opened);
    applier_ = std::make_unique<Applier>(*store_, calls_, kSelf, 1234, term_);
  }

  static kvdpb::Command put_command(uint64_t origin, uint64_t number, const std::string& key) {
    kvdpb::Command command;
    command.set_origin(origin);
    command.set_call(number);
    command.mutable_put()->set_key(key);
    command.mutable_put()->set_value("v");
    return command;
  }

  static CommittedEntry entry_of(uint64_t index, const std::vector<kvdpb::Command>& commands) {
    kvdpb::Batch batch;
    for (const auto& command : commands) *batch.add_commands() = command;
    CommittedEntry committed;
    committed.entry = {raft::Index(index), raft::Term(3), raft::EntryType::kCommand,
                       std::make_shared<const std::string>(batch.SerializeAsString())};
    return committed;
  }

  static CommittedEntry noop(uint64_t index) {
    CommittedEntry committed;
    committed.entry = {raft::Index(index), raft::Term(3), raft::EntryType::kNoop,
                       std::make_shared<const std::string>()};
    return committed;
  }

  // Adds a call that waits; the answer's revision (or -1 for an error) is appended to answers_.
  uint64_t waiting_call() {
    Completion completion = [this](const Status& status, google::protobuf::Message* response) {
      if (!status.ok()) return answers_.push_back(-1);
      const auto& header = static_cast<etcdserverpb::PutResponse*>(response)->header();
      EXPECT_EQ(header.member_id(), kSelf);
      EXPECT_EQ(header.cluster_id(), 1234u);
      EXPECT_EQ(header.raft_term(), 3u);
      answers_.push_back(header.revision());
    };
    return *calls_.add(1, 1000, completion);
  }

  TempDirectory directory_;
  std::unique_ptr<store::Store> store_;
  PendingCalls calls_{100, 1 << 20, 0};
  std::atomic<uint64_t> term_{3};
  std::unique_ptr<Applier> applier_;
  std::vector<int64_t> answers_;
};

// Otherwise a member that is asked between the two would reject a valid token.
TEST_F(ApplierTest, A_token_is_known_before_its_entry_shows_as_applied) {
  struct Tokens final : TokenObserver {
    explicit Tokens(const store::Store& s) : store(s) {}
    void assigned(const std::string& token, store::Identity identity) override {
      EXPECT_EQ(identity.user, "root");
      EXPECT_EQ(token, "abc.2");
      applied_index = store.applied_index();
    }
    const store::Store& store;
    uint64_t applied_index = UINT64_MAX;
  } tokens(*store_);
  Applier applier(*store_, calls_, kSelf, 1234, term_, nullptr, &tokens);
  std::vector<kvdpb::Command> commands(4);
  for (kvdpb::Command& command : commands) {
    command.set_origin(kOther);
    command.set_by_member(true);
  }
  commands[0].mutable_auth_user_add()->set_name("root");
  commands[1].mutable_auth_role_add()->set_name("root");
  commands[2].mutable_auth_user_grant_role()->set_user("root");
  commands[2].mutable_auth_user_grant_role()->set_role("root");
  commands[3].mutable_auth_enable();
  ASSERT_TRUE(applier.apply({entry_of(1, commands)}).ok());
  ASSERT_TRUE(store_->auth_enabled());
  kvdpb::Command login;
  login.set_origin(kOther);
  login.set_auth_revision(store_->auth()->revision());
  login.mutable_auth_token()->set_user("root");
  login.mutable_auth_token()->set_prefix("abc");
  ASSERT_TRUE(applier.apply({entry_of(2, {login})}).ok());
  EXPECT_EQ(tokens.applied_index, 1u);
  EXPECT_EQ(store_->applied_index(), 2u);
}

// A put of a few bytes can copy a megabyte of stored data, and an entry joins thousands of commands.
TEST_F(ApplierTest, Commands_that_copy_much_are_committed_in_pieces) {
  kvdpb::Command large = put_command(kOther, 1, "k");
  large.mutable_put()->set_value(std::string(1 << 20, 'v'));
  std::vector<kvdpb::Command> copies(50, put_command(kOther, 2, "k"));
  for (kvdpb::Command& copy : copies) {
    copy.mutable_put()->clear_value();
    copy.mutable_put()->set_ignore_value(true);
  }
  copies.back().set_origin(kSelf);
  copies.back().set_call(waiting_call());
  struct Pieces final : ApplyTimer {
    int64_t now_ms() const override { return 0; }
    void applied(int64_t, const CommittedEntry*, const CommittedEntry*) override { ++count; }
    int count = 0;
  } pieces;
  applier_->time_by(&pieces);
  ASSERT_TRUE(applier_->apply({entry_of(1, {large}), entry_of(2, copies), noop(3)}).ok());
  EXPECT_GE(pieces.count, 4);
  EXPECT_EQ(store_->applied_index(), 3u);
  EXPECT_EQ(store_->revision().value(), 52);
  EXPECT_EQ(answers_, (std::vector<int64_t>{52}));
  EXPECT_FALSE(store_->record("applied/part"));
}

// Each command takes 300 ms by it.
struct SlowTimer final : ApplyTimer {
  int64_t now_ms() const override { return now += 300; }
  void applied(int64_t, const CommittedEntry*, const CommittedEntry*) override {}
  mutable int64_t now = 0;
};

TEST_F(ApplierTest, Work_that_takes_long_is_flushed_although_it_writes_little) {
  SlowTimer timer;
  applier_->time_by(&timer);
  std::vector<int64_t> flushed_at_ms{0};
  applier_->flush_by([&] { flushed_at_ms.push_back(timer.now); });
  ASSERT_TRUE(applier_->apply({entry_of(1, std::vector(100, put_command(kOther, 1, "k")))}).ok());
  EXPECT_EQ(store_->revision().value(), 101);
  flushed_at_ms.push_back(timer.now);
  for (size_t i = 1; i < flushed_at_ms.size(); ++i) EXPECT_LT(flushed_at_ms[i] - flushed_at_ms[i - 1], 7000);
}

TEST_F(ApplierTest, A_member_that_stops_leaves_the_rest_of_long_work_to_its_next_start) {
  SlowTimer timer;
  applier_->time_by(&timer);
  applier_->give_up_long_work();
  const std::vector<CommittedEntry> entries{entry_of(1, std::vector(100, put_command(kOther, 1, "k")))};
  EXPECT_EQ(applier_->apply(entries).code(), Code::kUnavailable);
  EXPECT_LT(store_->revision().value(), 10);
  EXPECT_EQ(store_->applied_index(), 0u);

  Applier next(*store_, calls_, kSelf, 1, term_);
  ASSERT_TRUE(next.apply(entries).ok());
  EXPECT_EQ(store_->revision().value(), 101);
}

// A key that is put again after a compaction in the same batch would hide that it was there before: a reader that had
// begun at an earlier revision found it missing, and the counts of keys did too.
TEST_F(ApplierTest, A_compaction_ends_its_batch) {
  struct Seen final : ApplyTimer {
    explicit Seen(const store::Store& s) : store(s) {}
    int64_t now_ms() const override { return 0; }
    void applied(int64_t, const CommittedEntry*, const CommittedEntry*) override {
      revisions.push_back(store.revision().value());
    }
    const store::Store& store;
    std::vector<int64_t> revisions;
  } seen(*store_);
  applier_->time_by(&seen);
  std::vector<kvdpb::Command> commands(4, put_command(kOther, 1, "k"));
  commands[1].mutable_delete_range()->set_key("k");
  commands[2].mutable_compact()->set_revision(3);
  commands[3].set_origin(kSelf);
  commands[3].set_call(waiting_call());
  ASSERT_TRUE(applier_->apply({entry_of(1, commands), entry_of(2, {commands[0]})}).ok());
  EXPECT_EQ(seen.revisions, (std::vector<int64_t>{3, 5}));
  EXPECT_EQ(answers_, (std::vector<int64_t>{4}));
  EXPECT_EQ(store_->applied_index(), 2u);
}

TEST_F(ApplierTest, An_entry_that_was_applied_in_part_goes_on_where_it_stopped) {
  const std::vector<kvdpb::Command> commands(5, put_command(kOther, 1, "k"));
  ASSERT_TRUE(applier_->apply({noop(1)}).ok());
  {
    const auto batch = store_->begin();
    batch->put_record("applied/part", "2 3");
    ASSERT_TRUE(batch->commit(1, 3).ok());
  }
  Applier after_restart(*store_, calls_, kSelf, 1234, term_);
  ASSERT_TRUE(after_restart.apply({noop(1), entry_of(2, commands), entry_of(3, commands)}).ok());
  EXPECT_EQ(store_->revision().value(), 1 + 2 + 5);
  EXPECT_EQ(store_->applied_index(), 3u);
  EXPECT_FALSE(store_->record("applied/part"));
}

TEST_F(ApplierTest, What_is_left_when_the_time_is_over_is_applied_later_and_once) {
  const std::vector<kvdpb::Command> commands(40, put_command(kOther, 1, "k"));
  const std::vector entries = {entry_of(1, commands), entry_of(2, commands)};
  EXPECT_FALSE(applier_->apply_briefly(entries, std::chrono::seconds(0)).value());
  EXPECT_GT(store_->revision().value(), 1);
  EXPECT_EQ(store_->applied_index(), 0u);
  EXPECT_EQ(store_->hash_kv(0, [](size_t) { return true; })->applied_index, 1u) << "no other member has it before that";
  ASSERT_TRUE(applier_->apply(entries).ok());
  EXPECT_EQ(store_->revision().value(), 1 + 80);
  EXPECT_TRUE(applier_->apply_briefly({entry_of(3, commands)}, std::chrono::hours(1)).value());
}

TEST_F(ApplierTest, Answers_that_are_left_when_the_time_is_over_are_given_later_and_once) {
  const std::vector entries = {
      entry_of(1, {put_command(kSelf, waiting_call(), "a"), put_command(kSelf, waiting_call(), "b")})};
  EXPECT_FALSE(applier_->apply_briefly(entries, std::chrono::seconds(0)).value());
  EXPECT_EQ(store_->applied_index(), 1u);
  EXPECT_TRUE(answers_.empty());
  ASSERT_TRUE(applier_->apply(entries).ok());
  EXPECT_EQ(answers_, (std::vector<int64_t>{2, 3}));
}

TEST_F(ApplierTest, A_thread_with_other_duties_gives_no_large_answer) {
  kvdpb::Command large = put_command(kOther, 1, "k"), replace = put_command(kSelf, waiting_call(), "k");
  large.mutable_put()->set_value(std::string(2 << 20, 'v'));
  replace.mutable_put()->set_prev_kv(true);
  const std::vector entries = {entry_of(1, {large}), entry_of(2, {replace})};
  EXPECT_FALSE(applier_->apply_briefly(entries, std::chrono::hours(1)).value());
  EXPECT_TRUE(answers_.empty());
  ASSERT_TRUE(applier_->apply(entries).ok());
  EXPECT_EQ(answers_, std::vector<int64_t>{3});
}

TEST_F(ApplierTest, A_command_may_copy_so_much_and_no_more) {
  kvdpb::Command large = put_command(kOther, 1, "k");
  large.mutable_put()->set_value(std::string(2 << 20, 'v'));
  kvdpb::Command greedy;
  greedy.set_origin(kOther);
  for (int i = 0; i < 70; ++i) {
    auto* inner = greedy.mutable_txn()->add_success()->mutable_request_txn();
    inner->add_success()->mutable_request_put()->set_key("k");
    inner->mutable_success(0)->mutable_request_put()->set_ignore_value(true);
  }
  ASSERT_TRUE(applier_->apply({entry_of(1, {large}), entry_of(2, {greedy}), entry_of(3, {large})}).ok());
  EXPECT_EQ(store_->revision().value(), 3) << "it has changed nothing";
}

TEST_F(ApplierTest, Answers_its_own_calls_and_no_others) {
  const uint64_t first = waiting_call();
  const uint64_t second = waiting_call();
  ASSERT_TRUE(applier_
                  ->apply({noop(1), entry_of(2, {put_command(kSelf, first, "a"), put_command(kOther, second, "b")}),
                           entry_of(3, {put_command(kSelf, second, "c")})})
                  .ok());
  EXPECT_EQ(answers_, (std::vector<int64_t>{2, 4}));
  EXPECT_EQ(store_->applied_index(), 3u);
  EXPECT_EQ(store_->applied_term(), 3u);
}

TEST_F(ApplierTest, Writes_whose_clients_have_left_end_as_cancelled) {
  const auto gone = std::make_shared<InlineCall>();
  gone->cancel();
  Status ended;
  etcdserverpb::TxnResponse told;
  Completion completion = [&](Status status, google::protobuf::Message* response) {
    ended = std::move(status);
    if (response != nullptr) told = *static_cast<etcdserverpb::TxnResponse*>(response);
  };
  kvdpb::Command command;
  command.set_origin(kSelf);
  command.set_call(*calls_.add(1, 1000, completion, gone));
  command.mutable_txn()->add_success()->mutable_request_put()->set_key("a");
  ASSERT_TRUE(applier_->apply({entry_of(1, {command})}).ok());
  EXPECT_EQ(ended, errors::canceled()) << "a success without a response once crashed the member";
  EXPECT_TRUE(told.succeeded());
  EXPECT_EQ(told.header().revision(), 2);
}

TEST_F(ApplierTest, Entries_applied_before_are_skipped) {
  const auto entry = entry_of(1, {put_command(kOther, 1, "a")});
  ASSERT_TRUE(applier_->apply({entry}).ok());
  const auto revision = store_->revision();
  ASSERT_TRUE(applier_->apply({entry, entry_of(2, {put_command(kOther, 2, "a")})}).ok());
  EXPECT_EQ(store_->revision(), revision + 1);
}

TEST_F(ApplierTest, What_the_doors_let_in_is_never_too_deep_to_be_applied) {
  kvdpb::Command command;
  command.set_origin(kOther);
  auto* txn = command.mutable_txn();
  for (int level = 0; level < 49; ++level) txn = txn->add_success()->mutable_request_txn();
  *txn->add_success()->mutable_request_put() = put_command(kOther, 1, "deep").put();
  etcdserverpb::TxnRequest parsed;
  ASSERT_TRUE(parsed.ParseFromString(command.txn().SerializeAsString())) << "the door lets it in";
  kvdpb::Batch batch;
  *batch.add_commands() = command;
  ASSERT_FALSE(batch.ParseFromString(batch.SerializeAsString())) << "or this test tests nothing";
  EXPECT_TRUE(applier_->apply({entry_of(1, {command})}).ok());
  EXPECT_EQ(store_->applied_index(), 1u);
}

TEST_F(ApplierTest, An_entry_that_is_no_batch_stops_the_member) {
  CommittedEntry damaged = noop(1);
  damaged.entry.type = raft::EntryType::kCommand;
  damaged.entry.data = std::make_shared<const std::string>("\xff\xff not a batch");
  EXPECT_EQ(applier_->apply({damaged}).code(), Code::kDataLoss);
  EXPECT_EQ(store_->applied_index(), 0u);
}

TEST_F(ApplierTest, A_command_of_a_newer_version_stops_the_member) {
  EXPECT_EQ(applier_->apply({entry_of(1, {kvdpb::Command()})}).code(), Code::kUnimplemented);
  EXPECT_EQ(store_->applied_index(), 0u);
}

TEST_F(ApplierTest, A_member_that_joins_and_introduces_itself_in_one_go_is_listed_whole) {
  kvdpb::MemberChange context;
  context.mutable_member()->set_id(5);
  context.mutable_member()->add_peerurls("http://a:1");
  const raft::ConfigChange change{.changes = {{raft::ChangeType::kAddVoter, raft::NodeId(5)}},
                                  .context = context.SerializeAsString()};
  CommittedEntry added = noop(1);
  added.entry.type = raft::EntryType::kConfigChange;
  added.entry.data = std::make_shared<const std::string>(raft::encode(change));
  added.configuration = raft::Configuration{.voters = {raft::NodeId(5)}};
  kvdpb::Command hello;
  hello.mutable_member_attributes()->set_id(5);
  hello.mutable_member_attributes()->set_name("five");
  hello.mutable_member_attributes()->add_client_urls("http://a:2");
  ASSERT_TRUE(applier_->apply({added, entry_of(2, {hello})}).ok());
  const auto list = members(*store_);
  ASSERT_EQ(list.size(), 1u);
  EXPECT_EQ(list[0].name(), "five");
  EXPECT_EQ(list[0].peerurls(0), "http://a:1");
  EXPECT_EQ(list[0].clienturls(0), "http://a:2");
  hello.mutable_member_attributes()->set_name("f\xfcnf");
  ASSERT_TRUE(applier_->apply({entry_of(3, {hello})}).ok());
  EXPECT_EQ(members(*store_)[0].name(), "f\uFFFDnf");
}

TEST_F(ApplierTest, A_learner_that_comes_and_goes_is_never_listed_as_a_voter) {
  const std::jthread writer([&](const std::stop_token& stop) {
    etcdserverpb::Member learner;
    for (uint64_t id = 1; !stop.stop_requested(); ++id) {
      const auto batch = store_->begin();
      MemberRecords records(*store_, *batch);
      records.remove(learner.id());
      learner.set_id(id);
      records.put(learner);
      records.set_configuration({.learners = {raft::NodeId(id)}});
      ASSERT_TRUE(batch->commit(id, 1).ok());
    }
  });
  while (store_->applied_index() < 5000 && !HasFailure()) {
    for (const etcdserverpb::Member& member : members(*store_)) ASSERT_TRUE(member.islearner());
  }
}

TEST_F(ApplierTest, A_user_whose_name_is_not_utf8_stops_no_member) {
  kvdpb::Command put = put_command(kOther, 1, "k");
  put.set_user("j\xf6rg");
  EXPECT_TRUE(applier_->apply({entry_of(1, {put})}).ok());
}

TEST_F(ApplierTest, Attributes_of_a_member_that_is_gone_do_not_bring_it_back) {
  kvdpb::Command hello;
  hello.mutable_member_attributes()->set_id(5);
  hello.mutable_member_attributes()->set_name("five");
  ASSERT_TRUE(applier_->apply({entry_of(1, {hello})}).ok());
  EXPECT_TRUE(members(*store_).empty());
}

// ---- answers with stored data ----

class LargeAnswers : public ApplierTest {
 protected:
  static constexpr int kKeys = 100;
  static constexpr size_t kValueBytes = 10'000;

  LargeAnswers() {
    std::vector<kvdpb::Command> puts;
    for (int i = 0; i < kKeys; ++i) {
      puts.push_back(put_command(kOther, 1, key(i)));
      puts.back().mutable_put()->set_value(std::string(kValueBytes, 'x'));
    }
    apply(puts);
  }
  static std::string key(int i) { return "/k/" + std::to_string(1000 + i); }

  void apply(const std::vector<kvdpb::Command>& commands) {
    ASSERT_TRUE(applier_->apply({entry_of(++index_, commands)}).ok());
  }
  // A put, and then this many ranges over everything.
  static kvdpb::Command txn_command(int ranges) {
    kvdpb::Command command;
    command.mutable_txn()->add_success()->mutable_request_put()->set_key("written");
    for (int i = 0; i < ranges; ++i) {
      auto* range = command.mutable_txn()->add_success()->mutable_request_range();
      range->set_key("/k/");
      range->set_range_end("/k0");
    }
    return command;
  }
  // What its caller is told goes to `status`, and the size of the answer to `bytes`.
  kvdpb::Command waited(kvdpb::Command command, Status* status, size_t* bytes) {
    Completion completion = [status, bytes](Status told, google::protobuf::Message* response) {
      *status = std::move(told);
      *bytes = response == nullptr ? 0 : response->ByteSizeLong();
    };
    command.set_origin(kSelf);
    command.set_call(*calls_.add(1, 1000, completion));
    return command;
  }

  uint64_t index_ = 0;
};

// RocksDB counts the bytes that a get finds, and in an iteration only the first row.
uint64_t bytes_read(absl::FunctionRef<void()> work) {
  rocksdb::get_perf_context()->Reset();
  work();
  const uint64_t bytes = rocksdb::get_perf_context()->iter_read_bytes + rocksdb::get_perf_context()->get_read_bytes;
  return bytes;
}

// Every member applies every command, and after a start old ones too: one transaction with many large ranges crashed
// all members, again and again.
TEST_F(LargeAnswers, Are_read_only_where_somebody_waits_for_them) {
  kvdpb::Command command = txn_command(20);
  command.set_origin(kOther);
  command.set_call(5);
  EXPECT_LT(bytes_read([&] { apply({command}); }), kValueBytes);
  command.set_origin(kSelf);  // from an earlier run, or abandoned
  EXPECT_LT(bytes_read([&] { apply({command}); }), kValueBytes);
  Status status;
  size_t bytes = 0;
  command = waited(command, &status, &bytes);
  EXPECT_GE(bytes_read([&] { apply({command}); }), 20 * kValueBytes);
  EXPECT_TRUE(status.ok());
  EXPECT_GE(bytes, 20 * kKeys * kValueBytes);
}

TEST_F(LargeAnswers, Are_read_no_further_when_their_caller_leaves) {
  constexpr size_t kLargerBytes = 100'000;
  for (int i = 0; i < kKeys; ++i) {
    kvdpb::Command put = put_command(kOther, 1, key(i));
    put.mutable_put()->set_value(std::string(kLargerBytes, 'x'));
    apply({put});
  }
  kvdpb::Command remove, txn;
  remove.mutable_delete_range()->set_key(key(0));
  remove.mutable_delete_range()->set_range_end(key(kKeys / 2));
  remove.mutable_delete_range()->set_prev_kv(true);
  auto* const rest = txn.mutable_txn()->add_success()->mutable_request_delete_range();
  *rest = remove.delete_range();
  rest->set_range_end(key(kKeys));
  for (const kvdpb::Command& command : {remove, txn}) {
    const std::unique_ptr<store::ApplyBatch> batch = store_->begin();
    batch->limit_answer(SIZE_MAX, [] { return false; });
    etcdserverpb::TxnResponse response;
    auto* const deleted = response.add_responses()->mutable_response_delete_range();
    const uint64_t bytes = bytes_read([&] {
      EXPECT_TRUE(command.has_txn() ? batch->txn(command.txn(), &response).ok()
                                    : batch->delete_range(command.delete_range(), deleted).ok());
    });
    EXPECT_LT(bytes, kKeys / 4 * kLargerBytes);
    EXPECT_TRUE(batch->answer_room().full());
    EXPECT_EQ(response.responses(0).response_delete_range().deleted(), kKeys / 2);
    ASSERT_TRUE(batch->commit(++index_, 3).ok());
  }
}

TEST_F(LargeAnswers, Nor_are_the_previous_values_of_puts) {
  etcdserverpb::TxnRequest request;
  for (int i = 0; i < kKeys; ++i) {
    auto* const put = request.add_success()->mutable_request_put();
    put->set_key(key(i));
    put->set_prev_kv(true);
  }
  const std::unique_ptr<store::ApplyBatch> batch = store_->begin();
  batch->limit_answer(SIZE_MAX, [] { return false; });
  etcdserverpb::TxnResponse response;
  EXPECT_LT(bytes_read([&] { EXPECT_TRUE(batch->txn(request, &response).ok()); }), kKeys / 4 * kValueBytes);
}

TEST_F(LargeAnswers, That_are_too_large_are_left_out_and_the_commands_take_effect) {
  applier_->limit_answers(5 * kValueBytes);
  kvdpb::Command remove, node;
  remove.mutable_delete_range()->set_key(key(10));
  remove.mutable_delete_range()->set_range_end(key(20));
  remove.mutable_delete_range()->set_prev_kv(true);
  node.mutable_node()->set_method(kvdpb::NodeRequest::DELETE);
  node.mutable_node()->set_path(key(0));
  kvdpb::Command put = put_command(kSelf, 0, key(1));
  put.mutable_put()->set_prev_kv(true);

  Status txn_status, remove_status, node_status, put_status;
  size_t txn_bytes = 0, remove_bytes = 0, node_bytes = 0, put_bytes = 0;
  apply({waited(txn_command(2), &txn_status, &txn_bytes), waited(remove, &remove_status, &remove_bytes),
         waited(node, &node_status, &node_bytes), waited(put, &put_status, &put_bytes)});
  const auto too_large = [](int64_t revision) {
    return Status(Code::kOutOfRange, "etcdserver: response too large: the request was carried out, the revision is " +
                                         std::to_string(revision) + ", but what it was to return is left out");
  };
  EXPECT_EQ(txn_status, too_large(102));
  EXPECT_EQ(remove_status, too_large(103));
  // Omitted answers take no space from the others.
  EXPECT_TRUE(node_status.ok()) << node_status.to_string();
  EXPECT_GT(node_bytes, kValueBytes);
  EXPECT_TRUE(put_status.ok()) << put_status.to_string();
  EXPECT_GT(put_bytes, kValueBytes);

  etcdserverpb::RangeRequest all;
  all.set_key(std::string(1, '\0'));
  all.set_range_end(all.key());
  all.set_count_only(true);
  etcdserverpb::RangeResponse found;
  ASSERT_TRUE(store_->range(all, &found).ok());
  EXPECT_EQ(found.count(), kKeys + 1 - 10 - 1);

  // All answers together are limited: when the next might not fit, the batch is committed and another one started.
  std::vector<kvdpb::Command> puts;
  std::vector<Status> statuses(8);
  std::vector<size_t> sizes(8);
  for (int i = 0; i < 8; ++i) {
    *put.mutable_put()->mutable_key() = key(30 + i);
    puts.push_back(waited(put, &statuses[static_cast<size_t>(i)], &sizes[static_cast<size_t>(i)]));
  }
  apply(puts);
  EXPECT_EQ(std::count_if(statuses.begin(), statuses.end(), [](const Status& s) { return s.ok(); }), 8);
}

// A member that builds no answers has the same state as one that builds them.
TEST_F(LargeAnswers, Change_nothing_about_what_is_stored) {
  Status status;
  size_t bytes = 0;
  const kvdpb::Command command = waited(txn_command(3), &status, &bytes);
  apply({command});
  const auto hash = store_->hash_kv(0).value();

  TempDirectory directory;
  auto store = store::Store::open({.path = directory.path() + "/state"}).value();
  PendingCalls calls{100, 1 << 20, 0};
  Applier other(*store, calls, kOther + 1, 1234, term_);
  std::vector<kvdpb::Command> puts;
  for (int i = 0; i < kKeys; ++i) {
    puts.push_back(put_command(kOther, 1, key(i)));
    puts.back().mutable_put()->set_value(std::string(kValueBytes, 'x'));
  }
  ASSERT_TRUE(other.apply({entry_of(1, puts), entry_of(2, {command})}).ok());
  EXPECT_EQ(store->hash_kv(0).value().hash, hash.hash);
  EXPECT_EQ(store->revision(), store_->revision());
}

TEST(Configuration, Bytes_come_back_as_they_went) {
  const raft::Configuration configuration{.voters = {raft::NodeId(1), raft::NodeId(2)},
                                          .outgoing = {raft::NodeId(1)},
                                          .learners = {raft::NodeId(3)},
                                          .learners_next = {},
                                          .auto_leave = true};
  const std::string bytes = encode(configuration);
  EXPECT_EQ(decode_configuration(bytes), configuration);
  for (size_t n = 0; n < bytes.size(); ++n)
    EXPECT_FALSE(decode_configuration(std::string_view(bytes).substr(0, n))) << n;
  EXPECT_FALSE(decode_configuration(bytes + "x"));
}

class Observer final : public LeaseObserver {
 public:
  void applied(const LeaseNews& told) override { news.push_back(told); }
  std::vector<LeaseNews> news;
};

class ApplyPipelineTest : public ApplierTest {
 protected:
  static std::vector<kvdpb::Command> puts(uint64_t origin) {
    std::vector<kvdpb::Command> commands;
    for (size_t i = 0; i < Applier::kLeastHandedOver; ++i)
      commands.push_back(put_command(origin, 0, std::to_string(i)));
    return commands;
  }

  // Mostly puts. The others make a batch read a range, or keep it out of the pipeline.
  kvdpb::Command random_command() {
    const auto key = [this] { return std::to_string(random_() % 200); };
    kvdpb::Command command = put_command(kOther, 0, key());
    const int64_t lease = 1 + static_cast<int64_t>(random_() % 3);
    switch (random_() % 500) {
      case 0: command.mutable_put()->set_lease(lease); break;
      case 1: command.mutable_lease_grant()->set_id(lease); break;
      case 2: command.mutable_lease_revoke()->set_id(lease); break;
      case 3:
        command.mutable_delete_range()->set_key(key());
        command.mutable_delete_range()->set_range_end(key());
        break;
      default:
        if (random_() % 4 != 0) break;
        auto* const compare = command.mutable_txn()->add_compare();
        compare->set_key(key());
        compare->set_target(etcdserverpb::Compare::VALUE);
        compare->set_value("v");
        *command.mutable_txn()->add_success()->mutable_request_put() = put_command(kOther, 0, compare->key()).put();
        command.mutable_txn()->mutable_success(0)->mutable_request_put()->set_value("swapped");
    }
    return command;
  }

  std::mt19937 random_{1};
};

TEST_F(ApplyPipelineTest, It_gives_the_state_and_the_order_that_one_thread_gives) {
  struct Threads final : LeaseObserver {
    void applied(const LeaseNews&) override { ++(std::this_thread::get_id() == own ? here : elsewhere); }
    const std::thread::id own = std::this_thread::get_id();
    int here = 0, elsewhere = 0;
  } threads;
  const auto store = *store::Store::open({.path = directory_.path() + "/pipelined", .head_cache_bytes = 1 << 10});
  Applier applier(*store, calls_, kSelf, 1234, term_, &threads);
  ApplyPipeline pipeline(applier);
  constexpr uint64_t kEntries = 300;
  uint64_t last_done = 0;
  for (uint64_t index = 1; index <= kEntries; ++index) {
    std::vector<kvdpb::Command> commands(random_() % 100);
    std::ranges::generate(commands, [this] { return random_command(); });
    ASSERT_TRUE(applier_->apply({entry_of(index, commands)}).ok());
    pipeline.apply({entry_of(index, commands)}, [&, index](const Status& status) {
      EXPECT_TRUE(status.ok()) << status.to_string();
      EXPECT_GE(store->applied_index(), index);
      EXPECT_EQ(std::exchange(last_done, index), index - 1);
    });
  }
  pipeline.drain();
  EXPECT_EQ(last_done, kEntries);
  EXPECT_EQ(store->revision(), store_->revision());
  EXPECT_EQ(store->hash_kv(0)->hash, store_->hash_kv(0)->hash);
  EXPECT_EQ(store->stats().keys, store_->stats().keys);
  EXPECT_GT(threads.here, 30);
  EXPECT_GT(threads.elsewhere, 30);
}

// Otherwise the replica would take them for lost after a change of leaders, and propose them again.
TEST_F(ApplyPipelineTest, Entries_count_as_applied_only_when_their_calls_are_answered) {
  ApplyPipeline pipeline(*applier_);
  std::promise<void> go_on;
  Completion slow = [&](const Status&, google::protobuf::Message*) { go_on.get_future().wait(); };
  std::vector<kvdpb::Command> first = puts(kOther), second = puts(kSelf);
  first[0] = put_command(kSelf, *calls_.add(1, 1000, slow), "slow");
  for (kvdpb::Command& command : second) command.set_call(waiting_call());
  pipeline.apply({entry_of(1, first)}, [](const Status&) {});
  size_t still_waiting = SIZE_MAX;
  pipeline.apply({entry_of(2, second)}, [&](const Status&) { still_waiting = calls_.size(); });
  pipeline.apply({entry_of(3, puts(kOther))}, [](const Status&) {});

  EXPECT_TRUE(eventually([&] { return store_->applied_index() == 3; })) << "a slow answer holds up no commit";
  go_on.set_value();
  pipeline.drain();
  EXPECT_EQ(still_waiting, 0u);
  EXPECT_EQ(answers_.size(), second.size());
}

TEST_F(ApplyPipelineTest, Nothing_is_applied_after_an_error) {
  ApplyPipeline pipeline(*applier_);
  std::vector<Code> codes;
  const auto note = [&codes](const Status& status) { codes.push_back(status.code()); };
  CommittedEntry damaged = entry_of(2, {});
  damaged.entry.data = std::make_shared<const std::string>("\xff\xff");
  pipeline.apply({entry_of(1, puts(kOther))}, note);
  pipeline.apply({damaged}, note);
  pipeline.apply({entry_of(3, puts(kOther))}, note);
  pipeline.drain();
  EXPECT_EQ(codes, (std::vector{Code::kOk, Code::kDataLoss, Code::kDataLoss}));
  EXPECT_EQ(store_->applied_index(), 1u);
}

TEST_F(ApplierTest, A_leases_end_that_was_decided_in_another_term_does_nothing) {
  Observer observer;
  applier_ = std::make_unique<Applier>(*store_, calls_, kSelf, 1234, term_, &observer);
  kvdpb::Command grant, expiry, checkpoint;
  grant.mutable_lease_grant()->set_id(5);
  grant.mutable_lease_grant()->set_ttl(60);
  expiry.mutable_lease_expiry()->set_term(2);  // the entries are of term 3
  expiry.mutable_lease_expiry()->set_number(8);
  expiry.mutable_lease_expiry()->add_ids(5);
  expiry.mutable_lease_expiry()->add_grants(1);  // the store's first
  auto* rest = checkpoint.mutable_lease_checkpoints();
  rest->set_term(2);
  rest->set_number(9);
  rest->add_checkpoints()->set_id(5);
  rest->mutable_checkpoints(0)->set_remaining_ttl(7);
  rest->add_grants(1);
  ASSERT_TRUE(applier_->apply({entry_of(1, {grant, expiry, checkpoint})}).ok());
  ASSERT_TRUE(store_->lease(5));
  EXPECT_EQ(store_->lease(5)->remaining_s, 0);
  ASSERT_EQ(observer.news.size(), 1u);
  EXPECT_EQ(observer.news[0].events.size(), 1u) << "only the grant";
  EXPECT_EQ(observer.news[0].resolved, 0u);

  rest->set_term(3);
  expiry.mutable_lease_expiry()->set_term(3);
  expiry.mutable_lease_expiry()->set_number(10);
  expiry.mutable_lease_expiry()->add_ids(6);  // a client has revoked it meanwhile
  expiry.mutable_lease_expiry()->add_grants(2);
  ASSERT_TRUE(applier_->apply({entry_of(2, {checkpoint})}).ok());
  EXPECT_EQ(store_->lease(5)->remaining_s, 7);
  ASSERT_TRUE(applier_->apply({entry_of(3, {expiry})}).ok());
  EXPECT_FALSE(store_->lease(5));
  ASSERT_EQ(observer.news.size(), 3u);
  EXPECT_EQ(observer.news[1].resolved, 9u);
  EXPECT_EQ(observer.news[2].events.size(), 1u);
  EXPECT_EQ(observer.news[2].resolved, 10u);
}

// A leader proposes the end of a lease. Before that is applied, a client revokes the lease itself and gets the
// same id granted again.
TEST_F(ApplierTest, What_was_decided_about_a_lease_does_not_touch_the_next_of_its_id) {
  const auto grant = [](int64_t ttl_s) {
    kvdpb::Command command;
    command.mutable_lease_grant()->set_id(9);
    command.mutable_lease_grant()->set_ttl(ttl_s);
    return command;
  };
  kvdpb::Command revoke;
  revoke.mutable_lease_revoke()->set_id(9);
  ASSERT_TRUE(applier_->apply({entry_of(1, {grant(10)})}).ok());
  const uint64_t first = store_->lease(9)->grant;
  kvdpb::Command checkpoint;
  checkpoint.mutable_lease_checkpoints()->set_term(3);
  checkpoint.mutable_lease_checkpoints()->add_checkpoints()->set_id(9);
  checkpoint.mutable_lease_checkpoints()->mutable_checkpoints(0)->set_remaining_ttl(5);
  checkpoint.mutable_lease_checkpoints()->add_grants(first);
  kvdpb::Command expiry;
  expiry.mutable_lease_expiry()->set_term(3);
  expiry.mutable_lease_expiry()->add_ids(9);
  expiry.mutable_lease_expiry()->add_grants(first);
  ASSERT_TRUE(applier_->apply({entry_of(2, {revoke, grant(20)}), entry_of(3, {checkpoint, expiry})}).ok());
  ASSERT_TRUE(store_->lease(9));
  EXPECT_EQ(store_->lease(9)->remaining_s, 0);

  expiry.mutable_lease_expiry()->set_grants(0, store_->lease(9)->grant);
  ASSERT_TRUE(applier_->apply({entry_of(4, {expiry})}).ok());
  EXPECT_FALSE(store_->lease(9));
}

}  // namespace
}  // namespace kv::server
