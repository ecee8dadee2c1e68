// The side of SharedWatches that faces the cluster: how groups begin, move, merge and end.
#include <algorithm>
#include <chrono>
#include <utility>

#include "base/metrics.h"
#include "proxy/large_message.h"
#include "proxy/shared_watches_state.h"
#include "server/call/errors.h"

namespace kv::proxy {
namespace {

using etcdserverpb::WatchCreateRequest;

// A client can make thousands of groups with equal keys, so a search looks only at the oldest.
constexpr size_t kGroupsAsked = 32;
// A member whose memory stays full closes connections after five seconds (api/net/relief.h).
constexpr std::chrono::seconds kMaxWaitForRoom{20};
constexpr std::chrono::milliseconds kFirstRoomPause{100};
constexpr int kRoomPauseDoublings = 4;

Gauge& joined_watches() {
  static Gauge& gauge = Metrics::global().gauge("etcd_grpc_proxy_watchers_coalescing_total",
                                                "Total number of current watchers coalescing");
  return gauge;
}

// About what a member counts for it.
size_t member_bytes(const WatchCreateRequest& request) {
  return 512 + 2 * (request.key().size() + request.range_end().size());
}

}  // namespace

SharedWatches::Group* SharedWatches::find_group(const Route& route, const Keys& keys, int64_t next,
                                                uint64_t other_than) {
  const auto equal = route.by_keys.find(keys);
  if (equal == route.by_keys.end()) return nullptr;
  size_t asked = 0;
  for (auto id = equal->second.begin(); id != equal->second.end() && asked < kGroupsAsked; ++id, ++asked) {
    Group* const group = groups_.at(*id).get();
    if (*id == other_than) continue;
    if (!group->takes(next)) update_told(*group);
    if (group->takes(next)) return group;
  }
  return nullptr;
}

void SharedWatches::join(const std::shared_ptr<Watch>& watch) {
  Route& route = watch->caller.lock()->is_heavy ? routes_.back() : routes_.front();
  if (Group* const found = find_group(route, watch->keys, watch->next)) {
    watch->group = found->id;
    found->watches.insert(watch);
    joined_watches().add(1);
    return;
  }
  const uint64_t id = ++last_group_;
  // No group begins in the future: the cluster reports no progress on a stream with such a watch, and all share one.
  const int64_t told = std::min(watch->next - 1, newest_);
  auto group = std::make_unique<Group>(Group{.id = id,
                                             .route = route,
                                             .keys = watch->keys,
                                             .bytes = member_bytes(watch->wanted),
                                             .told = told,
                                             .caught_up_at = newest_});
  group->watches.insert(watch);
  watch->group = id;
  route.by_keys[watch->keys].insert(id);
  change_payer(*group);
  line_up(*groups_.emplace(id, std::move(group)).first->second);
  if (!keeps_bookmarks_) keep_bookmarks();
}

void SharedWatches::line_up(Group& group) {
  group.place_in_line = group.route.line.add(group.paying->payer, group.id, group.bytes);
  group.route.line.open_next();
}

void SharedWatches::open(Group& group) {
  const Watch& watch = **group.watches.begin();
  const uint64_t id = group.id;
  const WatchCreateRequest& wanted = watch.wanted;
  client::WatchOptions options{.range_end = wanted.range_end(),
                               .start_revision = group.told + 1,
                               .prev_kv = wanted.prev_kv(),
                               .progress_notify = wanted.progress_notify()};
  options.no_put = std::ranges::count(wanted.filters(), WatchCreateRequest::NOPUT) > 0;
  options.no_delete = std::ranges::count(wanted.filters(), WatchCreateRequest::NODELETE) > 0;
  options.progress_responses = false;
  client::WatchCallbacks callbacks;
  MemoryBudget* const budget = watch.caller.lock()->stream->call()->memory;
  if (budget != nullptr) options.revision_bytes_max = budget->max_answer();
  revision_room_->set_budget(budget);
  options.hold_fragment = [room = revision_room_](size_t bytes) { return room->hold(bytes); };
  callbacks.on_response = [this, id, budget,
                           last = std::weak_ptr<Arrived>()](client::WatchResponse&& response) mutable {
    receive(id, budget, last, std::move(response));
  };
  const size_t bytes = memory_bytes(wanted);
  *client_bytes_ += bytes;
  const std::shared_ptr<void> counted(nullptr, [all = client_bytes_, bytes](void*) { *all -= bytes; });
  callbacks.on_end = [this, id, counted](const client::WatchEnd& why) {
    loop_.post([this, id, why] { end(id, why); });
  };
  group.watcher = std::make_shared<client::Watcher>(
      group.route.cluster.watch(wanted.key(), std::move(options), std::move(callbacks)));
  group.all_bytes_when_opened = shares_.bytes();
  group.route.line.opens(group.watcher, group.bytes);
}

void SharedWatches::change_payer(Group& group) {
  if (const auto was = std::exchange(group.paying, nullptr)) shares_.remove(was->payer, group.id, group.bytes);
  if (group.watches.empty()) return;
  group.paying = *group.watches.begin();
  shares_.add(group.paying->payer, group.id, group.bytes);
}

void SharedWatches::update_told(Group& group) {
  if (!group.watcher) return;
  const client::WatchProgress progress = group.watcher->progress();
  if (progress.last_event > group.told) return;  // on its way to this thread
  group.told = std::max(group.told, progress.revision);
  newest_ = std::max(newest_, progress.revision);
}

// The member reads the cancellations first. The room that is needed is not known, so each attempt makes twice as much.
void SharedWatches::make_room(Group& group, const client::WatchEnd& why) {
  constexpr int kMaxDoublings = 16;
  // Many watches have ended since the request, so the refusal may be out of date.
  if (shares_.bytes() < group.all_bytes_when_opened / 16 * 15) return line_up(group);
  while (!shares_.victim_for(group.paying->payer)) {
    const bool is_last = group.watches.size() == 1;
    end(group.paying, why);
    if (is_last) return;
  }
  const size_t wanted_bytes = group.bytes << std::min(group.refusals->of_full_stream++, kMaxDoublings);
  for (size_t freed_bytes = 0; freed_bytes < wanted_bytes;) {
    const std::optional<uint64_t> id = shares_.victim_for(group.paying->payer);
    if (!id) break;
    // A group with further watches passes to one of them, and frees nothing. The next attempt makes up for that.
    const std::shared_ptr<Watch>& victim = groups_.at(*id)->paying;
    freed_bytes += member_bytes(victim->wanted);
    end(victim, why);
  }
  open(group);  // before those in line can take the room
  group.route.line.open_next();
}

bool SharedWatches::wait_for_room(Group& group) {
  const auto now = std::chrono::steady_clock::now();
  if (now > group.refusals->first_at + kMaxWaitForRoom) return false;
  const auto pause = kFirstRoomPause * (1 << std::min(group.refusals->of_full_member++, kRoomPauseDoublings));
  loop_.post_at(now + pause, [this, id = group.id] {
    if (const auto found = groups_.find(id); found != groups_.end()) line_up(*found->second);
  });
  return true;
}

void SharedWatches::leave_group(const std::shared_ptr<Watch>& watch) {
  const auto found = groups_.find(std::exchange(watch->group, 0));
  if (found == groups_.end()) return;
  Group& group = *found->second;
  group.watches.erase(watch);
  if (group.paying == watch) change_payer(group);
  if (!group.watches.empty()) return joined_watches().add(-1);
  erase(group);
}

void SharedWatches::erase(Group& group) {
  if (group.place_in_line) group.route.line.remove(*group.place_in_line, group.bytes);
  std::set<uint64_t>& equal = group.route.by_keys.at(group.keys);
  equal.erase(group.id);
  if (equal.empty()) group.route.by_keys.erase(group.keys);
  groups_.erase(groups_.find(group.id));
}

// Another group that is not ahead has everything that the watches of this one still need.
void SharedWatches::merge(Group& group, int64_t last_event) {
  Group* const other = find_group(group.route, group.keys, last_event + 1, group.id);
  // Only the smaller one moves, or thousands of watches could move thousands of times.
  if (other == nullptr || other->watches.size() < group.watches.size()) return;
  if (!other->watcher || other->watcher->end() || !was_accepted(*other->watcher)) return;  // it may never get events
  for (const std::shared_ptr<Watch>& watch : std::exchange(group.watches, {})) {
    watch->group = other->id;
    watch->next = std::max(watch->next, last_event + 1);
    other->watches.insert(watch);
  }
  joined_watches().add(1);
  change_payer(group);
  erase(group);
}

void SharedWatches::end(uint64_t group_id, const client::WatchEnd& why) {
  const auto found = groups_.find(group_id);
  if (found == groups_.end()) return;
  Group& group = *found->second;
  if (why.status == client::revision_too_large_error()) return refuse_group(group_id, message_exceeds_budget());
  if (why.status == client::no_room_for_revision_error()) return refuse_group(group_id, no_room_for_message());
  if (why.status.text().ends_with(server::errors::too_many_requests().text())) {
    update_told(group);
    if (!group.refusals || was_accepted(*group.watcher)) group.refusals = Group::Refusals();
    if (why.status.text().ends_with(server::errors::too_many_watches_on_stream().text())) return make_room(group, why);
    if (wait_for_room(group)) return;
  }
  const auto watches = group.watches;
  // What the group was told does not count here: etcd 3.4 reports progress for a watch that it then ends as compacted.
  for (const std::shared_ptr<Watch>& watch : watches) leave_group(watch);
  newest_ = std::max(newest_, why.compact_revision);
  for (const std::shared_ptr<Watch>& watch : watches) {
    const bool needs_nothing_gone = why.compact_revision != 0 && watch->next >= why.compact_revision;
    needs_nothing_gone && !watch->caller.expired() ? join(watch) : end(watch, why);
  }
}

// ---- Heavy clients

void SharedWatches::count_for_lag(const Watch& paying, int64_t revision, size_t bytes) {
  const bool is_to_blame = lag_.count(paying.payer, revision, bytes);
  if (const auto caller = paying.caller.lock(); caller && is_to_blame && !std::exchange(caller->is_heavy, true)) {
    static Counter& moved =
        Metrics::global().counter("kvd_grpc_proxy_heavy_streams_total",
                                  "Streams of clients whose joined watches have made those of others late.");
    moved.add();
  }
  if (!measures_lag_) measure_lag();
}

bool SharedWatches::move_if_heavy(std::shared_ptr<Watch> watch) {
  const auto caller = watch->caller.lock();
  if (!caller || !caller->is_heavy || caller->stop.stop_requested()) return false;
  leave_group(watch);
  join(watch);
  return true;
}

// The two routes are rarely at the same revision, so a client's progress needs its quiet watches on the other one too.
void SharedWatches::move_at_bookmark(const std::shared_ptr<Watch>& watch) {
  const auto found = groups_.find(watch->group);
  if (found == groups_.end() || &found->second->route != &routes_.front() || !found->second->watcher) return;
  const client::WatchProgress progress = found->second->watcher->progress();
  if (!progress.is_bookmark || progress.last_event > found->second->told) return;
  watch->next = std::max(watch->next, progress.revision + 1);
  newest_ = std::max(newest_, progress.revision);
  move_if_heavy(watch);
}

void SharedWatches::measure_lag() {
  measures_lag_ = true;
  loop_.post_at(std::chrono::steady_clock::now() + StreamLag::kPeriod, [this] {
    measures_lag_ = false;
    const bool is_busy = lag_.next_period();
    if (is_busy) probe_([this](const Probed& found) { loop_.post([this, found] { lag_.heard(found.revision); }); });
    if (is_busy || !lag_.is_idle()) measure_lag();
  });
}

}  // namespace kv::proxy
