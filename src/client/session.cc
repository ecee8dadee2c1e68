#include "client/session.h"

#include <utility>
#include <vector>

#include "client/model/wait_for.h"
#include "client/queue.h"

namespace kv::client {

Result<std::shared_ptr<Session>> Session::create(Client& client, const SessionOptions& options) {
  int64_t lease = options.lease;
  std::chrono::seconds ttl = options.ttl;
  if (lease == 0) {
    const auto granted = client.lease_grant(options.ttl, 0, options.call);
    if (!granted.ok()) return granted.status();
    lease = granted->id;
    ttl = granted->ttl;
  }
  return std::shared_ptr<Session>(new Session(client, lease, ttl));
}

Session::Session(Client& client, int64_t lease, std::chrono::seconds ttl)
    : client_(client.in_namespace({})),
      alive_(client_->keep_alive(
          lease, {.ttl = ttl, .on_alive = [this](const LeaseKeepAliveResponse&) { remove_left_places(); }})) {}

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
  const auto is_free = [&] {
    const auto at = turns_.find(name);
    return at == turns_.end() || !at->second.taken;
  };
  KV_RETURN_IF_ERROR(wait_for(turn_ended_, lock, wait, is_free));
  turns_[name] = {};
  return {};
}

void Session::end_turn(const std::string& name, std::string place) {
  {
    const std::lock_guard lock(mutex_);
    if (place.empty()) {
      turns_.erase(name);
    } else {
      turns_[name] = {.taken = false, .place = std::move(place)};
    }
  }
  turn_ended_.notify_all();
}

void Session::remove_left_places() {
  std::vector<std::pair<std::string, std::string>> left;
  {
    const std::lock_guard lock(mutex_);
    for (auto& [name, turn] : turns_) {
      if (turn.taken) continue;
      turn.taken = true;
      left.emplace_back(name, turn.place);
    }
  }
  for (auto& [name, place] : left) {
    const bool removed = client_->remove(place, {.stop = ending_.get_token()}).ok();
    end_turn(name, removed ? std::string() : std::move(place));
  }
}

}  // namespace kv::client
