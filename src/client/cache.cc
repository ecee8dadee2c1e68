#include "client/cache.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/system/thread.h"
#include "client/connection/fork.h"
#include "client/connection/retry.h"
#include "client/model/wait_for.h"
#include "client/queue.h"
#include "client/range.h"

namespace kv::client {
namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

// How long to wait for a change before asking the server whether there is one.
constexpr milliseconds kAskFirst{20};
constexpr milliseconds kAskMax{1000};

}  // namespace

Result<std::unique_ptr<Cache>> Cache::create(const Client& client, std::string_view prefix, CacheOptions options) {
  std::unique_ptr<Cache> cache(new Cache(client, prefix, std::move(options)));
  cache->read_at_ = steady_clock::now();
  auto state = cache->load(cache->revision_);
  if (!state.ok()) return state.status();
  cache->state_ = *std::move(state);
  cache->thread_ = std::jthread([at = cache.get()](const std::stop_token& stop) {
    name_this_thread("kv-cache");
    at->keep(stop);
  });
  return cache;
}

Cache::Cache(const Client& client, std::string_view prefix, CacheOptions options)
    : client_(client.in_namespace({})), prefix_(prefix), options_(std::move(options)) {}

Cache::~Cache() { forget_if_forked(thread_); }

std::optional<KeyValue> Cache::get(std::string_view key) const {
  const std::lock_guard lock(mutex_);
  const auto at = state_.find(key);
  return at != state_.end() ? std::optional(at->second) : std::nullopt;
}

std::vector<KeyValue> Cache::list(std::string_view prefix) const {
  std::vector<KeyValue> found;
  const std::lock_guard lock(mutex_);
  for (auto at = state_.lower_bound(prefix); at != state_.end() && at->first.starts_with(prefix); ++at) {
    found.push_back(at->second);
  }
  return found;
}

size_t Cache::size() const {
  const std::lock_guard lock(mutex_);
  return state_.size();
}

int64_t Cache::revision() const {
  const std::lock_guard lock(mutex_);
  return revision_;
}

Status Cache::status() const {
  const std::lock_guard lock(mutex_);
  return status_;
}

steady_clock::time_point Cache::heard_at() const {
  const std::lock_guard lock(mutex_);
  return watcher_ != nullptr ? std::max(read_at_, watcher_->heard_at()) : read_at_;
}

Status Cache::wait_revision(int64_t revision, const Wait& wait) const {
  if (forked()) return forked_error();
  milliseconds pause = kAskFirst;
  std::unique_lock lock(mutex_);
  for (;;) {
    // Most often the change is already on its way.
    const Wait within{.deadline = std::min(wait.deadline, steady_clock::now() + pause), .stop = wait.stop};
    const Status s = wait_for(changed_, lock, within, [&] { return revision_ >= revision || !status_.ok(); });
    if (revision_ >= revision) return {};
    if (!status_.ok()) return status_;
    if (wait.stop.stop_requested() || steady_clock::now() >= wait.deadline) return s;
    lock.unlock();
    compare(wait);
    lock.lock();
    pause = std::min(2 * pause, kAskMax);
  }
}

// If the cache shows the store's newest state, it is current for all revisions up to that one. If a key was put since,
// it has a larger revision; if keys were only deleted, there are fewer.
//
// A watch's progress response would be cheaper but can't be relied on: etcd before 3.4.25 and 3.5.8 may send it before
// events that it should follow.
void Cache::compare(const Wait& wait) const {
  const int64_t shown = revision();
  const auto newer =
      client_->get(prefix_.empty() ? unbounded() : prefix_,
                   {.range_end = prefix_end(prefix_), .limit = 1, .keys_only = true, .min_mod_revision = shown + 1},
                   call_within(wait));
  if (!newer.ok() || !newer->kvs.empty()) return;
  {
    const std::lock_guard lock(mutex_);
    if (revision_ != shown || state_.size() != static_cast<size_t>(newer->count)) return;
    revision_ = std::max(revision_, newer->header.revision);
  }
  changed_.notify_all();
}

// One state of the store, and its revision.
Result<Cache::State> Cache::load(int64_t& revision, const std::stop_token& stop) const {
  State state;
  CallOptions call = options_.call;
  if (stop.stop_possible()) {  // on the cache's thread
    call.stop = stop;
    call.deadline = steady_clock::time_point::max();
  }
  Range range(*client_, prefix_.empty() ? unbounded() : prefix_, {.range_end = prefix_end(prefix_), .call = call});
  for (const KeyValue& kv : range) state.emplace_hint(state.end(), kv.key, kv);
  if (!range.status().ok()) return range.status();
  revision = range.revision();
  return state;
}

void Cache::keep(const std::stop_token& stop) {
  const Wait wait{.stop = stop};
  for (Backoff backoff;;) {
    Status why = follow(stop, backoff);
    if (why.code() == Code::kOutOfRange) why = reload(stop);
    if (stop.stop_requested()) return;
    if (why.ok()) continue;
    set(why);
    if (why == client_closed() || !backoff.pause(wait).ok()) return;
  }
}

// Applies what the watch reports, until the watch is over.
Status Cache::follow(const std::stop_token& stop, Backoff& backoff) {
  const Wait wait{.stop = stop};
  const auto watcher = std::make_shared<Watcher>(
      client_->watch(prefix_.empty() ? unbounded() : prefix_, {.range_end = prefix_end(prefix_),
                                                               .start_revision = revision() + 1,
                                                               .buffer_bytes_max = options_.buffer_bytes_max}));
  const auto created = watcher->wait_created(wait);
  if (!created.ok()) return created.status();
  {
    const std::lock_guard lock(mutex_);
    watcher_ = watcher;
  }
  set({});
  backoff.reset();
  for (;;) {
    auto next = watcher->next(wait);
    if (!next.ok()) {
      const std::lock_guard lock(mutex_);
      read_at_ = std::max(read_at_, watcher->heard_at());
      watcher_.reset();
      return next.status();
    }
    apply(*std::move(next));
  }
}

void Cache::set(const Status& status) {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(status_, status) == status) return;
  }
  changed_.notify_all();
  if (options_.on_status) options_.on_status(status);
}

// Finds by comparison what the watch could not report.
Status Cache::reload(const std::stop_token& stop) {
  const Wait wait{.stop = stop};
  for (;;) {
    int64_t revision = 0;
    const auto begin = steady_clock::now();
    auto state = patiently(wait, [&](const CallOptions&) { return load(revision, stop); });
    if (state.ok()) {
      {
        const std::lock_guard lock(mutex_);
        read_at_ = begin;
      }
      replace(*std::move(state), revision);
      return {};
    }
    // Compacted while it was read: the next attempt reads a newer state.
    if (state.status().code() != Code::kOutOfRange) return state.status();
    KV_RETURN_IF_ERROR(pause_within(wait));
  }
}

void Cache::apply(WatchResponse&& response) {
  if (response.progress()) return;
  {
    const std::lock_guard lock(mutex_);
    // compare() has found that these make no difference: their keys were put and deleted again.
    std::erase_if(response.events, [&](const Event& event) { return event.kv.mod_revision <= revision_; });
    if (response.events.empty()) return;
    for (Event& event : response.events) {
      const auto at = state_.find(event.kv.key);
      event.prev_kv = at != state_.end() ? std::optional(std::move(at->second)) : std::nullopt;
      if (event.type == EventType::kPut) {
        state_.insert_or_assign(event.kv.key, event.kv);
      } else if (at != state_.end()) {
        state_.erase(at);
      }
    }
    revision_ = response.events.back().kv.mod_revision;
  }
  changed_.notify_all();
  tell(response.events);
}

void Cache::replace(State&& state, int64_t revision) {
  std::vector<Event> events;
  {
    const std::lock_guard lock(mutex_);
    if (revision < revision_) return;  // wait_revision() has found meanwhile that nothing is missing
    for (auto& [key, old] : state_) {
      if (state.contains(key)) continue;
      KeyValue gone{.key = key, .mod_revision = revision};
      events.push_back({.type = EventType::kDelete, .kv = std::move(gone), .prev_kv = old});
    }
    for (const auto& [key, kv] : state) {
      const auto at = state_.find(key);
      if (at != state_.end() && at->second.mod_revision == kv.mod_revision) continue;
      events.push_back({.kv = kv, .prev_kv = at != state_.end() ? std::optional(at->second) : std::nullopt});
    }
    state_ = std::move(state);
    revision_ = revision;
  }
  changed_.notify_all();
  tell(events);
}

void Cache::tell(const std::vector<Event>& events) const {
  if (options_.on_change && !events.empty()) options_.on_change(*this, events);
}

}  // namespace kv::client
