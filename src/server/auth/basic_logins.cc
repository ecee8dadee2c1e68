#include "server/auth/basic_logins.h"

#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "base/check.h"
#include "server/call/errors.h"
#include "store/auth/auth_errors.h"

namespace kv::server {
namespace {

std::string_view host_of(const CallContext& call) {
  return std::string_view(call.peer).substr(0, call.peer.rfind(':'));
}
std::string_view user_of(const CallContext& call) {
  return std::string_view(call.basic).substr(0, call.basic.find(':'));
}

}  // namespace

BasicLogins::BasicLogins(Prove prove, MayTry may_try, size_t max_remembered)
    : prove_(std::move(prove)), may_try_(std::move(may_try)), max_remembered_(max_remembered) {
  KV_CHECK(RAND_bytes(secret_.data(), static_cast<int>(secret_.size())) == 1, "the system has random numbers");
}

BasicLogins::Key BasicLogins::key_of(const CallContext& call) const {
  const std::string_view host = host_of(call);
  std::string text = std::to_string(host.size());
  text.append(" ").append(host).append(call.basic);
  Key key(32, '\0');
  const auto* made = HMAC(EVP_sha256(), secret_.data(), static_cast<int>(secret_.size()),
                          reinterpret_cast<const unsigned char*>(text.data()), text.size(),
                          reinterpret_cast<unsigned char*>(key.data()), nullptr);
  KV_CHECK(made != nullptr, "SHA-256 is there");
  wipe(&text);
  return key;
}

Result<std::optional<store::Identity>> BasicLogins::find(const CallContext& call) {
  const Status may_try = may_try_(user_of(call), call.peer);
  const Key key = key_of(call);
  const std::lock_guard lock(mutex_);
  const auto found = by_key_.find(key);
  if (found == by_key_.end()) return may_try.ok() ? Result(std::optional<store::Identity>()) : may_try;
  Login& login = *found->second;
  const bool proved_here = std::ranges::find(login.connections, call.connection) != login.connections.end();
  if (!may_try.ok() && !proved_here) return may_try;
  if (!proved_here) remember(login, call.connection);
  logins_.splice(logins_.end(), logins_, found->second);
  return std::optional<store::Identity>(login.identity);
}

void BasicLogins::prove(CallPtr call, Proved done) {
  std::vector<Waiting> one;
  one.push_back({std::move(call), std::move(done)});
  const Key key = key_of(*one.front().call);
  wait(key, std::move(one));
}

void BasicLogins::wait(const Key& key, std::vector<Waiting> calls) {
  // The first caller may go away before the others.
  const CallContext& first = *calls.front().call;
  const auto login = std::make_shared<OwnCall>();
  login->peer = first.peer;
  std::string user(user_of(first));
  std::string password = first.basic.substr(user.size() + 1);
  Secret secret(&password);
  std::vector<Waiting> gone;
  bool begins = false;
  {
    const std::lock_guard lock(mutex_);
    const auto [found, added] = asked_.try_emplace(key);
    begins = added;
    Comparison& comparison = found->second;
    for (Waiting& one : calls) {
      one.is_covered |= begins;
      comparison.waiting.push_back(std::move(one));
    }
    if (comparison.waiting.size() >= comparison.sweep_at) gone = comparison.take_cancelled();
  }
  for (Waiting& one : gone) one.done(errors::canceled());
  if (!begins) return;
  prove_(login, std::move(user), std::move(secret),
         [this, key](const Result<store::Identity>& proved) { finish(key, proved); });
}

std::vector<BasicLogins::Waiting> BasicLogins::Comparison::take_cancelled() {
  std::vector<Waiting> staying, gone;
  for (Waiting& one : waiting) (one.call->cancelled() ? gone : staying).push_back(std::move(one));
  waiting = std::move(staying);
  sweep_at = 2 * waiting.size() + 1;
  return gone;
}

void BasicLogins::finish(const Key& key, const Result<store::Identity>& proved) {
  std::vector<Waiting> waiting;
  {
    const std::lock_guard lock(mutex_);
    const auto found = asked_.find(key);
    waiting = std::move(found->second.waiting);
    asked_.erase(found);
    if (proved.ok()) remember(key, *proved, waiting);
  }
  const bool wrong = !proved.ok() && proved.status() == store::auth_failed_error();
  std::vector<Waiting> later;  // the password may have become right since the comparison began
  for (Waiting& one : waiting) {
    if (!wrong) {
      one.done(proved);
    } else if (one.is_covered) {
      one.done(Status(Code::kUnauthenticated, proved.status().text()));
    } else {
      one.is_covered = true;  // any comparison that is under way from now on began after this call came
      later.push_back(std::move(one));
    }
  }
  if (!later.empty()) wait(key, std::move(later));
}

void BasicLogins::remember(const Key& key, const store::Identity& identity, const std::vector<Waiting>& waiting) {
  auto found = by_key_.find(key);
  if (found == by_key_.end()) {
    if (logins_.size() >= max_remembered_) {
      by_key_.erase(logins_.front().key);
      logins_.pop_front();
    }
    logins_.push_back({.key = key, .identity = identity, .connections = {}});
    found = by_key_.emplace(logins_.back().key, std::prev(logins_.end())).first;
  }
  found->second->identity = identity;
  for (const Waiting& one : waiting) remember(*found->second, one.call->connection);
}

void BasicLogins::remember(Login& login, uint64_t connection) {
  if (connection == 0 || std::ranges::find(login.connections, connection) != login.connections.end()) return;
  if (login.connections.size() >= kMaxConnections) login.connections.pop_front();
  login.connections.push_back(connection);
}

}  // namespace kv::server
