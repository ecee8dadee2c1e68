#include "store/watch/watch_hub.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/check.h"
#include "store/change_source.h"
#include "store/files/errors.h"
#include "store/watch/watch_state.h"

namespace kv::store {

WatchHub::WatchHub(const ChangeSource& source, const std::atomic<uint64_t>* rights, const WatchHubOptions& options)
    : source_(source),
      rights_(rights),
      options_(options),
      random_(options.seed),
      cursor_(source.revision()),
      large_responses_(options.large_bytes_max,
                       [this](uint64_t stream) { return streams_.at(stream)->sink->send_progress(); }) {
  if (rights_ != nullptr) rights_seen_ = rights_->load(std::memory_order_acquire);
}

WatchHub::~WatchHub() = default;

// ---- Streams

WatchHub::Stream* WatchHub::open(std::shared_ptr<WatchSink> sink, int64_t now_ms) {
  auto stream = std::make_unique<Stream>();
  stream->number = next_number_++;
  stream->sink = std::move(sink);
  // Random, as in etcd: clients that all reconnected at the same moment would otherwise all be
  // notified at the same moment.
  const int64_t spread = static_cast<int64_t>(
      random_.below(static_cast<uint64_t>(std::max<int64_t>(1, options_.progress_interval_ms / 10))));
  stream->progress_due = progress_due_.emplace(now_ms + options_.progress_interval_ms + spread, stream.get());
  return streams_.emplace(stream->number, std::move(stream)).first->second.get();
}

void WatchHub::close(Stream* stream) {
  while (!stream->watchers.empty()) remove(*stream->watchers.begin()->second);
  if (stream->progress_asked) std::erase(progress_asked_, stream);
  std::erase(released_, stream);
  large_responses_.forget(stream->number);
  progress_due_.erase(stream->progress_due);
  streams_.erase(stream->number);
}

void WatchHub::end(const Status& status) {
  while (!streams_.empty()) {
    Stream* const stream = streams_.begin()->second.get();
    stream->sink->failed(status);
    close(stream);
  }
}

size_t WatchHub::held_requests(const Stream* stream) const { return stream->held.size(); }

size_t WatchHub::memory_bytes(const Stream* stream) const { return stream->memory_bytes; }

WatchHub::Counts WatchHub::counts() const {
  return {streams_.size(), watchers_, watchers_ - synced_ - waiting_.size(), groups_.size(), events_sent_};
}

std::vector<WatchHub::Listed> WatchHub::list(size_t limit) const {
  const auto before = [](const Listed& a, const Listed& b) {
    return a.revision != b.revision ? a.revision < b.revision : a.queued_bytes > b.queued_bytes;
  };
  std::multiset<Listed, decltype(before)> first;  // equal ones stay in the order in which they were added
  for (const auto& [number, stream] : streams_) {
    const size_t queued = stream->sink->queued_bytes();
    for (const auto& [id, watcher] : stream->watchers) {
      const bool lags = watcher->state == Watcher::State::kReady || watcher->state == Watcher::State::kParked;
      const int64_t revision = lags ? std::min(watcher->place.main - 1, cursor_) : cursor_;
      const Listed one{stream->sink.get(), &watcher->group->spec, id, watcher->start_revision, revision, queued};
      if (first.size() < limit || (limit > 0 && before(one, *first.rbegin()))) {
        first.insert(one);
        if (first.size() > limit) first.erase(std::prev(first.end()));
      } else if (stream->behind == 0) {
        break;  // its other watchers rank the same
      }
    }
  }
  return {first.begin(), first.end()};
}

bool WatchHub::blocked(Stream& stream, const Watcher* watcher) {
  return stream.is_held_for(watcher) || is_full(stream);
}

bool WatchHub::is_full(Stream& stream) {
  if (stream.full || stream.sink->is_closing()) return true;
  const size_t queued = stream.sink->queued_bytes();
  if (queued == 0) return false;
  const size_t limit = std::min(options_.stream_bytes_max, stream.sink->queue_limit());
  if (queued < limit) return false;
  stream.full = true;
  stream.was_cut_short = false;
  stream.sink->call_when_drained(std::max<size_t>(1, limit / 2));
  return true;
}

void WatchHub::drained(Stream* stream) {
  stream->full = false;
  stream->extra_answers = 0;
  large_responses_.finish(stream->number);
  take_up(*stream);
}

void WatchHub::take_up(Stream& stream) {
  if (stream.full) return;
  // They may be parked again at once.
  for (Watcher* const watcher : std::vector<Watcher*>(stream.parked.begin(), stream.parked.end())) {
    if (stream.is_held_for(watcher)) continue;
    detach(*watcher);
    unsync(*watcher, watcher->place);
  }
  while (!stream.held.empty() && !blocked(stream, nullptr)) {
    const auto request = std::move(stream.held.front());
    stream.held.pop_front();
    request();
    stream.sink->held(stream.held.size());
  }
}

// ---- Requests

// Events can fill a stream again as soon as it has drained, and its requests would hardly get a turn. So some pass
// while it is full. Those that end a watcher all do, since they free more than their answers take.
// None passes one that waits.
template <typename Request>
void WatchHub::ask(Stream& stream, Request request, bool ends_watcher) {
  if (stream.held.empty() && !stream.is_held_for(nullptr) && !stream.sink->is_closing()) {
    if (ends_watcher || !blocked(stream, nullptr)) return request();
    if (stream.extra_answers++ < options_.extra_answers_max()) return request();
  }
  stream.held.push_back(std::move(request));
}

void WatchHub::create(Stream* stream, WatchSpec spec, std::shared_ptr<void> memory) {
  ask(*stream, [this, stream, spec = std::move(spec), memory = std::move(memory)]() mutable {
    memory.reset();
    do_create(*stream, std::move(spec));
  });
}

void WatchHub::cancel(Stream* stream, int64_t watch_id) {
  ask(
      *stream, [this, stream, watch_id] { do_cancel(*stream, watch_id); }, stream->watchers.contains(watch_id));
}

void WatchHub::request_progress(Stream* stream) {
  ask(*stream, [this, stream] {
    if (stream->watchers.empty()) return;
    stream->wants_telling = stream->sink->takes_partial_progress();
    if (!std::exchange(stream->progress_asked, true)) progress_asked_.push_back(stream);
  });
}

void WatchHub::do_create(Stream& stream, WatchSpec&& spec) {
  KV_CHECK(!spec.key.empty(), "a watch has a key: it is set when the request is read");
  // "From now on" means after everything that is committed, so the other watchers get all of that first.
  deliver_new();
  std::string refused;
  if (spec.start_revision < 0) {
    refused = compacted_error().text();
  } else if (std::string why = stream.sink->refuse(spec); !why.empty()) {
    refused = std::move(why);
  } else if (!spec.range().single && spec.range().empty()) {
    refused = "mvcc: watcher range is empty";
  } else if (spec.watch_id != 0 && stream.watchers.contains(spec.watch_id)) {
    refused = "mvcc: duplicate watch ID provided on the WatchStream";
  }
  if (!refused.empty()) return stream.sink->created(WatchSink::kNoWatch, cursor_, refused);

  if (spec.watch_id == 0) {
    while (stream.watchers.contains(stream.next_id)) ++stream.next_id;
    spec.watch_id = stream.next_id++;
  }
  auto made = std::make_unique<Watcher>();
  Watcher& watcher = *made;
  watcher.number = next_number_++;
  watcher.caller = stream.sink->caller();
  watcher.id = spec.watch_id;
  watcher.start_revision = spec.start_revision != 0 ? spec.start_revision : cursor_ + 1;
  watcher.stream = &stream;
  watcher.group = group_of(spec);
  watcher.progress_notify = spec.progress_notify;
  stream.watchers.emplace(spec.watch_id, std::move(made));
  ++watchers_;
  stream.memory_bytes += memory_bytes(spec);
  stream.sink->created(spec.watch_id, cursor_, {});
  // From the next revision on means from now on: a watcher that resumes there has seen everything, and
  // is notified of progress.
  if (spec.start_revision == 0 || spec.start_revision == cursor_ + 1) {
    sync(watcher);
  } else if (spec.start_revision > cursor_) {
    wait(watcher, spec.start_revision);
  } else {
    unsync(watcher, {spec.start_revision, 0});
  }
}

void WatchHub::do_cancel(Stream& stream, int64_t watch_id) {
  const auto it = stream.watchers.find(watch_id);
  if (it == stream.watchers.end()) return;
  if (stream.exclusive == it->second.get()) released_.push_back(&stream);
  remove(*it->second);
  stream.sink->canceled(watch_id, cursor_, 0, {});
}

void WatchHub::check_rights() {
  if (rights_ == nullptr) return;
  const uint64_t rights = rights_->load(std::memory_order_acquire);
  if (rights == rights_seen_) return;
  rights_seen_ = rights;
  for (const auto& [number, stream] : streams_) {
    const bool was_held_up = stream->exclusive != nullptr;
    for (auto it = stream->watchers.begin(); it != stream->watchers.end();) {
      Watcher& watcher = *it++->second;
      std::string why = stream->sink->refuse_again(watcher.group->spec);
      if (why.empty()) continue;
      auto tell = [this, own = stream.get(), id = watcher.id, why = std::move(why)] {
        own->sink->canceled(id, cursor_, 0, why);
        own->surprised = !own->sink->takes_partial_progress();
      };
      end_need_of_room(watcher);  // its cancellation is short
      // The watcher gets nothing that it may no longer see, whether or not it can be told already.
      // One whose parts are unfinished is told at once: clients would drop the events of others until then.
      const bool later = stream->exclusive != &watcher && (!stream->held.empty() || blocked(*stream, &watcher));
      remove(watcher);
      // A progress would count it among the synced ones.
      if (later) stream->wants_telling = false;
      later ? stream->held.push_front(std::move(tell)) : tell();  // before a request that may take its id
    }
    if (was_held_up && stream->exclusive == nullptr) released_.push_back(stream.get());
  }
}

// A proxy's stream has the watchers of many clients. One that keeps reading history must not stop the others' progress.
// History may have filled the stream since the request. Further requests soon wait then, which limits the queue.
void WatchHub::tell_synced(Stream& stream, int64_t now_ms) {
  constexpr size_t kWatchersPerMs = 500;  // a short request must not buy much work
  if (now_ms < stream.next_telling_ms) return;
  stream.wants_telling = false;
  stream.next_telling_ms = now_ms + static_cast<int64_t>(stream.watchers.size() / kWatchersPerMs);
  std::vector<int64_t> behind;
  for (const auto& [id, watcher] : stream.watchers)
    if (watcher->state != Watcher::State::kSynced) behind.push_back(id);
  if (behind.size() == stream.watchers.size()) return;
  constexpr size_t kIdsPerAnswer = 8;  // take about as much room
  if (stream.full) stream.extra_answers += behind.size() / kIdsPerAnswer;
  stream.sink->partial_progress(cursor_, behind);
}

// etcd's Go client panics if the progress of a whole stream comes right after a cancellation that it has not asked for.
bool WatchHub::pauses_progress(Stream& stream, int64_t now_ms) {
  constexpr int64_t kPauseMs = 1000;
  if (std::exchange(stream.surprised, false)) stream.progress_pause_ends_ms = now_ms + kPauseMs;
  if (stream.progress_pause_ends_ms && now_ms >= *stream.progress_pause_ends_ms) stream.progress_pause_ends_ms.reset();
  return stream.progress_pause_ends_ms.has_value();
}

void WatchHub::send_progress(int64_t now_ms) {
  std::erase_if(progress_asked_, [this, now_ms](Stream* stream) {
    if (stream->behind == 0) stream->wants_telling = false;
    if (stream->wants_telling) tell_synced(*stream, now_ms);
    if (!stream->watchers.empty() &&
        (pauses_progress(*stream, now_ms) || stream->behind > 0 || blocked(*stream, nullptr)))
      return false;
    stream->progress_asked = false;
    if (!stream->watchers.empty()) stream->sink->progress(WatchSink::kNoWatch, cursor_);
    return true;
  });
  while (!progress_due_.empty() && progress_due_.begin()->first <= now_ms) {
    Stream& stream = *progress_due_.begin()->second;
    for (const auto& [id, watcher] : stream.watchers) {
      const bool idle = !std::exchange(watcher->active, false);
      if (!watcher->progress_notify || !idle || watcher->state != Watcher::State::kSynced) continue;
      if (!blocked(stream, watcher.get())) stream.sink->progress(id, cursor_);
    }
    progress_due_.erase(progress_due_.begin());
    stream.progress_due = progress_due_.emplace(now_ms + options_.progress_interval_ms, &stream);
  }
}

bool WatchHub::step(int64_t now_ms) {
  now_ms_ = now_ms;
  deliver_new();
  for (const uint64_t number : large_responses_.invite(now_ms)) {
    Stream& stream = *streams_.at(number);
    stream.waits_for_room = false;
    released_.push_back(&stream);
  }
  for (Stream* const stream : std::exchange(released_, {})) take_up(*stream);
  catch_up();
  send_progress(now_ms);
  converted_bytes_ = 0;  // the next step begins here, because a new watch delivers too
  if (std::exchange(responses_, 0) >= options_.responses_max) late_responses_ = {};
  return !lanes_[0].turns.empty() || !lanes_[1].turns.empty() || !released_.empty() || cursor_ < source_.revision();
}

int64_t WatchHub::next_ms() const {
  int64_t next = progress_due_.empty() ? INT64_MAX : progress_due_.begin()->first;
  next = std::min(next, large_responses_.next_ms());
  for (const Stream* const stream : progress_asked_) {
    if (stream->wants_telling) next = std::min(next, stream->next_telling_ms);
    next = std::min(next, stream->progress_pause_ends_ms.value_or(INT64_MAX));
  }
  return next;
}

void WatchHub::fail(const std::vector<Stream*>& streams, const Status& status) {
  for (Stream* const stream : streams) {
    while (!stream->watchers.empty()) remove(*stream->watchers.begin()->second);
    stream->sink->failed(status);
  }
}

// ---- The states of a watcher

WatchHub::Group* WatchHub::group_of(const WatchSpec& spec) {
  const int flags = spec.no_put | spec.no_delete << 1 | spec.prev_kv << 2 | spec.fragment << 3;
  auto found = groups_.find(GroupKey(spec.key, spec.range_end, flags));
  if (found == groups_.end()) {
    auto group = std::make_unique<Group>();
    group->spec = spec;
    const GroupKey key = group->key = GroupKey(group->spec.key, group->spec.range_end, flags);
    found = groups_.emplace(key, std::move(group)).first;
  }
  ++found->second->watchers;
  return found->second.get();
}

void WatchHub::sync(Watcher& watcher) {
  Group& group = *watcher.group;
  if (group.synced.empty()) index_.add(&group);
  watcher.state = Watcher::State::kSynced;
  watcher.was_synced = true;
  watcher.position = group.synced.size();
  group.synced.push_back(&watcher);
  ++synced_;
}

void WatchHub::unsync(Watcher& watcher, Rev from) {
  Stream& stream = *watcher.stream;
  watcher.place = from;
  ++stream.behind;
  if (blocked(stream, &watcher)) {
    watcher.state = Watcher::State::kParked;
    watcher.turn = stream.parked.insert(stream.parked.end(), &watcher);
    return;
  }
  watcher.state = Watcher::State::kReady;
  Lane& lane = lanes_[watcher.overflowed];
  Lane::Queue& own = lane.turns[watcher.queue()];
  watcher.turn = own.watchers.insert(own.watchers.end(), &watcher);
  own.places.emplace(Place{from, watcher.number}, &watcher);
  lane.places.emplace(Place{from, watcher.number}, &watcher);
}

void WatchHub::set_aside(Watcher& watcher, Rev from) {
  detach(watcher);
  watcher.overflowed = true;
  unsync(watcher, from);
}

void WatchHub::wait(Watcher& watcher, int64_t revision) {
  watcher.state = Watcher::State::kWaiting;
  watcher.due = waiting_.emplace(revision, &watcher);
  ++watcher.stream->behind;
}

void WatchHub::detach(Watcher& watcher) {
  switch (std::exchange(watcher.state, Watcher::State::kDetached)) {
    case Watcher::State::kDetached: return;
    case Watcher::State::kSynced: {
      Group& group = *watcher.group;
      Watcher* const last = group.synced.back();
      group.synced[watcher.position] = last;
      last->position = watcher.position;
      group.synced.pop_back();
      // Only the watchers that are left count against a budget.
      if (group.synced.size() < group.synced.capacity() / 4) group.synced.shrink_to_fit();
      if (group.synced.empty()) index_.remove(&group);
      --synced_;
      return;
    }
    case Watcher::State::kWaiting: waiting_.erase(watcher.due); break;
    case Watcher::State::kReady: {
      Lane& lane = lanes_[watcher.overflowed];
      const auto turns = lane.turns.find(watcher.queue());
      turns->second.watchers.erase(watcher.turn);
      turns->second.places.erase(Place{watcher.place, watcher.number});
      if (turns->second.watchers.empty()) lane.turns.erase(turns);
      lane.places.erase(Place{watcher.place, watcher.number});
      break;
    }
    case Watcher::State::kParked: watcher.stream->parked.erase(watcher.turn); break;
  }
  --watcher.stream->behind;
}

void WatchHub::remove(Watcher& watcher) {
  Stream& stream = *watcher.stream;
  detach(watcher);
  paused_.erase(&watcher);
  end_need_of_room(watcher);
  if (stream.exclusive == &watcher) stream.exclusive = nullptr;
  Group& group = *watcher.group;
  stream.memory_bytes -= memory_bytes(group.spec);
  if (--group.watchers == 0) groups_.erase(groups_.find(group.key));
  --watchers_;
  stream.watchers.erase(watcher.id);
}

}  // namespace kv::store
