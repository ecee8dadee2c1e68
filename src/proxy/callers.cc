#include "proxy/callers.h"

#include <absl/strings/ascii.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <optional>
#include <string_view>
#include <utility>

#include "accept/ip_address.h"
#include "accept/trusted_proxies.h"
#include "base/utf8.h"
#include "client/connection/calls.h"
#include "etcdserverpb/rpc.pb.h"
#include "server/call/author.h"

namespace kv::proxy {
namespace {

// So the headers fit in one frame. A member closes a connection for huge headers, and for too many further frames.
constexpr size_t kMetadataBytesMax = 8 << 10;
constexpr size_t kLoginsMax = 1000;
constexpr std::chrono::seconds kLoginKept{10};

// Only what a member reads. Some other names make it close the connection.
// Credentials come from the CallContext: a member must see the same user as the cache and the shared watches.
bool is_passed_on(const std::string& key, const std::string& value) {
  constexpr auto kKnown = std::to_array<std::string_view>(
      {"hasleader", "client-api-version", "ask-member", "kvd-backup-format", "traceparent", "tracestate"});
  return std::ranges::count(kKnown, key) > 0 && client::can_be_sent(key, value);
}

// A member that trusts this proxy applies its limits to this address.
client::Metadata address_of(const CallContext& call) {
  return {{std::string(TrustedProxies::kHeader), server::host_of(call.peer)}};
}

Result<client::Metadata> metadata_of(const CallContext& call) {
  constexpr size_t kFieldBytes = 32;  // as HTTP/2 counts
  client::Metadata metadata = address_of(call);
  size_t bytes = call.token.size() + call.basic.size();
  for (const auto& [key, value] : call.metadata) {
    if (!is_passed_on(key, value)) continue;
    bytes += kFieldBytes + key.size() + value.size();
    metadata.emplace_back(key, value);
  }
  // As this process has parsed it. A member closes a connection on which it refuses many heads.
  if (call.at_revision != 0) metadata.emplace_back("at-revision", std::to_string(call.at_revision));
  if (bytes > kMetadataBytesMax) return Status(Code::kResourceExhausted, "grpc-proxy: metadata larger than 8 KiB");
  return metadata;
}

client::Metadata with_token(client::Metadata metadata, std::string token) {
  absl::StripAsciiWhitespace(&token);  // HTTP/2 allows none around a value
  if (!token.empty() && client::can_be_sent("token", token)) metadata.emplace_back("token", token);
  return metadata;
}

}  // namespace

Origin origin_of(const CallContext& call) { return IpAddress::of_name(call.peer).value_or(IpAddress()).origin(); }

bool answer_proves_login(std::string_view path, const client::Metadata& metadata) {
  if (path == "/etcdserverpb.Auth/Authenticate") return true;
  // Not Watch: its refusals are answers too.
  const bool needs_login = path.starts_with("/etcdserverpb.KV/") || path.starts_with("/etcdserverpb.Lease/");
  return needs_login && std::ranges::any_of(metadata, [](const auto& field) { return field.first == "token"; });
}

void Callers::introduce(Upstream& upstream, const CallContext& call, std::stop_token stop, Then then) {
  auto metadata = metadata_of(call);
  if (!metadata.ok()) return then(metadata.status());
  if (!call.token.empty() || call.basic.empty()) return then(with_token(*std::move(metadata), call.token));
  if (const auto known = token_for(call)) return then(with_token(*std::move(metadata), *known));

  if (!is_utf8(call.basic)) return then(Status(Code::kUnauthenticated, "grpc-proxy: user and password must be UTF-8"));
  etcdserverpb::AuthenticateRequest request;
  const size_t colon = call.basic.find(':');
  request.set_name(call.basic.substr(0, colon));
  request.set_password(call.basic.substr(colon + 1));
  upstream.call(
      {.path = "/etcdserverpb.Auth/Authenticate",
       .bytes = request.SerializeAsString(),
       .metadata = address_of(call),
       .caller = origin_of(call),
       .timeout = std::chrono::seconds(30),
       .stop = std::move(stop)},
      [this, &upstream, connection = call.connection, host = server::host_of(call.peer), basic = call.basic,
       metadata = *std::move(metadata), then = std::move(then)](const Status& status, const std::string& bytes) {
        if (status.code() == Code::kInvalidArgument)  // a wrong password
          return then(Status(Code::kUnauthenticated, status.text()));
        const bool auth_is_off = status.text() == "etcdserver: authentication is not enabled";
        if (!status.ok() && !auth_is_off) return then(status);
        etcdserverpb::AuthenticateResponse response;
        (void)response.ParseFromString(bytes);
        remember(upstream, connection, {host, basic, response.token()});
        then(with_token(metadata, response.token()));
      });
}

std::optional<std::string> Callers::token_for(const CallContext& call) {
  const std::string host = server::host_of(call.peer);
  const std::lock_guard lock(mutex_);
  const auto found = logins_.find(call.connection);
  if (found == logins_.end() || found->second.host != host) return std::nullopt;
  // After another password the right one is checked again: the first may have been a guess.
  if (found->second.basic != call.basic) found->second.basic.clear();
  if (found->second.basic.empty()) return std::nullopt;
  return found->second.token;
}

void Callers::answered(uint64_t connection, const Status& status) {
  // The second is the code of "user name is empty" and "revision of auth store is old".
  if (status.code() == Code::kUnauthenticated || status.code() == Code::kInvalidArgument) forget(connection);
}

void Callers::remember(Upstream& upstream, uint64_t connection, Login login) {
  const std::lock_guard lock(mutex_);
  if (connection == 0 || logins_.size() >= kLoginsMax) return;
  if (logins_.insert_or_assign(connection, std::move(login)).second)
    upstream.post_after(kLoginKept, [this, connection] { forget(connection); });
}

void Callers::forget(uint64_t connection) {
  const std::lock_guard lock(mutex_);
  logins_.erase(connection);
}

}  // namespace kv::proxy
