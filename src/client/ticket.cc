#include "client/ticket.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <span>
#include <utility>
#include <vector>

namespace kv::client {
namespace {

// No key has this create revision. One that does not exist has 0.
constexpr int64_t kNoRevision = -1;

std::string with_lease_in_hex(std::string_view prefix, int64_t lease) {
  std::array<char, 16> hex{};
  const auto end = std::to_chars(hex.data(), hex.data() + hex.size(), static_cast<uint64_t>(lease), 16).ptr;
  return std::string(prefix).append(hex.data(), end);
}

Txn removal_of(const std::string& key, int64_t revision) {
  return Txn().when({compare_create_revision(key, Comparison::kEqual, revision)}).then({remove_op(key)});
}

}  // namespace

// ---- StrayKeys ----

template <typename Change>
void StrayKeys::update(const std::string& key, Change change) {
  const std::lock_guard lock(mutex_);
  Key& known = keys_[key];
  change(known);
  if (known.users == 0 && !known.may_appear && known.doomed_revision == 0) keys_.erase(key);
}

void StrayKeys::begin_use(const std::string& key) {
  update(key, [](Key& known) { ++known.users; });
}

void StrayKeys::end_use(const std::string& key) {
  update(key, [](Key& known) { --known.users; });
}

void StrayKeys::may_appear(const std::string& key) {
  update(key, [](Key& known) { known.may_appear = true; });
}

// A key with a later revision shows that the earlier one is gone.
void StrayKeys::doom(const std::string& key, int64_t revision) {
  update(key, [&](Key& known) { known.doomed_revision = std::max(known.doomed_revision, revision); });
}

void StrayKeys::removed(const std::string& key, int64_t revision) {
  update(key, [&](Key& known) {
    if (known.doomed_revision <= revision) known.doomed_revision = 0;
  });
}

int64_t StrayKeys::doomed_revision(const std::string& key) const {
  const std::lock_guard lock(mutex_);
  const auto found = keys_.find(key);
  return found == keys_.end() ? 0 : found->second.doomed_revision;
}

void StrayKeys::sweep(Client& client, const std::stop_token& stop) {
  std::vector<std::string> doomed, doubtful;
  {
    const std::lock_guard lock(mutex_);
    for (const auto& [key, known] : keys_)
      if (known.users == 0) (known.doomed_revision != 0 ? doomed : doubtful).push_back(key);
  }
  // Keys that may appear add up over the life of a session, and hardly any exists. So many are looked for at once.
  constexpr size_t kAtOnce = 100;
  for (size_t first = 0; first < doubtful.size(); first += kAtOnce) {
    const auto keys = std::span(doubtful).subspan(first, std::min(kAtOnce, doubtful.size() - first));
    Txn look;
    for (const std::string& key : keys) look.then({get_op(key, {.keys_only = true})});
    const auto found = commit_checked(client, look, {.stop = stop});
    if (worth_repeating(found.status())) return;
    // A refusal may be for one key alone.
    for (size_t i = 0; i < keys.size(); ++i)
      if (!found.ok() || !std::get<GetResponse>(found->responses.at(i).answer).kvs.empty()) doomed.push_back(keys[i]);
  }
  for (const std::string& key : doomed)
    if (worth_repeating(sweep_one(client, key, {.stop = stop}))) return;
}

Status StrayKeys::sweep_one(Client& client, const std::string& key, const CallOptions& call) {
  const auto got = client.get(key, {.keys_only = true}, call);
  if (!got.ok()) return got.status();
  const int64_t found = got->kvs.empty() ? 0 : got->kvs.front().create_revision;
  int64_t revision = 0;
  // A user that begins after this finds the revision doomed. One that began before may hold a lock by it.
  update(key, [&](Key& known) {
    if (known.users == 0) revision = known.doomed_revision = std::max(known.doomed_revision, found);
  });
  if (revision == 0) return {};
  KV_RETURN_IF_ERROR(client.commit(removal_of(key, revision), call).status());
  removed(key, revision);
  return {};
}

// ---- Ticket ----

Ticket::Ticket(Session& session, std::string_view prefix, std::string_view recipe)
    : session_(session.shared_from_this()), own_key_(with_lease_in_hex(prefix, session.lease())), recipe_(recipe) {}

Ticket::~Ticket() { give_up(); }

Compare Ticket::exists() const {
  return compare_create_revision(own_key_, Comparison::kEqual, revision_ != 0 ? revision_ : kNoRevision);
}

Result<TxnResponse> commit_checked(Client& client, const Txn& txn, const CallOptions& call) {
  auto done = client.commit(txn, call);
  if (done.ok() && !txn.is_answered_by(*done))
    return Status(Code::kInternal, "the server's answer does not fit the transaction");
  return done;
}

Result<KeyValue> existing_key(const OpResponse& get) {
  const auto& kvs = std::get<GetResponse>(get.answer).kvs;
  if (kvs.empty()) return Status(Code::kInternal, "the server's answer lacks a key that must exist");
  return kvs.front();
}

Result<TxnResponse> Ticket::enter(const Txn& txn, const Wait& wait) {
  const WhileAlive alive(wait, *session_);
  StrayKeys& strays = *session_->strays_;
  if (const Status ended = over(alive.wait); !ended.ok()) return fail(ended, wait);
  if (key_.empty()) strays.begin_use(own_key_);
  key_ = own_key_;
  revision_ = 0;
  if (const int64_t doomed = strays.doomed_revision(key_); doomed != 0) {
    if (const auto removed = remove(doomed, alive.wait); !removed.ok()) return fail(removed.status(), wait);
  }
  auto done = patiently(alive.wait, [&](const CallOptions& call) {
    auto answer = commit_checked(session_->client(), txn, call);
    if (!answer.ok() && worth_repeating(answer.status())) strays.may_appear(key_);
    return answer;
  });
  if (done.ok()) return done;
  return fail(done.status().code() == Code::kNotFound ? session_expired(recipe_) : done.status(), wait);
}

Result<ResponseHeader> Ticket::verify(const Wait& wait) {
  const auto mine = patiently(wait, [&](const CallOptions& call) { return session_->client().get(key_, {}, call); });
  if (!mine.ok()) return mine.status();
  if (mine->kvs.empty() || mine->kvs.front().create_revision != revision_) return session_expired(recipe_);
  return mine->header;
}

Status Ticket::fail(const Status& why, const Wait& wait) {
  // A caller whose time is over is in a hurry.
  give_up(over(wait).ok() ? kAnyTime : std::chrono::seconds(1));
  return session_->lost() ? session_expired(recipe_) : why;
}

Result<bool> Ticket::remove(int64_t revision, const Wait& wait) {
  session_->strays_->doom(key_, revision);
  bool repeated = false;
  const auto done = patiently(wait, [&](const CallOptions& call) {
    auto answer = session_->client().commit(removal_of(key_, revision), call);
    // If an unanswered request deleted the key, the next one doesn't find it.
    if (answer.ok() && repeated) answer->succeeded = true;
    repeated = true;
    return answer;
  });
  if (!done.ok()) return done.status();
  session_->strays_->removed(key_, revision);
  return done->succeeded;
}

Result<bool> Ticket::leave(const Wait& wait) {
  const WhileAlive alive(wait, *session_);
  const auto find_and_remove = [&]() -> Result<bool> {
    if (revision_ != 0) return remove(revision_, alive.wait);
    // A read could pass a put that is in the log, and not committed yet. So this has a deletion that never happens.
    const Txn look = removal_of(key_, kNoRevision).otherwise({get_op(key_, {.keys_only = true})});
    const auto got =
        patiently(alive.wait, [&](const CallOptions& call) { return commit_checked(session_->client(), look, call); });
    if (!got.ok()) return got.status();
    if (got->succeeded) return false;
    const auto& kvs = std::get<GetResponse>(got->responses.at(0).answer).kvs;
    return kvs.empty() ? Result<bool>(false) : remove(kvs.front().create_revision, alive.wait);
  };
  const Result<bool> left = find_and_remove();
  if (!left.ok() && !session_->lost()) return left;
  clear();
  return left.ok() && *left;
}

void Ticket::give_up(std::chrono::milliseconds most) {
  if (key_.empty()) return;
  (void)clean_up(
      session_->client(), [this](const Wait& wait) { return leave(wait).status(); }, most);
  if (key_.empty()) return;
  if (revision_ != 0) session_->strays_->doom(key_, revision_);
  clear();
}

void Ticket::clear() {
  session_->strays_->end_use(key_);
  key_.clear();
  revision_ = 0;
}

}  // namespace kv::client
