// Users and permissions on running members: under heavy writes, at every member of a cluster, over a restart, and for
// waiting calls: watches, keep-alives, locks.
#include <atomic>
#include <fstream>
#include <future>
#include <thread>
#include <vector>

#include "members_fixture.h"
#include "server/auth/login_limit.h"
#include "server/call/caller_shares.h"
#include "server/call/errors.h"
#include "server/recipes/locks.h"
#include "server/recipes/own_watch.h"
#include "store/auth/auth_errors.h"

namespace kv::server {
namespace {

using namespace etcdserverpb;

class AuthCaller {
 public:
  explicit AuthCaller(Member& member) : member_(member) {}

  template <typename Request, typename Response>
  Response must(void (Member::*method)(CallPtr, std::unique_ptr<Request>, Done<Response>), const Request& request) {
    auto answer = call(member_, method, request, OwnCall::of_member());
    EXPECT_TRUE(answer.status.ok()) << answer.status.to_string();
    return std::move(answer.response);
  }
  void add_user(const std::string& name) {
    AuthUserAddRequest request;
    request.set_name(name);
    request.set_password("of " + name);
    must(&Member::user_add, request);
  }
  void give_role(const std::string& user, const std::string& role) {
    AuthUserGrantRoleRequest request;
    request.set_user(user);
    request.set_role(role);
    must(&Member::user_grant_role, request);
  }
  void add_role(const std::string& name, const std::string& key, const std::string& range_end) {
    AuthRoleAddRequest role;
    role.set_name(name);
    must(&Member::role_add, role);
    AuthRoleGrantPermissionRequest request;
    request.set_name(name);
    request.mutable_perm()->set_permtype(authpb::Permission::READWRITE);
    request.mutable_perm()->set_key(key);
    request.mutable_perm()->set_range_end(range_end);
    must(&Member::role_grant_permission, request);
  }
  // root, and alice who may write [a, b).
  void enable() {
    add_user("root");
    give_role("root", "root");
    add_user("alice");
    add_role("writer", "a", "b");
    give_role("alice", "writer");
    must(&Member::auth_enable, AuthEnableRequest());
  }
  AuthUserRevokeRoleResponse revoke() {
    AuthUserRevokeRoleRequest request;
    request.set_name("alice");
    request.set_role("writer");
    return must(&Member::user_revoke_role, request);
  }
  Answer<AuthenticateResponse> log_in(const std::string& user) {
    AuthenticateRequest request;
    request.set_name(user);
    request.set_password("of " + user);
    return call(member_, &Member::authenticate, request);
  }

 private:
  Member& member_;
};

// The gate's decision about a call that carries `token`; afterwards `call` is as a front end would have it.
Status admit(Member& member, const CallPtr& call, const std::string& token, Right right = Right::kKeys) {
  call->token = token;
  auto promise = std::make_shared<std::promise<Status>>();
  auto answer = promise->get_future();
  member.gate().admit(call, right, [promise](Status status) { promise->set_value(std::move(status)); });
  if (answer.wait_for(std::chrono::seconds(60)) != std::future_status::ready)
    return {Code::kDeadlineExceeded, "the gate did not answer"};
  return answer.get();
}

Answer<PutResponse> put_with(Member& member, const std::string& token, const std::string& key) {
  const auto context = std::make_shared<InlineCall>();
  if (Status refused = admit(member, context, token); !refused.ok()) return {std::move(refused), {}};
  PutRequest request;
  request.set_key(key);
  request.set_value("v");
  return call(member, &Member::put, request, context);
}

// Watches [a, b) from the beginning and reports its progress.
class Watching {
 public:
  Watching(Member& member, const CallPtr& context) {
    WatchCreateRequest request;
    request.set_key("a");
    request.set_range_end("b");
    request.set_start_revision(1);
    watch_ = OwnWatch::start(member, context, request, [seen = seen_](const Status&, const WatchResponse* response) {
      if (response == nullptr) return;
      seen->events += response->events_size();
      if (response->canceled()) seen->ended.set_value(response->cancel_reason());
    });
  }
  int events() const { return seen_->events.load(); }
  std::string why_it_ended() {
    auto reason = seen_->ended.get_future();
    return reason.wait_for(std::chrono::seconds(60)) == std::future_status::ready ? reason.get() : "it goes on";
  }

 private:
  struct Seen {
    std::promise<std::string> ended;
    std::atomic<int> events{0};
  };
  // The hub's thread may still report events when the watch is destroyed.
  const std::shared_ptr<Seen> seen_ = std::make_shared<Seen>();
  std::unique_ptr<OwnWatch> watch_;
};

// A client with a certificate returns to the member that is the last to learn that authentication is on: its watch
// started before that, and continues.
class LoneAuthLate : public LoneMember {};
INSTANTIATE_TEST_SUITE_P(Pipeline, LoneAuthLate, testing::Values(1, 3));

TEST_P(LoneAuthLate, A_watch_from_before_is_its_certificates_and_ends_with_its_right) {
  options_.bcrypt_cost = 4;
  const auto member = start_and_wait();
  AuthCaller caller(*member);
  {
    const auto alice = std::make_shared<InlineCall>();
    alice->certificate_user = "alice";
    ASSERT_TRUE(admit(*member, alice, "", Right::kEach).ok());
    Watching hers(*member, alice);
    const auto nobody = std::make_shared<InlineCall>();
    ASSERT_TRUE(admit(*member, nobody, "", Right::kEach).ok());
    Watching nobodys(*member, nobody);
    PutRequest put;
    put.set_key("a");
    caller.must(&Member::put, put);
    ASSERT_TRUE(eventually([&] { return hers.events() == 1 && nobodys.events() == 1; }));
    caller.enable();
    caller.must(&Member::put, put);
    EXPECT_EQ(nobodys.why_it_ended(), "rpc error: code = InvalidArgument desc = etcdserver: user name is empty");
    EXPECT_TRUE(eventually([&] { return hers.events() == 2; }));
    etcdserverpb::AuthUserChangePasswordRequest change;
    change.set_name("alice");
    change.set_password("another");
    caller.must(&Member::user_change_password, change);
    caller.must(&Member::put, put);
    EXPECT_TRUE(eventually([&] { return hers.events() == 3; })) << "a certificate does not end with a password";
    caller.revoke();
    EXPECT_EQ(hers.why_it_ended(), "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  }
  member->stop(0);
}

class LoneAuth : public LoneMember {
 protected:
  LoneAuth() {
    options_.bcrypt_cost = 4;
    member_ = start_and_wait();
    caller_ = std::make_unique<AuthCaller>(*member_);
    caller_->enable();
    alice_ = caller_->log_in("alice").response.token();
    EXPECT_FALSE(alice_.empty());
  }
  ~LoneAuth() override { member_->stop(0); }

  std::unique_ptr<Member> member_;
  std::unique_ptr<AuthCaller> caller_;
  std::string alice_;
};
INSTANTIATE_TEST_SUITE_P(Pipeline, LoneAuth, testing::Values(1, 3));

TEST_P(LoneAuth, No_write_of_a_user_comes_after_the_revision_of_its_revocation) {
  std::atomic<bool> stop{false};
  std::atomic<int64_t> last_written{0}, written{0};
  std::vector<std::thread> writers;
  std::atomic<int> surprises{0};
  for (int i = 0; i < 4; ++i) {
    writers.emplace_back([&, i] {
      while (!stop) {
        const auto answer = put_with(*member_, alice_, "a" + std::to_string(i));
        if (answer.status.ok()) {
          ++written;
          int64_t seen = last_written.load();
          const int64_t revision = answer.response.header().revision();
          while (revision > seen && !last_written.compare_exchange_weak(seen, revision)) {
          }
        } else if (answer.status.text() != "etcdserver: permission denied") {
          ++surprises;
        }
      }
    });
  }
  for (int round = 0; round < 20; ++round) {
    const int64_t before = written.load();
    ASSERT_TRUE(eventually([&] { return written.load() > before + 20; })) << "nobody writes in round " << round;
    // Changes of other users' permissions end no watch.
    caller_->add_role("other " + std::to_string(round), "x", "y");
    last_written = 0;
    const int64_t revoked_at = caller_->revoke().header().revision();
    const int64_t stands = written.load();
    // One more attempt, which is refused, so that everything in progress has been answered.
    EXPECT_EQ(put_with(*member_, alice_, "a").status.text(), "etcdserver: permission denied");
    EXPECT_LE(last_written.load(), revoked_at);
    EXPECT_LE(written.load(), stands + 4);  // answers that were in flight
    RangeRequest all;
    all.set_key("a");
    all.set_range_end("b");
    const RangeResponse found = caller_->must(&Member::range, all);
    for (const auto& kv : found.kvs()) EXPECT_LE(kv.mod_revision(), revoked_at);
    caller_->give_role("alice", "writer");
  }
  stop = true;
  for (auto& writer : writers) writer.join();
  EXPECT_EQ(surprises.load(), 0);
}

TEST_P(LoneAuth, A_call_that_came_by_no_door_is_nobodys) {
  EXPECT_EQ(put(*member_, "a", "v").status.text(), "etcdserver: user name is empty");
  EXPECT_EQ(get(*member_, "a").status.text(), "etcdserver: user name is empty");
  EXPECT_EQ(call(*member_, &Member::user_list, AuthUserListRequest()).status.text(), "etcdserver: user name is empty");
  EXPECT_EQ(call(*member_, &Member::lease_leases, LeaseLeasesRequest()).status.text(),
            "etcdserver: user name is empty");
}

// What follows can be costly, and thousands of calls may have waited. The engine's thread must not do that.
TEST_P(LoneAuth, A_call_whose_token_had_to_be_confirmed_goes_on_on_its_own_thread) {
  const auto call = std::make_shared<InlineCall>();
  EXPECT_EQ(admit(*member_, call, alice_ + "000"), store::invalid_auth_token_error());  // its index is far ahead
  EXPECT_TRUE(call->was_posted);
}

TEST_P(LoneAuth, A_change_of_members_is_judged_again_when_it_is_its_turn) {
  caller_->give_role("alice", "root");
  const auto admitted = std::make_shared<InlineCall>();
  ASSERT_TRUE(admit(*member_, admitted, alice_, Right::kRoot).ok());
  MemberAddRequest add;
  add.add_peerurls("http://127.0.0.1:1");
  add.set_islearner(true);
  AuthUserRevokeRoleRequest revocation;
  revocation.set_name("alice");
  revocation.set_role("root");
  caller_->must(&Member::user_revoke_role, revocation);
  EXPECT_EQ(call(*member_, &Member::member_add, add, admitted).status.code(), Code::kPermissionDenied);
}

TEST_P(LoneAuth, A_new_password_ends_the_tokens_of_the_old_one) {
  EXPECT_TRUE(put_with(*member_, alice_, "a").status.ok());
  AuthUserChangePasswordRequest change;
  change.set_name("alice");
  change.set_password("another");
  caller_->must(&Member::user_change_password, change);
  EXPECT_EQ(put_with(*member_, alice_, "a").status.text(), "etcdserver: invalid auth token");
  EXPECT_EQ(caller_->log_in("alice").status.text(), "etcdserver: authentication failed, invalid user ID or password");
}

TEST_P(LoneAuth, Guesses_that_are_sent_together_are_limited_like_others) {
  constexpr int kGuesses = 40;
  std::vector<std::future<Status>> answers;
  for (int i = 0; i < kGuesses; ++i) {
    auto context = std::make_shared<InlineCall>();
    context->peer = "10.0.0.9:" + std::to_string(5000 + i);
    auto request = std::make_unique<AuthenticateRequest>();
    request->set_name("alice");
    request->set_password("guess " + std::to_string(i));
    auto answer = std::make_shared<std::promise<Status>>();
    answers.push_back(answer->get_future());
    member_->authenticate(context, std::move(request),
                          [answer](Status status, AuthenticateResponse&&) { answer->set_value(std::move(status)); });
  }
  int compared = 0;
  for (auto& answer : answers) {
    const Status status = answer.get();
    compared += status == store::auth_failed_error() ? 1 : 0;
    EXPECT_TRUE(status == store::auth_failed_error() || status == errors::too_many_requests()) << status.to_string();
  }
  EXPECT_LE(compared, LoginLimit::kFreeFailures + 1);
}

TEST_P(LoneAuth, A_stream_takes_places_in_queues_as_its_user_and_not_as_its_address) {
  for (const Right right : {Right::kEach, Right::kUser}) {
    const auto context = std::make_shared<InlineCall>();
    ASSERT_TRUE(admit(*member_, context, alice_, right).ok());
    EXPECT_EQ(Caller(*context).number(), Caller::user("alice").number());
  }
  std::vector<uint64_t> strangers;
  for (const char* peer : {"192.0.2.1:1000", "192.0.2.2:1000"}) {
    const auto context = std::make_shared<InlineCall>();
    context->peer = peer;
    ASSERT_TRUE(admit(*member_, context, "", Right::kEach).ok());
    strangers.push_back(Caller(*context).number());
  }
  EXPECT_EQ(strangers[0], strangers[1]);
}

TEST_P(LoneAuth, A_watch_ends_when_the_right_to_it_does) {
  const auto context = std::make_shared<InlineCall>();
  ASSERT_TRUE(admit(*member_, context, alice_, Right::kEach).ok());
  std::promise<std::string> ended;
  std::atomic<int> events{0};
  WatchCreateRequest request;
  request.set_key("a");
  request.set_start_revision(1);  // the put may come before the watch exists
  const auto watch = OwnWatch::start(*member_, context, request, [&](const Status&, const WatchResponse* response) {
    if (response == nullptr) return;
    events += response->events_size();
    if (response->canceled()) ended.set_value(response->cancel_reason());
  });
  EXPECT_TRUE(put_with(*member_, alice_, "a").status.ok());
  ASSERT_TRUE(eventually([&] { return events.load() == 1; }));
  caller_->revoke();
  PutRequest secret;
  secret.set_key("a");
  caller_->must(&Member::put, secret);
  auto reason = ended.get_future();
  ASSERT_EQ(reason.wait_for(std::chrono::seconds(60)), std::future_status::ready);
  EXPECT_EQ(reason.get(), "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  EXPECT_EQ(events.load(), 1);
}

// etcd's clients compare the whole text, and log in again only then.
TEST_P(LoneAuth, A_watch_with_an_invalid_token_is_refused_in_the_words_of_etcd) {
  const auto context = std::make_shared<InlineCall>();
  ASSERT_TRUE(admit(*member_, context, "made-up.1", Right::kEach).ok());
  EXPECT_EQ(Watching(*member_, context).why_it_ended(),
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token");
}

TEST_P(LoneAuth, A_lease_with_a_forbidden_key_is_not_kept_alive) {
  LeaseGrantRequest grant;
  grant.set_ttl(60);
  const int64_t lease = caller_->must(&Member::lease_grant, grant).id();
  PutRequest put;
  put.set_key("z");
  put.set_lease(lease);
  caller_->must(&Member::put, put);
  const auto context = std::make_shared<InlineCall>();
  ASSERT_TRUE(admit(*member_, context, alice_, Right::kEach).ok());
  LeaseKeepAliveRequest request;
  request.set_id(lease);
  EXPECT_EQ(call(*member_, &Member::lease_keep_alive, request, context).status.text(), "etcdserver: permission denied");
  put.set_key("a");
  put.set_lease(0);
  caller_->must(&Member::put, put);
  put.set_key("a");
  const auto second = caller_->must(&Member::lease_grant, grant).id();
  put.set_lease(second);
  caller_->must(&Member::put, put);
  request.set_id(second);
  EXPECT_TRUE(call(*member_, &Member::lease_keep_alive, request, context).status.ok());
}

// A user without any permission on a directory of /v2/keys could delete it by ending its lease.
TEST_P(LoneAuth, The_lease_of_a_forbidden_directory_is_not_ended_kept_alive_or_read) {
  kvdpb::NodeRequest directory;
  directory.set_method(kvdpb::NodeRequest::PUT);
  directory.set_path("/prod");
  directory.set_dir(true);
  directory.set_ttl_s(3600);
  const int64_t lease = caller_->must(&Member::node, directory).node().lease();
  ASSERT_NE(lease, 0);
  PutRequest put;
  put.set_key("/prod/db");
  caller_->must(&Member::put, put);
  const auto refused = [&](auto method, auto request, Right right = Right::kKeys) {
    request.set_id(lease);
    const auto context = std::make_shared<InlineCall>();
    EXPECT_TRUE(admit(*member_, context, alice_, right).ok());
    return call(*member_, method, request, context).status.text();
  };
  EXPECT_EQ(refused(&Member::lease_revoke, LeaseRevokeRequest()), "etcdserver: permission denied");
  EXPECT_EQ(refused(&Member::lease_keep_alive, LeaseKeepAliveRequest(), Right::kEach), "etcdserver: permission denied");
  EXPECT_EQ(refused(&Member::lease_time_to_live, LeaseTimeToLiveRequest()), "etcdserver: permission denied");
  const auto context = std::make_shared<InlineCall>();
  ASSERT_TRUE(admit(*member_, context, alice_).ok());
  EXPECT_EQ(call(*member_, &Member::lease_leases, LeaseLeasesRequest(), context).status.text(),
            "etcdserver: permission denied");
  RangeRequest range;
  range.set_key("/prod/db");
  EXPECT_EQ(caller_->must(&Member::range, range).kvs_size(), 1);
}

// The TTL of a directory is for everything below, so permission for its name alone is not enough.
TEST_P(LoneAuth, A_directory_keeps_its_ttl_from_those_who_may_not_write_all_below) {
  caller_->add_role("name", "/prod", "");
  caller_->give_role("alice", "name");
  const std::string alice = caller_->log_in("alice").response.token();
  kvdpb::NodeRequest directory;
  directory.set_method(kvdpb::NodeRequest::PUT);
  directory.set_path("/prod");
  directory.set_dir(true);
  directory.set_ttl_s(3600);
  const int64_t lease = caller_->must(&Member::node, directory).node().lease();
  const auto write = [&](const std::function<void(kvdpb::NodeRequest&)>& change) {
    kvdpb::NodeRequest request;
    request.set_method(kvdpb::NodeRequest::PUT);
    request.set_path("/prod");
    change(request);
    const auto context = std::make_shared<InlineCall>();
    EXPECT_TRUE(admit(*member_, context, alice).ok());
    return call(*member_, &Member::node, request, context).status.text();
  };
  const auto lease_now = [&, root = caller_->log_in("root").response.token()] {
    kvdpb::NodeRequest get;
    get.set_path("/prod");
    const auto context = std::make_shared<InlineCall>();
    EXPECT_TRUE(admit(*member_, context, root).ok());
    return call(*member_, &Member::node, get, context).response.node().lease();
  };
  const auto update = [](auto& r) { r.set_prev_exist(true); };
  EXPECT_EQ(write(update), "etcdserver: permission denied");
  // A key of the same name hides the directory, which a new one would replace.
  PutRequest put;
  put.set_key("/prod");
  caller_->must(&Member::put, put);
  EXPECT_EQ(write([](auto& r) { r.set_dir(true); }), "etcdserver: permission denied");
  EXPECT_EQ(write([](auto& r) { r.set_value("v"); }), "");
  DeleteRangeRequest deletion;
  deletion.set_key("/prod");
  caller_->must(&Member::delete_range, deletion);

  EXPECT_EQ(lease_now(), lease);
  caller_->add_role("all below", "/prod/", "/prod0");
  caller_->give_role("alice", "all below");
  EXPECT_EQ(write(update), "");
  EXPECT_EQ(lease_now(), 0);
}

TEST_P(LoneAuth, A_lock_is_taken_and_given_up_with_its_callers_rights) {
  Locks locks(*member_);
  v3lockpb::LockRequest request;
  request.set_name("z");
  const auto lock = [&](const std::string& token, const std::string& name) {
    const auto context = std::make_shared<InlineCall>();
    EXPECT_TRUE(admit(*member_, context, token).ok());
    request.set_name(name);
    auto promise = std::make_shared<std::promise<Status>>();
    auto answer = promise->get_future();
    locks.lock(context, std::make_unique<v3lockpb::LockRequest>(request),
               [promise](Status status, v3lockpb::LockResponse&&) { promise->set_value(std::move(status)); });
    return std::pair(context, std::move(answer));
  };
  EXPECT_EQ(lock(alice_, "z").second.get().text(), "etcdserver: permission denied");
  EXPECT_TRUE(lock(alice_, "a-lock").second.get().ok());
  // The second waits, gives up, and leaves no key behind: it also withdraws as alice.
  auto [context, waits] = lock(alice_, "a-lock");
  RangeRequest keys;
  keys.set_key("a-lock/");
  keys.set_range_end("a-lock0");
  ASSERT_TRUE(eventually([&] { return caller_->must(&Member::range, keys).kvs_size() == 2; }));
  context->cancel();
  EXPECT_EQ(waits.get().code(), Code::kCanceled);
  EXPECT_TRUE(eventually([&] { return caller_->must(&Member::range, keys).kvs_size() == 1; }));
}

TEST_P(LoneAuth, Users_are_there_after_a_restart_and_tokens_are_not) {
  member_->stop(0);
  member_.reset();
  member_ = start_and_wait();
  EXPECT_EQ(put_with(*member_, alice_, "a").status.text(), "etcdserver: invalid auth token");
  AuthCaller again(*member_);
  const std::string fresh = again.log_in("alice").response.token();
  EXPECT_TRUE(put_with(*member_, fresh, "a").status.ok());
  EXPECT_EQ(put_with(*member_, fresh, "b").status.text(), "etcdserver: permission denied");
}

TEST_P(LoneAuth, History_is_compacted_by_the_member_itself_whoever_may) {
  put_with(*member_, alice_, "a");
  CompactionRequest request;
  request.set_revision(2);
  const auto context = std::make_shared<InlineCall>();
  ASSERT_TRUE(admit(*member_, context, alice_).ok());
  EXPECT_EQ(call(*member_, &Member::compact, request, context).status.text(), "etcdserver: permission denied");
  EXPECT_TRUE(call(*member_, &Member::compact, request, OwnCall::of_member()).status.ok());
}

class ThreeAuth : public ThreeMembers {
 protected:
  ThreeAuth() : ThreeMembers([](MemberOptions& options) { options.bcrypt_cost = 4; }) {}
};

TEST_F(ThreeAuth, A_token_of_one_member_is_known_to_the_others_at_once) {
  AuthCaller(*members_[0]).enable();
  for (int round = 0; round < 10; ++round) {
    const size_t at = static_cast<size_t>(round) % 3;
    // A member may not have the latest permissions yet. Then it answers that there is no such user, and never
    // allows everything.
    ASSERT_TRUE(eventually([&] { return members_[at]->gate().closed(); }));
    const auto logged_in = AuthCaller(*members_[at]).log_in("alice");
    ASSERT_TRUE(logged_in.status.ok()) << logged_in.status.to_string();
    for (const auto& member : members_) {
      ASSERT_TRUE(eventually([&] { return member->gate().closed(); }));
      const auto answer = put_with(*member, logged_in.response.token(), "a");
      EXPECT_TRUE(answer.status.ok()) << answer.status.to_string();
    }
  }
}

// The leader answers before its followers have applied the change.
TEST_F(ThreeAuth, A_follower_denies_no_write_by_stale_rights) {
  AuthCaller(*members_[0]).enable();
  const std::string alice = AuthCaller(*members_[0]).log_in("alice").response.token();
  const size_t leader = leader_place();
  Member& follower = *members_[(leader + 1) % 3];
  ASSERT_TRUE(eventually([&] { return put_with(follower, alice, "a").status.ok(); }));
  for (int round = 0; round < 20; ++round) {
    AuthCaller(*members_[leader]).revoke();
    EXPECT_EQ(put_with(follower, alice, "a").status, store::permission_denied_error());
    AuthCaller(*members_[leader]).give_role("alice", "writer");
    EXPECT_EQ(put_with(follower, alice, "a").status, Status());
  }
}

TEST_F(ThreeAuth, All_members_decide_the_same) {
  AuthCaller(*members_[0]).enable();
  const std::string alice = AuthCaller(*members_[0]).log_in("alice").response.token();
  const size_t leader = leader_place();
  const size_t follower = (leader + 1) % 3;
  for (int i = 0; i < 30; ++i) {
    (void)put_with(*members_[follower], alice, "a" + std::to_string(i));
    if (i == 10) AuthCaller(*members_[leader]).revoke();
    if (i == 20) AuthCaller(*members_[leader]).give_role("alice", "writer");
  }
  std::vector<HashKVResponse> hashes;
  const int64_t revision = AuthCaller(*members_[leader])
                               .must(&Member::range,
                                     [] {
                                       RangeRequest r;
                                       r.set_key("a");
                                       return r;
                                     }())
                               .header()
                               .revision();
  for (const auto& member : members_) {
    HashKVRequest request;
    request.set_revision(revision);
    ASSERT_TRUE(eventually([&] {
      const auto hashed = call(*member, &Member::hash_kv, request, OwnCall::of_member());
      if (!hashed.status.ok()) return false;
      hashes.push_back(hashed.response);
      return true;
    }));
  }
  ASSERT_EQ(hashes.size(), 3u);
  EXPECT_EQ(hashes[0].hash(), hashes[1].hash());
  EXPECT_EQ(hashes[0].hash(), hashes[2].hash());
}

class NewMember : public ThreeMembers {};

TEST_F(NewMember, Its_watches_and_reads_wait_for_a_leader_and_end_when_it_stops) {
  ASSERT_TRUE(put(*members_[0], "a", "v").status.ok());
  members_.clear();
  const std::string mark = options_[0].data_dir + "/NEW";
  std::ofstream(mark) << "as if it had stopped before it caught up";

  auto member = start(options_[0]);
  EXPECT_FALSE(member->trusts_own_state());
  std::promise<Status> ended;
  auto watch = OwnWatch::start(*member, std::make_shared<InlineCall>(), WatchCreateRequest(),
                               [&](const Status& status, const WatchResponse*) { ended.set_value(status); });
  member->stop(0);
  auto end = ended.get_future();
  ASSERT_EQ(end.wait_for(std::chrono::seconds(60)), std::future_status::ready);
  EXPECT_EQ(end.get().code(), Code::kUnavailable);
  watch.reset();
  member.reset();

  member = start(options_[0]);
  { const Watching given_up(*member, std::make_shared<InlineCall>()); }
  const Watching waiting(*member, std::make_shared<InlineCall>());
  members_.push_back(start(options_[1]));
  RangeRequest request;
  request.set_key("a");
  request.set_serializable(true);
  EXPECT_EQ(call(*member, &Member::range, request).response.count(), 1);
  EXPECT_TRUE(eventually([&] { return waiting.events() == 1; }));
  EXPECT_TRUE(eventually([&] { return member->trusts_own_state() && !std::filesystem::exists(mark); }));
}

// No client sends these, and no user may: they are the member's own commands.
TEST(OwnCommands, A_members_own_alarms_are_raised_with_users_on) {
  const TempDirectory directory;
  MemberOptions options = quick_options(directory.path(), "m1", "http://127.0.0.1:" + std::to_string(free_port()));
  auto member = start(options);
  ASSERT_TRUE(eventually([&] { return member->leader() != 0; }, 30));
  AuthCaller(*member).enable();
  member.reset();
  options.min_free_bytes = INT64_MAX / 8;  // a reserve that no disk has
  member = start(options);
  ASSERT_TRUE(eventually([&] { return !member->alarms().empty(); }, 30)) << "the disk's alarm";
  member.reset();
  options.min_free_bytes = 1;
  member = start(options);
  EXPECT_TRUE(eventually([&] { return member->leader() != 0 && member->alarms().empty(); }, 30)) << "and its end";
}

}  // namespace
}  // namespace kv::server
