// The engine of a follower, with a leader that the test plays.
#include "server/replica/engine.h"

#include <gtest/gtest.h>

#include <condition_variable>
#include <deque>
#include <future>
#include <map>
#include <mutex>
#include <set>

#include "fixture.h"
#include "kvdpb/command.pb.h"
#include "server/reads/shared_reads.h"

namespace kv::server {
namespace {

using raft::Index;
using raft::Message;
using raft::NodeId;
using raft::Term;
using Forwards = raft::Transport::Forwards;

constexpr uint64_t kOwnId = 1;
constexpr auto kPatience = std::chrono::seconds(60);

thread_local bool delivering = false;

class EngineTest : public testing::TestWithParam<int> {
 protected:
  // By default, the test's leaders may be silent for any time.
  explicit EngineTest(const std::vector<NodeId>& voters = {NodeId(1), NodeId(2), NodeId(3)},
                      uint32_t election_ticks = 1'000'000) {
    auto log = raft::LogStore::open({.path = directory_.path() + "/log"});
    EXPECT_TRUE(log.ok()) << log.status().to_string();
    log_ = *std::move(log);
    auto store = store::Store::open({.path = directory_.path() + "/state"});
    EXPECT_TRUE(store.ok()) << store.status().to_string();
    store_ = *std::move(store);
    applier_ = std::make_unique<Applier>(*store_, calls_, kOwnId, 1234, term_);

    EngineOptions options;
    options.core.id = NodeId(kOwnId);
    options.core.election_ticks = election_ticks;
    options.core.pre_vote = false;
    options.initial.configuration.voters = voters;
    options.tick_ms = 5;
    options.pipeline_threads = GetParam();
    Engine::Ports ports;
    ports.log = log_.get();
    ports.applier = applier_.get();
    ports.calls = &calls_;
    ports.clock = &Clock::system();
    ports.send = [this](std::vector<Message> messages) { take(std::move(messages)); };
    ports.failed = [](const Status& status) { ADD_FAILURE() << status.to_string(); };
    ports.soft_state_changed = [](raft::SoftState, Term) { EXPECT_FALSE(delivering); };
    ports.forwards_to = [this](NodeId) {
      ++asked_;
      return forwards_.load();
    };
    engine_ = std::make_unique<Engine>(options, std::move(ports), term_);
    engine_->start();
  }
  ~EngineTest() override {
    engine_->stop();
    calls_.close({Code::kUnavailable, "the test is over"});
  }

  void take(std::vector<Message>&& messages) {
    const std::lock_guard lock(mutex_);
    for (Message& message : messages) {
      if (const auto* question = std::get_if<raft::ReadIndexRequest>(&message.body)) question_ = question->id;
      if (const auto* reply = std::get_if<raft::AppendReply>(&message.body); reply && reply->accepted) {
        EXPECT_LE(reply->index, log_->last_index()) << "a promise before the write";
        accepted_ = reply->index.value();
      }
      if (const auto* forward = std::get_if<raft::Forward>(&message.body)) {
        for (const std::string& key : keys(forward->data))
          forwarded_.push_back(key + " to " + to_string(message.to) + " in term " + to_string(message.term));
      } else if (const auto* append = std::get_if<raft::AppendRequest>(&message.body)) {
        for (const raft::Entry& entry : append->entries) appended_.merge(keys(entry.data));
      }
    }
    came_.notify_all();
  }
  static std::set<std::string> keys(const raft::Payload& data) {
    kvdpb::Batch batch;
    EXPECT_TRUE(batch.ParseFromString(*data));
    std::set<std::string> keys;
    for (const auto& command : batch.commands()) keys.insert(command.put().key());
    return keys;
  }
  // The first `count` that were forwarded since the start.
  std::vector<std::string> forwarded(size_t count) {
    std::unique_lock lock(mutex_);
    EXPECT_TRUE(came_.wait_for(lock, kPatience, [&] { return forwarded_.size() >= count; }));
    return forwarded_;
  }
  using Texts = std::vector<std::string>;

  void write(const std::string& key) {
    Completion done = [this](const Status& status, google::protobuf::Message*) {
      EXPECT_TRUE(status.ok()) << status.to_string();
      EXPECT_FALSE(delivering) << "applying may wait for the disk";
      const std::lock_guard lock(mutex_);
      ++answered_;
      came_.notify_all();
    };
    const int64_t expires_ms = Clock::system().monotonic_ms() + 60'000;
    kvdpb::Command command;
    command.set_origin(kOwnId);
    command.set_call(*calls_.add(1, expires_ms, done));
    command.mutable_put()->set_key(key);
    ASSERT_TRUE(engine_->propose(command.SerializeAsString(), command.call()));
    const std::lock_guard lock(mutex_);
    commands_[key] = std::move(command);
  }
  // A write whose deadline has just passed.
  void write_given_up(const std::string& key) {
    Completion ignored = [](const Status&, google::protobuf::Message*) {};
    const int64_t now_ms = Clock::system().monotonic_ms();
    kvdpb::Command command;
    command.set_origin(kOwnId);
    command.set_call(*calls_.add(1, now_ms + 60'000, ignored));
    command.mutable_put()->set_key(key);
    ASSERT_TRUE(engine_->propose(command.SerializeAsString(), command.call(), now_ms));
  }
  void hear(uint64_t from, uint64_t term, raft::MessageBody body) {
    delivering = true;
    engine_->deliver({{NodeId(from), NodeId(kOwnId), Term(term), std::move(body)}});
    delivering = false;
  }
  // This member wins the election of `term`, which must be the next one.
  void lead(uint64_t term) {
    engine_->run([](raft::Core& core) { core.campaign(); });
    ASSERT_TRUE(eventually([&] { return term_ == term; }));
    hear(2, term, raft::VoteReply{.granted = true});
    ASSERT_TRUE(eventually([&] { return engine_->soft_state().role == raft::Role::kLeader; }));
  }
  void forward(uint64_t from, uint64_t term, const std::string& key) {
    kvdpb::Batch batch;
    batch.add_commands()->mutable_put()->set_key(key);
    hear(from, term, raft::Forward{.data = std::make_shared<const std::string>(batch.SerializeAsString())});
  }
  // The keys that this member has sent as the leader, once there are any.
  std::set<std::string> first_appended() {
    std::unique_lock lock(mutex_);
    EXPECT_TRUE(came_.wait_for(lock, kPatience, [&] { return !appended_.empty(); }));
    return appended_;
  }
  // The leader of `term` commits that entry: a noop, or the write of `key`.
  void commit(uint64_t from, uint64_t term, uint64_t index, uint64_t previous_term, const std::string& key = "") {
    hear(from, term, append_of(term, index, previous_term, key));
  }
  raft::AppendRequest append_of(uint64_t term, uint64_t index, uint64_t previous_term, const std::string& key) {
    kvdpb::Batch batch;
    if (!key.empty()) *batch.add_commands() = commands_.at(key);
    raft::AppendRequest append;
    append.previous_index = Index(index - 1);
    append.previous_term = Term(previous_term);
    append.commit = Index(index);
    append.entries = {{Index(index), Term(term), key.empty() ? raft::EntryType::kNoop : raft::EntryType::kCommand,
                       std::make_shared<const std::string>(batch.SerializeAsString())}};
    return append;
  }
  bool answered(int count) {
    std::unique_lock lock(mutex_);
    return came_.wait_for(lock, kPatience, [&] { return answered_ >= count; });
  }

  TempDirectory directory_;
  std::unique_ptr<raft::LogStore> log_;
  std::unique_ptr<store::Store> store_;
  PendingCalls calls_{100, 1 << 20, 0};
  std::atomic<uint64_t> term_{0};
  std::unique_ptr<Applier> applier_;
  std::atomic<Forwards> forwards_{Forwards::kInTheirTerm};
  std::atomic<int> asked_{0};
  std::atomic<uint64_t> question_{0};  // for a read index
  std::atomic<uint64_t> accepted_{0};  // the index of the last append
  std::mutex mutex_;
  std::condition_variable came_;
  std::vector<std::string> forwarded_;
  std::set<std::string> appended_;
  int answered_ = 0;
  std::map<std::string, kvdpb::Command> commands_;
  std::unique_ptr<Engine> engine_;
};

TEST_P(EngineTest, A_write_waits_for_a_leader_and_then_for_a_stream_to_it) {
  forwards_ = Forwards::kLost;
  write("a");
  hear(2, 1, raft::Heartbeat{});
  ASSERT_TRUE(eventually([&] { return asked_ >= 3; }));
  {
    const std::lock_guard lock(mutex_);
    EXPECT_EQ(forwarded_, Texts{}) << "it would be lost, and its client wait for nothing";
  }
  forwards_ = Forwards::kInTheirTerm;
  EXPECT_EQ(forwarded(1), Texts{"a to 2 in term 1"});
  commit(2, 1, 1, 0);
  commit(2, 1, 2, 1, "a");
  EXPECT_TRUE(answered(1));
}

// Its client may have read again and changed its decision since.
TEST_P(EngineTest, A_write_that_its_client_gave_up_before_there_was_a_leader_is_not_proposed) {
  write_given_up("old");
  write("new");
  hear(2, 1, raft::Heartbeat{});
  EXPECT_EQ(forwarded(1), Texts{"new to 2 in term 1"});
  commit(2, 1, 1, 0);
  commit(2, 1, 2, 1, "new");
  EXPECT_TRUE(answered(1));
  EXPECT_EQ(forwarded(1).size(), 1u);
}

TEST_P(EngineTest, What_the_last_leader_did_not_bring_into_the_log_goes_to_the_next_once) {
  hear(2, 1, raft::Heartbeat{});
  write("kept");
  forwarded(1);
  write("lost");
  EXPECT_EQ(forwarded(2), (Texts{"kept to 2 in term 1", "lost to 2 in term 1"}));
  commit(2, 1, 1, 0);
  // The next leader has an entry of the previous leader before its own.
  commit(3, 2, 2, 1);
  EXPECT_EQ(forwarded(4).size(), 4u) << "none was there";
  commit(3, 2, 3, 2, "kept");
  EXPECT_TRUE(answered(1));
  hear(2, 3, raft::Heartbeat{});
  commit(2, 3, 4, 2);
  EXPECT_EQ(forwarded(5), (Texts{"kept to 2 in term 1", "lost to 2 in term 1", "kept to 3 in term 2",
                                 "lost to 3 in term 2", "lost to 2 in term 3"}));
  commit(2, 3, 5, 3, "lost");
  EXPECT_TRUE(answered(2));
}

TEST_P(EngineTest, A_leader_of_an_earlier_version_may_hand_it_on_so_nothing_is_sent_again) {
  forwards_ = Forwards::kInAnyTerm;
  hear(2, 1, raft::Heartbeat{});
  write("a");
  forwarded(1);
  commit(2, 1, 1, 0);
  commit(3, 2, 2, 1);
  write("b");
  EXPECT_EQ(forwarded(2), (Texts{"a to 2 in term 1", "b to 3 in term 2"}));
  commit(3, 2, 3, 2, "a");
  commit(3, 2, 4, 2, "b");
  EXPECT_TRUE(answered(2));
}

// The same member leads again when what was forwarded to it arrives.
TEST_P(EngineTest, A_leader_takes_what_is_forwarded_in_its_own_term_only) {
  lead(1);
  hear(3, 2, raft::Heartbeat{});
  ASSERT_TRUE(eventually([&] { return term_ == 2; }));
  lead(3);
  forward(2, 1, "late");
  forward(2, 3, "in time");
  hear(2, 3, raft::AppendReply{.accepted = true, .index = Index(1)});
  EXPECT_EQ(first_appended(), std::set<std::string>{"in time"});
}

TEST_P(EngineTest, And_only_from_a_member) {
  lead(1);
  forward(99, 1, "of a stranger");
  forward(2, 1, "of a member");
  hear(2, 1, raft::AppendReply{.accepted = true, .index = Index(1)});
  EXPECT_EQ(first_appended(), std::set<std::string>{"of a member"});
}

// The member destroys the transport next, and a change of members that is still being applied would use it.
TEST_P(EngineTest, Nothing_is_being_applied_once_the_engine_has_stopped) {
  std::atomic<bool> began{false}, ended{false};
  Completion slow = [&](const Status&, google::protobuf::Message*) {
    began = true;
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    ended = true;
  };
  kvdpb::Command& command = commands_["slow"];
  command.set_origin(kOwnId);
  command.set_call(*calls_.add(1, INT64_MAX, slow));
  command.mutable_put()->set_key("slow");
  commit(2, 1, 1, 0, "slow");
  ASSERT_TRUE(eventually([&] { return began.load(); }));
  engine_->stop();
  EXPECT_TRUE(ended);
}

TEST_P(EngineTest, A_stranger_cannot_make_the_leader_forgotten_and_lead_in_its_place) {
  commit(2, 1, 1, 0);
  hear(99, 2, raft::HeartbeatReply{});
  hear(99, 2, raft::VoteRequest{.transfer = true, .last_index = Index(1), .last_term = Term(1)});
  commit(99, 2, 2, 1);
  commit(2, 1, 2, 1);
  ASSERT_TRUE(eventually([&] { return engine_->applied_index() == 2; }));
  EXPECT_EQ(term_, 1);
}

TEST_P(EngineTest, A_leader_is_expected_while_the_last_one_hands_over) {
  EXPECT_FALSE(engine_->expects_leader());
  commit(2, 1, 1, 0);
  ASSERT_TRUE(eventually([&] { return engine_->applied_index() == 1; }));
  hear(3, 2, raft::VoteRequest{.transfer = true, .last_index = Index(1), .last_term = Term(1)});
  ASSERT_TRUE(eventually([&] { return term_ == 2; }));
  EXPECT_FALSE(engine_->soft_state().leader);
  EXPECT_TRUE(engine_->expects_leader());
}

TEST_P(EngineTest, The_thread_that_delivers_a_read_index_releases_the_read) {
  commit(2, 1, 1, 0);
  ASSERT_TRUE(eventually([&] { return engine_->applied_index() == 1; }));
  // The engine is awake now and then.
  EXPECT_TRUE(eventually([&] {
    const auto within_deliver = std::make_shared<std::promise<bool>>();
    Engine::ReadReady ready = [within_deliver](const Status& s) { within_deliver->set_value(s.ok() && delivering); };
    question_ = 0;
    EXPECT_TRUE(engine_->read(ready).ok());
    EXPECT_TRUE(eventually([&] { return question_ != 0; }));
    hear(2, 1, raft::ReadIndexReply{question_, Index(1)});
    return within_deliver->get_future().get();
  }));
}

// Completions that take 5 ms each, until the engine has taken a turn since the first began.
class SlowCompletions {
 public:
  static constexpr size_t kCount = 100;

  explicit SlowCompletions(Engine& engine) : engine_(engine) {}

  void run(size_t number) {
    EXPECT_EQ(number, ended_);
    if (number == 0) engine_.run([this](raft::Core&) { had_turn_ = true; });
    if (!had_turn_) std::this_thread::sleep_for(std::chrono::milliseconds(5));
    if (number == kCount / 2) {
      EXPECT_TRUE(eventually([&] { return had_turn_.load(); }));
    }
    ++ended_;
  }
  bool all_end() const {
    return eventually([&] { return ended_ == kCount; });
  }

 private:
  Engine& engine_;
  std::atomic<size_t> ended_{0};
  std::atomic<bool> had_turn_{false};
};

TEST_P(EngineTest, Raft_goes_on_while_slow_reads_are_released) {
  SlowCompletions slow(*engine_);
  commit(2, 1, 1, 0);
  for (size_t i = 0; i < slow.kCount; ++i) {
    Engine::ReadReady ready = [&slow, i](const Status&) { slow.run(i); };
    question_ = 0;
    ASSERT_TRUE(engine_->read(ready).ok());
    ASSERT_TRUE(eventually([&] { return question_ != 0; }));
    hear(2, 1, raft::ReadIndexReply{question_, Index(2)});
  }
  commit(2, 1, 2, 1);
  EXPECT_TRUE(slow.all_end());
  engine_->stop();
}

TEST_P(EngineTest, Other_reads_pass_a_call_that_has_no_thread_of_its_own) {
  std::atomic<bool> has_begun{false}, has_passed{false};
  const auto login = std::make_shared<OwnCall>();
  const auto confirm = [this] {
    ASSERT_TRUE(eventually([&] { return question_ != 0; }));
    hear(2, 1, raft::ReadIndexReply{question_.exchange(0), Index(1)});
  };
  commit(2, 1, 1, 0);
  const auto costly = [&](const Status&) {
    has_begun = true;
    EXPECT_TRUE(eventually([&] { return has_passed.load(); }));
  };
  engine_->read_for(*login, costly, /*must_wait=*/false);
  confirm();
  EXPECT_TRUE(eventually([&] { return has_begun.load(); }));
  Engine::ReadReady plain = [&](const Status&) { has_passed = true; };
  EXPECT_TRUE(engine_->read(plain).ok());
  confirm();
  EXPECT_TRUE(eventually([&] { return has_passed.load(); }));
  engine_->stop();
}

TEST_P(EngineTest, Raft_goes_on_while_slow_writes_time_out) {
  SlowCompletions slow(*engine_);
  engine_->run([&](raft::Core&) {
    for (size_t i = 0; i < slow.kCount; ++i) {
      Completion done = [&slow, i](const Status&, google::protobuf::Message*) { slow.run(i); };
      EXPECT_TRUE(calls_.add(1, /*expires_ms=*/0, done).ok());
    }
  });
  EXPECT_TRUE(slow.all_end());
  engine_->stop();
}

TEST_P(EngineTest, Raft_goes_on_while_slow_writes_are_answered) {
  SlowCompletions slow(*engine_);
  kvdpb::Batch batch;
  for (size_t i = 0; i < slow.kCount; ++i) {
    Completion done = [&slow, i](const Status&, google::protobuf::Message*) { slow.run(i); };
    kvdpb::Command& command = *batch.add_commands();
    command.set_origin(kOwnId);
    command.set_call(*calls_.add(1, INT64_MAX, done));
    command.mutable_put()->set_key("k");
  }
  raft::AppendRequest append = append_of(1, 1, 0, "");
  append.entries[0].type = raft::EntryType::kCommand;
  append.entries[0].data = std::make_shared<const std::string>(batch.SerializeAsString());
  hear(2, 1, std::move(append));
  EXPECT_TRUE(slow.all_end());
  engine_->stop();
}

TEST_P(EngineTest, One_caller_cannot_fill_the_queue_of_reads) {
  const auto read_from = [this](const std::string& peer) {
    const auto call = std::make_shared<OwnCall>();
    call->peer = peer;
    Engine::ReadReady ready = [call](const Status&) {};  // there is no leader, so it waits
    return engine_->read(ready, Caller(*call)).ok();
  };
  size_t taken = 0;
  while (read_from("192.0.2.1:1000")) ++taken;
  EXPECT_GE(taken, EngineOptions().max_waiting_reads / 2);
  EXPECT_TRUE(read_from("198.51.100.1:1000") || read_from("198.51.101.1:1000") || read_from("198.51.102.1:1000"));
}

TEST_P(EngineTest, Many_callers_leave_places_for_health_checks_and_for_the_member) {
  const auto read = [this](const std::optional<Caller>& caller) {
    Engine::ReadReady ready = [](const Status&) {};  // there is no leader, so it waits
    return engine_->read(ready, caller).ok();
  };
  size_t taken = 0;
  for (uint64_t client = 0; client < 1024; ++client)
    while (read(Caller::elsewhere(client))) ++taken;
  EXPECT_GE(taken, EngineOptions().max_waiting_reads);
  for (size_t check = 0; check < SharedReads::kMaxUnderWay; ++check) EXPECT_TRUE(read(std::nullopt));
  EXPECT_TRUE(read(std::nullopt));
}

TEST(SharedReads, Those_who_find_no_place_share_a_read_that_begins_later) {
  std::deque<SharedReads::Done> under_way;
  SharedReads reads([&](SharedReads::Done done) { under_way.push_back(std::move(done)); });
  size_t answered = 0;
  for (size_t i = 0; i < SharedReads::kMaxUnderWay + 1000; ++i) reads.add([&](const Status& s) { answered += s.ok(); });
  ASSERT_EQ(under_way.size(), SharedReads::kMaxUnderWay);
  for (size_t i = 0; i < SharedReads::kMaxUnderWay; ++i) under_way[i](Status());
  EXPECT_EQ(answered, SharedReads::kMaxUnderWay);
  ASSERT_EQ(under_way.size(), SharedReads::kMaxUnderWay + 1);
  under_way.back()(Status());
  EXPECT_EQ(answered, SharedReads::kMaxUnderWay + 1000);
  reads.add([](const Status&) {});
  EXPECT_EQ(under_way.size(), SharedReads::kMaxUnderWay + 2);
}

TEST(SharedReads, Cancelled_checks_do_not_pile_up_while_reads_hang) {
  std::deque<SharedReads::Done> under_way;
  SharedReads reads([&](SharedReads::Done done) { under_way.push_back(std::move(done)); });
  for (size_t i = 0; i < SharedReads::kMaxUnderWay; ++i) reads.add([](const Status&) {});
  std::optional<Status> of_patient;
  reads.add([&](const Status& status) { of_patient = status; });
  constexpr size_t kLeft = 1000;
  size_t cancelled = 0;
  for (size_t i = 0; i < kLeft; ++i) {
    std::stop_source client;
    reads.add([&](const Status& status) { cancelled += status == errors::canceled(); }, client.get_token());
    client.request_stop();
  }
  EXPECT_GE(cancelled, kLeft - SharedReads::kSweepEvery);
  under_way.front()(Status());
  under_way.back()(Status());
  EXPECT_EQ(of_patient, Status());
}

// Each heartbeat here commits an entry, or begins a term.
TEST_P(EngineTest, The_thread_that_delivers_a_heartbeat_leaves_the_disk_to_the_engine) {
  for (uint64_t i = 1; i <= 20; ++i) {
    write(std::to_string(i));
    raft::AppendRequest append = append_of(i, i, i - 1, std::to_string(i));
    append.commit = Index(i - 1);
    hear(2, i, std::move(append));
    ASSERT_TRUE(eventually([&] { return log_->last_index() == Index(i); }));
    hear(2, i, raft::Heartbeat{.commit = Index(i)});
    ASSERT_TRUE(answered(static_cast<int>(i)));
    hear(2, i + 1, raft::Heartbeat{});
    ASSERT_TRUE(eventually([&] { return log_->hard_state().term == Term(i + 1); }));
  }
}

TEST_P(EngineTest, A_reply_with_nothing_to_write_waits_for_the_write_before_it) {
  for (uint64_t i = 1; i <= 20; ++i) {
    const auto taken = std::make_shared<std::promise<void>>();
    commit(2, 1, i, i == 1 ? 0 : 1);
    engine_->run([taken](raft::Core&) { taken->set_value(); });
    taken->get_future().wait();
    hear(2, 1, raft::AppendRequest{.previous_index = Index(i), .previous_term = Term(1), .commit = Index(i)});
    ASSERT_TRUE(eventually([&] { return accepted_ == i; }));
  }
}

class LoneEngineTest : public EngineTest {
 protected:
  LoneEngineTest() : EngineTest({NodeId(kOwnId)}) {}
};

TEST_P(LoneEngineTest, The_only_voter_knows_that_nobody_else_leads_and_no_stranger_changes_that) {
  EXPECT_FALSE(engine_->leads_alone());
  engine_->run([](raft::Core& core) { core.campaign(); });
  ASSERT_TRUE(eventually([&] { return engine_->leads_alone(); }));
  EXPECT_GE(engine_->applied_index(), 1u) << "what was committed before its term may be missing still";
  const uint64_t term = term_;
  hear(2, term + 1, raft::VoteRequest{.transfer = true, .last_index = Index(100), .last_term = Term(term)});
  write("a");
  EXPECT_TRUE(answered(1));
  EXPECT_EQ(term_, term);
  EXPECT_TRUE(engine_->leads_alone());
}

TEST_P(LoneEngineTest, It_follows_no_stranger_before_it_leads_either) {
  commit(2, 7, 1, 0);
  engine_->run([](raft::Core& core) { core.campaign(); });
  ASSERT_TRUE(eventually([&] { return engine_->leads_alone(); }));
  EXPECT_EQ(term_, 1);
}

TEST_P(LoneEngineTest, With_a_second_voter_it_must_ask) {
  engine_->run([](raft::Core& core) { core.campaign(); });
  ASSERT_TRUE(eventually([&] { return engine_->leads_alone(); }));
  engine_->run([](raft::Core& core) {
    EXPECT_TRUE(core.propose_change({.changes = {{raft::ChangeType::kAddVoter, NodeId(2)}}}).ok());
  });
  EXPECT_TRUE(eventually([&] { return !engine_->leads_alone(); }));
  EXPECT_EQ(engine_->soft_state().role, raft::Role::kLeader);
}

class ImpatientEngineTest : public EngineTest {
 protected:
  ImpatientEngineTest() : EngineTest({NodeId(1), NodeId(2), NodeId(3)}, /*election_ticks=*/20) {}
};

TEST_P(ImpatientEngineTest, No_leader_is_expected_for_long_although_new_terms_begin) {
  constexpr uint64_t kTerm = 1'000'000;  // above those in which this member has stood so far
  commit(2, kTerm, 1, 0);
  ASSERT_TRUE(eventually([&] { return term_ > kTerm + 3; }));
  EXPECT_FALSE(engine_->expects_leader());
}

INSTANTIATE_TEST_SUITE_P(Threads, ImpatientEngineTest, testing::Values(1, 3));
INSTANTIATE_TEST_SUITE_P(Threads, EngineTest, testing::Values(1, 3));
INSTANTIATE_TEST_SUITE_P(Threads, LoneEngineTest, testing::Values(1, 3));

}  // namespace
}  // namespace kv::server
