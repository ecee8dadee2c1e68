// Which calls are audited, and what a line says.
#include "api/activity.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "api/audit/audit_log.h"
#include "api/call_table.h"
#include "api/outcome.h"
#include "v3electionpb/v3election.pb.h"

namespace kv::api {
namespace {

using Json = nlohmann::json;

std::shared_ptr<OwnCall> call_for(const std::string& key, const std::string& range_end = "") {
  auto call = std::make_shared<OwnCall>();
  call->peer = "10.0.0.7:51234";
  call->subject.key = key;
  call->subject.range_end = range_end;
  call->described = true;
  return call;
}

bool wants(const std::string& rules, Deed deed, const std::string& key, const std::string& range_end = "",
           Code code = Code::kOk) {
  const auto call = call_for(key, range_end);
  return AuditRules::parse(rules).value().want({.method = "/x/Y", .deed = deed, .call = *call, .code = code});
}

TEST(AuditRules, Ask_for_deeds_and_prefixes) {
  EXPECT_TRUE(wants("read,write", Deed::kWrite, "/a"));
  EXPECT_FALSE(wants("read", Deed::kWrite, "/a"));
  EXPECT_TRUE(wants("read:/secret/", Deed::kRead, "/secret/a"));
  EXPECT_FALSE(wants("read:/secret/", Deed::kRead, "/open/a"));
  EXPECT_TRUE(wants("read:/secret/", Deed::kRead, "/", "0")) << "a range reaches into the prefix";
  EXPECT_FALSE(wants("read:/secret/", Deed::kRead, "/t", "/u"));
  EXPECT_FALSE(wants("all,!read:/open/", Deed::kRead, "/open/a"));
  EXPECT_FALSE(wants("all,!read:/open/", Deed::kRead, "/open/", "/open0"));
  EXPECT_TRUE(wants("all,!read:/open/", Deed::kRead, "/", "0")) << "it has other keys, too";
  EXPECT_TRUE(wants("denied", Deed::kRead, "/a", "", Code::kPermissionDenied));
  EXPECT_FALSE(wants("denied", Deed::kRead, "/a"));
  for (const char* wrong : {"", "reads", "!read", "read:/a,x"}) EXPECT_FALSE(AuditRules::parse(wrong).ok()) << wrong;
}

TEST(Activity, Every_call_that_changes_something_is_a_deed) {
  EXPECT_EQ(deed_of("/etcdserverpb.KV/Put", false), Deed::kWrite);
  EXPECT_EQ(deed_of("/etcdserverpb.KV/Range", true), Deed::kRead);
  EXPECT_EQ(deed_of("/etcdserverpb.KV/Compact", false), Deed::kAdmin);
  EXPECT_EQ(deed_of("/etcdserverpb.Auth/UserAdd", false), Deed::kAdmin);
  EXPECT_EQ(deed_of("/etcdserverpb.Auth/Authenticate", false), Deed::kLogin);
  EXPECT_EQ(deed_of("/etcdserverpb.Maintenance/Snapshot", false), Deed::kAdmin);
  EXPECT_EQ(deed_of("/etcdserverpb.Maintenance/Status", true), Deed::kOther);
}

TEST(Activity, A_transaction_names_all_its_keys_when_somebody_watches) {
  etcdserverpb::TxnRequest request;
  for (const char* key : {"a", "b"}) request.add_success()->mutable_request_put()->set_key(key);
  request.add_failure()->mutable_request_txn()->add_success()->mutable_request_range()->set_key("c");
  CallSubject brief, whole;
  describe_for(request)(request, false, &brief);
  describe_for(request)(request, true, &whole);
  EXPECT_EQ(brief.key, "a");
  EXPECT_TRUE(brief.more.empty());
  EXPECT_EQ(whole.more.size(), 2u);
  EXPECT_FALSE(whole.only_reads);
}

TEST(Activity, A_read_does_not_pass_for_a_write_by_being_nested) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::TxnRequest* nested = request.add_success()->mutable_request_txn();
  nested->add_success()->mutable_request_range()->set_key("a");
  CallSubject reading, writing;
  describe_for(request)(request, true, &reading);
  EXPECT_TRUE(reading.only_reads);
  nested->add_failure()->mutable_request_put()->set_key("a");
  describe_for(request)(request, true, &writing);
  EXPECT_FALSE(writing.only_reads);
}

TEST(Activity, A_call_that_is_dropped_is_reported_once_as_cancelled) {
  struct Codes final : Activity::Watcher {
    void ended(const EndedCall& call) override { seen.push_back(call.code); }
    std::vector<Code> seen;
  };
  const auto codes = std::make_shared<Codes>();
  auto activity = std::make_shared<Activity>();
  activity->add(codes);
  const auto report = [&] { return CallReport(activity.get(), "/v2/keys", Deed::kWrite, call_for("/k")); };
  report().end(Code::kOk);
  {
    CallReport first = report();
    const CallReport moved = std::move(first);
  }
  {
    const CallReport outlives_the_server = report();
    activity.reset();
  }
  EXPECT_THAT(codes->seen, testing::ElementsAre(Code::kOk, Code::kCanceled));
}

TEST(AuditLog, Writes_a_line_of_JSON_for_a_call) {
  std::string folder = (std::filesystem::temp_directory_path() / "kvd_audit_XXXXXX").string();
  ASSERT_NE(::mkdtemp(folder.data()), nullptr);
  const std::string path = folder + "/log";
  {
    const auto log =
        AuditLog::open({.target = path, .rules = AuditRules::parse("write").value(), .member = "m1"}).value();
    const auto call = call_for("/a\"\xff", "");
    call->subject.more = {{"/b", ""}, {"/c", "/d"}};
    log->ended({.method = "/etcdserverpb.KV/Txn", .deed = Deed::kWrite, .call = *call, .took_us = 7});
    log->ended({.method = "/etcdserverpb.KV/Range", .deed = Deed::kRead, .call = *call});
  }
  std::ifstream file(path);
  std::string line, next;
  std::getline(file, line);
  EXPECT_FALSE(std::getline(file, next)) << next;
  Json entry = Json::parse(line);
  EXPECT_EQ(entry["time"].get<std::string>().size(), 24u);
  entry.erase("time");
  EXPECT_EQ(entry, Json::parse(R"({"member":"m1","what":"write","call":"/etcdserverpb.KV/Txn","author":"10.0.0.7",
    "address":"10.0.0.7:51234","key":"/a\"\ufffd","more":[{"key":"/b"},{"key":"/c","range_end":"/d"}],"result":"OK",
    "took_us":7})"));
  std::filesystem::remove_all(folder);
  EXPECT_FALSE(AuditLog::open({.target = folder + "/none/log", .rules = AuditRules::parse("all").value()}).ok());
}

TEST(AuditLog, Strangers_cannot_fill_the_disk_nor_hide_the_lines_of_users) {
  const std::string path = testing::TempDir() + "kvd_audit_flood_" + std::to_string(::getpid());
  {
    const auto log = AuditLog::open({.target = path, .rules = AuditRules::parse("denied").value()}).value();
    const auto call = call_for(std::string(1000, 'k'), "");
    const EndedCall denied{.method = "/x/Y", .deed = Deed::kRead, .call = *call, .code = Code::kUnauthenticated};
    for (int i = 0; i < 20'000; ++i) log->ended(denied);
    call->identity = {"alice", 1};
    log->ended(denied);
  }
  EXPECT_LT(std::filesystem::file_size(path), 5u << 20);
  std::ifstream file(path);
  std::string before, last;
  for (std::string line; std::getline(file, line);) before = std::exchange(last, line);
  EXPECT_GT(Json::parse(before)["missing_lines"], 10'000);
  EXPECT_EQ(Json::parse(last)["author"], "alice");
  std::filesystem::remove(path);
}

TEST(AuditLog, Nor_can_they_with_requests_that_end_before_they_are_judged) {
  const std::string path = testing::TempDir() + "kvd_audit_broken_" + std::to_string(::getpid());
  {
    const auto log = AuditLog::open({.target = path, .rules = AuditRules::parse("write").value()}).value();
    const OwnCall call;
    for (int i = 0; i < 100'000; ++i)
      log->ended({.method = "/x/Y", .deed = Deed::kWrite, .call = call, .code = Code::kInternal});
  }
  EXPECT_LT(std::filesystem::file_size(path), 6u << 20) << "4 MB, and the times of these short lines";
  std::filesystem::remove(path);
}

TEST(AuditLog, Nor_with_a_certificate_that_names_no_user) {
  const std::string path = testing::TempDir() + "kvd_audit_names_" + std::to_string(::getpid());
  for (const char* name : {"", "no user"}) {
    {
      const auto log = AuditLog::open({.target = path, .rules = AuditRules::parse("denied").value()}).value();
      OwnCall call;
      call.identity = {name, 1};
      name_caller(call);
      const std::string method(1000, 'm');
      for (int i = 0; i < 20'000; ++i)
        log->ended({.method = method, .deed = Deed::kRead, .call = call, .code = Code::kPermissionDenied});
    }
    EXPECT_LT(std::filesystem::file_size(path), 5u << 20) << name;
    std::filesystem::remove(path);
  }
}

TEST(AuditLog, A_line_fits_into_a_datagram_whatever_its_keys_are) {
  const std::string path = testing::TempDir() + "kvd_audit_" + std::to_string(::getpid());
  const std::string key(2000, '\1');
  const auto call = call_for(key, key);
  call->subject.more.assign(128, {key, key});
  AuditLog::open({.target = path, .rules = AuditRules::parse("write").value()})
      .value()
      ->ended({.method = "/etcdserverpb.KV/Txn", .deed = Deed::kWrite, .call = *call});
  EXPECT_LT(std::filesystem::file_size(path), 64u << 10);
  const Json entry = Json::parse(std::ifstream(path));
  EXPECT_EQ(entry["more"].size() + entry["left_out"].get<size_t>(), 128u);
  std::filesystem::remove(path);
}

TEST(AuditRules, A_call_that_the_gate_refuses_is_denied_also_when_its_user_is_known) {
  const auto call = std::make_shared<OwnCall>();
  call->identity = {"alice", 1};
  name_caller(*call);
  const EndedCall ended{.method = "/x/Y", .deed = Deed::kRead, .call = *call, .code = Code::kInvalidArgument};
  EXPECT_EQ(ended.author(), "alice");
  EXPECT_TRUE(AuditRules::parse("denied").value().want(ended));
  EXPECT_FALSE(wants("denied", Deed::kRead, "/a", "", Code::kInvalidArgument));
}

TEST(AuditRules, Every_call_that_returns_a_value_is_a_read_of_its_key) {
  const auto audited = [](const google::protobuf::Message& request, Deed deed) {
    const auto call = call_for("");
    if (const Describe describe = describe_for(request)) describe(request, /*whole=*/true, &call->subject);
    return AuditRules::parse("read:/secret/")
        .value()
        .want({.method = "/x/Y", .deed = deed, .call = *call, .code = Code::kOk});
  };
  etcdserverpb::TxnRequest txn;
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key("/secret/a");
  etcdserverpb::DeleteRangeRequest deletion;
  deletion.set_key("/secret/a");
  for (const bool prev_kv : {false, true}) {
    put.set_prev_kv(prev_kv);
    deletion.set_prev_kv(prev_kv);
    EXPECT_EQ(audited(put, Deed::kWrite), prev_kv);
    EXPECT_EQ(audited(txn, Deed::kWrite), prev_kv);
    EXPECT_EQ(audited(deletion, Deed::kWrite), prev_kv);
  }
  v3electionpb::LeaderRequest leader;
  leader.set_name("/secret");
  EXPECT_TRUE(audited(leader, Deed::kRead));
}

TEST(AuditRules, A_contender_writes_below_the_name_of_its_election) {
  const auto audited = [](const std::string& name) {
    v3electionpb::CampaignRequest request;
    request.set_name(name);
    const auto call = call_for("");
    describe_for(request)(request, /*whole=*/true, &call->subject);
    return AuditRules::parse("write:/app/leader/")
        .value()
        .want({.method = "/x/Y", .deed = Deed::kWrite, .call = *call});
  };
  EXPECT_TRUE(audited("/app/leader"));
  EXPECT_FALSE(audited("/app/lead"));
}

}  // namespace
}  // namespace kv::api
