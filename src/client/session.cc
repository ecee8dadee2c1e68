#include "client/session.h"

#include <utility>

#include "client/model/wait_for.h"
#include "client/queue.h"
#include "client/ticket.h"

namespace kv::client {

Result<std::shared_ptr<Session>> Session::create(Client& client, const SessionOptions& options) {
  int64_t lease = options.lease;
  std::chrono::seconds ttl = options.ttl;
  auto asked_at = std::chrono::steady_clock::now();
  if (lease == 0) {
    const auto granted = client.lease_grant(options.ttl, 0, options.call);
    if (!granted.ok()) return granted.status();
    lease = granted->id;
    ttl = granted->ttl;
    // The grant may have waited for an election. Too little of the TTL is certain then.
    if (const auto now = std::chrono::steady_clock::now(); 3 * (now - asked_at) > ttl) {
      KV_RETURN_IF_ERROR(client.lease_keep_alive_once(lease, options.call).status());
      asked_at = now;
    }
  }
  return std::shared_ptr<Session>(new Session(client, lease, ttl, asked_at));
}

Session::Session(Client& client, int64_t lease, std::chrono::seconds ttl,
                 std::chrono::steady_clock::time_point granted_at)
    : client_(client.in_namespace({})),
      strays_(std::make_unique<StrayKeys>()),
      alive_(client_->keep_alive(
          lease,
          {.ttl = ttl, .on_alive = [this](const LeaseKeepAliveResponse&) { on_alive(); }, .granted_at = granted_at})) {}

Session::~Session() {
  ending_.request_stop();
  (void)close();
}

Status Session::close() {
  if (!revokes_.exchange(false) || lost()) return {};
  const Status status = clean_up(
      *client_, [this](const Wait& wait) { return client_->lease_revoke(lease(), call_within(wait)).status(); });
  if (status.code() == Code::kNotFound) return {};
  return status;
}

int64_t Session::orphan() {
  revokes_ = false;
  return lease();
}

Status Session::begin_turn(const std::string& name, const Wait& wait) {
  std::unique_lock lock(mutex_);
  KV_RETURN_IF_ERROR(wait_for(turn_ended_, lock, wait, [&] { return !turns_.contains(name); }));
  turns_.insert(name);
  return {};
}

void Session::end_turn(const std::string& name) {
  {
    const std::lock_guard lock(mutex_);
    turns_.erase(name);
  }
  turn_ended_.notify_all();
}

// After orphan(), the keys are another session's.
void Session::on_alive() {
  if (revokes_) strays_->sweep(*client_, ending_.get_token());
}

}  // namespace kv::client
