// What a compaction's answer guarantees, checked in the files of a stopped member.
#include <gtest/gtest.h>

#include "members_fixture.h"
#include "store/mvcc/compaction.h"

namespace kv::server {
namespace {

// The revision below which history is compacted in the files of a stopped member.
int64_t compacted_below(const MemberOptions& options) {
  store::StoreOptions state;
  state.path = options.data_dir + "/state";
  state.create_if_missing = false;
  const auto database = store::Database::open(state);
  EXPECT_TRUE(database.ok()) << database.status().to_string();
  store::HeadGuard guard;
  store::Compaction compaction(**database, guard);
  EXPECT_TRUE(compaction.load().ok());
  return compaction.done().main;
}

// So much history survives, each change as a separate record afterwards, that the background work, which pauses after
// each small write, takes far longer than an answer.
etcdserverpb::CompactionRequest slow_compaction(Member& member) {
  etcdserverpb::CompactionRequest compaction;
  compaction.set_physical(true);
  for (int round = 0; round < 150; ++round) {
    etcdserverpb::TxnRequest request;
    for (int i = 0; i < 128; ++i) {
      auto* put = request.add_success()->mutable_request_put();
      put->set_key(std::to_string(round) + "/" + std::to_string(i));
      put->set_value("v");
    }
    const auto answer = call(member, &Member::txn, request);
    EXPECT_TRUE(answer.status.ok()) << answer.status.to_string();
    compaction.set_revision(answer.response.header().revision());
  }
  return compaction;
}

TEST(CompactionOfMember, Physical_one_is_answered_once_old_history_is_gone) {
  TempDirectory directory;
  const auto options = quick_options(directory.path(), "m1", "http://127.0.0.1:" + std::to_string(free_port()));
  int64_t revision = 0;
  {
    const auto member = start(options);
    ASSERT_TRUE(eventually([&] { return member->leader() != 0; }));
    const etcdserverpb::CompactionRequest request = slow_compaction(*member);
    revision = request.revision();
    const auto answer = call(*member, &Member::compact, request);
    ASSERT_TRUE(answer.status.ok()) << answer.status.to_string();
    member->stop(0);  // an unfinished compaction is interrupted
  }
  EXPECT_EQ(compacted_below(options), revision);
}

// Its front end is destroyed before the member.
TEST(CompactionOfMember, Physical_one_is_answered_before_a_stop_returns) {
  TempDirectory directory;
  std::atomic<bool> is_answered = false;
  const auto member = start(quick_options(directory.path(), "m1", "http://127.0.0.1:" + std::to_string(free_port())));
  ASSERT_TRUE(eventually([&] { return member->leader() != 0; }));
  member->compact(std::make_shared<InlineCall>(),
                  std::make_unique<etcdserverpb::CompactionRequest>(slow_compaction(*member)),
                  [&](const Status&, etcdserverpb::CompactionResponse&&) { is_answered = true; });
  ASSERT_TRUE(put(*member, "after", "it").status.ok());
  member->stop(0);
  EXPECT_TRUE(is_answered);
}

}  // namespace
}  // namespace kv::server
