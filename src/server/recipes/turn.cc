#include "server/recipes/turn.h"

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <utility>

#include "base/clock.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "server/call/call_turns.h"
#include "server/call/errors.h"

namespace kv::server {
namespace {

using namespace etcdserverpb;

constexpr int64_t kOwnLeaseTtlS = 60;  // etcd's default for a session
constexpr int kWithdrawals = 50;       // attempts; without a quorum each takes the request timeout

Status key_gone() { return {Code::kNotFound, "etcdserver: requested lease not found"}; }

WatchCreateRequest deletions_of(const std::string& key, int64_t from) {
  WatchCreateRequest watch;
  watch.set_key(key);
  watch.set_start_revision(from);
  watch.add_filters(WatchCreateRequest::NOPUT);
  return watch;
}

RangeRequest key_alone(const std::string& key) {
  RangeRequest range;
  range.set_key(key);
  range.set_keys_only(true);
  return range;
}

std::unique_ptr<TxnRequest> if_written_at(const std::string& key, int64_t revision) {
  auto txn = std::make_unique<TxnRequest>();
  Compare* const unchanged = txn->add_compare();
  unchanged->set_key(key);
  unchanged->set_target(Compare::MOD);
  unchanged->set_mod_revision(revision);
  return txn;
}

std::unique_ptr<TxnRequest> if_not_written_after(const std::string& key, int64_t revision) {
  auto txn = if_written_at(key, revision + 1);
  txn->mutable_compare(0)->set_result(Compare::LESS);
  return txn;
}

mvccpb::KeyValue first_of(const RangeResponse& found) {
  return found.kvs_size() > 0 ? found.kvs(0) : mvccpb::KeyValue();
}

std::unique_ptr<TxnRequest> withdrawal_of(const Claim& claim) {
  auto txn = if_written_at(claim.key, claim.written);
  RequestOp* deletion = txn->add_success();
  if (claim.revision != claim.written) {
    TxnRequest* const if_oldest = deletion->mutable_request_txn();
    Compare* const none_older = if_oldest->add_compare();
    *none_older = created_at(claim.prefix, claim.revision - 1);
    none_older->set_range_end(prefix_end(claim.prefix));
    none_older->set_result(Compare::GREATER);
    deletion = if_oldest->add_failure();
  }
  deletion->mutable_request_delete_range()->set_key(claim.key);
  return txn;
}

// A key that stays keeps the lock from all others, until its lease ends. A withdrawal is harmless when it is repeated.
// A contender that is gone counts as left behind by its client until it is withdrawn, and so does its memory.
class Withdrawal : public std::enable_shared_from_this<Withdrawal> {
 public:
  Withdrawal(Member& member, CallPtr call, Claim claim)
      : member_(member), call_(std::move(call)), claim_(std::move(claim)) {
    hold_copies_of_key(kCopiesInLine);
  }

  void begin() {
    if (claim_.revision != 0) return attempt();
    // The answer of a call whose client has left holds no stored data. But this member has applied its write.
    peek(member_, claim_.key, [self = shared_from_this()](const mvccpb::KeyValue& stored) {
      self->claim_.revision = stored.create_revision();
      if (self->claim_.revision != 0) self->attempt();
    });
  }

 private:
  static constexpr size_t kCopiesInLine = 3, kCopiesUnderWay = 12;

  // Without room for this, no new contender has any.
  void hold_copies_of_key(size_t copies) { (void)memory_.resize(copies * claim_.key.size()); }

  // The search for an older key may read millions, while all other writes wait. And thousands of contenders may leave
  // together, or be refused together.
  void attempt() {
    if (claim_.revision == claim_.written && !std::exchange(has_tried_, true)) return commit(nullptr);
    CallTurns& turns = member_.clean_up_turns();
    const CallTurns::TurnPtr turn = turns.make(1);
    turns.line_up(*call_, turn, [self = shared_from_this(), turn]() mutable { self->commit(std::move(turn)); });
  }

  void commit(CallTurns::TurnPtr turn) {
    hold_copies_of_key(kCopiesUnderWay);
    const CallPtr call = was_refused_ ? OwnCall::of_member() : OwnCall::on_behalf_of(*call_);
    call->connection = call_->connection;
    member_.txn(call, withdrawal_of(claim_),
                [self = shared_from_this(), turn = std::move(turn)](const Status& status, TxnResponse&&) mutable {
                  // That refusal comes at once. So all clean-ups pause, until the member next looks after its turns.
                  if (turn && status == errors::too_many_requests()) CallTurns::of(*turn).keep_until(turn, 0);
                  turn.reset();
                  if (!status.ok()) self->retry(status);
                });
  }

  void retry(const Status& status) {
    if (status == errors::stopped()) return;
    const bool is_overloaded = status == errors::too_many_requests();
    if (!is_overloaded && ++failures_ == kWithdrawals) {
      static LogLimit limit;
      if (const auto suppressed = limit.next())
        log_warning("failed to remove the key of a contender that has left; it stays until its lease ends",
                    {{"lease", hex_id(static_cast<uint64_t>(claim_.lease))},
                     {"error", status.text()},
                     {"suppressed", *suppressed}});
      return;
    }
    // Any other refusal is about the contender, who may have lost its rights while it waited.
    if (!is_overloaded && status.code() != Code::kUnavailable) was_refused_ = true;
    hold_copies_of_key(kCopiesInLine);
    attempt();
  }

  Member& member_;
  const CallPtr call_;
  Claim claim_;
  DrawnMemory memory_{call_->memory, call_->client};
  int failures_ = 0;
  bool has_tried_ = false;
  bool was_refused_ = false;
};

}  // namespace

Compare created_at(const std::string& key, int64_t revision) {
  Compare compare;
  compare.set_key(key);
  compare.set_target(Compare::CREATE);
  compare.set_result(Compare::EQUAL);
  compare.set_create_revision(revision);
  return compare;
}

RangeRequest oldest_of(const std::string& prefix) {
  RangeRequest range;
  range.set_key(prefix);
  range.set_range_end(prefix_end(prefix));
  range.set_sort_target(RangeRequest::CREATE);
  range.set_sort_order(RangeRequest::ASCEND);
  range.set_limit(1);
  return range;
}

std::string prefix_end(std::string prefix) {
  while (!prefix.empty()) {
    if (static_cast<unsigned char>(prefix.back()) != 0xff) {
      ++prefix.back();
      return prefix;
    }
    prefix.pop_back();
  }
  return std::string(1, '\0');
}

Claim Claim::of(std::string_view name, int64_t lease) {
  char hex[20];
  std::snprintf(hex, sizeof hex, "%" PRIx64, static_cast<uint64_t>(lease));
  Claim claim;
  claim.prefix = std::string(name) + "/";
  claim.key = claim.prefix + hex;
  claim.lease = lease;
  return claim;
}

void with_lease(Member& member, CallPtr call, int64_t lease, absl::AnyInvocable<void(Status, int64_t)> next) {
  if (lease != 0) return next(Status(), lease);
  auto grant = std::make_unique<LeaseGrantRequest>();
  grant->set_ttl(kOwnLeaseTtlS);
  member.lease_grant(std::move(call), std::move(grant),
                     [next = std::move(next)](Status status, LeaseGrantResponse&& response) mutable {
                       next(std::move(status), response.id());
                     });
}

void put_claim(Member& member, CallPtr call, Claim claim, const std::string& value,
               absl::AnyInvocable<void(Status, Claimed)> next) {
  // Closing connections does not free the keys of withdrawals that wait. So a caller must not pile them up.
  constexpr size_t kShortKeyBytes = 160, kMaxShortWithdrawals = 1024, kMaxLongWithdrawals = 32;
  const size_t most = claim.key.size() > kShortKeyBytes ? kMaxLongWithdrawals : kMaxShortWithdrawals;
  if (member.clean_up_turns().waiting_of(*call) >= most) return next(errors::too_many_requests(), {});
  auto txn = std::make_unique<TxnRequest>();
  auto* put = txn->add_success()->mutable_request_put();
  put->set_key(claim.key);
  put->set_value(value);
  put->set_lease(claim.lease);
  *txn->add_success()->mutable_request_range() = key_alone(claim.key);
  RangeRequest* const oldest = txn->add_success()->mutable_request_range();
  *oldest = oldest_of(claim.prefix);
  oldest->set_keys_only(true);
  const CallPtr claimant = call;
  member.txn(std::move(call), std::move(txn),
             [&member, claimant, claim = std::move(claim), next = std::move(next)](Status status,
                                                                                   TxnResponse&& response) mutable {
               claim.written = response.header().revision();
               if (!status.ok()) {
                 if (claim.written != 0) withdraw(member, claimant, claim);  // the claimant left meanwhile
                 return next(std::move(status), {});
               }
               claim.revision = response.responses(1).response_range().kvs(0).create_revision();
               const int64_t owner_revision = response.responses(2).response_range().kvs(0).create_revision();
               next(Status(), {std::move(claim), owner_revision, response.header()});
             });
}

void withdraw(Member& member, const CallPtr& call, const Claim& claim) {
  std::make_shared<Withdrawal>(member, call, claim)->begin();
}

void peek(Member& member, const std::string& key, absl::AnyInvocable<void(const mvccpb::KeyValue&)> next) {
  auto range = std::make_unique<RangeRequest>(key_alone(key));
  range->set_serializable(true);
  member.range(OwnCall::of_member(), std::move(range),
               [next = std::move(next)](const Status&, RangeResponse&& found) mutable { next(first_of(found)); });
}

void release(Member& member, const CallPtr& call, const std::string& key, std::optional<int64_t> created,
             Done<ResponseHeader> done) {
  // Time for two round trips. Clients wait longer before they try another member.
  const int64_t retry_ms = std::max<int64_t>(250, member.election_timeout_ms() / 4);
  const int64_t came_ms = call->gate_wait ? call->gate_wait->since_ms : Clock::system().monotonic_ms();
  // A key that is newer than the call is left to the second attempt.
  const int64_t revision = call->gate_wait ? call->gate_wait->revision : member.revision();
  attempt_release(member, call,
                  {.key = key, .created = created, .written = revision, .retry_until_ms = came_ms + retry_ms},
                  std::move(done));
}

void attempt_release(Member& member, const CallPtr& call, Release release, Done<ResponseHeader> done) {
  auto txn = if_not_written_after(release.key, release.written);
  if (release.created) *txn->add_compare() = created_at(release.key, *release.created);
  txn->add_success()->mutable_request_delete_range()->set_key(release.key);
  *txn->add_failure()->mutable_request_range() = key_alone(release.key);
  member.txn(call, std::move(txn),
             [&member, call, release = std::move(release), done = std::move(done)](Status status,
                                                                                   TxnResponse&& response) mutable {
               if (!status.ok()) return done(std::move(status), {});
               const auto now =
                   response.succeeded() ? mvccpb::KeyValue() : first_of(response.responses(0).response_range());
               if (now.mod_revision() == 0 || (release.created && *release.created != now.create_revision()))
                 return done(Status(), std::move(*response.mutable_header()));
               if (call->cancelled()) return done(errors::canceled(), {});
               if (Clock::system().monotonic_ms() > release.retry_until_ms) return done(errors::timed_out(), {});
               release.written = now.mod_revision();
               attempt_release(member, call, std::move(release), std::move(done));
             });
}

// ---- Turn ----

Turn::Turn(Member& member, CallPtr call, Claim claim, Over over)
    : member_(member), call_(std::move(call)), claim_(std::move(claim)), over_(std::move(over)) {}

void Turn::wait(Member& member, CallPtr call, Claim claim, Over over) {
  const auto turn = std::make_shared<Turn>(member, std::move(call), std::move(claim), std::move(over));
  turn->call_->on_cancel([weak = std::weak_ptr<Turn>(turn)] {
    if (const auto self = weak.lock()) self->end(errors::canceled());
  });
  turn->watch_own_key();
  turn->look();
}

// A contender whose lease has expired stops waiting.
void Turn::watch_own_key() {
  auto watch = OwnWatch::start(member_, call_, deletions_of(claim_.key, claim_.written + 1),
                               [self = shared_from_this()](const Status& status, const WatchResponse* response) {
                                 if (response == nullptr) return self->end(status);
                                 // Compacted: verify() will show whether the key still exists.
                                 if (response->events_size() > 0) self->end(key_gone());
                               });
  const std::lock_guard lock(mutex_);
  if (over_) own_key_watch_.swap(watch);
}

void Turn::look() {
  auto range = std::make_unique<RangeRequest>(oldest_of(claim_.prefix));
  range->set_sort_order(RangeRequest::DESCEND);
  range->set_max_create_revision(claim_.revision - 1);
  range->set_keys_only(true);
  member_.range(call_, std::move(range), [self = shared_from_this()](const Status& status, RangeResponse&& response) {
    if (!status.ok()) return self->end(status);
    if (response.kvs_size() == 0) return self->verify();
    self->watch(response.kvs(0).key(), response.header().revision());
  });
}

void Turn::watch(const std::string& key, int64_t after) {
  uint64_t look;
  {
    const std::lock_guard lock(mutex_);
    look = ++looks_;
  }
  auto watch = OwnWatch::start(member_, call_, deletions_of(key, after + 1),
                               [self = shared_from_this(), look](const Status& status, const WatchResponse* response) {
                                 if (response == nullptr) return self->end(status);
                                 if (response->events_size() == 0 && !response->canceled()) return;
                                 {
                                   const std::lock_guard lock(self->mutex_);
                                   if (self->looks_ != look) return;
                                   ++self->looks_;
                                 }
                                 self->look();
                               });
  // The previous watch is destroyed outside the lock. This one may have fired already, and must not replace the next.
  const std::lock_guard lock(mutex_);
  if (over_ && looks_ == look) watch_.swap(watch);
}

void Turn::verify() {
  auto range = std::make_unique<RangeRequest>(key_alone(claim_.key));
  member_.range(call_, std::move(range), [self = shared_from_this()](const Status& status, RangeResponse&& response) {
    if (!status.ok()) return self->end(status);
    const bool there = response.kvs_size() > 0 && response.kvs(0).create_revision() == self->claim_.revision;
    self->end(there ? Status() : key_gone(), response.header());
  });
}

void Turn::end(const Status& status, const ResponseHeader& header) {
  Over over;
  std::unique_ptr<OwnWatch> watch, own_key_watch;  // destroyed outside the lock
  {
    const std::lock_guard lock(mutex_);
    over.swap(over_);
    watch.swap(watch_);
    own_key_watch.swap(own_key_watch_);
  }
  if (over) over(status, header);
}

}  // namespace kv::server
