#include "client/watch_stream.h"

#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "client/convert.h"

namespace kv::client {
namespace {

namespace pb = etcdserverpb;

// The watch id in etcd's answers that belong to no watch: to a failed creation, or to a progress request.
constexpr int64_t kNoWatch = -1;
// The same in kvd's answer to a progress request, which lists the watches that it is not about (docs/grpc.md).
constexpr int64_t kAllButListed = -2;
constexpr uint32_t kListedTag = 1000 << 3;  // a varint. No other unknown field comes before it

// Sorted.
std::vector<int64_t> listed_watches(pb::WatchResponse response) {
  response.clear_header();
  response.clear_watch_id();
  const std::string bytes = response.SerializeAsString();  // the fields that protobuf does not know
  google::protobuf::io::CodedInputStream fields(reinterpret_cast<const uint8_t*>(bytes.data()),
                                                static_cast<int>(bytes.size()));
  std::vector<int64_t> ids;
  for (uint64_t id = 0; fields.ReadTag() == kListedTag && fields.ReadVarint64(&id);)
    ids.push_back(static_cast<int64_t>(id));
  std::ranges::sort(ids);
  return ids;
}

size_t bytes_of(const WatchResponse& response, size_t event_bytes = 64) {
  size_t bytes = event_bytes;
  for (const auto& event : response.events) {
    bytes += event_bytes + event.kv.key.size() + event.kv.value.size();
    if (event.prev_kv) bytes += event.prev_kv->key.size() + event.prev_kv->value.size();
  }
  return bytes;
}

constexpr size_t kKeptEventBytes = 2 * sizeof(Event);

// Whether all that is counted may be kept.
bool keep(const WatchOptions& options, Fragments& kept) {
  if (!options.hold_fragment) return true;
  auto hold = options.hold_fragment(kept.bytes - kept.held_bytes);
  if (hold == nullptr) return false;
  kept.holds.push_back(std::move(hold));
  kept.held_bytes = kept.bytes;
  return true;
}

// Takes the events of the last revision out of `response`, which has events.
WatchResponse take_last_revision(WatchResponse& response) {
  auto& events = response.events;
  const int64_t last = events.back().kv.mod_revision;
  const auto begin = std::ranges::find(events, last, [](const Event& event) { return event.kv.mod_revision; });
  WatchResponse taken{.header = response.header};
  taken.events.assign(std::make_move_iterator(begin), std::make_move_iterator(events.end()));
  events.erase(begin, events.end());
  return taken;
}

Status why_cancelled(const pb::WatchResponse& response) {
  if (response.compact_revision() != 0) {
    return Status(Code::kOutOfRange, "etcdserver: mvcc: required revision has been compacted");
  }
  const std::string& reason = response.cancel_reason();
  if (reason.empty()) return Status(Code::kOutOfRange, "etcdserver: mvcc: required revision is a future revision");
  // A reason comes without its code, or as the text of a whole gRPC error.
  const auto has = [&](std::string_view text) { return reason.find(text) != reason.npos; };
  if (has("permission denied")) return Status(Code::kPermissionDenied, "etcdserver: permission denied");
  for (const std::string_view text : {"etcdserver: invalid auth token", "etcdserver: user name is empty",
                                      "etcdserver: revision of auth store is old"}) {
    if (has(text)) return Status(Code::kUnauthenticated, std::string(text));
  }
  return Status(Code::kUnknown, reason);
}

// gRPC's words when a connection has passed ClientOptions::connection_bytes_max.
bool is_overflow(const Status& status) {
  return status.code() == Code::kResourceExhausted && status.text().find("Buffers full") != std::string::npos;
}

}  // namespace

WatchStream::WatchStream(std::shared_ptr<Calls> calls, std::shared_ptr<Poller> poller, std::shared_ptr<Loop> callbacks)
    : ResumingStream(std::move(calls), std::move(poller), "kv-watch"), callbacks_(std::move(callbacks)) {}

void WatchStream::add(Watch watch) {
  const Status gone = calls_->cancelled({});
  const bool open = gone.ok() && loop_.post(task([this, watch] {
    if (watch->phase == Phase::kEnded) return;
    watch->number = ++added_;
    watches_.insert(watch);
    if (is_connected()) {
      create(watch);
    } else {
      want(true);
    }
  }));
  if (open) return;
  const std::lock_guard lock(watch->mutex);
  watch->end = WatchEnd{.status = gone.ok() ? client_closed() : gone};
}

void WatchStream::remove(const Watch& watch) {
  loop_.post(task([this, watch] {
    if (watch->phase == Phase::kActive) {
      active_.erase(watch->id);
      cancel(watch->id);
    }
    watch->fragments.reset();
    watch->phase = Phase::kEnded;  // created() cancels one that is being created
    watches_.erase(watch);
    if (watches_.empty()) {
      want(false);
      disconnected();
    }
  }));
}

void WatchStream::resume(const Watch& watch) {
  loop_.post(task([this, watch] {
    if (watch->phase != Phase::kPaused) return;
    watch->phase = Phase::kWaiting;
    if (is_connected()) create(watch);
  }));
}

void WatchStream::request_progress(std::function<void()> answered) {
  loop_.post(task([this, answered = std::move(answered)] {
    if (answered) progress_answered_ = answered;
    pb::WatchRequest request;
    request.mutable_progress_request();
    if (is_connected()) ++progress_requests_;
    send(std::move(request));
  }));
}

std::optional<WatchResponse> WatchStream::take(const Watch& watch) {
  std::optional<WatchResponse> taken;
  bool room = false;
  {
    const std::lock_guard lock(watch->mutex);
    if (watch->buffered.empty()) return taken;
    taken = std::move(watch->buffered.front());
    watch->buffered.pop_front();
    watch->buffered_bytes -= bytes_of(*taken);
    if (watch->paused && watch->buffered_bytes <= watch->options.buffer_bytes_max / 2) {
      watch->paused = false;
      room = true;
    }
  }
  if (room) resume(watch);
  return taken;
}

std::unique_ptr<WatchStream::Call> WatchStream::prepare(Endpoint& endpoint, grpc::ClientContext* context,
                                                        grpc::CompletionQueue* queue) {
  // Fragments are joined for each watch, so a large revision need not hold up the others. etcd ignores this.
  context->AddMetadata("kvd-interleave-fragments", "1");
  context->AddMetadata("kvd-partial-progress", "1");
  return endpoint.watch->PrepareAsyncWatch(context, queue);
}

// The oldest first: a member that is short of memory may refuse the last ones.
void WatchStream::connected() {
  has_cancelled_ = false;
  std::vector<Watch> all(watches_.begin(), watches_.end());
  std::ranges::sort(all, {}, &WatchState::number);
  for (const auto& watch : all) {
    if (watch->phase == Phase::kWaiting) create(watch);
  }
}

void WatchStream::disconnected() {
  for (const auto& watch : watches_) {
    watch->fragments.reset();
    if (watch->phase == Phase::kCreating || watch->phase == Phase::kActive) watch->phase = Phase::kWaiting;
  }
  progress_requests_ = progress_requests_done_ = 0;
  active_.clear();
  creating_.clear();
}

// etcd sends what it has queued for a cancelled watch without fragments, and the next stream does not get that again.
// If one stream after the other overflows without that, a single event is too large. Its watch is not known.
bool WatchStream::is_lasting(const Status& failure) {
  constexpr int kLastingOverflows = 5;
  constexpr std::chrono::minutes kForgottenAfter{1};
  const SteadyTime now = std::chrono::steady_clock::now();
  if (now - std::exchange(failed_at_, now) > kForgottenAfter) overflows_ = 0;
  overflows_ = is_overflow(failure) && !has_cancelled_ ? overflows_ + 1 : 0;
  return overflows_ == kLastingOverflows || refused_for_good(failure);
}

bool WatchStream::refused(const Status& status) {
  overflows_ = 0;
  end_all(is_overflow(status) ? revision_too_large_error() : status);
  return false;
}

void WatchStream::stopped() { end_all(client_closed()); }

void WatchStream::end_all(const Status& status) {
  const std::vector<Watch> all(watches_.begin(), watches_.end());
  for (const auto& watch : all) end(watch, {.status = status});
}

void WatchStream::create(const Watch& watch) {
  pb::WatchRequest request;
  auto* create = request.mutable_create_request();
  create->set_key(watch->key);
  create->set_range_end(watch->options.range_end);
  create->set_start_revision(watch->next_revision);
  create->set_progress_notify(watch->options.progress_notify);
  create->set_prev_kv(watch->options.prev_kv);
  create->set_fragment(true);
  if (watch->options.no_put) create->add_filters(pb::WatchCreateRequest::NOPUT);
  if (watch->options.no_delete) create->add_filters(pb::WatchCreateRequest::NODELETE);
  watch->phase = Phase::kCreating;
  watch->progress_requests = progress_requests_;
  creating_.push_back(watch);
  send(std::move(request));
}

void WatchStream::cancel(int64_t id) {
  has_cancelled_ = true;
  pb::WatchRequest request;
  request.mutable_cancel_request()->set_watch_id(id);
  send(std::move(request));
}

void WatchStream::received(pb::WatchResponse&& response) {
  if (response.created()) return created(std::move(response));
  const bool is_for_many = response.watch_id() == kNoWatch || response.watch_id() == kAllButListed;
  if (is_for_many && !response.canceled()) return progressed(response);
  const auto at = active_.find(response.watch_id());
  if (at == active_.end()) return;  // the rest of a watch that we have cancelled
  const Watch watch = at->second;
  if (response.canceled()) {
    active_.erase(at);
    return cancelled(watch, response);
  }
  deliver(watch, std::move(response), response.events().empty());
}

void WatchStream::created(pb::WatchResponse&& response) {
  if (creating_.empty()) return;
  const Watch watch = std::move(creating_.front());
  creating_.pop_front();
  if (watch->phase != Phase::kCreating) {
    if (!response.canceled()) cancel(response.watch_id());
    return;
  }
  if (response.canceled()) return cancelled(watch, response);
  works();
  watch->denied = false;
  watch->phase = Phase::kActive;
  watch->id = response.watch_id();
  watch->created_at = response.header().revision();
  active_[watch->id] = watch;
  // A watch "from now on" begins after the revision that this answer names, whichever member it resumes at.
  if (watch->next_revision == 0) watch->next_revision = response.header().revision() + 1;
  {
    const std::lock_guard lock(watch->mutex);
    if (!watch->created_revision) watch->created_revision = watch->next_revision - 1;
  }
  watch->changed.notify_all();
}

void WatchStream::cancelled(const Watch& watch, const pb::WatchResponse& response) {
  const Status why = why_cancelled(response);
  // etcd 3.4 answers the same for an expired token and for a forbidden key: only a new token tells them apart.
  const bool denied = why.code() == Code::kPermissionDenied && !token_is_new() && !std::exchange(watch->denied, true);
  if ((token_refused(why) || denied) && calls_->login().can_renew()) {
    watch->phase = Phase::kWaiting;
    return leave(denied ? Status(Code::kUnauthenticated, "etcdserver: invalid auth token") : why);
  }
  end(watch, {.status = why, .compact_revision = response.compact_revision(), .header = from_proto(response.header())});
}

// Such an answer waits behind events, but `created` does not. It would hide the history that the new watch asks for.
bool WatchStream::may_be_older(int64_t revision, const WatchState& watch) {
  if (revision > watch.created_at)
    progress_requests_done_ = std::max(progress_requests_done_, watch.progress_requests + 1);
  return progress_requests_done_ <= watch.progress_requests && revision >= watch.next_revision;
}

void WatchStream::progressed(const pb::WatchResponse& response) {
  const bool bookmark = response.watch_id() == kAllButListed;
  const int64_t revision = response.header().revision();
  const std::vector<int64_t> behind = listed_watches(response);
  ++progress_requests_done_;
  std::vector<Watch> responding;  // deliver() may take one out of active_
  for (const auto& [id, watch] : active_) {
    if (watch->fragments || std::ranges::binary_search(behind, id)) continue;
    if (!bookmark && may_be_older(revision, *watch)) continue;
    if (watch->options.progress_responses) {
      responding.push_back(watch);
      continue;
    }
    if (bookmark) watch->next_revision = std::max(watch->next_revision, revision + 1);
    const std::lock_guard lock(watch->mutex);
    watch->progress = {.revision = revision, .last_event = watch->last_event, .is_bookmark = bookmark};
  }
  for (const Watch& watch : responding) {
    pb::WatchResponse own;
    *own.mutable_header() = response.header();
    deliver(watch, std::move(own), bookmark);
  }
  if (progress_answered_) callbacks_->post(std::exchange(progress_answered_, nullptr));
}

bool WatchStream::join_fragments(const Watch& watch, WatchResponse& got, bool more) {
  const WatchOptions& options = watch->options;
  Fragments& kept = watch->fragments ? *watch->fragments : watch->fragments.emplace();
  const bool passes_dropped =
      kept.dropped_revision && !got.events.empty() && got.events.back().kv.mod_revision != *kept.dropped_revision;
  if (passes_dropped)
    std::erase_if(got.events, [&](const Event& event) { return event.kv.mod_revision != *kept.dropped_revision; });
  kept.bytes += bytes_of(got, kKeptEventBytes);
  if (!kept.dropped_revision) {
    kept.events.insert(kept.events.end(), std::make_move_iterator(got.events.begin()),
                       std::make_move_iterator(got.events.end()));
    if (!more) {
      got.events = std::move(kept.events);
      watch->fragments.reset();
      return true;
    }
    if (kept.events.empty()) return false;
    const int64_t first = kept.events.front().kv.mod_revision;
    const bool has_room = keep(options, kept);
    // etcd sends up to 1,000 revisions in one response. Those that are complete need not wait. Their consumer needs
    // memory for them while the next ones arrive, and a full buffer would make the server send the rest again.
    if (first != kept.events.back().kv.mod_revision) {
      if (has_room && kept.bytes <= std::min(options.revision_bytes_max, options.buffer_bytes_max) / 4) return false;
      got.events = std::move(kept.events);
      WatchResponse last = take_last_revision(got);
      kept = {.bytes = bytes_of(last, kKeptEventBytes)};
      kept.events = std::move(last.events);
      (void)keep(options, kept);  // the next fragment asks again
      return true;
    }
    if (!has_room) kept = {.bytes = kept.bytes, .dropped_revision = first};
  }
  if (kept.bytes > options.revision_bytes_max) {
    give_up(watch, revision_too_large_error());
  } else if (!more || passes_dropped) {
    give_up(watch, no_room_for_revision_error());
  }
  return false;
}

void WatchStream::give_up(const Watch& watch, Status why) {
  active_.erase(watch->id);
  cancel(watch->id);
  end(watch, {.status = std::move(why)});
}

void WatchStream::deliver(const Watch& watch, pb::WatchResponse&& response, bool bookmark) {
  const bool more = response.fragment();
  WatchResponse got = from_proto(std::move(response));
  // Drops what an earlier member has already sent; within one stream there is nothing to drop.
  std::erase_if(got.events, [&](const Event& e) { return e.kv.mod_revision < watch->next_revision; });
  for (Event& event : got.events) {
    event.kv.key.erase(0, watch->strip_bytes);
    if (event.prev_kv) event.prev_kv->key.erase(0, watch->strip_bytes);
  }
  if ((more || watch->fragments) && !join_fragments(watch, got, more)) return;
  if (!got.events.empty()) {
    watch->last_event = got.events.back().kv.mod_revision;
    watch->next_revision = watch->last_event + 1;
    std::stop_source(watch->callbacks.stop_at_event).request_stop();
  } else if (bookmark) {
    watch->next_revision = std::max(watch->next_revision, got.header.revision + 1);
  }
  bool full;
  {
    const std::lock_guard lock(watch->mutex);
    if (got.events.empty())
      watch->progress = {.revision = got.header.revision, .last_event = watch->last_event, .is_bookmark = bookmark};
    watch->buffered_bytes += bytes_of(got);
    watch->buffered.push_back(std::move(got));
    full = watch->paused = watch->buffered_bytes > watch->options.buffer_bytes_max;
  }
  watch->changed.notify_all();
  if (full) {
    watch->fragments.reset();
    watch->phase = Phase::kPaused;
    active_.erase(watch->id);
    cancel(watch->id);
  }
  call_back(watch);
}

void WatchStream::end(const Watch& watch, WatchEnd why) {
  watch->fragments.reset();
  watch->phase = Phase::kEnded;
  watches_.erase(watch);
  {
    const std::lock_guard lock(watch->mutex);
    watch->end = std::move(why);
  }
  watch->changed.notify_all();
  call_back(watch);
  if (watches_.empty()) {
    want(false);
    disconnected();
  }
}

void WatchStream::call_back(const Watch& watch) {
  if (!watch->has_callbacks()) return;
  {
    const std::lock_guard lock(watch->mutex);
    if (watch->delivering) return;
    watch->delivering = true;
  }
  const std::weak_ptr<WatchStream> self = std::static_pointer_cast<WatchStream>(shared_from_this());
  callbacks_->post([self, watch, loop = std::weak_ptr<Loop>(callbacks_)] { deliver_one(self, watch, loop); });
}

// One response per task, so that the watches of a client take turns.
void WatchStream::deliver_one(const std::weak_ptr<WatchStream>& stream, const Watch& watch,
                              const std::weak_ptr<Loop>& loop) {
  const auto self = stream.lock();
  const auto callbacks = loop.lock();
  if (self == nullptr || callbacks == nullptr) return;
  if (auto response = self->take(watch)) {
    watch->gate.run([&] {
      if (watch->callbacks.on_response) watch->callbacks.on_response(std::move(*response));
    });
    callbacks->post([stream, watch, loop] { deliver_one(stream, watch, loop); });
    return;
  }
  std::optional<WatchEnd> end;
  {
    const std::lock_guard lock(watch->mutex);
    if (!watch->buffered.empty()) {
      callbacks->post([stream, watch, loop] { deliver_one(stream, watch, loop); });
      return;
    }
    // Once the end is reported, `delivering` stays set: nothing follows.
    end = watch->end;
    if (!end) watch->delivering = false;
  }
  if (end) {
    watch->gate.run([&] {
      if (watch->callbacks.on_end) watch->callbacks.on_end(*end);
    });
  }
}

}  // namespace kv::client
