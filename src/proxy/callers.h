// What the proxy tells the cluster about a caller: its metadata and its token.
//
// Members take no password in gRPC, so the proxy logs in for a caller with HTTP Basic. It remembers the token briefly,
// and only for that caller's connection and address, which differ behind a load balancer. Otherwise a guesser could
// try passwords past the members' limit on logins.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <unordered_map>

#include "proxy/upstream/upstream.h"
#include "server/call/call.h"

namespace kv::proxy {

// Where the call comes from. All clients of Unix sockets have one origin.
Origin origin_of(const CallContext& call);

// Whether a member's successful answer to this call shows that its caller has logged in. `metadata` is what the member
// gets. While authentication is off, any token passes.
bool answer_proves_login(std::string_view path, const client::Metadata& metadata);

// Any thread.
class Callers {
 public:
  using Then = std::function<void(Result<client::Metadata>)>;
  // Calls `then` once, on any thread, with the metadata for the member. This object must outlive the upstream.
  void introduce(Upstream& upstream, const CallContext& call, std::stop_token stop, Then then);
  // Whether a member has accepted the caller's password lately, and its connection has sent no other one since.
  bool knows_password(const CallContext& call) { return token_for(call).has_value(); }
  // Forgets the caller's login if this answer may mean that its token has ended.
  void answered(uint64_t connection, const Status& status);

 private:
  struct Login {
    std::string host;
    std::string basic;
    std::string token;  // empty: the cluster has authentication off
  };

  std::optional<std::string> token_for(const CallContext& call);
  void remember(Upstream& upstream, uint64_t connection, Login login);
  void forget(uint64_t connection);

  std::mutex mutex_;                            // guards the next
  std::unordered_map<uint64_t, Login> logins_;  // by the caller's connection
};

}  // namespace kv::proxy
