#include "server/apply/long_commands.h"

#include <gtest/gtest.h>

#include "kvdpb/command.pb.h"
#include "server/call/compared_values.h"
#include "server/call/read_weight.h"

namespace kv::server {
namespace {

// A command between two puts, as stored in an entry.
std::string batch_of(const kvdpb::Command& command) {
  kvdpb::Batch batch;
  batch.add_commands()->mutable_put()->set_key("a");
  *batch.add_commands() = command;
  batch.add_commands()->mutable_put()->set_value(std::string(1000, 'v'));
  return batch.SerializeAsString();
}

TEST(LongCommands, Ranges_directories_and_leases_are_and_single_keys_are_not) {
  kvdpb::Command command;
  command.set_origin(7);
  command.set_user("u");
  command.mutable_put()->set_key("k");
  EXPECT_FALSE(may_take_long(batch_of(command)));
  command.mutable_delete_range()->set_key("k");
  EXPECT_FALSE(may_take_long(batch_of(command)));
  command.mutable_delete_range()->set_range_end("l");
  EXPECT_TRUE(may_take_long(batch_of(command)));
  command.mutable_lease_revoke()->set_id(1);
  EXPECT_TRUE(may_take_long(batch_of(command)));
  command.mutable_node()->set_path("/d");
  EXPECT_TRUE(may_take_long(batch_of(command)));
}

TEST(LongCommands, A_put_with_a_lease_is_if_its_rights_must_be_checked) {
  kvdpb::Command put, txn;
  put.mutable_put()->set_lease(1);
  *txn.mutable_txn()->add_failure()->mutable_request_txn()->add_success()->mutable_request_put() = put.put();
  for (kvdpb::Command command : {put, txn}) {
    EXPECT_FALSE(may_take_long(batch_of(command)));
    command.set_user("u");
    EXPECT_TRUE(may_take_long(batch_of(command)));
  }
}

TEST(LongCommands, So_is_a_transaction_that_reads_many_single_keys) {
  kvdpb::Command command;
  auto* nested = command.mutable_txn()->add_failure()->mutable_request_txn();
  for (int i = 0; i < 8; ++i) {
    command.mutable_txn()->add_compare()->set_key("k");
    nested->add_success()->mutable_request_range()->set_key("k");
  }
  EXPECT_FALSE(may_take_long(batch_of(command)));
  nested->add_compare()->set_key("k");
  EXPECT_TRUE(may_take_long(batch_of(command)));
}

TEST(LongCommands, And_one_with_hundreds_of_operations_of_any_kind) {
  kvdpb::Command command;
  auto* nested = command.mutable_txn()->add_success()->mutable_request_txn();
  for (int i = 0; i < 300; ++i) nested->add_success()->mutable_request_delete_range()->set_key("k");
  EXPECT_TRUE(may_take_long(batch_of(command)));
}

TEST(LongCommands, They_are_found_in_either_branch_of_a_transaction_and_below) {
  kvdpb::Command command;
  auto* txn = command.mutable_txn();
  txn->add_compare()->set_key("k");
  txn->add_success()->mutable_request_range()->set_key("z");
  txn->add_success()->mutable_request_delete_range()->set_key("k");
  EXPECT_FALSE(may_take_long(batch_of(command)));
  auto* nested = txn->add_failure()->mutable_request_txn();
  EXPECT_FALSE(may_take_long(batch_of(command)));
  nested->add_success()->mutable_request_delete_range()->set_range_end("z");
  EXPECT_TRUE(may_take_long(batch_of(command)));
  nested->mutable_success(0)->mutable_request_range()->set_range_end("z");
  EXPECT_TRUE(may_take_long(batch_of(command)));
  nested->clear_success();
  EXPECT_FALSE(may_take_long(batch_of(command)));
  nested->add_compare()->set_range_end("z");
  EXPECT_TRUE(may_take_long(batch_of(command))) << "each key of the range is compared";
}

TEST(LongCommands, A_short_put_can_write_a_long_value_again) {
  kvdpb::Command command;
  command.mutable_put()->set_key("k");
  EXPECT_FALSE(may_take_long(batch_of(command)));
  command.mutable_put()->set_ignore_value(true);
  EXPECT_TRUE(may_take_long(batch_of(command)));
  command.mutable_put()->set_key(std::string(60'000, 'k'));
  EXPECT_TRUE(may_take_long(batch_of(command)));
}

TEST(LongCommands, Many_previous_values_are_many_reads) {
  kvdpb::Command command;
  for (int i = 0; i < 8; ++i) {
    command.mutable_txn()->add_success()->mutable_request_put()->set_prev_kv(true);
    command.mutable_txn()->add_success()->mutable_request_delete_range()->set_prev_kv(true);
  }
  auto* const last = command.mutable_txn()->add_success()->mutable_request_put();
  EXPECT_FALSE(may_take_long(batch_of(command)));
  last->set_prev_kv(true);
  EXPECT_TRUE(may_take_long(batch_of(command)));
}

TEST(LongCommands, A_read_of_the_past_can_take_many_steps) {
  kvdpb::Command command;
  command.mutable_txn()->add_success()->mutable_request_range()->set_revision(2);
  EXPECT_TRUE(may_take_long(batch_of(command)));
}

TEST(ReadWeight, Each_part_and_any_compared_range_may_hide_a_cost) {
  etcdserverpb::TxnRequest txn;
  auto* const nested = txn.add_failure()->mutable_request_txn();
  nested->add_compare()->set_key("k");
  EXPECT_EQ(hidden_weight(txn, 400), 2U);
  nested->mutable_compare(0)->set_range_end("l");
  EXPECT_EQ(hidden_weight(txn, 400), 100U);
  for (int lease = 1; lease <= 500; ++lease) nested->add_failure()->mutable_request_put()->set_lease(lease);
  EXPECT_EQ(hidden_weight(txn, 400), 400U);
}

TEST(ReadWeight, Grows_with_the_keys_that_the_heavier_branch_may_read) {
  etcdserverpb::TxnRequest txn;
  const auto weight = [&txn] {
    return read_weight(
        txn, [](const store::KeyRange&) -> size_t { return 12'800; }, 300);
  };
  txn.add_success()->mutable_request_put()->set_key("k");
  txn.add_compare()->set_key("k");
  EXPECT_EQ(weight(), 1U);
  auto* const range = txn.add_failure()->mutable_request_txn()->add_success()->mutable_request_range();
  range->set_range_end("z");
  EXPECT_EQ(weight(), 117U);
  range->set_limit(1);
  EXPECT_EQ(weight(), 17U);
  range->set_revision(2);
  EXPECT_EQ(weight(), 117U) << "the past has no counts";
  range->set_revision(0);
  range->set_min_mod_revision(5);
  EXPECT_EQ(weight(), 117U) << "a filter may pass over all keys";
  txn.add_success()->mutable_request_delete_range()->set_range_end("z");
  EXPECT_EQ(weight(), 117U);
  txn.add_compare()->set_range_end("z");
  EXPECT_EQ(weight(), 233U);
  txn.add_compare()->set_range_end("z");
  EXPECT_EQ(weight(), 300U);
}

TEST(ComparedValues, Weigh_as_large_ones_in_both_branches) {
  etcdserverpb::TxnRequest txn;
  auto* const compare = txn.add_success()->mutable_request_txn()->add_compare();
  EXPECT_EQ(weight_of_compared_values(txn, 300), 0U);
  compare->set_target(etcdserverpb::Compare::VALUE);
  EXPECT_EQ(weight_of_compared_values(txn, 300), 32U);
  *txn.add_failure() = txn.success(0);
  EXPECT_EQ(weight_of_compared_values(txn, 300), 64U) << "a compare in a branch that is not taken may load its value";
  compare->set_range_end("z");
  EXPECT_EQ(weight_of_compared_values(txn, 300), 300U);
}

TEST(LongCommands, Damaged_bytes_are_left_to_the_applier) {
  kvdpb::Command command;
  command.mutable_txn()->add_success()->mutable_request_delete_range()->set_range_end("z");
  const std::string whole = batch_of(command);
  for (size_t cut = 0; cut < whole.size(); ++cut) (void)may_take_long(whole.substr(0, cut));
  EXPECT_FALSE(may_take_long(""));
  EXPECT_FALSE(may_take_long("\xff\xff\xff\xff\xff"));
  EXPECT_FALSE(may_take_long(std::string("\x0a\xff\xff\xff\xff\x0f", 6)));
}

}  // namespace
}  // namespace kv::server
