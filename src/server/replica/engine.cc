#include "server/replica/engine.h"

#include <algorithm>
#include <condition_variable>
#include <iterator>
#include <mutex>
#include <thread>
#include <utility>

#include "base/log.h"
#include "base/metrics.h"
#include "base/system/thread.h"
#include "base/system/waker.h"
#include "server/apply/long_commands.h"
#include "server/call/errors.h"
#include "server/replica/apply_pipeline.h"
#include "server/replica/completer.h"
#include "server/replica/stages.h"

namespace kv::server {
namespace {

using raft::Index;
using raft::Message;

// How much may wait for the engine in messages from peers. Beyond that they are dropped, which raft allows.
constexpr size_t kMaxWaitingMessageBytes = 256 << 20;

// So much to apply at once means that the member is catching up. It has cores to spare for that, even if it has few.
constexpr size_t kBacklogBytes = 2 << 20;

// Commands that look short may add up, or meet large values. After this time, the apply thread does the rest.
constexpr auto kLongestOwnApply = std::chrono::milliseconds(100);

// The same for reads that are released and calls that time out, in one turn.
constexpr auto kLongestOwnCompletions = std::chrono::milliseconds(10);

// A new leader takes about 4 ms to start the clocks of this many leases.
constexpr size_t kManyLeases = 10'000;

// A disk counts as slow for this long after a slow write.
constexpr int64_t kSlowDiskMs = 60'000;

bool takes_long(const std::vector<CommittedEntry>& entries, const Applier& applier) {
  size_t bytes = 0;
  for (const CommittedEntry& c : entries) bytes += c.entry.bytes();
  return bytes >= kBacklogBytes || std::any_of(entries.begin(), entries.end(), [&](const CommittedEntry& c) {
           if (c.entry.type == raft::EntryType::kNoop) return applier.lease_count() >= kManyLeases;
           return c.entry.type == raft::EntryType::kCommand && c.entry.data && may_take_long(*c.entry.data);
         });
}

size_t approximate_bytes(const Message& message) {
  size_t bytes = 128;
  if (const auto* append = std::get_if<raft::AppendRequest>(&message.body)) {
    for (const raft::Entry& entry : append->entries) bytes += entry.bytes();
  } else if (const auto* forward = std::get_if<raft::Forward>(&message.body)) {
    bytes += forward->data ? forward->data->size() : 0;
  }
  return bytes;
}

// The messages by which a read is confirmed. They bring nothing to write.
bool confirms_reads(const Message& message) {
  return std::holds_alternative<raft::ReadIndexRequest>(message.body) ||
         std::holds_alternative<raft::ReadIndexReply>(message.body) ||
         std::holds_alternative<raft::Heartbeat>(message.body) ||
         std::holds_alternative<raft::HeartbeatReply>(message.body);
}

struct EngineMetrics {
  Counter& late_heartbeats = Metrics::global().counter(
      "etcd_server_heartbeat_send_failures_total",
      "The total number of leader heartbeat send failures (likely overloaded from slow disk).");
  // Counted by SlowCalls, and shown from the start.
  Counter& slow_applies = Metrics::global().counter(
      "etcd_server_slow_apply_total", "The total number of slow apply requests (likely overloaded from slow disk).");
  Counter& snapshots_installed = Metrics::global().counter("kvd_snapshots_installed_total",
                                                           "Snapshots of other members that this member has installed");
};

// Work for the apply stage: entries, or a state that replaces the current one.
struct ApplyWork {
  std::vector<CommittedEntry> entries;
  std::unique_ptr<store::NextState> next;
};

enum class ReadKind {
  kPlain,
  kProbe,
  kCostly,  // its call has no thread to go on in, like a login by HTTP Basic
};

struct Applied {
  Index index;
  Status status;
  bool installed = false;
};

}  // namespace

// Everything that the engine's thread owns, and the inbox (guarded by mutex_) through which other threads reach it.
//
// Waking the engine costs more than a round of reads. So while it sleeps, the thread that delivers such a round's
// messages borrows the replica and takes the turn itself (flat combining; Hendler et al., SPAA 2010). That thread
// sends messages and releases reads. It leaves writing and applying to the engine's thread: see on_own_thread().
class Engine::Loop final : private Replica::Driver {
 public:
  Loop(Engine& engine, const EngineOptions& options, Ports ports)
      : engine_(engine),
        options_(options),
        ports_(std::move(ports)),
        replica_(options_, *ports_.log, *ports_.calls, *this),
        log_stage_("kvd-log", [this](auto&& writes) { write_log(std::move(writes)); }),
        pipeline_(*ports_.applier),
        apply_stage_("kvd-apply", [this](auto&& work) { apply_work(std::move(work)); }) {}

  // On the engine's thread.
  void on_fetched(Result<FetchedState>&& state);
  void take_part() { replica_.take_part(); }

  // ---- any thread ----

  bool propose(std::string&& command, uint64_t call, int64_t give_up_ms, Order order) {
    return report([&](Arrivals& a) { a.proposals.push_back({std::move(command), call, give_up_ms, order}); });
  }

  Status read(ReadReady& ready, const std::optional<Caller>& caller, ReadKind kind) {
    {
      const std::lock_guard lock(mutex_);
      if (closed_) return errors::stopped();
      // The completer may hold more writes that have timed out than there are places. They must not take the reserve.
      const size_t ending = caller ? completer_.waiting() + costly_.waiting() : 0;
      const size_t waiting = arrivals_.reads.size() + replica_.reads_waiting() + ending;
      const size_t reserve = caller ? 0 : options_.max_waiting_reads / 8;
      const size_t places = options_.max_waiting_reads + reserve;
      if (waiting >= places) return errors::too_many_requests();
      // Counting costs time, so it begins when the queue is a quarter full.
      if (caller && waiting >= options_.max_waiting_reads / 4) {
        CallerShares::Place place = read_shares_.take(*caller, places - waiting);
        if (!place) return errors::too_many_requests();
        ready = [place = std::move(place), next = std::move(ready)](Status status) mutable {
          place.reset();
          next(std::move(status));
        };
      }
      if (kind == ReadKind::kCostly) ready = apart_from_other_reads(std::move(ready));
      arrivals_.reads.emplace_back(std::move(ready), caller ? caller->call() : nullptr).is_probe =
          kind == ReadKind::kProbe;
      if (!sleeping_) return {};
    }
    waker_.wake();
    return {};
  }

  void deliver(std::vector<Message>&& messages) {
    if (std::all_of(messages.begin(), messages.end(), confirms_reads) && borrow_replica()) {
      begin_turn();
      for (Message& message : messages) replica_.step(std::move(message));
      replica_.advance();
      return return_replica();
    }
    size_t bytes = 0;
    for (const Message& m : messages) bytes += approximate_bytes(m);
    (void)report([&](Arrivals& a) {
      if (a.message_bytes + bytes > kMaxWaitingMessageBytes) return;
      a.message_bytes += bytes;
      std::move(messages.begin(), messages.end(), std::back_inserter(a.messages));
    });
  }

  void run(absl::AnyInvocable<void(raft::Core&)>&& work) {
    (void)report([&](Arrivals& a) { a.work.push_back(std::move(work)); });
  }

  void start() {
    thread_ = std::thread([this] { loop(); });
  }

  void stop() {
    {
      const std::lock_guard lock(mutex_);
      closed_ = true;
    }
    wake_.notify_one();
    if (thread_.joinable()) thread_.join();
    ports_.applier->give_up_long_work();
    completer_.finish();
    costly_.finish();
    // Applying calls the member's observers, which use what the member destroys next.
    apply_stage_.finish();
    pipeline_.drain();
  }

 private:
  struct Arrivals {
    struct Proposal {
      std::string command;
      uint64_t call;
      int64_t give_up_ms;
      Order order;
    };
    std::vector<Proposal> proposals;
    std::vector<ReadQueue::Read> reads;
    std::vector<Message> messages;
    size_t message_bytes = 0;
    std::vector<absl::AnyInvocable<void(raft::Core&)>> work;
    std::vector<Replica::Written> written;
    size_t writes_ended = 0;  // as they were pushed; one of `written` may stand for several
    std::vector<Applied> applied;

    bool empty() const {
      return proposals.empty() && reads.empty() && messages.empty() && work.empty() && written.empty() &&
             applied.empty();
    }
  };

  ReadReady apart_from_other_reads(ReadReady&& ready) {
    return [this, ready = std::move(ready)](Status status) mutable {
      costly_.run(1,
                  [ready = std::move(ready), status = std::move(status)](size_t) mutable { ready(std::move(status)); });
    };
  }

  // Puts something into the inbox. False: the engine is stopped.
  template <typename Put>
  bool report(Put put) {
    {
      const std::lock_guard lock(mutex_);
      if (closed_) return false;
      put(arrivals_);
      if (!sleeping_) return true;
    }
    waker_.wake();
    return true;
  }

  void wake_if_asleep() {
    {
      const std::lock_guard lock(mutex_);
      if (arrivals_.empty() || lent_ || !std::exchange(sleeping_, false)) return;
    }
    wake_.notify_one();
  }

  // Only while the inbox is empty, so that no message overtakes another.
  bool borrow_replica() {
    const std::lock_guard lock(mutex_);
    if (!sleeping_ || lent_ || closed_ || !arrivals_.empty()) return false;
    return lent_ = true;
  }

  void return_replica() {
    {
      const std::lock_guard lock(mutex_);
      lent_ = false;
      if (sleeping_ && arrivals_.empty() && left_to_engine_.empty()) return;
      sleeping_ = false;
    }
    wake_.notify_one();
  }

  // ---- the engine's thread ----

  void loop() {
    name_this_thread("kvd-engine");
    loop_of_this_thread_ = this;
    using Clock = std::chrono::steady_clock;
    const auto tick = std::chrono::milliseconds(options_.tick_ms);
    auto next_tick = Clock::now() + tick;
    Arrivals arrived;
    replica_.show();
    while (true) {
      {
        std::unique_lock lock(mutex_);
        if (arrivals_.empty() && !closed_) {
          sleeping_ = true;
          wake_.wait_until(lock, next_tick, [this] { return closed_ || !sleeping_; });
          sleeping_ = false;
          wake_.wait(lock, [this] { return !lent_; });
        }
        if (closed_) break;
        std::swap(arrived, arrivals_);
      }
      begin_turn();
      take_in(arrived);
      // One tick at most, after the waiting messages: a member that was held up must not mistake its own delay for
      // the leader's silence.
      if (const auto now = Clock::now(); now >= next_tick) {
        // A whole interval late: the followers have missed a heartbeat, which is what etcd counts.
        if (now >= next_tick + tick && replica_.core().is_leader()) metrics_.late_heartbeats.add();
        next_tick = std::max(next_tick + tick, now + tick / 2);
        replica_.tick();
      }
      replica_.advance();
    }
    end_reads(errors::stopped());
  }

  void begin_turn() {
    set_time();
    completer_.begin_turn();
  }

  void set_time() { replica_.set_time(ports_.clock->monotonic_ms()); }

  // Does `work` now. If the replica is lent, the engine's thread does it first in its next turn, in the same order.
  template <typename Work>
  void on_own_thread(Work&& work) {
    lent_ ? (void)left_to_engine_.emplace_back(std::forward<Work>(work)) : work();
  }

  void take_in(Arrivals& arrived) {
    for (auto& work : std::exchange(left_to_engine_, {})) work();
    for (Replica::Written& done : arrived.written) tell_replica(std::move(done));
    writes_elsewhere_ -= arrived.writes_ended;
    for (const Applied& done : arrived.applied) tell_replica(done);
    for (Message& message : arrived.messages) replica_.step(std::move(message));
    for (auto& work : arrived.work) work(replica_.core());
    for (auto& [command, call, give_up_ms, order] : arrived.proposals)
      replica_.propose(std::move(command), call, give_up_ms, order);
    if (!arrived.reads.empty()) replica_.read(std::move(arrived.reads));
    arrived = Arrivals();
  }

  void end_reads(const Status& status) {
    replica_.end_reads(status);
    Arrivals left;
    {
      const std::lock_guard lock(mutex_);
      std::swap(left, arrivals_);
    }
    const size_t count = left.reads.size();
    completer_.run(count, [reads = std::move(left.reads), status](size_t i) mutable { reads[i].ready(status); });
  }

  bool on_engine_thread() const { return loop_of_this_thread_ == this; }

  // ---- the log ----

  void write(LogWrite&& write) override {
    if (!write.begin_after) {
      // The Readys of reads have nothing to write. They need no other thread, unless an earlier write is not done.
      if (write.empty() && !last_unwritten_) return replica_.written({write.number, std::move(write.then_send)});
      last_ready_ = write.number;
      if (write.empty()) return hold(std::move(write.then_send));
      write.then_send.insert(write.then_send.begin(), std::make_move_iterator(held_.begin()),
                             std::make_move_iterator(held_.end()));
      held_.clear();
      last_unwritten_ = write.number;
    }
    on_own_thread([this, write = std::move(write)]() mutable { start_writing(std::move(write)); });
  }

  // On the engine's own thread, unless the disk has lately kept it from ticking for an election timeout.
  void start_writing(LogWrite&& write) {
    if (options_.pipeline_threads == 1 && writes_elsewhere_ == 0 && ports_.clock->monotonic_ms() >= slow_until_ms_)
      return log_stage_.do_now(std::move(write));
    ++writes_elsewhere_;
    log_stage_.push(std::move(write));
  }

  // Such Readys would pile up while the disk hangs. So the end of the earlier write counts for them too, and only their
  // newest messages wait for it. Raft lets messages get lost.
  void hold(std::vector<Message>&& messages) {
    constexpr size_t kMostHeld = 256;
    if (held_.size() >= kMostHeld) held_.erase(held_.begin(), held_.end() - kMostHeld / 2);
    std::ranges::move(messages, std::back_inserter(held_));
  }

  void tell_replica(Replica::Written&& done) {
    if (!done.begun_after && done.number == last_unwritten_) {
      last_unwritten_.reset();
      done.number = last_ready_;
      std::ranges::move(std::exchange(held_, {}), std::back_inserter(done.then_send));
    }
    replica_.written(std::move(done));
  }

  // On the log thread, or the engine's when it has none.
  void write_log(std::vector<LogWrite>&& writes) {
    const size_t count = writes.size();
    std::vector<LogWrite> joined = join(std::move(writes));
    for (LogWrite& write : joined) {
      Status status;
      std::optional<Index> begun_after;
      const int64_t began_ms = ports_.clock->monotonic_ms();
      engine_.writes_since_ms_.store(began_ms, std::memory_order_relaxed);
      if (write.begin_after) {
        status = ports_.log->truncate_prefix(*write.begin_after);
        begun_after = write.begin_after->index;
      } else if (!write.empty()) {
        status = ports_.log->write(write.hard_state, write.entries, write.sync);
      }
      engine_.writes_since_ms_.store(0, std::memory_order_relaxed);
      if (const int64_t now_ms = ports_.clock->monotonic_ms();
          now_ms - began_ms >= options_.tick_ms * options_.core.election_ticks)
        slow_until_ms_ = now_ms + kSlowDiskMs;
      Replica::Written done{write.number, std::move(write.then_send), std::move(status), begun_after};
      const bool failed = !done.status.ok();
      if (!on_engine_thread()) {
        (void)report([&](Arrivals& a) {
          a.written.push_back(std::move(done));
          if (&write == &joined.back()) a.writes_ended += count;
        });
      } else {
        set_time();  // it may have taken long
        tell_replica(std::move(done));
      }
      if (failed) return;
    }
  }

  // ---- the state ----

  void apply(std::vector<CommittedEntry>&& entries) override {
    on_own_thread([this, entries = std::move(entries)]() mutable {
      const Index last = entries.back().entry.index;
      start_applying(ApplyWork{std::move(entries), nullptr}, last);
    });
  }

  void install(const raft::SnapshotMeta& meta) override { start_applying(ApplyWork{{}, std::move(next_)}, meta.index); }

  // On the engine's own thread, unless it would take too long there, or must wait for something that does.
  void start_applying(ApplyWork&& work, Index last) {
    if (options_.pipeline_threads == 1 && applied_elsewhere_ <= replica_.applied_index() &&
        !ports_.applier->may_be_throttled() && !takes_long(work.entries, *ports_.applier))
      return apply_stage_.do_now(std::move(work));
    applied_elsewhere_ = last;
    apply_stage_.push(std::move(work));
  }

  // On the apply thread, or the engine's when it has none.
  void apply_work(std::vector<ApplyWork>&& rounds) {
    std::vector<CommittedEntry> entries;
    for (ApplyWork& round : rounds) {
      std::move(round.entries.begin(), round.entries.end(), std::back_inserter(entries));
      if (!round.next) continue;
      apply_entries(std::exchange(entries, {}));
      const Index index(round.next->info().applied_index);
      pipeline_.drain();
      ports_.applier->install(std::move(round.next));
      tell_applied({index, Status(), /*installed=*/true});
    }
    apply_entries(std::move(entries));
  }

  void apply_entries(std::vector<CommittedEntry>&& entries) {
    if (entries.empty()) return;
    const Index last = entries.back().entry.index;
    if (!on_engine_thread()) {
      return pipeline_.apply(std::move(entries), [this, last](Status status) {
        tell_applied({last, std::move(status)});
      });
    }
    const Result<bool> all = ports_.applier->apply_briefly(entries, kLongestOwnApply);
    if (!all.ok() || *all) return tell_applied({last, all.status()});
    applied_elsewhere_ = last;
    apply_stage_.push({std::move(entries), nullptr});
  }

  void tell_applied(Applied&& done) {
    if (done.status.ok()) engine_.applied_.store(done.index.value(), std::memory_order_release);
    if (!on_engine_thread()) {
      (void)report([&](Arrivals& a) { a.applied.push_back(std::move(done)); });
    } else {
      tell_replica(done);
    }
  }

  void tell_replica(const Applied& done) {
    done.installed ? replica_.installed(done.index) : replica_.applied(done.index, done.status);
  }

  Index durable_index() const override { return ports_.applier->durable_index(); }
  void flush_state() override {
    if (ports_.flush_state) ports_.flush_state();
  }

  // ---- the others ----

  void send(std::vector<Message>&& messages) override { ports_.send(std::move(messages)); }
  raft::Forwards forwards_to(raft::NodeId leader) override { return ports_.forwards_to(leader); }

  void complete(size_t count, Completer::Each each) override { completer_.run(count, std::move(each)); }

  void fetch(const raft::SnapshotMeta& offered, raft::NodeId from) override {
    if (!ports_.fetch_snapshot)
      return replica_.fetched(Status(Code::kUnavailable, "this member can't fetch snapshots"));
    const bool joins = replica_.applied_index().value() == 0;
    log_info(joins ? "joining the cluster: fetching its state first"
                   : "too far behind the leader's log: a snapshot is needed",
             {{"applied_index", replica_.applied_index().value()},
              {"index", offered.index.value()},
              {"peer", hex_id(from.value())}});
    ports_.fetch_snapshot(offered, from);
  }

  void state_replaced(const raft::SnapshotMeta& meta) override {
    metrics_.snapshots_installed.add();
    log_info("snapshot installed", {{"index", meta.index.value()}, {"term", meta.term.value()}});
    if (ports_.snapshot_installed) ports_.snapshot_installed(meta);
  }

  std::optional<Index> needed_after() const override {
    return ports_.snapshots_need_after ? ports_.snapshots_need_after() : std::nullopt;
  }

  void show(const ReplicaView& view) override {
    // In this order, so that a thread which has seen the leader come or go sees what follows from that.
    engine_.expects_leader_.store(view.expects_leader, std::memory_order_relaxed);
    engine_.leader_.store(view.soft.leader.value(), std::memory_order_release);
    engine_.role_.store(static_cast<uint8_t>(view.soft.role), std::memory_order_relaxed);
    engine_.term_.store(view.term.value(), std::memory_order_relaxed);
    engine_.commit_.store(view.commit.value(), std::memory_order_relaxed);
    if (view.leads_alone != engine_.alone_.load(std::memory_order_relaxed)) engine_.alone_.store(view.leads_alone);
  }

  void soft_state_changed(const raft::SoftState& soft, raft::Term term) override {
    on_own_thread([this, soft, term] { ports_.soft_state_changed(soft, term); });
  }

  void failed(const Status& status) override {
    on_own_thread([this, status] { ports_.failed(status); });
  }

  static inline thread_local const Loop* loop_of_this_thread_ = nullptr;

  Engine& engine_;
  EngineMetrics metrics_;
  const EngineOptions options_;
  const Ports ports_;

  CallerShares read_shares_;                        // outlives the reads
  std::atomic<int64_t> slow_until_ms_ = INT64_MIN;  // see start_writing()

  std::mutex mutex_;  // guards arrivals_, closed_, sleeping_, lent_
  std::condition_variable wake_;
  Arrivals arrivals_;
  bool closed_ = false;
  bool sleeping_ = false;  // the engine's thread waits, and has not been woken
  bool lent_ = false;      // the thread that has the replica may read this without the lock
  const Waker waker_{[this] { wake_if_asleep(); }};

  // From here on: the engine's thread only, or the thread that has borrowed the replica.
  Replica replica_;
  std::vector<absl::AnyInvocable<void()>> left_to_engine_;
  std::optional<uint64_t> last_unwritten_;  // the number of the newest write, until the replica knows that it is done
  uint64_t last_ready_ = 0;                 // that one, or a later one with nothing to write
  size_t writes_elsewhere_ = 0;             // pushed to the log's own thread, and not known to be done
  std::vector<Message> held_;               // see hold()
  Index applied_elsewhere_;                 // the last entry that was handed to the apply stage's own thread
  std::unique_ptr<store::NextState> next_;  // fetched, and not served yet

  // Declared last, so that their threads end before what they use is destroyed.
  Completer costly_{"kvd-costly", std::chrono::nanoseconds(0)};  // used only by the completions of the next
  Completer completer_{"kvd-completer", kLongestOwnCompletions};
  Stage<LogWrite> log_stage_;
  ApplyPipeline pipeline_;
  Stage<ApplyWork> apply_stage_;
  std::thread thread_;
};

void Engine::Loop::on_fetched(Result<FetchedState>&& state) {
  if (!state.ok()) return replica_.fetched(state.status());
  next_ = std::move(state->next);
  replica_.fetched(std::move(state->meta));
}

Engine::Engine(const EngineOptions& options, Ports ports, std::atomic<uint64_t>& term)
    : term_(term), window_bytes_(options.core.max_inflight_bytes), applied_(options.initial.applied.value()) {
  loop_ = std::make_unique<Loop>(*this, options, std::move(ports));
}

Engine::~Engine() { stop(); }

void Engine::start() { loop_->start(); }
void Engine::stop() { loop_->stop(); }
bool Engine::propose(std::string command, uint64_t call, int64_t give_up_ms, Order order) {
  return loop_->propose(std::move(command), call, give_up_ms, order);
}
Status Engine::read(ReadReady& ready, const std::optional<Caller>& caller) {
  return loop_->read(ready, caller, ReadKind::kPlain);
}
Status Engine::probe(ReadReady& ready) { return loop_->read(ready, std::nullopt, ReadKind::kProbe); }
void Engine::read_for(CallContext& call, ReadReady next, bool must_wait) {
  if (leads_alone() && !must_wait && call.may_go_on()) return next(Status());
  auto shared = std::make_shared<ReadReady>(std::move(next));
  ReadReady ready = [&call, shared](Status status) {
    call.post([&call, shared, status = std::move(status)]() mutable {
      // Thousands of clients may have left while their reads waited.
      (*shared)(status.ok() && call.cancelled() ? errors::canceled() : std::move(status));
    });
  };
  const ReadKind kind = call.has_own_thread() ? ReadKind::kPlain : ReadKind::kCostly;
  if (Status refused = loop_->read(ready, Caller(call), kind); !refused.ok()) (*shared)(std::move(refused));
}
void Engine::deliver(std::vector<raft::Message>&& messages) { loop_->deliver(std::move(messages)); }
void Engine::run(absl::AnyInvocable<void(raft::Core&)> work) { loop_->run(std::move(work)); }
void Engine::take_part() {
  loop_->run([loop = loop_.get()](raft::Core&) { loop->take_part(); });
}
void Engine::unreachable(raft::NodeId peer) {
  loop_->run([peer](raft::Core& core) { core.unreachable(peer); });
}
void Engine::stream_lost(raft::NodeId peer) {
  loop_->run([peer](raft::Core& core) { core.stream_lost(peer); });
}

void Engine::receiving(raft::NodeId peer) {
  loop_->run([peer](raft::Core& core) { core.receiving(peer); });
}
void Engine::set_window(raft::NodeId peer, size_t bytes) {
  loop_->run([peer, bytes](raft::Core& core) { core.set_window(peer, bytes); });
}
void Engine::snapshot_fetched(Result<FetchedState> state) {
  loop_->run(
      [loop = loop_.get(), state = std::move(state)](raft::Core&) mutable { loop->on_fetched(std::move(state)); });
}
raft::SoftState Engine::soft_state() const {
  return {static_cast<raft::Role>(role_.load()), raft::NodeId(leader_.load())};
}

}  // namespace kv::server
