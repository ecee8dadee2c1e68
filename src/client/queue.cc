#include "client/queue.h"

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <utility>

#include "client/connection/calls.h"
#include "client/connection/fork.h"
#include "client/model/wait_for.h"
#include "client/ticket.h"

namespace kv::client {
namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

// Waits until `watcher` has seen its key deleted. Also ok when that can no longer be seen: the caller reads
// the key again.
Status wait_deleted(Watcher& watcher, const Wait& wait) {
  for (;;) {
    const auto next = watcher.next(wait);
    if (!next.ok()) return next.status().code() == Code::kOutOfRange ? Status() : next.status();
    const auto& events = next->events;
    if (std::any_of(events.begin(), events.end(), [](const Event& e) { return e.type == EventType::kDelete; })) {
      return {};
    }
  }
}

}  // namespace

Status over(const Wait& wait) {
  if (wait.stop.stop_requested()) return Status(Code::kCanceled, "context canceled");
  if (steady_clock::now() >= wait.deadline) return Status(Code::kDeadlineExceeded, "context deadline exceeded");
  return {};
}

GetOptions oldest_under(std::string_view prefix) {
  return {.range_end = prefix_end(prefix),
          .limit = 1,
          .sort_order = SortOrder::kAscend,
          .sort_target = SortTarget::kCreateRevision};
}

bool worth_repeating(const Status& status) {
  if (status == client_closed()) return false;
  return status.code() == Code::kUnavailable || status.code() == Code::kDeadlineExceeded ||
         status.code() == Code::kCanceled;
}

Status pause_within(const Wait& wait, milliseconds pause) {
  if (forked()) return forked_error();
  std::mutex mutex;
  std::condition_variable_any never;
  std::unique_lock lock(mutex);
  const Wait within{.deadline = std::min(wait.deadline, steady_clock::now() + pause), .stop = wait.stop};
  (void)wait_for(never, lock, within, [] { return false; });
  return over(wait);
}

Status over_after(const Status& ended, const Status& last) {
  if (ended.code() != Code::kDeadlineExceeded) return ended;
  return Status(ended.code(), last.code() == ended.code() ? last.text() : ended.text() + "; " + last.text());
}

Status clean_up(Client& client, const std::function<Status(const Wait&)>& work, milliseconds most) {
  Calls& calls = *client.calls_;
  const auto begin = steady_clock::now();
  const auto left = std::min<steady_clock::duration>(calls.options().clean_up_timeout - calls.wasted.load(), most);
  if (left.count() <= 0) return Status(Code::kDeadlineExceeded, "the cluster has not answered for too long");
  const uint64_t successes = calls.successes;
  const Status status = work({.deadline = begin + left});
  // Work may end well without an answer: a lock is released when its session is lost.
  if (worth_repeating(status) || calls.successes == successes)
    calls.wasted = calls.wasted.load() + (steady_clock::now() - begin);
  return status;
}

// ---- a key that is held ----

struct HeldKey::State {
  State(const Client& from, std::string held) : client(from.in_namespace({})), key(std::move(held)) {}

  const std::unique_ptr<Client> client;
  const std::string key;
  std::stop_source lost{};
  std::mutex mutex{};  // guards all below
  Status why{};
  bool over = false;
  std::optional<Watcher> watcher{};

  // The callbacks own no State: their watcher belongs to it.
  static void watch(const std::shared_ptr<State>& self, int64_t revision) {
    const std::weak_ptr<State> weak = self;
    const auto on_end = [weak, revision](const WatchEnd& end) {
      if (const auto state = weak.lock()) look(state, revision, end.status);
    };
    const std::lock_guard lock(self->mutex);
    if (self->over) return;
    self->watcher.emplace(self->client->watch(self->key, {.start_revision = revision + 1, .no_put = true},
                                              {.on_end = on_end, .stop_at_event = self->lost}));
  }

  // The watch has ended. If its history was compacted, the key itself says whether it was deleted.
  static void look(const std::shared_ptr<State>& self, int64_t revision, const Status& why) {
    if (why.code() == Code::kPermissionDenied) return;
    if (why.code() == Code::kOutOfRange) {
      const auto got = self->client->get(self->key, {.stop = self->lost.get_token()});
      if (got.ok() && !got->kvs.empty() && got->kvs.front().create_revision <= revision) {
        return watch(self, got->header.revision);
      }
    }
    self->lose(why);
  }

  void lose(const Status& reason) {
    {
      const std::lock_guard lock(mutex);
      why = reason;
    }
    lost.request_stop();
  }
};

HeldKey::HeldKey(const Client& client, std::string key, int64_t revision, std::stop_token lease_lost)
    : state_(std::make_shared<State>(client, std::move(key))),
      with_lease_(std::move(lease_lost), [state = state_] { state->lost.request_stop(); }) {
  State::watch(state_, revision);
}

HeldKey::~HeldKey() {
  std::optional<Watcher> last;
  {
    const std::lock_guard lock(state_->mutex);
    state_->over = true;
    last.swap(state_->watcher);
  }
  state_->lost.request_stop();
}

std::stop_token HeldKey::lost_token() const { return state_->lost.get_token(); }

Status HeldKey::why_lost() const {
  const std::lock_guard lock(state_->mutex);
  const bool deleted = state_->why.ok() && state_->lost.stop_requested();
  return deleted ? Status(Code::kNotFound, "the key " + state_->key + " was deleted") : state_->why;
}

// ---- places in a queue ----

namespace {

// The key may be left from a Lock or a Campaign that was given up. A member's clean-up spares a key that was written
// since (server/recipes/turn.h). False: the key is gone.
Result<bool> take_over(Ticket& ticket, const Wait& wait) {
  const int64_t revision = ticket.revision();
  const Op write = put_op(ticket.own_key(), "", {.ignore_value = true, .ignore_lease = true});
  const auto done = ticket.enter(Txn().when({ticket.exists()}).then({write}), wait);
  if (!done.ok()) return done.status();
  if (done->succeeded) ticket.entered(revision);
  return done->succeeded;
}

Result<Place> put_or_find(Ticket& ticket, int64_t lease, std::string_view prefix, std::string_view value,
                          const Wait& wait) {
  const std::string& key = ticket.own_key();
  const Op first = get_op(prefix, oldest_under(prefix));
  Txn txn;
  txn.when({compare_create_revision(key, Comparison::kEqual, 0)})
      .then({put_op(key, value, {.lease = lease}), first})
      .otherwise({get_op(key), first});
  const auto done = ticket.enter(txn, wait);
  if (!done.ok()) return done.status();

  Place place{.header = done->header};
  ticket.entered(done->header.revision);
  if (!done->succeeded) {
    const auto mine = existing_key(done->responses.at(0));
    if (!mine.ok()) return mine.status();
    ticket.entered(mine->create_revision);
    place.value = mine->value;
  }
  const auto& oldest = std::get<GetResponse>(done->responses.at(1).answer).kvs;
  place.first = oldest.empty() || oldest.front().create_revision == ticket.revision();
  return place;
}

}  // namespace

Result<Place> enter_queue(Ticket& ticket, int64_t lease, std::string_view prefix, std::string_view value,
                          const Wait& wait) {
  for (;;) {
    const int64_t known = ticket.revision();
    auto place = put_or_find(ticket, lease, prefix, value, wait);
    if (!place.ok() || !place->value || ticket.revision() == known) return place;
    const auto taken = take_over(ticket, wait);
    if (!taken.ok()) return taken.status();
    if (*taken) return place;
  }
}

Status wait_for_turn(Client& client, std::string_view prefix, int64_t revision, const Wait& wait) {
  // Waits only for the key right before ours, so a released lock wakes one client. That key may be deleted before its
  // turn: then we wait for the key that is now right before ours.
  GetOptions before{.range_end = prefix_end(prefix),
                    .limit = 1,
                    .sort_order = SortOrder::kDescend,
                    .sort_target = SortTarget::kCreateRevision,
                    .max_create_revision = revision - 1};
  for (;;) {
    KV_RETURN_IF_ERROR(over(wait));
    const auto got = patiently(wait, [&](const CallOptions& call) { return client.get(prefix, before, call); });
    if (!got.ok()) return got.status();
    if (got->kvs.empty()) return {};
    Watcher watcher = client.watch(got->kvs.front().key, {.start_revision = got->header.revision + 1, .no_put = true});
    KV_RETURN_IF_ERROR(wait_deleted(watcher, wait));
  }
}

}  // namespace kv::client
