#include "server/auth/basic_logins.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "server/auth/login_limit.h"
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
    : prove_(std::move(prove)), may_try_(std::move(may_try)), max_remembered_(max_remembered) {}

BasicLogins::Key BasicLogins::key_of(const CallContext& call, std::string_view credentials) const {
  return secret_.of({host_of(call), credentials});
}

Result<std::optional<store::Identity>> BasicLogins::find(const CallContext& call) {
  const Status may_try = may_try_(user_of(call), call.peer);
  const Key caller = key_of(call, user_of(call)), key = key_of(call, call.basic);
  const auto unknown = [&] { return may_try.ok() ? Result(std::optional<store::Identity>()) : may_try; };
  const std::lock_guard lock(mutex_);
  const auto found = by_caller_.find(caller);
  if (found == by_caller_.end()) return unknown();
  Login& login = *found->second;
  if (login.key != key) {
    login.doubted |= may_try.ok();
    std::erase(login.connections, call.connection);  // a reverse proxy sends the calls of many on one
    return unknown();
  }
  const bool proved_here = std::ranges::find(login.connections, call.connection) != login.connections.end();
  if ((!may_try.ok() || login.doubted) && !proved_here) return unknown();
  if (!proved_here) remember(login, call.connection);
  logins_.splice(logins_.end(), logins_, found->second);
  return std::optional<store::Identity>(login.identity);
}

void BasicLogins::prove(CallPtr call, Proved done) {
  std::vector<Waiting> one;
  auto counted = count_waiting_login(call->client);
  one.push_back({std::move(call), std::move(done), std::move(counted)});
  wait(std::move(one));
}

void BasicLogins::wait(std::vector<Waiting> calls) {
  // The first caller may go away before the others.
  const CallPtr first_call = calls.front().call;
  const CallContext& first = *first_call;
  const auto login = std::make_shared<OwnCall>();
  login->peer = first.peer;
  std::string user(user_of(first));
  std::string password = first.basic.substr(user.size() + 1);
  Secret secret(&password);
  std::vector<Waiting> gone;
  const Key caller = key_of(first, user), key = key_of(first, first.basic);
  std::shared_ptr<Comparison> begun;
  {
    const std::lock_guard lock(mutex_);
    std::shared_ptr<Comparison>& newest = asked_[caller];
    if (!newest || newest->key != key) newest = begun = std::make_shared<Comparison>(Comparison{caller, key, login});
    Comparison& comparison = *newest;
    for (Waiting& one : calls) {
      one.is_covered |= begun != nullptr;
      comparison.waiting.push_back(std::move(one));
    }
    comparisons_.insert(newest);
    waiting_ += calls.size();
    if (waiting_ >= sweep_at_ || std::chrono::steady_clock::now() >= sweep_due_) gone = take_cancelled();
  }
  for (Waiting& one : gone) one.done(errors::canceled());
  if (!begun) return;
  // The front end counts that call while it is kept, and so these copies of its credentials.
  prove_(login, std::move(user), std::move(secret),
         [this, begun, first_call](const Result<store::Identity>& proved) { finish(begun, proved); });
}

std::vector<BasicLogins::Waiting> BasicLogins::take_cancelled() {
  std::vector<Waiting> gone;
  for (const auto& comparison : comparisons_) {
    for (Waiting& one : std::exchange(comparison->waiting, {}))
      (one.call->cancelled() ? gone : comparison->waiting).push_back(std::move(one));
    if (!comparison->waiting.empty()) continue;
    forget(*comparison);
    comparison->login->cancel();
  }
  waiting_ -= gone.size();
  sweep_at_ = next_sweep();
  sweep_due_ = std::chrono::steady_clock::now() + std::chrono::milliseconds(100);
  return gone;
}

void BasicLogins::forget(const Comparison& comparison) {
  const auto newest = asked_.find(comparison.caller);
  if (newest != asked_.end() && newest->second.get() == &comparison) asked_.erase(newest);
}

void BasicLogins::finish(const std::shared_ptr<Comparison>& finished, const Result<store::Identity>& proved) {
  Comparison& comparison = *finished;
  std::vector<Waiting> waiting;
  {
    const std::lock_guard lock(mutex_);
    if (proved.ok()) remember(comparison, *proved);
    waiting = std::move(comparison.waiting);
    waiting_ -= waiting.size();
    comparisons_.erase(finished);
    sweep_at_ = std::min(sweep_at_, next_sweep());
    forget(comparison);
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
  if (!later.empty()) wait(std::move(later));
}

void BasicLogins::remember(const Comparison& proved, const store::Identity& identity) {
  auto found = by_caller_.find(proved.caller);
  if (found == by_caller_.end()) {
    if (logins_.size() >= max_remembered_) {
      by_caller_.erase(logins_.front().caller);
      logins_.pop_front();
    }
    logins_.push_back({.caller = proved.caller});
    found = by_caller_.emplace(logins_.back().caller, std::prev(logins_.end())).first;
  }
  Login& login = *found->second;
  if (std::exchange(login.key, proved.key) != proved.key) login.connections.clear();
  login.doubted = false;
  login.identity = identity;
  for (const Waiting& one : proved.waiting) remember(login, one.call->connection);
}

void BasicLogins::remember(Login& login, uint64_t connection) {
  if (connection == 0 || std::ranges::find(login.connections, connection) != login.connections.end()) return;
  if (login.connections.size() >= kMaxConnections) login.connections.pop_front();
  login.connections.push_back(connection);
}

}  // namespace kv::server
