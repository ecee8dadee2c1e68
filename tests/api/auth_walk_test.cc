// Every call of the call table through every front end, and every other route of HTTP, as every kind of caller. Only
// the calls listed here are served, and only for the callers listed with them. The lists belong to this test: they are
// compared with what the front ends do, not with what the call table says.
#include <functional>
#include <map>
#include <set>

#include "auth_doors.h"
#include "grpc/health/v1/health.pb.h"
#include "kvdpb/rpc.pb.h"
#include "v3electionpb/v3election.pb.h"
#include "v3lockpb/v3lock.pb.h"

namespace kv::test {
namespace {

using namespace etcdserverpb;
using google::protobuf::Message;

// The callers that are admitted. The others get an error: a caller without a token "user name is empty", one with a
// made-up token "invalid auth token", a user "permission denied".
enum class Open : uint8_t {
  kToAll,    // also without a token
  kToUsers,  // alice, bob, root
  kToAlice,  // alice and root: her keys, or herself
  kToRoot,
};

// What a call that alice may make does with keys, and so which half of her permissions would be enough for it.
enum class Needs : uint8_t { kAll, kRead, kWrite };

struct Listed {
  Open open;
  Needs needs = Needs::kAll;
  // A request that does no harm when it is admitted. Built again for each caller: some use up what they name.
  std::function<std::unique_ptr<Message>(const std::string& caller)> request;
};

const std::string kDisable = "/etcdserverpb.Auth/AuthDisable";

// The same for plain HTTP. A route that ends with "..." stands for all that begin with it.
struct ListedRoute {
  std::string_view route;
  Open open;
  Needs needs = Needs::kAll;
  std::string_view target = {};  // the route's own path if empty
  std::string_view body = {};
};

constexpr std::string_view kNoMember = R"({"peerURLs":["http://127.0.0.1:1"]})";
constexpr ListedRoute kRoutes[] = {
    {"GET /health", Open::kToAll},
    {"GET /livez...", Open::kToAll},
    {"GET /readyz...", Open::kToAll},
    {"GET /version", Open::kToAll},
    {"GET /metrics", Open::kToAll},
    {"GET /debug/vars", Open::kToAll},
    {"GET /", Open::kToAll},
    {"GET /ui...", Open::kToAll},
    {"ANY /v2/auth/*", Open::kToAll},   // always 404
    {"ANY /v2/keys...", Open::kToAll},  // always 405
    {"GET /v2/keys/*", Open::kToAlice, Needs::kRead, "/v2/keys/a/key"},
    {"PUT /v2/keys/*", Open::kToAlice, Needs::kAll, "/v2/keys/a/key?value=v"},
    {"POST /v2/keys/*", Open::kToAlice, Needs::kWrite, "/v2/keys/a/queue?value=v"},
    {"DELETE /v2/keys/*", Open::kToAlice, Needs::kAll, "/v2/keys/a/gone"},
    {"GET /v2/keys", Open::kToRoot},
    {"PUT /v2/keys", Open::kToRoot},
    {"POST /v2/keys", Open::kToRoot},
    {"DELETE /v2/keys", Open::kToRoot},
    {"GET /v2/stats/...", Open::kToUsers},
    {"GET /v2/machines", Open::kToUsers},
    {"GET /v2/members...", Open::kToUsers},
    {"POST /v2/members", Open::kToRoot, Needs::kAll, {}, kNoMember},
    {"PUT /v2/members/*", Open::kToRoot, Needs::kAll, "/v2/members/1", kNoMember},
    {"DELETE /v2/members/*", Open::kToRoot, Needs::kAll, "/v2/members/1"},
};

template <typename Request>
std::function<std::unique_ptr<Message>(const std::string&)> make(
    std::function<void(Request&, const std::string& caller)> fill = {}) {
  return [fill](const std::string& caller) {
    auto request = std::make_unique<Request>();
    if (fill) fill(*request, caller);
    return request;
  };
}

class AuthWalk : public AuthDoors {
 protected:
  explicit AuthWalk(const std::function<void(server::MemberOptions&)>& adjust = {}) : AuthDoors(adjust) {
    put("a", "1");
    put("a-elect/1", "leads");
    lease_ = lease_with("a-leased");

    callers_ = add_callers();
    callers_.push_back({.name = "a token from the future", .token = "abcdefghijklmnop.999999999"});
    const auto add = [this](const std::string& path, Open open, auto request, Needs needs = Needs::kAll) {
      list_[path] = {open, needs, request};
    };
    const std::string kv = "/etcdserverpb.KV/", lease = "/etcdserverpb.Lease/", auth = "/etcdserverpb.Auth/",
                      cluster = "/etcdserverpb.Cluster/", maintenance = "/etcdserverpb.Maintenance/";
    add(kv + "Range", Open::kToAlice, make<RangeRequest>([](auto& r, auto&) { r.set_key("a"); }), Needs::kRead);
    add(kv + "RangeStream", Open::kToAlice, make<RangeRequest>([](auto& r, auto&) { r.set_key("a"); }), Needs::kRead);
    add(kv + "Put", Open::kToAlice, make<PutRequest>([](auto& r, auto&) { r.set_key("a"); }), Needs::kWrite);
    add(kv + "DeleteRange", Open::kToAlice, make<DeleteRangeRequest>([](auto& r, auto&) { r.set_key("a-gone"); }),
        Needs::kWrite);
    add(kv + "Txn", Open::kToAlice,
        make<TxnRequest>([](auto& r, auto&) { r.add_success()->mutable_request_put()->set_key("a"); }), Needs::kWrite);
    add(kv + "Compact", Open::kToRoot, make<CompactionRequest>([](auto& r, auto&) { r.set_revision(1LL << 50); }));

    add("/kvdpb.History/Changes", Open::kToAlice, make<kvdpb::ChangesRequest>([](auto& r, auto&) { r.set_key("a"); }),
        Needs::kRead);
    add("/kvdpb.Activity/Monitor", Open::kToRoot, make<kvdpb::MonitorRequest>());
    add("/kvdpb.Activity/SlowCalls", Open::kToRoot, make<kvdpb::SlowCallsRequest>());
    add("/kvdpb.Activity/Watchers", Open::kToRoot, make<kvdpb::WatchersRequest>());

    add("/etcdserverpb.Watch/Watch", Open::kToAlice,
        make<WatchRequest>([](auto& r, auto&) { r.mutable_create_request()->set_key("a"); }), Needs::kRead);

    add(lease + "LeaseGrant", Open::kToUsers, make<LeaseGrantRequest>([](auto& r, auto&) { r.set_ttl(60); }));
    add(lease + "LeaseRevoke", Open::kToAlice,
        make<LeaseRevokeRequest>([this](auto& r, auto&) { r.set_id(lease_with("a-to-revoke")); }), Needs::kWrite);
    add(lease + "LeaseKeepAlive", Open::kToAlice,
        make<LeaseKeepAliveRequest>([this](auto& r, auto&) { r.set_id(lease_); }), Needs::kWrite);
    add(lease + "LeaseTimeToLive", Open::kToAlice, make<LeaseTimeToLiveRequest>([this](auto& r, auto&) {
          r.set_id(lease_);
          r.set_keys(true);
        }),
        Needs::kRead);
    add(lease + "LeaseLeases", Open::kToAlice, make<LeaseLeasesRequest>(), Needs::kRead);

    add(cluster + "MemberList", Open::kToUsers, make<MemberListRequest>());
    add(cluster + "MemberAdd", Open::kToRoot, make<MemberAddRequest>([](auto& r, auto&) { r.add_peerurls("no url"); }));
    add(cluster + "MemberRemove", Open::kToRoot, make<MemberRemoveRequest>([](auto& r, auto&) { r.set_id(1); }));
    add(cluster + "MemberUpdate", Open::kToRoot, make<MemberUpdateRequest>([](auto& r, auto&) {
          r.set_id(1);
          r.add_peerurls("no url");
        }));
    add(cluster + "MemberPromote", Open::kToRoot, make<MemberPromoteRequest>([](auto& r, auto&) { r.set_id(1); }));

    add(maintenance + "Alarm", Open::kToRoot, make<AlarmRequest>([](auto& r, auto&) {
          r.set_action(AlarmRequest::DEACTIVATE);
          r.set_alarm(NOSPACE);
        }));
    add(maintenance + "Status", Open::kToUsers, make<StatusRequest>());
    add(maintenance + "Hash", Open::kToRoot, make<HashRequest>());
    add(maintenance + "HashKV", Open::kToRoot, make<HashKVRequest>());
    add(maintenance + "MoveLeader", Open::kToRoot, make<MoveLeaderRequest>([](auto& r, auto&) { r.set_targetid(1); }));
    add(maintenance + "Defragment", Open::kToRoot, make<DefragmentRequest>());
    add(maintenance + "Snapshot", Open::kToRoot, make<SnapshotRequest>());
    add(maintenance + "Downgrade", Open::kToRoot, make<DowngradeRequest>([](auto& r, auto&) { r.set_version("x"); }));

    add(auth + "AuthStatus", Open::kToAll, make<AuthStatusRequest>());
    add(auth + "Authenticate", Open::kToAll, make<AuthenticateRequest>([](auto& r, auto&) {
          r.set_name("alice");
          r.set_password("secret of alice");
        }));
    add(auth + "AuthEnable", Open::kToRoot, make<AuthEnableRequest>());
    add(auth + "AuthDisable", Open::kToRoot, make<AuthDisableRequest>());  // root does it last, see below
    add(auth + "UserAdd", Open::kToRoot, make<AuthUserAddRequest>([](auto& r, const std::string& caller) {
          r.set_name("made by " + caller);
          r.mutable_options()->set_no_password(true);
        }));
    add(auth + "UserGet", Open::kToAlice, make<AuthUserGetRequest>([](auto& r, auto&) { r.set_name("alice"); }));
    add(auth + "UserList", Open::kToRoot, make<AuthUserListRequest>());
    add(auth + "UserDelete", Open::kToRoot, make<AuthUserDeleteRequest>([](auto& r, auto&) { r.set_name("zoe"); }));
    add(auth + "UserChangePassword", Open::kToRoot, make<AuthUserChangePasswordRequest>([](auto& r, auto&) {
          r.set_name("zoe");
          r.set_password("another");
        }));
    add(auth + "UserGrantRole", Open::kToRoot, make<AuthUserGrantRoleRequest>([](auto& r, auto&) {
          r.set_user("zoe");
          r.set_role("root");
        }));
    add(auth + "UserRevokeRole", Open::kToRoot, make<AuthUserRevokeRoleRequest>([](auto& r, auto&) {
          r.set_name("zoe");
          r.set_role("writer");
        }));
    add(auth + "RoleAdd", Open::kToRoot,
        make<AuthRoleAddRequest>([](auto& r, const std::string& caller) { r.set_name("made by " + caller); }));
    add(auth + "RoleGet", Open::kToAlice, make<AuthRoleGetRequest>([](auto& r, auto&) { r.set_role("writer"); }));
    add(auth + "RoleList", Open::kToRoot, make<AuthRoleListRequest>());
    add(auth + "RoleDelete", Open::kToRoot, make<AuthRoleDeleteRequest>([](auto& r, auto&) { r.set_role("none"); }));
    add(auth + "RoleGrantPermission", Open::kToRoot, make<AuthRoleGrantPermissionRequest>([](auto& r, auto&) {
          r.set_name("none");
          r.mutable_perm()->set_key("z");
        }));
    add(auth + "RoleRevokePermission", Open::kToRoot, make<AuthRoleRevokePermissionRequest>([](auto& r, auto&) {
          r.set_role("none");
          r.set_key("z");
        }));

    add("/v3lockpb.Lock/Lock", Open::kToAlice,
        make<v3lockpb::LockRequest>([](auto& r, const std::string& caller) { r.set_name("a-lock-" + caller); }));
    add("/v3lockpb.Lock/Unlock", Open::kToAlice,
        make<v3lockpb::UnlockRequest>([](auto& r, auto&) { r.set_key("a-lock-of-nobody"); }), Needs::kWrite);
    const std::string election = "/v3electionpb.Election/";
    add(election + "Campaign", Open::kToAlice,
        make<v3electionpb::CampaignRequest>(
            [](auto& r, const std::string& caller) { r.set_name("a-campaign-" + caller); }));
    const auto leader = [](auto& r, auto&) {
      r.mutable_leader()->set_name("a-nobody");
      r.mutable_leader()->set_key("a-nobody/1");
      r.mutable_leader()->set_rev(1);
    };
    add(election + "Proclaim", Open::kToAlice, make<v3electionpb::ProclaimRequest>(leader));
    add(election + "Resign", Open::kToAlice, make<v3electionpb::ResignRequest>(leader));
    add(election + "Leader", Open::kToAlice,
        make<v3electionpb::LeaderRequest>([](auto& r, auto&) { r.set_name("a-elect"); }), Needs::kRead);
    add(election + "Observe", Open::kToAlice,
        make<v3electionpb::LeaderRequest>([](auto& r, auto&) { r.set_name("a-elect"); }), Needs::kRead);

    add("/grpc.health.v1.Health/Check", Open::kToAll, make<grpc::health::v1::HealthCheckRequest>());
    add("/grpc.health.v1.Health/Watch", Open::kToAll, make<grpc::health::v1::HealthCheckRequest>());
    // Any request with some content: reflection has its own request types.
    for (const char* version : {"v1", "v1alpha"}) {
      add(std::string("/grpc.reflection.") + version + ".ServerReflection/ServerReflectionInfo", Open::kToAll,
          [this, version](const std::string&) {
            const auto* row =
                table_->find(std::string("/grpc.reflection.") + version + ".ServerReflection/ServerReflectionInfo");
            std::unique_ptr<Message> request(row->request_prototype->New());
            const auto* field = request->GetDescriptor()->FindFieldByName("list_services");
            request->GetReflection()->SetString(request.get(), field, "*");
            return request;
          });
    }
  }

  static bool is_open_to(const Caller& caller, Open open, Needs needs) {
    if (open != Open::kToAlice) return open == Open::kToAll || (open == Open::kToUsers && caller.is_user);
    return (caller.reads || needs == Needs::kWrite) && (caller.writes || needs == Needs::kRead);
  }

  static void expect_refusal(const Caller& caller, const Heard& heard) {
    const bool is_right = caller.is_user ? heard.is_denied()
                          : caller.token ? heard.has_invalid_token()
                                         : heard.names_nobody();
    EXPECT_TRUE(is_right) << caller.name << ": " << heard.text;
  }

  void walk(FrontEnd front_end, const std::vector<Caller>& callers, bool root_too) {
    size_t walked = 0;
    for (const auto& row : table_->rows()) {
      if (!serves(front_end, row->path)) continue;
      ++walked;
      SCOPED_TRACE(row->path + " by " + name_of(front_end));
      ASSERT_TRUE(list_.contains(row->path));
      const Listed& listed = list_[row->path];
      const auto ask = [&](const Caller& caller) {
        return by(front_end, row->path, *listed.request(caller.name), caller.token);
      };
      for (const Caller& caller : callers) {
        const Heard heard = ask(caller);
        if (is_open_to(caller, listed.open, listed.needs)) {
          EXPECT_TRUE(heard.is_admitted()) << caller.name << ": " << heard.text;
        } else {
          expect_refusal(caller, heard);
        }
      }
      if (!root_too || row->path == kDisable) continue;
      const Heard root = ask({.name = "root", .token = root_});
      EXPECT_TRUE(root.is_admitted()) << root.text;
    }
    EXPECT_GT(walked, 40u);
  }

  // Root ends the walk by turning authentication off.
  void walk_as_all(FrontEnd front_end) {
    walk(front_end, callers_, true);
    const Heard off = by(front_end, kDisable, AuthDisableRequest(), root_);
    EXPECT_TRUE(off.answered) << off.text;
    const std::string put = "/etcdserverpb.KV/Put";
    EXPECT_TRUE(by(front_end, put, *list_[put].request(""), std::nullopt).answered);
  }

  void walk_routes(const std::vector<Caller>& callers) {
    for (const api::Route& route : routes_) {
      const std::string name = (route.method.empty() ? "ANY" : route.method) + " " + route.path;
      if (route.path == "/v3/*" || route.path == "/v3beta/*") continue;  // the rows of the call table
      const auto listed = std::ranges::find_if(kRoutes, [&name](const ListedRoute& one) {
        return one.route.ends_with("...") ? name.starts_with(one.route.substr(0, one.route.size() - 3))
                                          : name == one.route;
      });
      ASSERT_NE(listed, std::end(kRoutes)) << name << " is served, and this test does not say to whom";
      const std::string target = listed->target.empty() ? route.path : std::string(listed->target);
      for (const Caller& caller : callers) {
        const Heard heard = by_http(route.method.empty() ? "PATCH" : route.method, target, caller.token,
                                    std::string(listed->body), "Content-Type: application/json\r\n");
        EXPECT_EQ(heard.code != 401 && heard.code != 403, is_open_to(caller, listed->open, listed->needs))
            << name << " by " << caller.name << ": " << heard.code << " " << heard.text.substr(0, 200);
      }
    }
  }

  int64_t lease_ = 0;
  std::vector<Caller> callers_;
  std::map<std::string, Listed> list_;
};

TEST_F(AuthWalk, Every_call_is_listed_and_every_listed_call_is_served) {
  std::set<std::string> served, listed;
  for (const auto& row : table_->rows()) served.insert(row->path);
  for (const auto& [path, entry] : list_) listed.insert(path);
  EXPECT_EQ(served, listed);
}

TEST_F(AuthWalk, Every_call_by_gRPC) { walk_as_all(FrontEnd::kGrpc); }

TEST_F(AuthWalk, Every_call_by_the_JSON_gateway) { walk_as_all(FrontEnd::kJson); }

TEST_F(AuthWalk, Every_call_by_a_WebSocket) { walk_as_all(FrontEnd::kWebSocket); }

TEST_F(AuthWalk, Every_other_route_of_HTTP) { walk_routes(callers_); }

class AuthWalkWithShortTokens : public AuthWalk {
 protected:
  AuthWalkWithShortTokens() : AuthWalk(shorten_tokens) {}
};

TEST_F(AuthWalkWithShortTokens, An_expired_token_is_refused_everywhere) {
  const std::vector<Caller> expired = {{.name = "root with an expired token", .token = expire(root_)}};
  for (const FrontEnd front_end : kFrontEnds) walk(front_end, expired, false);
  walk_routes(expired);
}

TEST_F(AuthWalk, Alarms_may_be_listed_by_every_user) {
  const std::string alarm = "/etcdserverpb.Maintenance/Alarm";
  EXPECT_TRUE(by_grpc(alarm, AlarmRequest(), std::nullopt).names_nobody());
  EXPECT_TRUE(by_grpc(alarm, AlarmRequest(), bob_).answered);
  EXPECT_TRUE(by_json("/v3/maintenance/alarm", "{}", std::nullopt).names_nobody());
  EXPECT_TRUE(by_json("/v3/maintenance/alarm", "{}", bob_).answered);
}

TEST_F(AuthWalk, A_token_comes_as_token_or_as_authorization_with_or_without_Bearer) {
  const auto status = [&](const std::string& key, const std::string& token) {
    return by_grpc("/etcdserverpb.Maintenance/Status", StatusRequest(), token, key).answered;
  };
  EXPECT_TRUE(status("token", alice_));
  EXPECT_TRUE(status("authorization", alice_));
  EXPECT_TRUE(status("authorization", "Bearer " + alice_));
  EXPECT_TRUE(by_json("/v3/maintenance/status", "{}", "Bearer " + alice_).answered);
  EXPECT_FALSE(status("authorization", "Basic " + alice_));
}

}  // namespace
}  // namespace kv::test
