#include "server/replica/proposal_queue.h"

#include <gtest/gtest.h>

#include "kvdpb/command.pb.h"
#include "server/call/call.h"

namespace kv::server {
namespace {

using raft::Term;

constexpr int64_t kLate = 7000;

class ProposalQueueTest : public testing::Test {
 protected:
  // A client's write of `key`; its call.
  uint64_t write(const std::string& key, int64_t expires_ms = kLate) {
    Completion ignored = [](const Status&, google::protobuf::Message*) {};
    const uint64_t call = *calls_.add(1, expires_ms, ignored);
    queue_.add(command(key), call, expires_ms);
    return call;
  }
  static std::string command(const std::string& key) {
    kvdpb::Command command;
    command.mutable_put()->set_key(key);
    return command.SerializeAsString();
  }
  // Proposes everything that waits, in one entry of `term`; returns its keys.
  std::vector<std::string> propose(uint64_t term) {
    std::string batch;
    queue_.proposed(queue_.join(batch, 1 << 20), Term(term));
    return keys(batch);
  }
  static std::vector<std::string> keys(const std::string& batch) {
    kvdpb::Batch parsed;
    EXPECT_TRUE(parsed.ParseFromString(batch));
    std::vector<std::string> out;
    for (const auto& command : parsed.commands()) out.push_back(command.put().key());
    return out;
  }
  using Keys = std::vector<std::string>;

  PendingCalls calls_{100, 1000, 0};
  ProposalQueue queue_{calls_};
};

TEST_F(ProposalQueueTest, Bytes_are_under_way_until_they_are_answered_or_have_left_in_vain) {
  const size_t one = command("a").size();
  std::vector<uint64_t> calls;
  for (const uint64_t term : {1, 1, 1, 2}) {
    calls.push_back(write("a"));
    propose(term);
  }
  EXPECT_EQ(queue_.bytes_under_way(), 4 * one);
  (void)calls_.take(std::vector{calls[0], calls[2]});
  queue_.forget_answered();
  EXPECT_EQ(queue_.bytes_under_way(), 3 * one);
  queue_.expire(0);
  EXPECT_EQ(queue_.bytes_under_way(), 2 * one);
  EXPECT_TRUE(queue_.term_applied(Term(2)));
  EXPECT_EQ(queue_.bytes_under_way(), one);
  (void)queue_.state_replaced(Term(2));
  EXPECT_EQ(queue_.bytes_under_way(), 0U);
}

TEST_F(ProposalQueueTest, What_its_client_has_given_up_is_not_proposed_any_more) {
  class Client final : public CallContext {
    void post(absl::AnyInvocable<void()> work) override { work(); }
  };
  const auto client = std::make_shared<Client>();
  const auto write_for_client = [&](const std::string& key) {
    Completion ignored = [](const Status&, google::protobuf::Message*) {};
    queue_.add(command(key), *calls_.add(1, kLate, ignored, client), kLate);
  };
  write_for_client("left in vain");
  write("another's");
  EXPECT_EQ(propose(1), (Keys{"left in vain", "another's"}));
  write_for_client("waits for a leader");
  client->cancel();
  EXPECT_TRUE(queue_.term_applied(Term(2)));
  queue_.expire(0);
  EXPECT_EQ(propose(2), Keys{"another's"});
  EXPECT_EQ(queue_.take_abandoned().size(), 2u);

  const uint64_t still_wanted = write("late", 10);
  queue_.expire(10);
  EXPECT_TRUE(queue_.take_abandoned().empty());
  (void)calls_.take({still_wanted});
  EXPECT_EQ(queue_.take_abandoned(), std::vector{still_wanted});
}

TEST_F(ProposalQueueTest, Callers_take_turns_and_overdue_commands_go_last) {
  const auto write_as = [&](const std::string& user, const std::string& key, int64_t overdue_ms) {
    const auto client = std::make_shared<OwnCall>();
    client->identity = {user, 1};
    Completion ignored = [](const Status&, google::protobuf::Message*) {};
    queue_.add(command(key), *calls_.add(1, kLate, ignored, client), 2 * overdue_ms, overdue_ms);
  };
  write_as("a", "oldest", 1);
  write_as("a", "old", 2);
  for (const char* key : {"a1", "a2", "a3"}) write_as("a", key, 100);
  for (const char* key : {"b1", "b2"}) write_as("b", key, 100);
  queue_.reorder(10);
  EXPECT_EQ(propose(1), (Keys{"a1", "b1", "a2", "b2", "a3", "old", "oldest"}));
}

TEST_F(ProposalQueueTest, Joins_as_many_as_fit_and_one_whatever_its_size) {
  const std::string large(500, 'x');
  write(large);
  write("b");
  write("c");
  std::string batch;
  EXPECT_EQ(queue_.join(batch, 100), 1u);
  EXPECT_EQ(keys(batch), Keys{large});
  EXPECT_EQ(queue_.join(batch, 100), 0u) << "what others have put there counts";
  queue_.proposed(1, Term(1));
  batch.clear();
  EXPECT_EQ(queue_.join(batch, 100), 2u);
  EXPECT_EQ(keys(batch), (Keys{"b", "c"}));
  queue_.proposed(2, Term(1));
  EXPECT_FALSE(queue_.waits());
}

TEST_F(ProposalQueueTest, What_left_in_vain_is_proposed_again_once_a_later_term_is_applied) {
  const uint64_t reached = write("reached");
  EXPECT_EQ(propose(2), Keys{"reached"});
  write("lost");
  EXPECT_EQ(propose(2), Keys{"lost"});
  write("to the next leader");
  EXPECT_EQ(propose(3), Keys{"to the next leader"});
  write("new");
  calls_.take({reached});
  EXPECT_FALSE(queue_.term_applied(Term(2))) << "the same leader may still bring it in";
  EXPECT_TRUE(queue_.term_applied(Term(3)));
  EXPECT_EQ(propose(3), (Keys{"lost", "new"})) << "the older one first, and nothing twice";
  EXPECT_FALSE(queue_.term_applied(Term(3)));
  EXPECT_TRUE(queue_.term_applied(Term(5)));
  EXPECT_EQ(propose(5), (Keys{"to the next leader", "lost", "new"}));
}

TEST_F(ProposalQueueTest, An_entry_of_which_some_calls_have_ended_brings_the_others_again) {
  write("impatient", 10);
  write("patient");
  propose(1);
  calls_.expire(10);
  queue_.expire(10);
  EXPECT_TRUE(queue_.term_applied(Term(2)));
  EXPECT_EQ(propose(2), Keys{"patient"});
}

TEST_F(ProposalQueueTest, What_nobody_waits_for_goes_with_its_leader) {
  queue_.add(command("of this leader"), 0, kLate);
  EXPECT_EQ(propose(1), Keys{"of this leader"});
  EXPECT_EQ(queue_.under_way(), 0u);
  EXPECT_FALSE(queue_.term_applied(Term(2)));
  EXPECT_FALSE(queue_.waits());
}

TEST_F(ProposalQueueTest, What_an_older_leader_may_hand_on_is_not_proposed_again) {
  write("to one of an earlier version");
  std::string batch;
  queue_.proposed(queue_.join(batch, 100), Term(1), ProposalQueue::Kept::kNo);
  EXPECT_EQ(queue_.under_way(), 0u);
  EXPECT_FALSE(queue_.term_applied(Term(2)));
}

TEST_F(ProposalQueueTest, What_comes_back_is_let_go_in_the_order_of_its_time) {
  const uint64_t older = write("older", 10);
  propose(1);
  write("younger", 20);
  propose(2);
  queue_.term_applied(Term(2));  // the older one waits again ...
  queue_.term_applied(Term(3));  // ... and the younger one before it
  calls_.expire(10);
  EXPECT_FALSE(calls_.waits(older));
  queue_.expire(10);
  EXPECT_EQ(propose(3), Keys{"younger"});
  write("a", 30);
  calls_.expire(30);
  queue_.expire(0);
  EXPECT_FALSE(queue_.waits()) << "its call has ended";
}

TEST_F(ProposalQueueTest, After_a_snapshot_nobody_can_tell_what_of_its_terms_it_holds) {
  const uint64_t perhaps = write("perhaps in it");
  propose(3);
  write("after it");
  propose(4);
  EXPECT_EQ(queue_.state_replaced(Term(3)), std::vector<uint64_t>{perhaps});
  EXPECT_TRUE(queue_.term_applied(Term(5)));
  EXPECT_EQ(propose(5), Keys{"after it"});
}

TEST_F(ProposalQueueTest, Lets_go_of_what_was_answered_and_of_what_waits_too_long) {
  const uint64_t first = write("first");
  propose(1);
  const uint64_t second = write("second");
  propose(1);
  calls_.take({second});
  queue_.forget_answered();
  EXPECT_EQ(queue_.under_way(), 2u) << "the first stands before it";
  queue_.expire(1);
  EXPECT_EQ(queue_.under_way(), 1u);
  calls_.take({first});
  queue_.forget_answered();
  EXPECT_EQ(queue_.under_way(), 0u);
  write("without a leader", 10);
  write("later", 20);
  queue_.expire(10);
  EXPECT_EQ(propose(1), Keys{"later"});
}

}  // namespace
}  // namespace kv::server
