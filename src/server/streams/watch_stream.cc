#include "server/streams/watch_stream.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <mutex>
#include <utility>
#include <vector>

#include "base/keyed_hash.h"
#include "base/system/memory_brake.h"
#include "base/system/network.h"
#include "server/call/author.h"
#include "server/call/errors.h"
#include "server/streams/watch_window.h"

namespace kv::server {

using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;
using store::WatchHub;
using store::WatchSlice;
using store::WatchSpec;

namespace {

WatchSpec spec_of(const WatchCreateRequest& request) {
  WatchSpec spec;
  spec.watch_id = request.watch_id();
  spec.key = request.key();
  if (spec.key.empty()) spec.key.assign(1, '\0');  // the smallest key
  spec.range_end = request.range_end();
  spec.start_revision = request.start_revision();
  for (const int filter : request.filters()) {
    if (filter == WatchCreateRequest::NOPUT) spec.no_put = true;
    if (filter == WatchCreateRequest::NODELETE) spec.no_delete = true;
  }
  spec.prev_kv = request.prev_kv();
  spec.fragment = request.fragment();
  spec.progress_notify = request.progress_notify();
  return spec;
}

// protobuf's encoding of the few fields that differ between the responses to equal watchers.
void put_varint(std::string* out, uint64_t n) {
  for (; n >= 0x80; n >>= 7) out->push_back(static_cast<char>(n | 0x80));
  out->push_back(static_cast<char>(n));
}
void put_number(std::string* out, int field, uint64_t n) {
  if (n == 0) return;
  out->push_back(static_cast<char>(field << 3));
  put_varint(out, n);
}

bool has_metadata(const CallContext& call, std::string_view key) {
  return std::ranges::any_of(call.metadata, [key](const auto& one) { return one.first == key; });
}

std::string reason(const Status& refusal) { return refusal.ok() ? std::string() : errors::watch_refusal(refusal); }

}  // namespace

// What the hub and the stream share. The hub calls it on its thread; `stream_` and the scratch are that thread's own.
class WatchStream::Connection final : public store::WatchSink, public std::enable_shared_from_this<Connection> {
 public:
  Connection(const Parts& parts, CallPtr call, std::shared_ptr<Responses> sink)
      : parts_(parts), call_(std::move(call)), sink_(std::move(sink)), memory_(call_->memory, call_->client) {}

  // ---- any thread ----

  void open() {
    (void)post([self = shared_from_this()](WatchHub& hub) {
      if (auto who = self->parts_.who(*self->call_); who.ok()) self->who_ = *std::move(who);
      self->stream_ = hub.open(self, Clock::system().monotonic_ms());
    });
    if (!parts_.wait_for_state) return begin();
    parts_.wait_for_state(*call_, [self = shared_from_this()](Status ready) {
      if (ready.ok()) return self->begin();
      (void)self->end_early(std::move(ready));
    });
  }

  void request(const WatchRequest& request) {
    switch (request.request_union_case()) {
      case WatchRequest::kCreateRequest: return create(spec_of(request.create_request()));
      case WatchRequest::kCancelRequest:
        return ask([id = request.cancel_request().watch_id()](WatchHub& hub, WatchHub::Stream* stream) {
          hub.cancel(stream, id);
        });
      case WatchRequest::kProgressRequest:
        return ask([](WatchHub& hub, WatchHub::Stream* stream) { hub.request_progress(stream); });
      case WatchRequest::REQUEST_UNION_NOT_SET: return;  // of a newer client; etcd ignores it too
    }
  }

  // Cancels everything. With a status, the client is told.
  void close(std::optional<Status> status) {
    closing_ = true;
    if (end_early(status)) return;
    auto counted = is_counted_as_closing_.exchange(true) ? nullptr : parts_.hub->count_closing();
    (void)post([self = shared_from_this(), status = std::move(status), counted = std::move(counted)](WatchHub& hub) {
      if (self->stream_ == nullptr) return;
      if (status) self->sink_->finish(*status);
      hub.close(std::exchange(self->stream_, nullptr));
      (void)self->memory_.resize(0);
    });
  }

  // If it can, it does not wait for the hub, whose thread may hang with the disk. The caller holds no lock.
  void send_away() {
    if (!sink_->finishes_on_any_thread()) return close(errors::no_leader());
    closing_ = true;
    sink_->finish(errors::no_leader());
    close(std::nullopt);
  }

  size_t waiting() const { return posted_.load() + held_.load(); }

  bool is_full() const { return waiting() >= (short_of_memory_ || parts_.hub->is_crowded() ? 1 : kWaitingMax); }

  void when_waiting(size_t below, absl::AnyInvocable<void()> ready) {
    {
      const std::lock_guard lock(mutex_);
      ready_ = std::move(ready);
      ready_below_ = below;
    }
    tell_ready();
  }

  // ---- WatchSink ----

  std::string refuse(const WatchSpec& spec) override {
    const size_t bytes = memory_.held() + WatchHub::memory_bytes(spec);
    const MemoryBudget* const budget = call_->memory;
    const bool is_heavy = budget != nullptr && bytes > budget->max() / 4;
    // A proxy must know whether it helps to end some of the stream's other watches.
    const auto no_room = is_heavy && interleaves_ ? errors::too_many_watches_on_stream : errors::too_many_requests;
    if (spec.no_memory) return reason(no_room());
    Status status = refuse_caller(spec);
    // One stream does not get the last of the memory. Many may fill it: their host then gives way (api/net/relief.h).
    const bool hoards = is_heavy && bytes > refused_at_bytes_ && budget->is_short_for(call_->client.get());
    if (status.ok() && (hoards || !draw(bytes))) {
      status = no_room();
      if (interleaves_) refused_at_bytes_ = memory_.held();
    }
    if (status.ok() && interleaves_) was_permitted_ = true;
    sink_->asked(who_, spec.key, spec.range_end, status);
    return reason(status);
  }
  // The first few watches of a connection take less than the connection itself. Others may have filled the budget.
  bool draw(size_t bytes) {
    constexpr size_t kFewWatchesBytes = 4 << 10;
    if (memory_.resize(bytes)) return true;
    if (!call_->client || call_->client->drawn_bytes + (bytes - memory_.held()) > kFewWatchesBytes) return false;
    memory_.force(bytes);
    return true;
  }
  std::string refuse_again(const WatchSpec& spec) override {
    // A certificate still proves its user. A caller that came while authentication was off on this member has not been
    // checked yet: this member may be the last to learn that it is on.
    if (who_.nobody() || call_->certificate_user) return reason(refuse_caller(spec));
    return reason(parts_.permit(who_, spec.key, spec.range_end));
  }
  // A token that has expired since the stream began does not matter: the user that it proved is still the same. If not
  // (another password, another user of that name), the rights check says so, and the client should log in again. etcd
  // refuses here, and its clients of 3.6 and later lose the watch.
  Status refuse_caller(const WatchSpec& spec) {
    auto who = parts_.who(*call_);
    if (who.ok()) who_ = *std::move(who);
    Status permitted = parts_.permit(who_, spec.key, spec.range_end);
    return permitted.ok() || who.ok() ? permitted : who.status();
  }

  void created(int64_t watch_id, int64_t revision, std::string_view refused_because) override {
    WatchResponse response = answer(watch_id, revision);
    response.set_created(true);
    response.set_canceled(!refused_because.empty());
    response.set_cancel_reason(std::string(refused_because));
    sent(sink_->write(response));
  }

  void canceled(int64_t watch_id, int64_t revision, int64_t compact_revision, std::string_view reason) override {
    WatchResponse response = answer(watch_id, revision);
    response.set_canceled(true);
    response.set_compact_revision(compact_revision);
    response.set_cancel_reason(std::string(reason));
    sent(sink_->write(response));
  }

  void progress(int64_t watch_id, int64_t revision) override {
    if (watch_id == kNoWatch && takes_partial_progress_) return partial_progress(revision, {});
    sent(sink_->write(answer(watch_id, revision)));
  }

  // kvd's own response (docs/grpc.md). etcd's message has no field for the list.
  void partial_progress(int64_t revision, std::span<const int64_t> behind) override {
    constexpr int64_t kAllButListed = -2;
    constexpr uint64_t kListedField = 1000;
    std::string own = answer(kAllButListed, revision).SerializeAsString();
    for (const int64_t watch_id : behind) {
      put_varint(&own, kListedField << 3);
      put_varint(&own, static_cast<uint64_t>(watch_id));
    }
    sent(sink_->write_encoded(own, nullptr, {}));
  }

  void events(int64_t watch_id, int64_t revision, const WatchSlice& slice, bool more, bool fragment) override {
    if (!fragment) return write(watch_id, revision, slice, more);
    // At least one event each, and more as long as the message stays below the limit.
    constexpr size_t kOtherFieldsBytes = 64;
    WatchSlice part{slice.all, slice.first, slice.first};
    do {
      size_t bytes = kOtherFieldsBytes;
      while (part.last < slice.last) {
        const size_t event = slice.all->events[part.last].end - slice.all->begin_of(part.last);
        if (part.last > part.first && bytes + event >= parts_.max_response_bytes) break;
        bytes += event;
        ++part.last;
      }
      write(watch_id, revision, part, more || part.last < slice.last);
      part.first = part.last;
    } while (part.first < slice.last);
  }

  void failed(const Status& status) override { sink_->finish(status); }

  void held(size_t requests) override {
    held_.store(requests);
    tell_ready();
  }

  bool interleaves() const override { return interleaves_; }
  bool takes_partial_progress() const override { return takes_partial_progress_; }
  uint64_t caller() const override {
    return keyed_hash(who_.user.empty() ? network_of(call_->peer) : "user " + who_.user);
  }
  size_t queued_bytes() const override { return sink_->queued_bytes(); }
  size_t queue_limit() const override { return window_.bytes(); }
  void kept_up() override { window_.drained(/*wait_ms=*/0); }
  bool has_ample_room(size_t bytes) const override {
    return call_->memory == nullptr || call_->memory->used() + bytes <= call_->memory->max() / 2;
  }
  uint64_t send_progress() const override { return call_->sent_bytes.load(std::memory_order_relaxed) - queued_bytes(); }
  Status room_for(size_t bytes, size_t events) override {
    MemoryBudget* const budget = call_->memory;
    if (budget == nullptr) return {};
    // Also parsed, and as text. A short event takes ten times its bytes then.
    constexpr size_t kConvertedEventBytes = 300;
    const size_t index_bytes = events * sizeof(store::WatchEvents::Event);
    if (converts()) {
      bytes = 3 * bytes + events * kConvertedEventBytes;
    } else if (index_bytes > bytes / 2) {
      bytes = 2 * bytes + index_bytes;  // write() copies short events, to leave their index behind
    }
    if (budget->never_fits(bytes))
      return {Code::kResourceExhausted, "watch: the events of one revision exceed --memory-budget: ask for fragments"};
    DrawnMemory memory(budget, call_->client, DrawnMemory::Use::kPassing);
    memory.stretch(bytes);
    if (memory.resize(bytes) && !MemoryBrake::global().is_past_last_mark()) return {};
    // Clients resume their watches after this code.
    return {Code::kUnavailable, "watch: too much memory is held for clients to send a large revision now"};
  }
  std::shared_ptr<void> hold(size_t bytes) override {
    const auto memory = std::make_shared<DrawnMemory>(call_->memory, call_->client);
    if (bytes > MemoryBudget::kLeastShare) memory->stretch(bytes);
    return memory->resize(bytes) ? memory : nullptr;
  }
  bool is_closing() const override { return closing_.load(std::memory_order_relaxed); }
  bool converts() const override { return !sink_->sends_encoded(); }
  std::string author() const override { return author_of(*call_, who_); }
  std::string address() const override { return call_->peer; }

  void call_when_drained(size_t below_bytes) override {
    sink_->on_drained(below_bytes, [self = shared_from_this(), since_ms = Clock::system().monotonic_ms()] {
      (void)self->parts_.hub->post(
          [self, wait_ms = Clock::system().monotonic_ms() - since_ms](WatchHub& hub) {
            self->window_.drained(wait_ms);
            if (self->stream_ != nullptr) hub.drained(self->stream_);
          },
          self->call_->connection);
    });
  }

 private:
  enum class Phase : uint8_t { kWaiting, kBegun, kEndedEarly };
  using HubWork = absl::AnyInvocable<void(WatchHub&)>;

  // A front end may end the stream by itself, and tell of that only once its client has read the rest. Until then the
  // hub would find the queue full and drained in turn.
  void sent(bool goes_on) {
    if (!goes_on) closing_ = true;
  }

  // The hub hears nothing of the stream before begin(). False: the hub has stopped.
  bool post(HubWork work) {
    const std::lock_guard lock(phase_mutex_);
    if (phase_ == Phase::kBegun) return parts_.hub->post(std::move(work), call_->connection);
    if (phase_ == Phase::kWaiting) early_.push_back(std::move(work));
    return true;
  }

  void begin() {
    bool posted = true;
    {
      const std::lock_guard lock(phase_mutex_);
      if (phase_ != Phase::kWaiting) return;
      phase_ = Phase::kBegun;
      for (HubWork& work : std::exchange(early_, {}))
        posted = posted && parts_.hub->post(std::move(work), call_->connection);
    }
    if (!posted) sink_->finish(errors::stopped());
  }

  // True if the stream was waiting to begin. It never will now. With a status, the client is told.
  bool end_early(std::optional<Status> status) {
    {
      const std::lock_guard lock(phase_mutex_);
      if (phase_ != Phase::kWaiting) return false;
      phase_ = Phase::kEndedEarly;
      early_.clear();
    }
    if (!status) return true;
    // On the hub's thread, as always: the caller may hold a lock that the sink needs. A hub that stops destroys its
    // work without running it.
    absl::Cleanup dropped = [sink = sink_] { sink->finish(errors::stopped()); };
    (void)parts_.hub->post([sink = sink_, status, dropped = std::move(dropped)](WatchHub&) mutable {
      std::move(dropped).Cancel();
      sink->finish(*status);
    });
    return true;
  }

  // The request waits for as long as its client does not read. A short one is never refused here: without memory for
  // it, the stream is full.
  void create(WatchSpec spec) {
    constexpr size_t kShortBytes = 512, kRequestBytes = 256;
    const size_t key_bytes = spec.key.size() + spec.range_end.size();
    auto memory = std::make_shared<DrawnMemory>(call_->memory, call_->client);
    short_of_memory_ = !may_wait_with(kRequestBytes + key_bytes) || !memory->resize(kRequestBytes + key_bytes);
    if (short_of_memory_ && key_bytes > kShortBytes) return create({.key = std::string(1, '\0'), .no_memory = true});
    ask([spec = std::move(spec), memory = std::move(memory)](WatchHub& hub, WatchHub::Stream* stream) mutable {
      hub.create(stream, std::move(spec), std::move(memory));
    });
  }

  // The caller's rights are not checked yet, so one that may be a stranger gets little once half of the budget is used.
  bool may_wait_with(size_t bytes) const {
    const MemoryBudget* const budget = call_->memory;
    if (was_permitted_ || (call_->client && call_->client->has_user())) return true;
    if (budget == nullptr || budget->used() + bytes <= budget->max() / 2) return true;
    return (call_->client ? call_->client->drawn_bytes.load() : 0) + bytes <= MemoryBudget::kLeastShare;
  }

  template <typename Request>
  void ask(Request request) {
    posted_.fetch_add(1);
    const bool posted = post([self = shared_from_this(), request = std::move(request)](WatchHub& hub) mutable {
      if (self->stream_ != nullptr && !self->closing_) {
        request(hub, self->stream_);
        self->held_.store(hub.held_requests(self->stream_));
        // Also frees the memory of watches that have ended or were refused after all.
        (void)self->memory_.resize(hub.memory_bytes(self->stream_));
      }
      self->posted_.fetch_sub(1);
      self->tell_ready();
    });
    if (!posted) sink_->finish(errors::stopped());
  }

  void tell_ready() {
    absl::AnyInvocable<void()> ready;
    {
      const std::lock_guard lock(mutex_);
      if (!ready_ || waiting() >= ready_below_) return;
      ready = std::exchange(ready_, nullptr);
    }
    ready();
  }

  WatchResponse answer(int64_t watch_id, int64_t revision) const {
    WatchResponse response;
    auto& header = *response.mutable_header();
    header.set_cluster_id(parts_.cluster_id);
    header.set_member_id(parts_.member_id);
    header.set_revision(revision);
    header.set_raft_term(parts_.term->load(std::memory_order_relaxed));
    response.set_watch_id(watch_id);
    return response;
  }

  // The encoded field `header` of a response. All watchers of the stream need the same one, one after the other.
  const std::string& header_field(int64_t revision) {
    const std::pair wanted(revision, parts_.term->load(std::memory_order_relaxed));
    if (std::exchange(header_of_, wanted) == wanted) return header_;
    header_ = {1 << 3 | 2, 0};  // field 1, and its length, which takes one byte
    put_number(&header_, 1, parts_.cluster_id);
    put_number(&header_, 2, parts_.member_id);
    put_number(&header_, 3, static_cast<uint64_t>(revision));
    put_number(&header_, 4, wanted.second);
    header_[1] = static_cast<char>(header_.size() - 2);
    return header_;
  }

  // The events are already encoded, once for all watchers of the same keys.
  void write(int64_t watch_id, int64_t revision, const WatchSlice& slice, bool more) {
    std::string& own = own_;
    own = header_field(revision);
    put_number(&own, 2, static_cast<uint64_t>(watch_id));
    put_number(&own, 7, more ? 1 : 0);
    const std::string_view events = slice.bytes();
    if (slice.empty()) {
      sent(sink_->write_encoded(own, nullptr, {}));
    } else if (slice.is_worth(slice.all->memory_bytes())) {
      sent(sink_->write_encoded(own, slice.all, events));
    } else if (!slice.needs_copy()) {
      const std::shared_ptr<const std::string> bytes = slice.all->bytes_without_index();
      sent(sink_->write_encoded(own, bytes,
                                std::string_view(*bytes).substr(slice.all->begin_of(slice.first), events.size())));
    } else if (constexpr size_t kLongBytes = 64 << 10; events.size() >= kLongBytes) {
      // Equal watchers get equal fragments.
      const std::shared_ptr<const std::string> bytes = slice.all->copy_of(events);
      sent(sink_->write_encoded(own, bytes, *bytes));
    } else {
      sent(sink_->write_encoded(own + std::string(events), nullptr, {}));
    }
  }

  const Parts parts_;
  const CallPtr call_;
  const bool interleaves_ = has_metadata(*call_, "kvd-interleave-fragments");
  const bool takes_partial_progress_ = interleaves_ && has_metadata(*call_, "kvd-partial-progress");
  const std::shared_ptr<Responses> sink_;
  WatchHub::Stream* stream_ = nullptr;
  DrawnMemory memory_;  // for the watches
  WatchWindow window_{call_->memory};
  // A proxy's stream may grow back to this. So it needs to end only one watch to make room for another.
  size_t refused_at_bytes_ = 0;
  store::Identity who_;  // as last proved by the caller
  std::string header_, own_;
  std::pair<int64_t, uint64_t> header_of_{-1, 0};  // revision and term

  std::mutex phase_mutex_;  // guards the two below
  Phase phase_ = Phase::kWaiting;
  std::vector<HubWork> early_;

  std::atomic<bool> is_counted_as_closing_{false};
  std::atomic<bool> closing_{false};          // requests that still wait are dropped
  std::atomic<bool> was_permitted_{false};    // a watch; set for a proxy's stream only
  std::atomic<bool> short_of_memory_{false};  // for the last request
  std::atomic<size_t> posted_{0};             // on their way to the hub
  std::atomic<size_t> held_{0};               // in the hub, which can't answer yet
  std::mutex mutex_;                          // guards all below
  absl::AnyInvocable<void()> ready_;
  size_t ready_below_ = 0;
};

WatchStream::WatchStream(const Parts& parts, CallPtr call, std::shared_ptr<Responses> sink)
    : connection_(std::make_shared<Connection>(parts, std::move(call), std::move(sink))) {
  connection_->open();
}

WatchStream::~WatchStream() {
  leaderless_.reset();
  connection_->close(std::nullopt);
}

void WatchStream::request(const WatchRequest& request) { connection_->request(request); }

size_t WatchStream::waiting() const { return connection_->waiting(); }

bool WatchStream::is_full() const { return connection_->is_full(); }

void WatchStream::when_waiting(size_t below, absl::AnyInvocable<void()> ready) {
  connection_->when_waiting(below, std::move(ready));
}

void WatchStream::end(Status status) { connection_->close(std::move(status)); }

void WatchStream::end_without(Leaderless& leaderless) {
  leaderless_ = leaderless.when_lost([connection = connection_] { connection->send_away(); });
}

}  // namespace kv::server
