#include "kvctl/transfer/migration.h"

#include <algorithm>
#include <condition_variable>
#include <random>
#include <thread>
#include <utility>

#include "kvctl/cluster/closing_alarm.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/text/go_format.h"
#include "kvctl/transfer/repeater.h"
#include "server/call/errors.h"

namespace kv::kvctl {
namespace {

using std::chrono::steady_clock;

constexpr std::chrono::seconds kLook{1};
constexpr std::chrono::milliseconds kAskAgain{200};
constexpr std::chrono::seconds kOpenMax{30};
// Parts of Options::closed_max: for the last pass before the source is closed, and for leases while it is.
constexpr int kQuickPassPart = 5;
constexpr int kLeasesPart = 2;
constexpr int kLeasePasses = 3;
constexpr int kChangePasses = 5;
constexpr size_t kFewLeases = 100;

// CORRUPT is the one alarm for which etcd refuses every write, and goes on answering reads and watches. It names no
// member, because that one would answer no reads in kvd: the id is a mark, a part of the destination's id, and a number
// of the run. So a run that has failed opens what it has closed itself, and never a source whose destination another
// run has opened.
constexpr uint64_t kDestinationBits = 0xffff'0000;
client::Alarm new_closed(uint64_t destination) {
  const uint64_t run = std::random_device()() & ~kDestinationBits;
  return {.member_id = kMigrationMark << 32 | (destination & kDestinationBits) | run,
          .type = client::AlarmType::kCorrupt};
}

const std::string kFirstKey(1, '\0');

bool nothing_yet(const Result<client::WatchResponse>& next, const client::Watcher& watcher) {
  return !next.ok() && next.status().code() == Code::kDeadlineExceeded && !watcher.end();
}

Status compacted() {
  return {Code::kOutOfRange,
          "the source has compacted changes that the destination lacks: restore it from a newer backup"};
}

Status late(std::chrono::nanoseconds closed_max) {
  return {Code::kDeadlineExceeded, "the cut-over took longer than " + go_duration(closed_max)};
}

Status explain_compacted(const Status& status) { return is_compacted(status) ? compacted() : status; }

}  // namespace

Status compare_keys(Client& source, Client& copy, int64_t revision, const client::CallOptions& call) {
  KeyPages source_pages(source, prefix_range(""), revision, call), copy_pages(copy, prefix_range(""), revision, call);
  KeyCursor source_keys(source_pages), copy_keys(copy_pages);
  while (true) {
    const auto there = source_keys.next(), here = copy_keys.next();
    if (!there.ok()) return there.status();
    if (!here.ok()) return here.status();
    if (*there == nullptr && *here == nullptr) return {};
    if (*there != nullptr && *here != nullptr && **there == **here) continue;
    return not_a_copy("at revision " + std::to_string(revision) + " they differ at the key " +
                      go_quote((*there != nullptr ? *there : *here)->key));
  }
}

Result<bool> is_kvd(Client& cluster, const client::CallOptions& call) {
  const Status asked = cluster.changes(kFirstKey, {.limit = 1, .keys_only = true}, call).status();
  if (asked.ok() || asked.code() == Code::kUnimplemented) return asked.ok();
  return asked;
}

Migration::Migration(Side from, Side to, Options options, client::CallOptions call)
    : from_(std::move(from)),
      to_(std::move(to)),
      options_(std::move(options)),
      call_(std::move(call)),
      destination_(options_.to_etcd ? restored_etcd(*from_.client, *to_.client, options_.cuts_over, call_)
                                    : following_kvd(*from_.client, *to_.client, call_)),
      leases_(*from_.client, *to_.client, *destination_, call_),
      users_({*from_.client, *from_.auth}, {*to_.client, *to_.auth}, *destination_, options_.to_etcd, options_.folder,
             call_) {}

// ---- beginning ----

Result<bool> Migration::source_is_closed(const client::CallOptions& call) {
  const auto alarms = from_.client->alarm_list(call);
  if (!alarms.ok()) return alarms.status();
  return std::ranges::any_of(alarms->alarms, is_closed_by_migration);
}

// That one may have taken over already.
Status Migration::check_not_closed_for_another() {
  const auto alarms = from_.client->alarm_list(call_);
  if (!alarms.ok()) return alarms.status();
  const auto is_for_another = [this](const client::Alarm& alarm) {
    return is_closed_by_migration(alarm) && ((alarm.member_id ^ closed_.member_id) & kDestinationBits) != 0;
  };
  if (std::ranges::none_of(alarms->alarms, is_for_another)) return {};
  return {Code::kFailedPrecondition,
          "the source was closed for another destination, which may have taken over. If that one is given up, stop it, "
          "and run `kvctl alarm disarm` at the source"};
}

// While the source is quiet, no repeated write shows that. Neither cluster would accept writes afterwards.
Status Migration::check_destination_alarms() {
  const auto alarms = to_.client->alarm_list(call_);
  if (!alarms.ok()) return alarms.status();
  if (std::ranges::count(alarms->alarms, client::AlarmType::kCorrupt, &client::Alarm::type) > 0)
    return {Code::kFailedPrecondition, "the destination has the alarm CORRUPT: see `kvctl doctor` there"};
  if (std::ranges::count(alarms->alarms, client::AlarmType::kNoSpace, &client::Alarm::type) == 0) return {};
  return {Code::kFailedPrecondition,
          "the destination has the alarm NOSPACE: make room there, and disarm it if it stays"};
}

// etcd 3.4 accepts writes again when NOSPACE is disarmed, although it still lists CORRUPT. So a write is tried.
Status Migration::check_source_refuses_writes() {
  client::CallOptions call = call_;
  call.retry = client::Retry::kIdempotent;
  const auto tried = from_.client->remove("x", {.range_end = "x"}, call);  // an empty range
  if (!tried.ok()) return tried.status().text().ends_with(server::errors::corrupt().text()) ? Status() : tried.status();
  return {Code::kAborted, "the source does not refuse writes: disarm its other alarms, and try again"};
}

// Whether both had the same number of keys at a revision. It is fast enough for the time when the source is closed.
Status Migration::compare(int64_t revision, int64_t* keys) {
  const client::GetOptions all{.range_end = client::unbounded(), .revision = revision, .count_only = true};
  const auto there = from_.client->get(kFirstKey, all, call_);
  if (!there.ok()) return there.status().code() == Code::kOutOfRange ? compacted() : there.status();
  const auto here = to_.client->get(kFirstKey, all, call_);
  if (!here.ok()) return here.status();
  *keys = here->count;
  if (here->count == there->count) return {};
  return not_a_copy("at revision " + std::to_string(revision) + " it has " + std::to_string(here->count) +
                    " keys, and the source has " + std::to_string(there->count));
}

// etcd never follows, so it always seems to have taken over.
Status Migration::check_it_was_for_kvd() {
  const auto alarms = to_.client->alarm_list(call_);
  if (!alarms.ok()) return alarms.status();
  if (std::ranges::any_of(alarms->alarms, is_closed_by_migration))
    return {Code::kFailedPrecondition, "a migration has closed the destination too: is --to right?"};
  const auto to_kvd = is_kvd(*to_.client, call_);
  if (!to_kvd.ok() || *to_kvd) return to_kvd.status();
  return {Code::kFailedPrecondition,
          "the source is closed, and the destination is etcd or a proxy: add --to-etcd, or give the endpoints of kvd's "
          "members"};
}

// A closed source alone proves nothing. A run may have been killed, and this one may have other flags.
Status Migration::confirm_end(bool has_followed) {
  const auto closed = source_is_closed(call_);
  if (!closed.ok()) return closed.status();
  if (!*closed) {
    return {Code::kFailedPrecondition, has_followed
                                           ? "the destination accepts writes now, but so does the source: stop that"
                                           : "the destination does not follow another cluster"};
  }
  if (!options_.to_etcd && !has_followed) KV_RETURN_IF_ERROR(check_it_was_for_kvd());
  const auto there = from_.client->get("x", {.count_only = true}, call_);
  if (!there.ok()) return there.status();
  const auto here = to_.client->get("x", {.count_only = true}, call_);
  if (!here.ok()) return here.status();
  if (here->header.revision < there->header.revision) {
    return not_a_copy("it is at revision " + std::to_string(here->header.revision) + ", and the closed source at " +
                      std::to_string(there->header.revision));
  }
  int64_t keys = 0;
  const Status compared = compare(there->header.revision, &keys);
  return is_compacted(compared) ? Status() : compared;  // by the destination's clients, since then
}

// Each member must be sound, and have room. Members that were restored with a wrong --initial-cluster are a cluster
// each, and only one would get the changes.
Status Migration::check_destination_members() {
  std::optional<std::pair<std::string, uint64_t>> first;
  for (const std::string& endpoint : to_.client->endpoints()) {
    const auto status = to_.client->status(endpoint, call_);
    if (!status.ok()) continue;
    // Only a write raises the alarm for that.
    if (status->db_size_quota > 0 && status->db_size >= status->db_size_quota)
      return {Code::kFailedPrecondition,
              endpoint + " is above its quota: raise --quota-backend-bytes, or defragment it"};
    for (const Status& fault :
         {server::errors::damaged_state(), server::errors::deleted_log(), server::errors::two_histories()}) {
      if (std::ranges::count(status->errors, fault.text()) > 0)
        return {Code::kFailedPrecondition, endpoint + " can't take over: " + fault.text()};
    }
    if (!first) first.emplace(endpoint, status->header.cluster_id);
    if (status->header.cluster_id != first->second)
      return {Code::kFailedPrecondition, "--to names different clusters: " + first->first + " and " + endpoint};
  }
  return {};
}

Result<Migration::Start> Migration::begin() {
  const auto follower = destination_->follows(call_);
  if (!follower.ok()) return follower.status();
  if (!*follower) {
    KV_RETURN_IF_ERROR(confirm_end(/*has_followed=*/false));
    return Start::kIsOver;
  }
  if (!options_.to_etcd) KV_RETURN_IF_ERROR(find_position());  // etcd need not run yet
  return Start::kFollows;
}

// Checks that the destination is a copy, and watches the source from its revision on.
Status Migration::find_position() {
  const auto follower = destination_->follows(call_);
  if (!follower.ok()) return follower.status();
  if (!*follower) return server::errors::not_following();
  // In this order, because another run may be writing.
  const auto here = to_.client->get("x", {.count_only = true}, call_);
  if (!here.ok()) return here.status();
  const auto there = from_.client->get("x", {.count_only = true}, call_);
  if (!there.ok()) return there.status();
  if (here->header.cluster_id == there->header.cluster_id && options_.to_etcd)
    return {Code::kFailedPrecondition, "--from and --to name the same cluster"};
  KV_RETURN_IF_ERROR(note_source(there->header));
  const int64_t revision = here->header.revision;
  if (revision > newest_) {
    return not_a_copy("it is at revision " + std::to_string(revision) + ", and the source at " +
                      std::to_string(newest_));
  }
  int64_t keys = 0;
  KV_RETURN_IF_ERROR(compare(revision, &keys));
  KV_RETURN_IF_ERROR(explain_compacted(destination_->begin_at(revision)));
  KV_RETURN_IF_ERROR(leases_.list());
  added_ = revision;
  watcher_.emplace(from_.client->watch(kFirstKey, {.range_end = client::unbounded(), .start_revision = revision + 1}));
  return {};
}

// False: another run has the turn.
Result<bool> Migration::get_ready() {
  auto turn = destination_->take_turn();
  if (!turn.ok()) return turn;
  if (!*turn) watcher_.reset();
  if (*turn && !watcher_) KV_RETURN_IF_ERROR(find_position());
  return turn;
}

// ---- following ----

// A revision without events shows only in the watch's progress. Old versions of etcd report that too early.
Result<client::WatchResponse> Migration::next_changes(steady_clock::time_point deadline) {
  while (options_.to_etcd && behind() > 0 && steady_clock::now() < deadline) {
    watcher_->request_progress();
    auto next = watcher_->next({.deadline = steady_clock::now() + kPause, .stop = call_.stop});
    if (!nothing_yet(next, *watcher_)) return next;
  }
  return watcher_->next({.deadline = deadline, .stop = call_.stop});
}

Status Migration::step() {
  const auto ready = get_ready();
  if (!ready.ok() && !may_pass(ready.status())) return ready.status();
  waits_ = !ready.ok() ? ready.status().text() : *ready ? "" : "another run of this command writes to the destination";
  if (waits_.empty() && !options_.to_etcd) {
    const Status users = users_.follow();
    if (!users.ok() && !may_pass(users)) return users;
    waits_ = users.text();
  }
  if (!waits_.empty()) {
    std::this_thread::sleep_for(kAskAgain);
    return look();
  }
  KV_RETURN_IF_ERROR(leases_.follow(/*may_take_long=*/cuts_over_));
  const auto begin = steady_clock::now();
  auto next = watcher_->next({.deadline = begin, .stop = call_.stop});
  if (nothing_yet(next, *watcher_)) {
    KV_RETURN_IF_ERROR(destination_->finish());
    next = next_changes(begin + kLook);
  }
  if (begin - looked_ >= kLook) KV_RETURN_IF_ERROR(look());
  if (nothing_yet(next, *watcher_)) return {};
  if (!next.ok()) return next.status().code() == Code::kOutOfRange ? compacted() : next.status();
  Status repeated = repeat(*next);
  if (repeated != turn_lost()) return repeated;
  waits_ = repeated.text();
  return {};
}

// `header` is of a linearizable read, so its revision never goes back.
Status Migration::note_source(const client::ResponseHeader& header) {
  if (source_id_ != 0 && header.cluster_id != source_id_) return not_a_copy("another cluster answers at --from now");
  if (const int64_t seen = std::max(newest_, added_); header.revision < seen) {
    return not_a_copy("the source has gone back from revision " + std::to_string(seen) + " to " +
                      std::to_string(header.revision));
  }
  source_id_ = header.cluster_id;
  newest_ = header.revision;
  return {};
}

// A cluster that does not answer may come back.
Status Migration::look() {
  looked_ = steady_clock::now();
  const auto there = from_.client->get("x", {.count_only = true}, call_);
  if (!there.ok() && !may_pass(there.status())) return there.status();
  if (there.ok()) KV_RETURN_IF_ERROR(note_source(there->header));
  const auto follower = destination_->follows(call_);
  if (!follower.ok()) return may_pass(follower.status()) ? Status() : follower.status();
  return *follower ? Status() : server::errors::not_following();
}

Status Migration::skip_to(int64_t revision) {
  while (added_ < revision) KV_RETURN_IF_ERROR(destination_->add(++added_, {}));
  return {};
}

// A response has all changes of a revision.
Status Migration::repeat(const client::WatchResponse& changes) {
  if (changes.progress()) return options_.to_etcd ? skip_to(changes.header.revision) : Status();
  for (std::span<const client::Event> rest = changes.events; !rest.empty();) {
    const int64_t revision = rest.front().kv.mod_revision;
    KV_RETURN_IF_ERROR(skip_to(revision - 1));
    size_t count = 0;
    while (count < rest.size() && rest[count].kv.mod_revision == revision) ++count;
    KV_RETURN_IF_ERROR(leases_.prepare_for(rest.first(count)));
    KV_RETURN_IF_ERROR(destination_->add(revision, rest.first(count)));
    added_ = revision;
    rest = rest.subspan(count);
  }
  return {};
}

// ---- cutting over ----

// Follows until nearly nothing is missing, and until the leases that have ended may be revoked.
Status Migration::catch_up() {
  looked_ = {};
  while (!call_.stop.stop_requested()) {
    const int64_t before = added_;
    KV_RETURN_IF_ERROR(step());
    // A revision without events never arrives.
    const bool ends_arrive = added_ < leases_.ended_at() && added_ > before;
    if (waits_.empty() && behind() <= kNearly && !ends_arrive) break;
  }
  return call_.stop.stop_requested() ? Status(Code::kCanceled, "interrupted") : Status();
}

// A few revisions may be large. So only the time that they take tells for how long the source will be closed.
Status Migration::keep_pace() {
  bool has_arrived = true;
  for (int pass = 0; pass < kChangePasses; ++pass) {
    KV_RETURN_IF_ERROR(look());
    const auto begin = steady_clock::now();
    const int64_t goal = newest_;
    for (int64_t before = -1; added_ < goal && added_ > before;) {
      before = added_;
      KV_RETURN_IF_ERROR(step());
    }
    KV_RETURN_IF_ERROR(destination_->finish());
    if (call_.stop.stop_requested()) return {Code::kCanceled, "interrupted"};
    has_arrived = added_ >= goal;
    if (has_arrived && waits_.empty() && steady_clock::now() - begin < options_.closed_max / kQuickPassPart) return {};
    KV_RETURN_IF_ERROR(catch_up());
  }
  std::string why = waits_.empty() ? "the source changes faster than the destination follows" : waits_;
  if (!has_arrived && waits_.empty())
    why = "revision " + std::to_string(added_ + 1) +
          " does not arrive, perhaps because it changed only directories of /v2";
  return {Code::kAborted, why + "; this run has not closed the source"};
}

// The calls of the cut-over may wait for a minute, and the source's clients must not.
void Migration::reopen_when_late(const std::stop_token& done) {
  std::unique_lock lock(outcome_mutex_);
  std::condition_variable_any().wait_for(lock, done, options_.closed_max, [] { return false; });
  if (done.stop_requested() || outcome_ != Outcome::kUndecided) return;
  outcome_ = Outcome::kLate;
  lock.unlock();
  while (!disarm().ok() && !done.stop_requested()) std::this_thread::sleep_for(kAskAgain);
}

Result<Migration::CutOver> Migration::cut_over() {
  KV_RETURN_IF_ERROR(check_destination_members());
  if (closed_.member_id == 0) {
    const auto here = to_.client->get("x", {.count_only = true}, call_);
    if (!here.ok()) return here.status();
    closed_ = new_closed(here->header.cluster_id);
  }
  KV_RETURN_IF_ERROR(check_not_closed_for_another());
  // Once more, because the source may have been restored to an earlier state since this run began.
  KV_RETURN_IF_ERROR(explain_compacted(compare_keys(*from_.client, *to_.client, revision(), call_)));
  KV_RETURN_IF_ERROR(leases_.match_ttls());
  KV_RETURN_IF_ERROR(users_.match());
  // The source must not be closed while many leases are granted or revoked. Each pass leaves less for the next.
  cuts_over_ = true;
  for (int pass = 0; pass < kLeasePasses; ++pass) {
    leases_.match_soon();
    KV_RETURN_IF_ERROR(catch_up());
    if (leases_.differed() <= kFewLeases) break;
  }
  KV_RETURN_IF_ERROR(keep_pace());
  const auto begin = steady_clock::now();
  outcome_ = Outcome::kUndecided;
  auto done = [this] {
    const std::jthread guard([this](const std::stop_token& over) { reopen_when_late(over); });
    return finish_closed();
  }();
  if (!done.ok() && outcome_ != Outcome::kOpened)
    return reopen_source(outcome_ == Outcome::kLate ? late(options_.closed_max) : done.status());
  if (done.ok()) done->closed = std::chrono::duration_cast<std::chrono::milliseconds>(steady_clock::now() - begin);
  return done;
}

Result<Migration::CutOver> Migration::finish_closed() {
  client::CallOptions call = call_;
  call.retry = client::Retry::kOnce;
  KV_RETURN_IF_ERROR(patiently(call_.stop, steady_clock::now() + options_.closed_max, [&] {
    const Status closed = from_.client->alarm_activate(closed_, call).status();
    may_close_later_ |= may_pass(closed) || closed.code() == Code::kCanceled;
    return closed;
  }));
  KV_RETURN_IF_ERROR(check_source_refuses_writes());
  const auto last = from_.client->get("x", {.count_only = true}, call_);
  if (!last.ok()) return last.status();
  KV_RETURN_IF_ERROR(note_source(last->header));
  const auto give_up = steady_clock::now() + options_.closed_max;
  while (true) {
    KV_RETURN_IF_ERROR(destination_->finish());
    if (behind() == 0) break;
    if (steady_clock::now() > give_up) return late(options_.closed_max);
    const auto next = next_changes(give_up);
    if (!next.ok()) return next.status();
    KV_RETURN_IF_ERROR(repeat(*next));
  }
  KV_RETURN_IF_ERROR(leases_.match(steady_clock::now() + options_.closed_max / kLeasesPart));
  KV_RETURN_IF_ERROR(leases_.check_ttls());
  KV_RETURN_IF_ERROR(users_.check());
  CutOver done{.revision = newest_};
  KV_RETURN_IF_ERROR(compare(newest_, &done.keys));
  const auto here = to_.client->get("x", {.count_only = true}, call_);
  if (!here.ok()) return here.status();
  if (here->header.revision != newest_) return not_a_copy("it has made a revision of its own");
  KV_RETURN_IF_ERROR(check_not_closed_for_another());
  KV_RETURN_IF_ERROR(check_destination_alarms());
  KV_RETURN_IF_ERROR(destination_->prepare_to_open());
  const auto still_closed = source_is_closed(call_);
  if (!still_closed.ok()) return still_closed.status();
  if (!*still_closed) return Status(Code::kAborted, "the source was opened to writes again meanwhile");
  KV_RETURN_IF_ERROR(check_source_refuses_writes());
  const auto unchanged = from_.client->get("x", {.count_only = true}, call_);
  if (!unchanged.ok()) return unchanged.status();
  if (unchanged->header.revision != done.revision)
    return Status(Code::kAborted, "the source has accepted a write after it was closed");
  KV_RETURN_IF_ERROR(open_destination());
  // Since the last check, another run may have changed users at the destination, or root at the closed source.
  if (users_.check() == users_changed()) {
    return Status(
        Code::kDataLoss,
        "the destination has taken over, but users were changed at that moment: compare those of both clusters");
  }
  return done;
}

// A request that fails may still take effect later. So from here on only the destination may ever accept writes.
Status Migration::open_destination() {
  {
    const std::lock_guard lock(outcome_mutex_);
    if (outcome_ == Outcome::kLate) return late(options_.closed_max);
    outcome_ = Outcome::kOpened;
  }
  const Status opened = destination_->open({.timeout = kOpenMax, .retry = client::Retry::kIdempotent});
  if (opened.ok()) return {};
  return {opened.code(),
          "the cut-over was not confirmed (" + opened.text() + "); the source stays closed: run the command again"};
}

Status Migration::disarm() {
  return from_.client->alarm_disarm(closed_, {.retry = client::Retry::kIdempotent}).status();
}

// It also runs after an interrupt.
Status Migration::reopen_source(const Status& why) {
  client::CallOptions call = call_;
  call.stop = {};
  const Status reopened = disarm();
  const auto by_others = source_is_closed(call);
  if (reopened.ok() && by_others.ok() && !*by_others && !may_close_later_)
    return {why.code(), why.text() + "; the source accepts writes again"};
  const auto follower = destination_->follows(call);
  if (follower.ok() && !*follower)
    return {why.code(), "another run of this command has cut over: the source stays closed"};
  // Opening it by hand is not safe: another run may be cutting over, or may have done so.
  return {why.code(), why.text() + "; the source may still be closed: run the command again"};
}

}  // namespace kv::kvctl
