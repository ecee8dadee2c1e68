// How the hub delivers events: new ones to the synced watchers, and history to the others.
#include <algorithm>
#include <set>
#include <utility>

#include "base/system/waker.h"
#include "store/change_source.h"
#include "store/watch/watch_hub.h"
#include "store/watch/watch_state.h"

namespace kv::store {

// ---- New events

void WatchHub::deliver_new() {
  const int64_t present = source_.revision();
  // Must follow the read of the revision: nothing that was committed after rights were lost may be sent.
  check_rights();
  lookup_time_ = {};
  while (cursor_ < present) {
    while (!waiting_.empty() && waiting_.begin()->first <= cursor_ + 1) {
      Watcher& watcher = *waiting_.begin()->second;
      detach(watcher);
      sync(watcher);
    }
    const bool had_synced = synced_ > 0;
    deliver_up_to(waiting_.empty() ? present : std::min(present, waiting_.begin()->first - 1));
    if (!had_synced || synced_ > 0) continue;
    // All have to read history. Finding that out again for each start revision would walk all watchers each time.
    cursor_ = present;
    while (!waiting_.empty() && waiting_.begin()->first <= present) {
      Watcher& watcher = *waiting_.begin()->second;
      detach(watcher);
      unsync(watcher, {watcher.start_revision, 0});
    }
  }
}

void WatchHub::deliver_up_to(int64_t upto) {
  const Rev from{cursor_ + 1, 0};
  cursor_ = upto;
  if (synced_ == 0) return;
  Predecessors predecessors(source_);
  Status status;
  int64_t revision = 0;
  const Result<bool> recent = source_.read_recent(from, upto, [&](const Change& change) {
    const bool has_enough = pending_bytes_ >= options_.chunk_bytes || copies_bytes() >= options_.copies_max / 2;
    if (change.record.mod.main != revision && has_enough) flush();
    revision = change.record.mod.main;
    status = match(index_, change, predecessors);
    for (Group* const group : overflowed_) {
      const Rev first{group->pending ? group->pending->events.front().rev.main : revision, 0};
      while (!group->synced.empty()) set_aside(*group->synced.front(), first);
    }
    return status.ok();
  });
  if (recent.ok() && *recent && status.ok()) return flush();

  std::vector<Watcher*> synced;
  std::vector<Stream*> streams;
  for (const auto& [number, stream] : streams_) {
    streams.push_back(stream.get());
    for (const auto& [id, watcher] : stream->watchers) {
      if (watcher->state == Watcher::State::kSynced) synced.push_back(watcher.get());
    }
  }
  if (recent.ok() && status.ok()) {
    // More was committed at once than the ring holds: all watchers read it from history.
    for (Watcher* const watcher : synced) {
      detach(*watcher);
      unsync(*watcher, from);
    }
    return;
  }
  drop_pending();
  fail(streams, recent.ok() ? status : recent.status());
}

Status WatchHub::match(const FilteredWatchIndex<Group>& index, const Change& change, Predecessors& predecessors) {
  event_.clear();
  event_with_prev_.clear();
  overflowed_.clear();
  Status status;
  index.match(change.key, change.record.tombstone, [&](Group& group) {
    if (status.ok()) status = add_event(group, change, predecessors);
    if (group.overflowed) overflowed_.push_back(&group);
  });
  return status;
}

Status WatchHub::add_event(Group& group, const Change& change, Predecessors& predecessors) {
  // The group whose turn it is in history gets everything that it needs, whatever the size.
  const bool must_have = turn_of_ != nullptr && &group == turn_of_->group;
  std::string* event = &event_;
  if (group.spec.prev_kv && !change.record.prev.none()) {
    event = &event_with_prev_;
    if (event->empty() && (must_have || !lookups_are_late())) {
      Record prev;
      const Result<bool> found = find_predecessor(change, predecessors, &prev);
      if (!found.ok()) return found.status();
      append_watch_event(change, *found ? &prev : nullptr, event);
    }
    if (must_have) leader_is_late_ = lookups_are_late();
  } else if (event->empty()) {
    append_watch_event(change, nullptr, event);
  }
  if (!group.pending && !group.overflowed) touched_.push_back(&group);
  const bool is_guest = group.riding && !group.of_leaders_caller;
  // A rider that has overflowed probably does so again, if it may need parts or its events are many and short.
  constexpr size_t kShortEventBytes = 256;
  const bool may_be_in_vain =
      group.riding && !is_guest && lane_ == 1 && (group.spec.fragment || event->size() < kShortEventBytes);
  const size_t most =
      may_be_in_vain ? std::min(options_.copies_max, guest_bytes_ + 2 * options_.chunk_bytes) : options_.copies_max;
  const bool fits = pending_bytes_ + event->size() <= most && copies_bytes() + event->size() <= options_.copies_max;
  if (event->empty() || (!must_have && !fits) || (is_guest && guest_bytes_ + event->size() > options_.chunk_bytes)) {
    group.overflowed = true;
    return {};
  }
  // Short events take many times their bytes: their index and their string both grow by doubling.
  overhead_bytes_ += 2 * sizeof(WatchEvents::Event) + std::min(event->size(), kShortEventBytes);
  if (!group.pending) {
    group.pending = std::make_shared<WatchEvents>();
    overhead_bytes_ += sizeof(WatchEvents) + 64;  // with what the allocator adds
  }
  WatchEvents& pending = *group.pending;
  const size_t bytes = pending.bytes.size() + event->size();
  if (must_have && is_large(*turn_of_->stream, bytes, pending.events.size() + 1)) {
    // Offsets are of 32 bits; a revision of four gigabytes can't be sent in one message anyway.
    Status room = bytes <= INT32_MAX ? turn_of_->stream->sink->room_for(bytes, pending.events.size() + 1)
                                     : Status(Code::kResourceExhausted,
                                              "watch: the events of one revision are too large for one response");
    turn_has_no_room_ = !room.ok();
    KV_RETURN_IF_ERROR(room);
    // A string that grows exists twice for a moment, so it does that rarely. Its unwritten pages take no memory.
    constexpr size_t kGrowth = 16;
    if (bytes > pending.bytes.capacity()) pending.bytes.reserve(std::min<size_t>(kGrowth * bytes, INT32_MAX));
  }
  pending.bytes += *event;
  pending.events.push_back({change.record.mod, static_cast<uint32_t>(pending.bytes.size())});
  pending_bytes_ += event->size();
  if (is_guest) guest_bytes_ += event->size();
  // A watcher gets parts only in its own turn, where they can be read one by one.
  group.overflowed = !must_have && group.spec.fragment && pending.bytes.size() > options_.chunk_bytes;
  return {};
}

Result<bool> WatchHub::find_predecessor(const Change& change, Predecessors& predecessors, Record* prev) {
  if (options_.lookup_time_max.count() == 0) return predecessors.find(change, prev);
  const auto began = std::chrono::steady_clock::now();
  Result<bool> found = predecessors.find(change, prev);
  lookup_time_ += std::chrono::steady_clock::now() - began;
  return found;
}

void WatchHub::flush() {
  const Waker::Burst burst;
  for (Group* const group : touched_) {
    if (group->overflowed) continue;  // it has no synced watchers any more
    WatchSlice slice;
    slice.all = std::move(group->pending);
    slice.last = slice.all->events.size();
    const Rev first{slice.all->events.front().rev.main, 0};
    for (size_t i = 0; i < group->synced.size();) {
      Watcher& watcher = *group->synced[i];
      if (blocked(*watcher.stream, &watcher) || !has_time(watcher, slice) || !take_response(watcher)) {
        detach(watcher);  // another is in its position now
        unsync(watcher, first);
        continue;
      }
      send(watcher, slice.all->events.back().rev.main, slice, false);
      ++i;
    }
  }
  drop_pending();
}

void WatchHub::drop_pending() {
  for (Group* const group : touched_) {
    group->pending = nullptr;
    group->overflowed = false;
    group->was_admitted = false;
  }
  touched_.clear();
  pending_bytes_ = 0;
  overhead_bytes_ = 0;
}

bool WatchHub::has_time(const Watcher& watcher, const WatchSlice& slice) const {
  if (&watcher == turn_of_ || !watcher.stream->sink->converts()) return true;
  const size_t bytes = slice.bytes().size();
  if (is_large(*watcher.stream, bytes, slice.size())) return false;  // room is asked for in its own turn
  return converted_bytes_ == 0 || converted_bytes_ + bytes <= options_.converted_max;
}

bool WatchHub::fits_queue(const Watcher& rider, const WatchSlice& slice) const {
  const size_t limit = rider.stream->sink->queue_limit();
  if (&rider == turn_of_ || slice.bytes().size() <= limit) return true;
  const auto events = std::span(slice.all->events).subspan(slice.first, slice.size());
  const auto last = std::ranges::lower_bound(events, Rev{events.back().rev.main, 0}, {}, &WatchEvents::Event::rev);
  return WatchSlice{slice.all, slice.first, slice.first + static_cast<size_t>(last - events.begin())}.bytes().size() <=
         limit;
}

bool WatchHub::needs_admission(const Watcher& rider, const WatchSlice& slice) const {
  const WatchSink& sink = *rider.stream->sink;
  if (slice.empty()) return false;
  if (rider.needs_room) return true;  // its limit may have grown, but the invitation must be used
  const size_t bytes = slice.bytes().size();
  if (bytes <= std::max(options_.large_bytes_min, sink.queue_limit()) || sink.has_ample_room(bytes)) return false;
  const bool shares_memory = rider.group->was_admitted && !slice.needs_copy() && !sink.converts();
  // But it shares the link too, and so delays the responses that others wait for.
  return !shares_memory || large_responses_.has_line(rider.caller);
}

bool WatchHub::admit(Watcher& rider, const WatchSlice& slice) {
  Stream& stream = *rider.stream;
  if (large_responses_.admit(stream.number, rider.caller, slice.bytes().size(), now_ms_)) {
    end_need_of_room(rider);
    return true;
  }
  if (!std::exchange(rider.needs_room, true)) ++stream.in_need_of_room;
  stream.waits_for_room = true;
  return false;
}

void WatchHub::end_need_of_room(Watcher& watcher) {
  Stream& stream = *watcher.stream;
  if (!std::exchange(watcher.needs_room, false) || --stream.in_need_of_room > 0) return;
  stream.waits_for_room = false;
  large_responses_.withdraw(stream.number);
}

bool WatchHub::take_response(const Watcher& watcher) {
  constexpr size_t kFew = 16;  // when many callers have taken their part
  const size_t most = responses_ < 2 * options_.responses_max ? options_.responses_max / 4 : kFew;
  if (responses_ >= options_.responses_max && ++late_responses_[watcher.caller] > most) return false;
  ++responses_;
  return true;
}

bool WatchHub::is_large(const Stream& stream, size_t bytes, size_t events) const {
  return bytes > options_.stream_bytes_max || (events > 2 * options_.converted_events_max && stream.sink->converts());
}

void WatchHub::send(Watcher& watcher, int64_t revision, const WatchSlice& slice, bool more) {
  if (watcher.stream->sink->converts()) converted_bytes_ += slice.bytes().size();
  watcher.active = true;
  events_sent_ += slice.size();
  watcher.stream->sink->events(watcher.id, revision, slice, more, watcher.group->spec.fragment);
}

// ---- History

struct WatchHub::Chunk {
  Rev end;                    // what follows begins here
  bool mid_revision = false;  // ... within a revision
  bool is_paused = false;     // ... and the leader takes only whole ones
};

WatchHub::Watcher& WatchHub::Lane::next_turn() {
  while (true) {
    auto next = turns.upper_bound(last_turn);
    if (next == turns.end()) next = turns.begin();
    last_turn = next->first;
    Queue& own = next->second;
    if (own.rounds_to_wait == 0) return own.next_turn();
    --own.rounds_to_wait;
  }
}

WatchHub::Watcher& WatchHub::Lane::Queue::next_turn() {
  Watcher& first = *watchers.front();
  const auto& [place, nearest] = *places.rbegin();
  const bool is_for_nearest = nearest_is_next && place.first > first.place;
  nearest_is_next = !is_for_nearest;
  return is_for_nearest ? *nearest : first;
}

void WatchHub::catch_up() {
  if (!lanes_[1 - lane_].turns.empty()) lane_ = 1 - lane_;
  if (lanes_[lane_].turns.empty()) return;
  converted_bytes_ = 0;  // riders get something, however much is new
  copied_bytes_ = 0;
  Watcher& leader = lanes_[lane_].next_turn();
  Stream& stream = *leader.stream;
  if (blocked(stream, &leader)) {
    detach(leader);
    return unsync(leader, leader.place);
  }
  if (compacted(leader)) {
    cancel_compacted(leader);
    return take_up(stream);
  }
  if (std::exchange(stream.was_cut_short, false) && stream.sink->queued_bytes() == 0) stream.sink->kept_up();
  std::vector<Watcher*> riders = riders_of(leader);
  Chunk chunk;
  turn_of_ = &leader;
  const Status status = read_chunk(riders, &chunk);
  std::vector<Watcher*> too_late;
  if (status.ok() && chunk.is_paused) {
    pause(leader, chunk.end);
  } else if (status.ok()) {
    // A compaction may have removed some of it while it was read.
    for (Watcher* const rider : riders) {
      if (!rider->group->overflowed) {
        if (chunk.mid_revision && rider != &leader) continue;
        compacted(*rider) ? too_late.push_back(rider) : hand_out(*rider, chunk);
      } else if (!rider->overflowed) {
        set_aside(*rider, rider->place);  // it will get its own turn
      }
    }
  }
  turn_of_ = nullptr;
  // A revision can't be cut, so converting it may take as long as many turns.
  Lane& lane = lanes_[lane_];
  if (const auto own = lane.turns.find(lane.last_turn); own != lane.turns.end())
    own->second.rounds_to_wait = converted_bytes_ / options_.chunk_bytes;
  drop_pending();
  for (Watcher* const rider : too_late) cancel_compacted(*rider);
  // A revision that is too large is only a problem of the watcher whose turn it is.
  if (std::exchange(turn_has_no_room_, false)) return fail({&stream}, status);
  if (!status.ok()) {
    std::vector<Stream*> streams;
    for (const Watcher* const rider : riders) streams.push_back(rider->stream);
    std::sort(streams.begin(), streams.end(), [](auto* a, auto* b) { return a->number < b->number; });
    streams.erase(std::unique(streams.begin(), streams.end()), streams.end());
    return fail(streams, status);
  }
  // A watcher that was sent all parts of a revision has blocked its stream.
  if (!stream.parked.empty() || !stream.held.empty()) take_up(stream);
}

// The leader keeps its place in line. Without memory it begins again in a later turn.
void WatchHub::pause(Watcher& leader, Rev next) {
  const std::shared_ptr<WatchEvents>& events = leader.group->pending;
  if (auto memory = leader.stream->sink->hold(events->memory_bytes()))
    return (void)paused_.emplace(&leader, Paused{events, next, std::move(memory)});
  detach(leader);
  unsync(leader, leader.place);
}

bool WatchHub::compacted(const Watcher& watcher) const { return watcher.place.main < source_.compact_revision(); }

void WatchHub::cancel_compacted(Watcher& watcher) {
  Stream& stream = *watcher.stream;
  if (blocked(stream, &watcher)) {
    detach(watcher);
    return unsync(watcher, watcher.place);
  }
  const int64_t id = watcher.id;
  remove(watcher);
  stream.sink->canceled(id, 0, source_.compact_revision(), {});
}

// The watchers that read on from a place at or after the leader's. They get only whole revisions. A leader that has
// paused takes only its own group along, and one that is within a revision reads alone.
std::vector<WatchHub::Watcher*> WatchHub::riders_of(Watcher& leader) {
  std::vector<Watcher*> riders{&leader};
  if (leader.place.sub != 0) return riders;
  const bool resumes = paused_.contains(&leader);
  // Each step copies and sorts the keys of its riders' groups, so long ones take more seats.
  constexpr size_t kKeyBytesPerSeat = 1 << 10;
  size_t seats = 1;
  std::set<const Group*> with_long_keys{leader.group};
  const auto take_from = [&](const std::map<Place, Watcher*>& places, bool of_own_queue) {
    for (auto it = places.lower_bound({leader.place, 0}); it != places.end() && seats < options_.riders_max; ++it) {
      Watcher* const other = it->second;
      if (other == &leader || (other->queue() == leader.queue()) != of_own_queue) continue;
      if (resumes ? other->group != leader.group : other->place.sub != 0) continue;
      riders.push_back(other);
      const KeyRange range = other->group->spec.range();
      const size_t key_seats = (range.begin.size() + range.end.size()) / kKeyBytesPerSeat;
      seats += key_seats > 0 && with_long_keys.insert(other->group).second ? 1 + key_seats : 1;
    }
  };
  // Its own first, or those of another caller could hold all seats and never move on.
  take_from(lanes_[lane_].turns.at(leader.queue()).places, /*of_own_queue=*/true);
  const auto own = std::ssize(riders);
  take_from(lanes_[lane_].places, /*of_own_queue=*/false);
  std::inplace_merge(riders.begin(), riders.begin() + own, riders.end(),
                     [](const Watcher* a, const Watcher* b) { return a->place < b->place; });
  return riders;
}

Status WatchHub::read_chunk(const std::vector<Watcher*>& riders, Chunk* chunk) {
  const Watcher& leader = *riders.front();
  const bool in_parts = leader.group->spec.fragment;
  const bool converts = leader.stream->sink->converts();
  const size_t wanted_bytes = leader.stream->sink->queue_limit() / 2;
  std::vector<Group*> groups;
  for (Watcher* const rider : riders) {
    Group& group = *rider->group;
    group.of_leaders_caller = (group.riding && group.of_leaders_caller) || rider->caller == leader.caller;
    if (group.riding) continue;  // riders are in the order of their places
    group.riding = true;
    group.riders_from = rider->place;
    groups.push_back(&group);
  }
  FilteredWatchIndex<Group> index;
  auto joining = groups.begin();  // a group joins the index when its place is reached
  chunk->end = {cursor_ + 1, 0};
  Predecessors predecessors(source_);
  lookup_time_ = {};
  leader_is_late_ = false;
  guest_bytes_ = 0;
  Rev from = leader.place;
  if (auto paused = paused_.extract(&leader)) {
    from = paused.mapped().next;
    leader.group->pending = std::move(paused.mapped().events);
    pending_bytes_ = leader.group->pending->bytes.size();
    touched_.push_back(leader.group);
  }
  size_t changes = 0;
  int64_t revision = 0;
  Status status;
  const Status read = source_.read(from, cursor_, [&](const Change& change) {
    const auto& own = leader.group->pending;
    const bool has_many = converts && own && own->events.size() >= options_.converted_events_max;
    const bool fills_queue = own && own->bytes.size() >= wanted_bytes;
    const bool enough = pending_bytes_ - guest_bytes_ >= options_.chunk_bytes || changes >= options_.chunk_changes ||
                        has_many || fills_queue;
    const bool border = change.record.mod.main != revision;
    const bool may_end = border || (in_parts && (has_many || (own && own->bytes.size() >= options_.chunk_bytes)));
    if (leader_is_late_ || (enough && changes > 0 && may_end)) {
      // Only the chunk's first revision is cut. The beginning of a later one is read again.
      const Rev begin{change.record.mod.main, 0};
      const bool is_cut = !border && begin <= leader.place;
      chunk->end = is_cut ? change.record.mod : begin;
      chunk->mid_revision = is_cut && in_parts;
      chunk->is_paused = is_cut && !in_parts;
      leader.stream->was_cut_short = fills_queue;
      return false;
    }
    revision = change.record.mod.main;
    constexpr size_t kBytesPerChange = 1 << 10;  // reading them takes about as long as a short change
    changes += 1 + (change.key.size() + change.record.value.size()) / kBytesPerChange;
    while (joining != groups.end() && change.record.mod >= (*joining)->riders_from) index.add(*joining++);
    status = match(index, change, predecessors);
    for (Group* const group : overflowed_) index.remove(group);
    return status.ok();
  });
  for (Group* const group : groups) group->riding = false;
  return read.ok() ? status : read;
}

void WatchHub::hand_out(Watcher& rider, const Chunk& chunk) {
  if (rider.place >= chunk.end) return;  // it has already moved on by itself
  Stream& stream = *rider.stream;
  WatchSlice slice;
  if (rider.group->pending) {
    slice.all = rider.group->pending;
    const auto& events = slice.all->events;
    const auto count_before = [&events](Rev rev) {
      return static_cast<size_t>(std::ranges::partition_point(events, [rev](const auto& e) { return e.rev < rev; }) -
                                 events.begin());
    };
    slice.first = count_before(rider.place);
    slice.last = count_before(chunk.end);
  }
  const bool ends_parts = rider.mid_revision && !chunk.mid_revision;
  if (!slice.empty() || ends_parts) {
    if (!has_time(rider, slice) || !fits_queue(rider, slice)) return;  // its own turn will come
    // Fragments are copies too, unless another rider has the same ones.
    const bool may_copy = slice.needs_copy() || (!slice.empty() && rider.group->spec.fragment);
    if (&rider != turn_of_ && may_copy) {
      // In its own turn the chunk begins with its events, and its equals share them.
      if (copied_bytes_ > options_.copies_max) return;
      if (slice.needs_copy()) copied_bytes_ += slice.bytes().size();
    }
    rider.needs_parts = chunk.mid_revision;
    const bool asks = needs_admission(rider, slice);
    if (blocked(stream, &rider) || (asks && !admit(rider, slice))) {
      detach(rider);
      return unsync(rider, rider.place);
    }
    const bool caught_up = chunk.end.main > cursor_;
    const bool more = chunk.mid_revision;
    const size_t copied_before = slice.all ? slice.all->copied_bytes() : 0;
    send(rider, caught_up ? cursor_ : more ? chunk.end.main : chunk.end.main - 1, slice, more);
    if (slice.all && !slice.needs_copy()) copied_bytes_ += slice.all->copied_bytes() - copied_before;
    if (asks) rider.group->was_admitted = true;
    if (asks && !is_full(stream)) large_responses_.forget(stream.number);  // its queue has room for it after all
  }
  detach(rider);
  paused_.erase(&rider);
  rider.overflowed = false;
  rider.needs_parts = false;
  if (chunk.mid_revision && (rider.mid_revision || !slice.empty())) {
    rider.mid_revision = true;
    stream.exclusive = &rider;
  } else if (ends_parts) {
    rider.mid_revision = false;
    stream.exclusive = nullptr;
  }
  if (chunk.end.main > cursor_) {
    sync(rider);
  } else {
    unsync(rider, chunk.end);
  }
}

}  // namespace kv::store
