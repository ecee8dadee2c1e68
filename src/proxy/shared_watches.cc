// The side of SharedWatches that faces the clients: their requests, events and progress.
#include "proxy/shared_watches.h"

#include <algorithm>
#include <chrono>
#include <iterator>
#include <utility>

#include "base/metrics.h"
#include "base/system/memory_brake.h"
#include "base/system/network.h"
#include "proxy/callers.h"
#include "proxy/key_prefix.h"
#include "proxy/large_message.h"
#include "proxy/shared_watches_state.h"
#include "server/call/errors.h"

namespace kv::proxy {
namespace {

using etcdserverpb::ResponseHeader;
using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchResponse;

// A watch leaves its group when its event takes the stream's queue beyond the first. Beyond the second it leaves
// without that event, or each of a stream's many watches would add one.
constexpr size_t kQueuedBytesMax = 4 << 20;
constexpr size_t kAllQueuedBytesMax = 16 << 20;
// A member ends the stream that all watches share if one request is too long for it. It accepts 512 KiB at least.
constexpr size_t kMaxRequestBytes = 256 << 10;
constexpr size_t kShortRequestBytes = 512;  // longer ones count against the budget while they wait
constexpr std::chrono::seconds kBookmarkPause{2};
// A member's streams, too, outlast an election: etcd waits for three election timeouts.
constexpr std::chrono::seconds kProbePause{1};
constexpr int kLeaderlessProbes = 3;
constexpr std::chrono::milliseconds kUnparkPause{100};  // for the events of those that have just come back
constexpr std::chrono::milliseconds kProgressPause{100};
constexpr std::chrono::microseconds kProgressPausePerGroup{2};

ResponseHeader to_proto(const client::ResponseHeader& from) {
  ResponseHeader header;
  header.set_cluster_id(from.cluster_id);
  header.set_member_id(from.member_id);
  header.set_revision(from.revision);
  header.set_raft_term(from.raft_term);
  return header;
}

// An end of one zero byte means all keys from the first on.
bool is_empty_range(const WatchCreateRequest& watch) {
  const std::string& end = watch.range_end();
  return !end.empty() && end != std::string_view("\0", 1) && end <= watch.key();
}

void read_next_request(const std::shared_ptr<api::ServerStream>& stream) {
  stream->on_drained(kQueuedBytesMax, [stream] { stream->resume_reading(); });
}

}  // namespace

// A client's request, while it waits for the loop and then for the member. Nothing is kept of one that is refused.
struct SharedWatches::Request {
  Request(const etcdserverpb::WatchRequest& sent, const CallContext& call) : memory(call.memory, call.client) {
    const size_t bytes = sent.create_request().ByteSizeLong();
    if (bytes > kMaxRequestBytes) {
      refusal = server::errors::too_large();
    } else if (sent.create_request().start_revision() < 0) {
      refusal = {Code::kOutOfRange, "etcdserver: mvcc: required revision has been compacted"};
    } else if (bytes > kShortRequestBytes && !memory.resize(memory_bytes(sent.create_request()))) {
      refusal = server::errors::too_many_requests();
    }
    refusal.ok() ? message.CopyFrom(sent)
                 : message.mutable_create_request()->set_watch_id(sent.create_request().watch_id());
    message.DiscardUnknownFields();  // they take up to thirty times their bytes
  }

  etcdserverpb::WatchRequest message;
  Status refusal;
  DrawnMemory memory;
};

SharedWatches::SharedWatches(Client& for_most, Client& for_heavy, std::string key_prefix, Ask ask, Probe probe)
    : key_prefix_(std::move(key_prefix)), ask_(std::move(ask)), probe_(std::move(probe)) {
  const OpeningLine::Open take_turn = [this](uint64_t id) {
    Group& group = *groups_.at(id);
    group.place_in_line.reset();
    open(group);
  };
  routes_.push_back({for_most, OpeningLine(loop_, take_turn)});
  routes_.push_back({for_heavy, OpeningLine(loop_, take_turn)});
}

SharedWatches::~SharedWatches() { stop(); }

void SharedWatches::stop() {
  for (const Route& route : routes_) route.gate->close();
  loop_.stop();
  // The thread has ended, so this one owns its state.
  groups_.clear();
  routes_.clear();
  awaiting_progress_.clear();
  needing_leader_.clear();
  memory_.reset();
  revision_room_->set_budget(nullptr);
}

void SharedWatches::serve(std::shared_ptr<api::ServerStream> stream) {
  api::ServerStream& in = *stream;
  const Origin origin = origin_of(*in.call());
  auto caller = std::make_shared<Caller>(Caller{.stream = std::move(stream),
                                                .network = network_of(in.call()->peer),
                                                .payer = {origin.network, origin.host, ++last_caller_}});
  in.on_request = [this, caller](const api::MessagePtr& message) {
    auto request =
        std::make_shared<Request>(static_cast<etcdserverpb::WatchRequest&>(*message), *caller->stream->call());
    caller->stream->pause_reading();
    loop_.post([this, caller, request] { take(caller, request); });
  };
  // A client that sends no more may still read, as with etcd: nothing happens at its half-close.
  in.on_cancel = [this, caller] {
    caller->stop.request_stop();  // now: its requests may still wait for the loop
    loop_.post([this, caller] { leave(caller); });
  };
}

void SharedWatches::take(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Request>& request) {
  if (caller->over || caller->stop.stop_requested()) return;
  const etcdserverpb::WatchRequest& message = request->message;
  if (message.has_create_request()) return create(caller, request);
  if (message.has_cancel_request()) cancel(caller, message.cancel_request().watch_id());
  if (message.has_progress_request()) tell_progress(caller);
  read_next_request(caller->stream);
}

void SharedWatches::create(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Request>& waiting) {
  WatchCreateRequest request = std::move(*waiting->message.mutable_create_request());
  int64_t id = request.watch_id();
  if (id == 0) {
    while (caller->watches.contains(caller->next_id)) ++caller->next_id;
    id = caller->next_id++;
  }
  // etcd's rule: the empty key stands for the smallest one.
  if (request.key().empty()) request.set_key(std::string(1, '\0'));
  const auto watch =
      std::make_shared<Watch>(Watch{.caller = caller, .payer = caller->payer, .id = id, .wanted = request});
  if (!waiting->refusal.ok()) {
    created(*caller, watch, waiting->refusal, {});
    return read_next_request(caller->stream);
  }
  ask_cluster(caller, watch, waiting);
}

void SharedWatches::ask_cluster(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Watch>& watch,
                                const std::shared_ptr<Request>& waiting) {
  if (caller->over) return;
  const auto answered = [this, caller, watch, waiting](const Status& status, const ResponseHeader& header) {
    if (caller->over) return;
    if (caller->stream->call()->has_leader && status.text().starts_with(server::errors::no_leader().text()))
      return refuse(caller, status);
    // Clients don't repeat a watch that was cancelled. So it waits for the end of an outage.
    if (status.code() == Code::kUnavailable || status.code() == Code::kDeadlineExceeded) {
      loop_.post_at(std::chrono::steady_clock::now() + kProbePause,
                    [this, caller, watch, waiting] { ask_cluster(caller, watch, waiting); });
      return;
    }
    (void)waiting->memory.resize(0);
    created(*caller, watch, status, header);
    read_next_request(caller->stream);
  };
  ask_(caller->stream->call(), watch->wanted, caller->stop.get_token(),
       [this, answered](const Status& status, const ResponseHeader& header) {
         loop_.post([answered, status, header] { answered(status, header); });
       });
}

// Watches last, so they may take only half of the budget. The rest is for requests and answers, also for those that
// cancel watches. A further sixteenth is for networks that have few, or one client could keep all others out.
bool SharedWatches::draw(Caller& caller, size_t bytes) {
  constexpr size_t kFewPart = 256, kReservePart = 16;
  MemoryBudget* const budget = caller.stream->call()->memory;
  if (!memory_) memory_.emplace(budget);
  if (budget != nullptr) {
    const auto own = bytes_by_network_.find(caller.network);
    const bool has_few = (own == bytes_by_network_.end() ? 0 : own->second) + bytes <= budget->max() / kFewPart;
    const size_t most = budget->max() / 2 + (has_few ? budget->max() / kReservePart : 0);
    if (std::max(memory_->held(), client_bytes_->load()) + bytes > most) return false;
  }
  if (!memory_->resize(memory_->held() + bytes)) return false;
  caller.bytes += bytes;
  bytes_by_network_[caller.network] += bytes;
  return true;
}

void SharedWatches::created(Caller& caller, const std::shared_ptr<Watch>& watch, Status status,
                            const ResponseHeader& header) {
  const bool taken = caller.watches.contains(watch->id);
  if (status.ok() && is_empty_range(watch->wanted)) status = {Code::kOutOfRange, "mvcc: watcher range is empty"};
  if (status.ok() && !taken && !draw(caller, memory_bytes(watch->wanted))) status = server::errors::too_many_requests();
  WatchResponse response;
  *response.mutable_header() = header;
  response.set_created(true);
  response.set_canceled(taken || !status.ok());
  response.set_watch_id(response.canceled() ? -1 : watch->id);
  if (taken) {
    response.set_cancel_reason("mvcc: duplicate watch ID provided on the WatchStream");
  } else if (!status.ok()) {
    response.set_cancel_reason(status.code() == Code::kOutOfRange ? status.text()
                                                                  : server::errors::watch_refusal(status));
  }
  caller.stream->write(response);
  if (response.canceled()) return;
  caller.watches.emplace(watch->id, watch);
  if (caller.stream->call()->has_leader) {
    needing_leader_.insert(watch->caller.lock());
    if (!probes_) probe_for_leader();
  }
  newest_ = header.revision();
  watch->next = watch->wanted.start_revision() > 0 ? watch->wanted.start_revision() : header.revision() + 1;
  WatchCreateRequest keys = watch->wanted;
  keys.clear_start_revision();
  keys.clear_watch_id();
  keys.clear_fragment();
  watch->keys = keys.SerializeAsString();
  join(watch);
}

void SharedWatches::remove(Caller& caller, std::shared_ptr<Watch> watch) {
  leave_group(watch);
  caller.watches.erase(watch->id);
  caller.parked.erase(watch->id);
  const size_t bytes = memory_bytes(watch->wanted);
  (void)memory_->resize(memory_->held() - bytes);
  caller.bytes -= bytes;
  if ((bytes_by_network_.at(caller.network) -= bytes) == 0) bytes_by_network_.erase(caller.network);
}

void SharedWatches::cancel(const std::shared_ptr<Caller>& caller, int64_t id) {
  const auto found = caller->watches.find(id);
  if (found == caller->watches.end()) return;
  WatchResponse response;
  response.mutable_header()->set_revision(found->second->next - 1);
  response.set_watch_id(id);
  response.set_canceled(true);
  remove(*caller, found->second);
  caller->stream->write(response);
}

void SharedWatches::leave(const std::shared_ptr<Caller>& caller) {
  caller->over = true;
  awaiting_progress_.erase(caller);
  needing_leader_.erase(caller);
  while (!caller->watches.empty()) remove(*caller, caller->watches.begin()->second);
}

// The cluster is asked how far it is in any case, for the next such question.
void SharedWatches::tell_progress(const std::shared_ptr<Caller>& caller) {
  if (!caller->watches.empty()) ask_for_progress();
  if (!answer_progress(*caller)) awaiting_progress_.insert(caller);
}

// Reports what every watch of the stream has been told. Clients resume all of them from there, so it must not be less
// than what one of them has got, or than an earlier answer. False: it is, for now.
bool SharedWatches::answer_progress(Caller& caller) {
  if (std::chrono::steady_clock::now() < caller.progress_pause_ends) return caller.watches.empty();
  int64_t told = INT64_MAX, furthest = std::max(caller.told, caller.notified);
  bool reads_slowly = false;
  for (const auto& [id, watch] : caller.watches) {
    if (caller.is_heavy) move_at_bookmark(watch);
    const auto group = groups_.find(watch->group);
    if (group != groups_.end()) update_told(*group->second);
    if (watch->wanted.start_revision() > newest_ + 1) return true;  // a member gives no answer either
    told = std::min(told, group == groups_.end() ? watch->next - 1 : std::max(group->second->told, watch->next - 1));
    furthest = std::max(furthest, watch->next - 1);
    reads_slowly = reads_slowly || group == groups_.end();
  }
  if (told < furthest) return reads_slowly;  // such a client gets no answer: it may never catch up
  if (told == INT64_MAX || told <= 0) return true;
  caller.told = told;
  WatchResponse response;
  response.mutable_header()->set_revision(told);
  response.set_watch_id(-1);
  caller.stream->write(response);
  return true;
}

void SharedWatches::answer_awaited_progress() {
  std::erase_if(awaiting_progress_, [this](const auto& caller) { return answer_progress(*caller); });
}

// All groups of a route get the answer to one request. The pause grows with that work.
void SharedWatches::ask_for_progress() {
  progress_wanted_ = progress_pauses_;
  if (progress_pauses_ || groups_.empty()) return;
  for (const Route& route : routes_) {
    if (route.by_keys.empty()) continue;
    // Right behind the answer. A little later a busy watch would be ahead of the quiet ones again.
    route.cluster.request_progress(
        [this, gate = route.gate] { gate->run([this] { loop_.post([this] { answer_awaited_progress(); }); }); });
  }
  progress_pauses_ = true;
  const auto pause = kProgressPause + kProgressPausePerGroup * static_cast<int64_t>(groups_.size());
  loop_.post_at(std::chrono::steady_clock::now() + pause, [this] {
    progress_pauses_ = false;
    answer_awaited_progress();
    if (progress_wanted_ || !awaiting_progress_.empty()) ask_for_progress();
  });
}

void SharedWatches::keep_bookmarks() {
  keeps_bookmarks_ = !groups_.empty();
  if (!keeps_bookmarks_) return;
  loop_.post_at(std::chrono::steady_clock::now() + kBookmarkPause, [this] {
    ask_for_progress();
    keep_bookmarks();
  });
}

// The shared stream waits for a leader for as long as it takes, so it tells nothing.
void SharedWatches::probe_for_leader() {
  probes_ = true;
  loop_.post_at(std::chrono::steady_clock::now() + kProbePause, [this] {
    probe_([this](const Probed& found) { loop_.post([this, found] { probed(found.leaderless); }); });
  });
}

void SharedWatches::probed(bool leaderless) {
  leaderless_probes_ = leaderless ? leaderless_probes_ + 1 : 0;
  if (leaderless_probes_ >= kLeaderlessProbes) {
    for (const auto& caller : std::exchange(needing_leader_, {})) refuse(caller, server::errors::no_leader());
  }
  if (!needing_leader_.empty()) return probe_for_leader();
  probes_ = false;
  leaderless_probes_ = 0;
}

void SharedWatches::refuse(const std::shared_ptr<Caller>& caller, const Status& why) {
  leave(caller);
  caller->stream->finish(why);
}

void SharedWatches::refuse_group(uint64_t group_id, const Status& why) {
  const auto found = groups_.find(group_id);
  if (found == groups_.end()) return;
  const auto watches = found->second->watches;
  for (const std::shared_ptr<Watch>& watch : watches)
    if (const auto caller = watch->caller.lock()) refuse(caller, why);
}

// A response costs the loop work for each watch of its group. So a loop that is behind sends several as one, and the
// others wait for one pass over the watches, however fast the events come.
bool SharedWatches::append(Arrived& waiting, client::WatchResponse& response) {
  constexpr size_t kMaxBytes = 128 << 10;
  const std::lock_guard lock(waiting.mutex);
  auto& events = waiting.response.events;
  if (waiting.is_taken || events.empty() || response.events.empty()) return false;
  const size_t bytes = waiting.encoded_bytes + EncodedEvents::bytes_of(response.events);
  const size_t count = events.size() + response.events.size();
  const size_t places = count <= events.capacity() ? events.capacity() : std::max(count, 2 * events.size());
  if (bytes > kMaxBytes || !waiting.memory.resize(bytes + places * sizeof(client::Event))) return false;
  waiting.encoded_bytes = bytes;
  events.reserve(places);
  waiting.response.header = response.header;
  std::ranges::move(response.events, std::back_inserter(events));
  return true;
}

// Events count against the budget while they wait for the loop. Thousands of groups may each have a copy.
void SharedWatches::receive(uint64_t group_id, MemoryBudget* budget, std::weak_ptr<Arrived>& last,
                            client::WatchResponse&& response) {
  if (const auto waiting = last.lock(); waiting && append(*waiting, response)) return;
  last.reset();
  const auto arrived = std::make_shared<Arrived>(budget);
  constexpr size_t kResponseBytes = 512;
  arrived->encoded_bytes = kResponseBytes + EncodedEvents::bytes_of(response.events);
  // A short event takes several times as much while it is not encoded.
  const size_t bytes = arrived->encoded_bytes + response.events.capacity() * sizeof(client::Event);
  // A few short ones pass even when others have filled the budget.
  constexpr size_t kFewResponses = 512;
  const bool is_harmless =
      arrived->encoded_bytes <= MemoryBudget::kSmallRequestBytes && waiting_responses_ < kFewResponses;
  if (const Status room = is_harmless ? Status() : draw_for_message(budget, arrived->memory, bytes); !room.ok()) {
    loop_.post([this, group_id, room] { refuse_group(group_id, room); });
    return;
  }
  arrived->response = std::move(response);
  last = arrived;
  ++waiting_responses_;
  loop_.post([this, group_id, arrived] {
    --waiting_responses_;
    {
      const std::lock_guard lock(arrived->mutex);
      arrived->is_taken = true;
    }
    deliver(group_id, arrived->response, arrived->memory);
  });
}

void SharedWatches::deliver(uint64_t group_id, client::WatchResponse& response, DrawnMemory& memory) {
  const auto found = groups_.find(group_id);
  if (found == groups_.end()) return;
  Group& group = *found->second;
  const int64_t told = response.events.empty() ? response.header.revision : response.events.back().kv.mod_revision;
  EncodedEvents events(response.events, key_prefix_);
  static Counter& joined =
      Metrics::global().counter("etcd_grpc_proxy_events_coalescing_total", "Total number of events coalescing");
  joined.add(response.events.size() * (group.watches.size() - 1));
  group.told = std::max(group.told, told);
  newest_ = std::max(newest_, response.header.revision);
  const bool may_move = !response.events.empty() && &group.route == &routes_.front();
  if (may_move) count_for_lag(*group.paying, response.events.front().kv.mod_revision, events.size());
  const auto of_future = std::ranges::find_if(
      group.watches, [told](const auto& watch) { return watch->wanted.start_revision() > told + 1; });
  const std::vector due(group.watches.begin(), of_future);  // one that is too slow leaves
  for (const std::shared_ptr<Watch>& watch : due) {
    MemoryBrake::global().wait();  // streams that convert the events each take a copy
    (void)memory.resize(0);        // their queues count it from here on
    send(watch, response, events);
    if (may_move && watch->group == group_id) move_if_heavy(watch);
  }
  // Watches of the future keep their group busy too.
  while (may_move && groups_.contains(group_id) && move_if_heavy(group.paying)) continue;
  // etcd before 3.4.25 and 3.5.8 reports progress beyond events that it has not sent yet. A merge would skip those.
  if (!response.events.empty() && groups_.contains(group_id)) merge(group, told);
}

void SharedWatches::send(const std::shared_ptr<Watch>& watch, const client::WatchResponse& response,
                         EncodedEvents& all_events) {
  const auto caller = watch->caller.lock();
  if (!caller || caller->over || caller->stop.stop_requested()) return;
  const bool progress = response.events.empty();
  if (progress &&
      (!watch->wanted.progress_notify() || response.header.revision < std::max(watch->next - 1, caller->told)))
    return;
  if (!progress && response.events.back().kv.mod_revision < watch->next) return;
  api::ServerStream& out = unprefixed(*caller->stream);
  if (out.queued_bytes() > kAllQueuedBytesMax) {
    if (progress) return;
    // It has missed nothing before these events, so older history may be compacted.
    watch->next = std::max(watch->next, response.events.front().kv.mod_revision);
    return park(caller, watch, all_events.size());
  }
  WatchResponse own;
  *own.mutable_header() = to_proto(response.header);
  own.set_watch_id(watch->id);
  const bool knows_some = !progress && response.events.front().kv.mod_revision < watch->next;
  if (const bool converted = !out.sends_encoded(); converted || knows_some) {
    const Status room = room_for_message(out.call()->memory, all_events.size(), converted);
    if (!room.ok()) return refuse(caller, room);
  }
  const EncodedEvents::Bytes events = all_events.from(watch->next);
  if (progress) caller->notified = std::max(caller->notified, response.header.revision);
  if (!progress) watch->next = response.events.back().kv.mod_revision + 1;
  out.write_encoded(WatchResponse::default_instance(), own.SerializeAsString(), events, *events);
  if (!progress && out.queued_bytes() > kQueuedBytesMax) park(caller, watch, events->size());
}

void SharedWatches::park(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Watch>& watch, size_t bytes) {
  leave_group(watch);
  caller->parked[watch->id] = bytes;
  if (!std::exchange(caller->awaits_drain, true)) await_drain(caller);
}

// A stream has one callback for all of them. It may never be called, and so must hold nothing of a cancelled watch.
void SharedWatches::await_drain(const std::shared_ptr<Caller>& caller) {
  caller->stream->on_drained(kQueuedBytesMax / 2, [this, caller] { loop_.post([this, caller] { unpark(caller); }); });
}

// They take turns, as many as may fit the queue. The member would send the events of further ones in vain.
void SharedWatches::unpark(const std::shared_ptr<Caller>& caller) {
  for (size_t bytes = 0; bytes < kAllQueuedBytesMax / 2 && !caller->parked.empty();) {
    auto next = caller->parked.upper_bound(caller->last_unparked);
    if (next == caller->parked.end()) next = caller->parked.begin();
    caller->last_unparked = next->first;
    bytes += next->second;
    caller->parked.erase(next);
    join(caller->watches.at(caller->last_unparked));
  }
  caller->awaits_drain = !caller->parked.empty();
  if (caller->awaits_drain)
    loop_.post_at(std::chrono::steady_clock::now() + kUnparkPause, [this, caller] { await_drain(caller); });
}

void SharedWatches::end(std::shared_ptr<Watch> watch, const client::WatchEnd& why) {
  const auto caller = watch->caller.lock();
  if (!caller) return leave_group(watch);
  WatchResponse response;
  *response.mutable_header() = to_proto(why.header);
  response.set_watch_id(watch->id);
  response.set_canceled(true);
  response.set_compact_revision(why.compact_revision);
  if (why.compact_revision == 0) {
    response.set_cancel_reason(why.status.text());
    // etcd's Go client panics if the progress of the whole stream follows at once.
    caller->progress_pause_ends = std::chrono::steady_clock::now() + std::chrono::seconds(1);
  }
  remove(*caller, watch);
  caller->stream->write(response);
}

}  // namespace kv::proxy
