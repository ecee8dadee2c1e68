#include "client/election.h"

#include <utility>

#include "client/connection/retry.h"
#include "client/queue.h"
#include "client/ticket.h"

namespace kv::client {
namespace {

Status not_leader() { return Status(Code::kFailedPrecondition, "election: not leader"); }
}  // namespace

ElectionObserver::ElectionObserver(const Client& client, std::string_view name)
    : client_(client.in_namespace({})), prefix_(std::string(name) + '/') {}

Result<Leadership> ElectionObserver::next(const Wait& wait) {
  for (;;) {
    if (!ready_.empty()) {
      Leadership leadership = std::move(ready_.front());
      ready_.pop_front();
      return leadership;
    }
    auto found = watcher_ ? follow(wait) : look(wait);
    if (!found.ok()) return found.status();
    if (*found) return **std::move(found);
  }
}

// Asks for the leader, and watches its key, or all keys if there is no leader.
Result<std::optional<Leadership>> ElectionObserver::look(const Wait& wait) {
  const auto got =
      patiently(wait, [&](const CallOptions& call) { return client_->get(prefix_, oldest_under(prefix_), call); });
  if (!got.ok()) return got.status();
  has_leader_ = !got->kvs.empty();
  const int64_t next = got->header.revision + 1;
  if (!has_leader_) {
    watcher_ = client_->watch(prefix_, {.range_end = prefix_end(prefix_), .start_revision = next, .no_delete = true});
    return std::optional<Leadership>();
  }
  const KeyValue& kv = got->kvs.front();
  watcher_ = client_->watch(kv.key, {.start_revision = next});
  return std::optional(Leadership{got->header, kv});
}

Result<std::optional<Leadership>> ElectionObserver::follow(const Wait& wait) {
  auto seen = watcher_->next(wait);
  if (!seen.ok()) {
    if (seen.status().code() != Code::kOutOfRange) return seen.status();
    watcher_.reset();  // compacted: look again
    return std::optional<Leadership>();
  }
  for (auto& event : seen->events) {
    if (event.type == EventType::kDelete) {
      watcher_.reset();
      break;
    }
    ResponseHeader header = seen->header;
    header.revision = event.kv.mod_revision;
    if (!has_leader_) {
      // The first key in an empty queue leads; the watch of that key sees the rest of this response.
      has_leader_ = true;
      watcher_ = client_->watch(event.kv.key, {.start_revision = event.kv.mod_revision + 1});
      return std::optional(Leadership{header, std::move(event.kv)});
    }
    ready_.push_back({header, std::move(event.kv)});
  }
  return std::optional<Leadership>();
}

Election::Election(Session& session, std::string_view name)
    : session_(session.shared_from_this()),
      name_(name),
      prefix_(name_ + '/'),
      ticket_(std::make_unique<Ticket>(session, prefix_, "election")) {}

Election::~Election() = default;

std::stop_token Election::lost_token() const {
  if (held_ != nullptr) return held_->lost_token();
  std::stop_source over;
  over.request_stop();
  return over.get_token();
}

Status Election::campaign(std::string_view value, const Wait& wait) {
  const auto place = enter_queue(*ticket_, session_->lease(), prefix_, value, wait);
  if (!place.ok()) {
    held_.reset();
    return place.status();
  }
  header_ = place->header;

  const WhileAlive alive(wait, *session_);
  Status status;
  if (place->value && *place->value != value) status = proclaim(value, call_within(alive.wait));
  if (status.ok() && !place->first) {
    status = wait_for_turn(session_->client(), prefix_, revision(), alive.wait);
    if (status.ok()) status = ticket_->verify(alive.wait).status();
  }
  if (!status.ok()) {
    held_.reset();
    return ticket_->fail(status, wait);
  }
  held_ = std::make_unique<HeldKey>(session_->client(), key(), revision(), session_->lost_token());
  return {};
}

Status Election::proclaim(std::string_view value, const CallOptions& call) {
  if (key().empty()) return not_leader();
  Txn txn;
  txn.when({is_leader()}).then({put_op(key(), value, {.lease = session_->lease()})});
  const auto done = session_->client().commit(txn, call);
  if (!done.ok()) return done.status();
  if (!done->succeeded) {
    held_.reset();
    ticket_->clear();
    return not_leader();
  }
  header_ = done->header;
  return {};
}

Status Election::resign(const Wait& wait) {
  if (key().empty()) return {};
  KV_RETURN_IF_ERROR(ticket_->leave(wait).status());
  held_.reset();
  return {};
}

Result<Leadership> Election::leader(const CallOptions& call) {
  auto got = session_->client().get(prefix_, oldest_under(prefix_), call);
  if (!got.ok()) return got.status();
  if (got->kvs.empty()) return Status(Code::kNotFound, "election: no leader");
  return Leadership{got->header, std::move(got->kvs.front())};
}

namespace {

// Leads once. Ok when the body has returned while it led; Aborted when the leadership was lost.
Status lead_once(Client& client, std::string_view name, std::string_view me,
                 const std::function<void(const Leadership&, std::stop_token)>& body, const std::stop_token& stop,
                 const LeadOptions& options, const std::function<void()>& elected) {
  const auto session = Session::create(client, {.ttl = options.ttl, .call = {.stop = stop}});
  if (!session.ok()) return session.status();
  Election election(**session, name);
  KV_RETURN_IF_ERROR(election.campaign(me, {.stop = stop}));
  elected();
  const std::stop_token lost = election.lost_token();
  {
    const EitherStop over(stop, lost);
    KeyValue kv{.key = election.key(), .create_revision = election.revision(), .value = std::string(me)};
    kv.lease = (*session)->lease();
    body({election.header(), std::move(kv)}, over.token());
  }
  return lost.stop_requested() ? session_expired("election") : Status();
}

}  // namespace

Status lead(Client& client, std::string_view name, std::string_view me,
            const std::function<void(const Leadership& mine, std::stop_token over)>& body, std::stop_token stop,
            const LeadOptions& options) {
  Status told;
  const auto tell = [&](const Status& status) {
    if (std::exchange(told, status) != status && options.on_status) options.on_status(status);
  };
  Backoff backoff;
  const auto elected = [&] {
    backoff.reset();
    tell({});
  };
  for (;;) {
    const Status status = lead_once(client, name, me, body, stop, options, elected);
    if (status == client_closed()) return status;
    if (stop.stop_requested()) return Status(Code::kCanceled, "context canceled");
    if (status.ok()) return status;
    tell(status);
    KV_RETURN_IF_ERROR(backoff.pause({.stop = stop}));
  }
}

Compare Election::is_leader() const { return ticket_->exists(); }
const std::string& Election::key() const { return ticket_->key(); }
int64_t Election::revision() const { return ticket_->revision(); }

}  // namespace kv::client
