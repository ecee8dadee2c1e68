#include "client/mutex.h"

#include <utility>

#include "client/queue.h"
#include "client/ticket.h"

namespace kv::client {
namespace {

Status locked_by_another() { return Status(Code::kAborted, "mutex: Locked by another session"); }

}  // namespace

Mutex::Mutex(Session& session, std::string_view name)
    : session_(session.shared_from_this()),
      prefix_(std::string(name) + '/'),
      ticket_(std::make_unique<Ticket>(session, prefix_, "mutex")) {}

Mutex::~Mutex() = default;

Status Mutex::lock(const Wait& wait) {
  const auto place = enter_queue(*ticket_, session_->lease(), prefix_, "", wait);
  if (!place.ok()) return place.status();
  header_ = place->header;
  if (place->first) return {};

  const WhileAlive alive(wait, *session_);
  const Status turn = wait_for_turn(session_->client(), prefix_, ticket_->revision(), alive.wait);
  if (!turn.ok()) return ticket_->fail(turn, wait);
  const auto mine = ticket_->verify(alive.wait);
  if (!mine.ok()) return ticket_->fail(mine.status(), wait);
  header_ = *mine;
  return {};
}

Status Mutex::try_lock() {
  const auto place = enter_queue(*ticket_, session_->lease(), prefix_, "", at_most(kTry));
  if (!place.ok()) return place.status();
  header_ = place->header;
  if (place->first) return {};
  ticket_->give_up();
  return locked_by_another();
}

Status Mutex::unlock(const Wait& wait) {
  if (key().empty()) return Status(Code::kFailedPrecondition, "mutex: lock has already been released");
  const auto left = ticket_->leave(wait);
  if (!left.ok()) return left.status();
  return *left ? Status() : session_expired("mutex");
}

Compare Mutex::is_owner() const { return ticket_->exists(); }
const std::string& Mutex::key() const { return ticket_->key(); }
int64_t Mutex::revision() const { return ticket_->revision(); }

// ---- Lock ----

struct Lock::Parts {
  Parts(Session& from, std::string_view lock_name)
      : session(from.shared_from_this()), name(lock_name), mutex(from, lock_name) {}
  ~Parts() {
    mutex.ticket_->give_up();
    held.reset();
    end_turn();
  }
  void end_turn() {
    if (std::exchange(has_turn, false)) session->end_turn(name);
  }
  Parts(const Parts&) = delete;
  Parts& operator=(const Parts&) = delete;

  const std::shared_ptr<Session> session;
  const std::string name;
  Mutex mutex;
  std::optional<HeldKey> held{};  // from the moment when the lock is ours
  bool has_turn = true;           // among the threads that share the session
};

Lock::Lock(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}
Lock::Lock(Lock&&) noexcept = default;
Lock& Lock::operator=(Lock&&) noexcept = default;
Lock::~Lock() = default;

std::stop_token Lock::lost_token() const { return parts_->held->lost_token(); }
Compare Lock::is_owner() const { return parts_->mutex.is_owner(); }
int64_t Lock::token() const { return parts_->mutex.revision(); }
const std::string& Lock::key() const { return parts_->mutex.key(); }

Status Lock::release(const Wait& wait) {
  if (parts_->mutex.key().empty()) return {};
  const Status status = parts_->mutex.unlock(wait);
  // The session's threads may take the lock again while this object still lives.
  if (parts_->mutex.key().empty()) parts_->end_turn();
  return status;
}

Result<Lock> Lock::take(Session& session, std::string_view name, const Wait* wait) {
  const Wait turn = wait != nullptr ? *wait : at_most(std::chrono::seconds(0));
  const Status begun = session.begin_turn(std::string(name), WhileAlive(turn, session).wait);
  if (!begun.ok()) {
    if (session.lost()) return session_expired("mutex");
    return wait != nullptr ? begun : locked_by_another();
  }

  auto parts = std::make_unique<Parts>(session, name);  // ends the turn
  KV_RETURN_IF_ERROR(wait != nullptr ? parts->mutex.lock(*wait) : parts->mutex.try_lock());
  parts->held.emplace(session.client(), parts->mutex.key(), parts->mutex.revision(), session.lost_token());
  return Lock(std::move(parts));
}

Result<Lock> acquire(Session& session, std::string_view name, const Wait& wait) {
  return Lock::take(session, name, &wait);
}

Result<Lock> try_acquire(Session& session, std::string_view name) { return Lock::take(session, name, nullptr); }

}  // namespace kv::client
