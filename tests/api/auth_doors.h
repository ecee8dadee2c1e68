// A member with users and roles behind all of its front ends, and callers of every kind.
//
//   root    may do everything
//   alice   may read and write [a, b)
//   bob     is a user without permissions
#pragma once

#include <google/protobuf/message.h>
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/call_table.h"
#include "api/net/server.h"
#include "server/members_fixture.h"
#include "server/recipes/elections.h"
#include "server/recipes/locks.h"

namespace grpc {
class Channel;
}

namespace kv::test {

// The answer, whichever front end it came from.
struct Heard {
  bool answered = false;  // a message arrived, or the call ended without an error
  std::string text;       // of the error, and the bytes of the first message
  std::string bytes;      // of that message
  int code = 0;           // gRPC's, or HTTP's

  bool has(std::string_view part) const { return text.find(part) != std::string::npos; }
  bool names_nobody() const { return has("etcdserver: user name is empty"); }
  bool has_invalid_token() const { return has("etcdserver: invalid auth token"); }
  bool is_denied() const { return has("etcdserver: permission denied"); }
  bool is_admitted() const { return !names_nobody() && !has_invalid_token() && !is_denied(); }
};

// The front ends that serve the rows of the call table.
enum class FrontEnd : uint8_t { kGrpc, kJson, kWebSocket };
inline constexpr FrontEnd kFrontEnds[] = {FrontEnd::kGrpc, FrontEnd::kJson, FrontEnd::kWebSocket};
const char* name_of(FrontEnd front_end);
bool serves(FrontEnd front_end, std::string_view call);

struct Caller {
  std::string name;
  std::optional<std::string> token;
  bool is_user = false;  // the token is valid
  // Of alice's keys.
  bool reads = false;
  bool writes = false;
};

class AuthDoors : public testing::Test {
 protected:
  // `adjust` changes the member's options.
  explicit AuthDoors(const std::function<void(server::MemberOptions&)>& adjust = {});
  ~AuthDoors() override;

  // ---- preparations, which need no permissions ----
  template <typename Request, typename Response>
  Response must(void (server::Member::*method)(CallPtr, std::unique_ptr<Request>, Done<Response>),
                const Request& request) {
    auto answer = server::call(*member_, method, request, OwnCall::of_member());
    EXPECT_TRUE(answer.status.ok()) << answer.status.to_string();
    return std::move(answer.response);
  }
  void add_user(const std::string& name, const std::string& password);
  void add_role(const std::string& name);
  void grant(const std::string& role, authpb::Permission::Type type, const std::string& key,
             const std::string& range_end);
  void give_role(const std::string& user, const std::string& role);
  void put(const std::string& key, const std::string& value, int64_t lease = 0);
  // A new lease with this key on it.
  int64_t lease_with(const std::string& key);
  // By a direct call to the member, not through a front end.
  std::string token_of(const std::string& user, const std::string& password);
  // Returns alice, and each kind of caller that lacks some or all of her rights. Her keys now include [/a, /b), which
  // /v2 can name. Her neighbour has [/N, /a) and [b, c).
  std::vector<Caller> add_callers();
  // For the constructor: tokens live for a moment.
  static void shorten_tokens(server::MemberOptions& options);
  // Returns such a token when it has expired.
  static std::string expire(const std::string& token);

  // ---- through the front ends ----
  // `call` is the path of a row. The bytes of the answer are protobuf's for each front end.
  Heard by(FrontEnd front_end, const std::string& call, const google::protobuf::Message& request,
           const std::optional<std::string>& token);
  // Sends one message and returns the first answer. `token`: none when nullopt.
  Heard by_grpc(const std::string& path, const google::protobuf::Message& request,
                const std::optional<std::string>& token, const std::string& token_key = "token");
  Heard by_json(const std::string& path, const std::string& body, const std::optional<std::string>& token,
                const std::string& more_headers = "");
  // Of a stream it returns the first message, and of a wait of /v2 only the status.
  Heard by_http(const std::string& method, const std::string& target, const std::optional<std::string>& token,
                const std::string& body = "", const std::string& more_headers = "");
  Heard by_websocket(const std::string& path, const std::string& body, const std::optional<std::string>& token);
  static std::string json_of(const google::protobuf::Message& request);

  server::TempDirectory directory_;
  server::MemberOptions options_;
  std::unique_ptr<server::Member> member_;
  std::unique_ptr<server::Locks> locks_;
  std::unique_ptr<server::Elections> elections_;
  std::unique_ptr<api::CallTable> table_;
  std::shared_ptr<void> request_counts_;
  std::vector<api::Route> routes_;  // all that kvd serves
  std::unique_ptr<api::Server> door_;
  std::shared_ptr<grpc::Channel> channel_;  // all callers share it, so a connection must not keep an identity
  std::string alice_, bob_, root_;          // their tokens
};

}  // namespace kv::test
