#include "proxy/shared_watches.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "accept/ip_address.h"
#include "base/metrics.h"
#include "base/system/network.h"
#include "proxy/key_prefix.h"
#include "proxy/large_message.h"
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
// A client can make thousands of groups with equal keys, so a search looks only at the oldest.
constexpr size_t kGroupsAsked = 32;
// A member whose memory stays full closes connections after five seconds (api/net/relief.h).
constexpr std::chrono::seconds kMaxWaitForRoom{20};
constexpr std::chrono::milliseconds kFirstRoomPause{100};
constexpr int kRoomPauseDoublings = 4;
constexpr std::chrono::seconds kBookmarkPause{2};
constexpr size_t kOpeningBytesMax = 256 << 10;  // about 500 short watches
constexpr std::chrono::milliseconds kOpeningPause{5};
// A member's streams, too, outlast an election: etcd waits for three election timeouts.
constexpr std::chrono::seconds kProbePause{1};
constexpr int kLeaderlessProbes = 3;
constexpr std::chrono::milliseconds kUnparkPause{100};  // for the events of those that have just come back
constexpr std::chrono::milliseconds kProgressPause{100};
constexpr std::chrono::microseconds kProgressPausePerGroup{2};

Gauge& joined_watches() {
  static Gauge& gauge = Metrics::global().gauge("etcd_grpc_proxy_watchers_coalescing_total",
                                                "Total number of current watchers coalescing");
  return gauge;
}

ResponseHeader to_proto(const client::ResponseHeader& from) {
  ResponseHeader header;
  header.set_cluster_id(from.cluster_id);
  header.set_member_id(from.member_id);
  header.set_revision(from.revision);
  header.set_raft_term(from.raft_term);
  return header;
}

void fill(const client::KeyValue& from, std::string_view prefix, mvccpb::KeyValue* to) {
  to->mutable_key()->assign(from.key, from.key.starts_with(prefix) ? prefix.size() : 0);
  to->set_create_revision(from.create_revision);
  to->set_mod_revision(from.mod_revision);
  to->set_version(from.version);
  to->set_value(from.value);
  to->set_lease(from.lease);
}

// A little more than the events take when they are encoded.
size_t bytes_of(const std::vector<client::Event>& events) {
  constexpr size_t kNumbersBytes = 64;
  size_t bytes = 0;
  for (const client::Event& event : events) {
    bytes += kNumbersBytes + event.kv.key.size() + event.kv.value.size();
    if (event.prev_kv) bytes += kNumbersBytes + event.prev_kv->key.size() + event.prev_kv->value.size();
  }
  return bytes;
}

// A watch's keys are kept several times, here and in the client.
size_t memory_bytes(const WatchCreateRequest& request) { return 1024 + 8 * request.ByteSizeLong(); }

// About what a member counts for it.
size_t member_bytes(const WatchCreateRequest& request) {
  return 512 + 2 * (request.key().size() + request.range_end().size());
}

bool was_accepted(client::Watcher& watcher) { return watcher.wait_created({.deadline = {}}).ok(); }

void read_next_request(const std::shared_ptr<api::ServerStream>& stream) {
  stream->on_drained(kQueuedBytesMax, [stream] { stream->resume_reading(); });
}

}  // namespace

// A client's stream.
struct SharedWatches::Caller {
  std::shared_ptr<api::ServerStream> stream;
  std::string network;
  WatchShares::Payer payer;
  std::map<int64_t, std::shared_ptr<Watch>> watches{};
  size_t bytes = 0;  // of their memory
  // Of those, the ones that are in no group until the client has read more, with the size of their last events.
  std::map<int64_t, size_t> parked{};
  int64_t last_unparked = 0;
  bool awaits_drain = false;
  int64_t next_id = 0;
  bool over = false;
  std::stop_source stop{};  // for its questions to the cluster
};

// A client's request, while it waits for the loop and then for the member. Nothing is kept of one that is refused.
struct SharedWatches::Request {
  Request(const etcdserverpb::WatchRequest& sent, const CallContext& call) : memory(call.memory, call.client) {
    const size_t bytes = sent.create_request().ByteSizeLong();
    if (bytes > kMaxRequestBytes) {
      refusal = server::errors::too_large();
    } else if (bytes > kShortRequestBytes && !memory.resize(memory_bytes(sent.create_request()))) {
      refusal = server::errors::too_many_requests();
    }
    refusal.ok() ? message.CopyFrom(sent)
                 : message.mutable_create_request()->set_watch_id(sent.create_request().watch_id());
  }

  etcdserverpb::WatchRequest message;
  Status refusal;
  DrawnMemory memory;
};

struct SharedWatches::Watch {
  std::weak_ptr<Caller> caller;
  WatchShares::Payer payer;
  int64_t id;
  WatchCreateRequest wanted;
  Keys keys;
  int64_t next = 0;    // the first revision that it has not been told
  uint64_t group = 0;  // 0: none
};

// Watches of the future come last, so that an event need not look at them.
struct SharedWatches::ByStart {
  bool operator()(const std::shared_ptr<Watch>& a, const std::shared_ptr<Watch>& b) const {
    return std::pair(a->wanted.start_revision(), a.get()) < std::pair(b->wanted.start_revision(), b.get());
  }
};

// The events of one response, as they stand in a WatchResponse. Watches that need the same ones share their bytes.
class SharedWatches::EncodedEvents {
 public:
  using Bytes = std::shared_ptr<const std::string>;

  // Their keys lose `prefix`. One event at a time, which saves a copy of them all.
  EncodedEvents(const std::vector<client::Event>& events, std::string_view prefix) {
    std::string bytes;
    bytes.reserve(bytes_of(events));
    WatchResponse one;
    for (const client::Event& event : events) {
      if (revisions_.empty() || revisions_.back().revision != event.kv.mod_revision)
        revisions_.push_back({event.kv.mod_revision, bytes.size()});
      one.Clear();
      mvccpb::Event* const to = one.add_events();
      to->set_type(event.type == client::EventType::kDelete ? mvccpb::Event::DELETE : mvccpb::Event::PUT);
      fill(event.kv, prefix, to->mutable_kv());
      if (event.prev_kv) fill(*event.prev_kv, prefix, to->mutable_prev_kv());
      one.AppendToString(&bytes);
    }
    all_ = std::make_shared<const std::string>(std::move(bytes));
  }

  size_t size() const { return all_->size(); }

  // Those from `revision` on. It must not be beyond the last one.
  Bytes from(int64_t revision) {
    const auto first = std::ranges::lower_bound(revisions_, revision, {}, &Revision::revision);
    if (first == revisions_.begin()) return all_;
    // Watches ask in the order of their start, so the last one is enough to keep.
    if (!rest_ || rest_->size() != size() - first->offset)
      rest_ = std::make_shared<const std::string>(*all_, first->offset);
    return rest_;
  }

 private:
  struct Revision {
    int64_t revision;
    size_t offset;
  };

  Bytes all_;
  Bytes rest_;
  std::vector<Revision> revisions_;
};

struct SharedWatches::Group {
  uint64_t id;
  Keys keys;
  size_t bytes;          // at the member
  int64_t told;          // everything up to this revision
  int64_t caught_up_at;  // the cluster's revision when the group began
  std::set<std::shared_ptr<Watch>, ByStart> watches{};
  std::shared_ptr<client::Watcher> watcher{};  // null until its first turn
  std::optional<ByOrigin<uint64_t>::Place> place_in_line{};
  size_t all_bytes_when_opened = 0;  // of the shares
  // It counts in the shares for the stream of one of its watches.
  std::shared_ptr<Watch> paying{};
  // Since a member has last accepted it.
  struct Refusals {
    std::chrono::steady_clock::time_point first_at = std::chrono::steady_clock::now();
    int of_full_stream = 0;
    int of_full_member = 0;
  };
  std::optional<Refusals> refusals{};

  // Whether a watch may join that needs everything from revision `next` on.
  bool takes(int64_t next) const { return told + 1 == next || (told < next && told >= caught_up_at); }
};

void SharedWatches::stop() {
  gate_->close();
  loop_.stop();
  // The thread has ended, so this one owns its state.
  groups_.clear();
  opening_.clear();
  by_keys_.clear();
  awaiting_progress_.clear();
  needing_leader_.clear();
  memory_.reset();
}

void SharedWatches::serve(std::shared_ptr<api::ServerStream> stream) {
  api::ServerStream& in = *stream;
  const Origin origin = IpAddress::of_name(in.call()->peer).value_or(IpAddress()).origin();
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
  ask_(caller->stream->call(), request, caller->stop.get_token(),
       [this, caller, watch, waiting](const Status& status, const ResponseHeader& header) {
         loop_.post([this, caller, watch, waiting, status, header] {
           (void)waiting->memory.resize(0);
           if (caller->over) return;
           created(*caller, watch, status, header);
           read_next_request(caller->stream);
         });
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
  if (status.ok() && !taken && !draw(caller, memory_bytes(watch->wanted))) status = server::errors::too_many_requests();
  WatchResponse response;
  *response.mutable_header() = header;
  response.set_created(true);
  response.set_canceled(taken || !status.ok());
  response.set_watch_id(response.canceled() ? -1 : watch->id);
  if (taken) {
    response.set_cancel_reason("mvcc: duplicate watch ID provided on the WatchStream");
  } else if (!status.ok()) {
    response.set_cancel_reason(server::errors::watch_refusal(status));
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

SharedWatches::Group* SharedWatches::find_group(const Keys& keys, int64_t next, uint64_t other_than) {
  const auto equal = by_keys_.find(keys);
  if (equal == by_keys_.end()) return nullptr;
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
  if (Group* const found = find_group(watch->keys, watch->next)) {
    watch->group = found->id;
    found->watches.insert(watch);
    joined_watches().add(1);
    return;
  }
  const uint64_t id = ++last_group_;
  // No group begins in the future: the cluster reports no progress on a stream with such a watch, and all share one.
  const int64_t told = std::min(watch->next - 1, newest_);
  auto group = std::make_unique<Group>(Group{
      .id = id, .keys = watch->keys, .bytes = member_bytes(watch->wanted), .told = told, .caught_up_at = newest_});
  group->watches.insert(watch);
  watch->group = id;
  by_keys_[watch->keys].insert(id);
  change_payer(*group);
  line_up(*groups_.emplace(id, std::move(group)).first->second);
  if (!keeps_bookmarks_) keep_bookmarks();
}

SharedWatches::Line& SharedWatches::line_for(size_t bytes) {
  constexpr size_t kShortBytes = 2 << 10;
  return lines_[bytes <= kShortBytes ? 0 : 1];
}

void SharedWatches::line_up(Group& group) {
  const auto& [network, host, stream] = group.paying->payer;
  group.place_in_line =
      line_for(group.bytes).waiting.add({.network = keyed_hash(network) ^ host, .host = stream}, group.id);
  open_next();
}

void SharedWatches::open_next() {
  const auto is_answered = [](client::Watcher& watcher) { return watcher.end() || was_accepted(watcher); };
  for (; !opening_.empty() && is_answered(*opening_.front().watcher); opening_.pop_front())
    line_for(opening_.front().bytes).opening_bytes -= opening_.front().bytes;
  for (Line& line : lines_) {
    while (!line.waiting.empty() && line.opening_bytes < kOpeningBytesMax) {
      Group& group = *groups_.at(line.waiting.take_next());
      group.place_in_line.reset();
      open(group);
    }
  }
  if (opening_.empty() || std::exchange(opens_soon_, true)) return;
  loop_.post_at(std::chrono::steady_clock::now() + kOpeningPause, [this] {
    opens_soon_ = false;
    open_next();
  });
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
  callbacks.on_response = [this, id, budget](client::WatchResponse&& response) {
    receive(id, budget, std::move(response));
  };
  const size_t bytes = memory_bytes(wanted);
  *client_bytes_ += bytes;
  const std::shared_ptr<void> counted(nullptr, [all = client_bytes_, bytes](void*) { *all -= bytes; });
  callbacks.on_end = [this, id, counted](const client::WatchEnd& why) {
    loop_.post([this, id, why] { end(id, why); });
  };
  group.watcher =
      std::make_shared<client::Watcher>(cluster_.watch(wanted.key(), std::move(options), std::move(callbacks)));
  group.all_bytes_when_opened = shares_.bytes();
  opening_.push_back({group.watcher, group.bytes});
  line_for(group.bytes).opening_bytes += group.bytes;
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
  open_next();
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
  if (group.place_in_line) line_for(group.bytes).waiting.remove(*group.place_in_line);
  std::set<uint64_t>& equal = by_keys_.at(group.keys);
  equal.erase(group.id);
  if (equal.empty()) by_keys_.erase(group.keys);
  groups_.erase(groups_.find(group.id));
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
// than what one of them has got. False: it is, for now.
bool SharedWatches::answer_progress(Caller& caller) {
  int64_t told = INT64_MAX, furthest = 0;
  bool reads_slowly = false;
  for (const auto& [id, watch] : caller.watches) {
    const auto group = groups_.find(watch->group);
    if (group != groups_.end()) update_told(*group->second);
    if (watch->wanted.start_revision() > newest_ + 1) return true;  // a member gives no answer either
    told = std::min(told, group == groups_.end() ? watch->next - 1 : std::max(group->second->told, watch->next - 1));
    furthest = std::max(furthest, watch->next - 1);
    reads_slowly = reads_slowly || group == groups_.end();
  }
  if (told < furthest) return reads_slowly;  // such a client gets no answer: it may never catch up
  if (told == INT64_MAX || told <= 0) return true;
  WatchResponse response;
  response.mutable_header()->set_revision(told);
  response.set_watch_id(-1);
  caller.stream->write(response);
  return true;
}

void SharedWatches::answer_awaited_progress() {
  std::erase_if(awaiting_progress_, [this](const auto& caller) { return answer_progress(*caller); });
}

// All groups get the answer to one request. The pause grows with that work.
void SharedWatches::ask_for_progress() {
  progress_wanted_ = progress_pauses_;
  if (progress_pauses_ || groups_.empty()) return;
  client::Watcher& any = opening_.empty() ? *groups_.begin()->second->watcher : *opening_.front().watcher;
  // Right behind the answer. A little later a busy watch would be ahead of the quiet ones again.
  any.request_progress(
      [this, gate = gate_] { gate->run([this] { loop_.post([this] { answer_awaited_progress(); }); }); });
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
    probe_([this](bool leaderless) { loop_.post([this, leaderless] { probed(leaderless); }); });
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

// Events count against the budget while they wait for the loop. Thousands of groups may each have a copy.
void SharedWatches::receive(uint64_t group_id, MemoryBudget* budget, client::WatchResponse&& response) {
  const auto memory = std::make_shared<DrawnMemory>(budget);
  constexpr size_t kResponseBytes = 512;
  const size_t bytes = kResponseBytes + bytes_of(response.events);
  // A few short ones pass even when others have filled the budget.
  constexpr size_t kFewResponses = 512;
  const bool is_harmless = bytes <= MemoryBudget::kSmallRequestBytes && waiting_responses_ < kFewResponses;
  if (const Status room = is_harmless ? Status() : draw_for_message(budget, *memory, bytes); !room.ok()) {
    loop_.post([this, group_id, room] { refuse_group(group_id, room); });
    return;
  }
  const auto shared = std::make_shared<client::WatchResponse>(std::move(response));
  ++waiting_responses_;
  loop_.post([this, group_id, shared, memory] {
    --waiting_responses_;
    deliver(group_id, *shared, *memory);
  });
}

void SharedWatches::deliver(uint64_t group_id, const client::WatchResponse& response, DrawnMemory& memory) {
  const auto found = groups_.find(group_id);
  if (found == groups_.end()) return;
  Group& group = *found->second;
  const int64_t told = response.events.empty() ? response.header.revision : response.events.back().kv.mod_revision;
  EncodedEvents events(response.events, key_prefix_);
  (void)memory.resize(0);  // the streams' queues count it from here on
  static Counter& joined =
      Metrics::global().counter("etcd_grpc_proxy_events_coalescing_total", "Total number of events coalescing");
  joined.add(response.events.size() * (group.watches.size() - 1));
  group.told = std::max(group.told, told);
  newest_ = std::max(newest_, response.header.revision);
  const auto of_future = std::ranges::find_if(
      group.watches, [told](const auto& watch) { return watch->wanted.start_revision() > told + 1; });
  const std::vector due(group.watches.begin(), of_future);  // one that is too slow leaves
  for (const std::shared_ptr<Watch>& watch : due) send(watch, response, events);
  // etcd before 3.4.25 and 3.5.8 reports progress beyond events that it has not sent yet. A merge would skip those.
  if (!response.events.empty() && groups_.contains(group_id)) merge(group, told);
}

void SharedWatches::send(const std::shared_ptr<Watch>& watch, const client::WatchResponse& response,
                         EncodedEvents& all_events) {
  const auto caller = watch->caller.lock();
  if (!caller || caller->over || caller->stop.stop_requested()) return;
  const bool progress = response.events.empty();
  if (progress && (!watch->wanted.progress_notify() || response.header.revision < watch->next - 1)) return;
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

// Another group that is not ahead has everything that the watches of this one still need.
void SharedWatches::merge(Group& group, int64_t last_event) {
  Group* const other = find_group(group.keys, last_event + 1, group.id);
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

void SharedWatches::end(std::shared_ptr<Watch> watch, const client::WatchEnd& why) {
  const auto caller = watch->caller.lock();
  if (!caller) return leave_group(watch);
  WatchResponse response;
  *response.mutable_header() = to_proto(why.header);
  response.set_watch_id(watch->id);
  response.set_canceled(true);
  response.set_compact_revision(why.compact_revision);
  if (why.compact_revision == 0) response.set_cancel_reason(why.status.text());
  remove(*caller, watch);
  caller->stream->write(response);
}

}  // namespace kv::proxy
