#include "store/watch/watch_hub_thread.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/metrics.h"
#include "base/stopwatch.h"
#include "base/system/memory_brake.h"
#include "base/system/thread.h"
#include "store/change_source.h"

namespace kv::store {
namespace {

constexpr size_t kCrowdedWork = 8192;

// etcd times the loop that serves one stream. Here one loop serves all.
struct LoopMetrics {
  static Histogram& seconds(const std::string& name, const std::string& help) {
    return Metrics::global().histogram("etcd_debugging_server_watch_send_loop_" + name + "_seconds", help,
                                       Histogram::exponential(0.001, 2, 14));
  }
  Histogram& requests = seconds("control_stream_duration", "How long the hub took for the requests that waited.");
  Histogram& events = seconds("watch_stream_duration", "How long a step of the hub took that sent events.");
  Histogram& per_event = seconds("watch_stream_duration_per_event", "The same for each of its events.");
  Histogram& progress = seconds("progress_duration", "How long a step took in which progress was due.");
};

void publish(const WatchHub::Counts& counts) {
  static Gauge& streams =
      Metrics::global().gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.");
  static Gauge& watchers = Metrics::global().gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers.");
  static Gauge& slow =
      Metrics::global().gauge("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.");
  static Counter& events =
      Metrics::global().counter("etcd_debugging_mvcc_events_total", "Total number of events sent by this member.");
  streams.set(static_cast<double>(counts.streams));
  watchers.set(static_cast<double>(counts.watchers));
  slow.set(static_cast<double>(counts.unsynced));
  thread_local uint64_t published = 0;
  events.add(counts.events - published);
  published = counts.events;
}

}  // namespace

WatchHubThread::WatchHubThread(const ChangeSource& source, const WatchHubOptions& options, const Clock& clock)
    : source_(source), clock_(clock), told_(source.revision()), hub_(source, &rights_, options), thread_([this] {
        run();
      }) {}

int64_t WatchHubThread::untold_revisions() const {
  if (unwatched_.load()) return 0;
  const int64_t told = told_.load(std::memory_order_acquire);  // read first, because it follows the other
  return source_.revision() - told;
}

bool WatchHubThread::post(Work work, uint64_t connection) {
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) return false;
    work_.emplace(connection, std::move(work));
    is_crowded_.store(work_.size() > kCrowdedWork, std::memory_order_relaxed);
  }
  wake();
  return true;
}

std::shared_ptr<void> WatchHubThread::count_closing() {
  ++closing_streams_;
  return {nullptr, [this](void*) { --closing_streams_; }};
}

WatchHubThread::Work WatchHubThread::take_next() {
  const std::lock_guard lock(mutex_);
  const auto after = work_.upper_bound(served_);
  auto next = work_.extract(after != work_.end() ? after : work_.begin());
  served_ = next.key();
  is_crowded_.store(work_.size() > kCrowdedWork, std::memory_order_relaxed);
  return std::move(next.mapped());
}

void WatchHubThread::committed() {
  // Either the hub sees this commit when it has woken, or this sees that it has.
  std::atomic_thread_fence(std::memory_order_seq_cst);
  if (!unwatched_.load()) wake();
}

void WatchHubThread::wake() {
  if (state_.exchange(kNews, std::memory_order_acq_rel) != kAsleep) return;
  // The lock makes sure that the hub is either asleep or has not looked yet.
  { const std::lock_guard lock(mutex_); }
  woken_.notify_one();
}

WatchHubThread::~WatchHubThread() { stop({Code::kUnavailable, "the watch hub has stopped"}); }

void WatchHubThread::stop(const Status& reason) {
  {
    const std::lock_guard lock(mutex_);
    if (!stopped_) reason_ = reason;
    stopped_ = true;
  }
  woken_.notify_one();
  if (thread_.joinable()) thread_.join();
}

void WatchHubThread::sleep(int64_t until_ms) {
  // At most this long, so that a deadline of "never" needs no special case.
  constexpr int64_t kLongestMs = 3'600'000;
  const int64_t ms = std::clamp<int64_t>(until_ms - clock_.monotonic_ms(), 0, kLongestMs);
  std::unique_lock lock(mutex_);
  int expected = kIdle;
  if (!state_.compare_exchange_strong(expected, kAsleep, std::memory_order_acq_rel)) return;
  woken_.wait_for(lock, std::chrono::milliseconds(ms),
                  [this] { return stopped_ || state_.load(std::memory_order_acquire) != kAsleep; });
}

void WatchHubThread::run() {
  name_this_thread("kvd-watch");
  const LoopMetrics metrics;
  double last_step_seconds = 0;
  while (true) {
    // From here on what is committed or posted is either seen below or stops sleep().
    state_.exchange(kIdle, std::memory_order_acq_rel);
    size_t waiting = 0;
    {
      const std::lock_guard lock(mutex_);
      if (stopped_) break;
      waiting = work_.size();
    }
    // Events must not wait for a flood of requests, nor these for a long step after every few of them.
    constexpr double kLeastServingSeconds = 0.01;
    const double serving_seconds = std::max(kLeastServingSeconds, last_step_seconds);
    const Stopwatch serving;
    size_t done = 0;
    // The requests that wait hold memory, which only this thread can free. So it spends a pause on them.
    const auto may_serve = [&] {
      const std::chrono::duration<double> spent(serving.seconds());
      return spent.count() < serving_seconds || (spent < MemoryBrake::kLongestPause && MemoryBrake::global().is_on());
    };
    for (; done < waiting && may_serve(); ++done) take_next()(hub_);
    if (waiting > 0) metrics.requests.observe(serving.seconds());

    if (done == waiting) MemoryBrake::global().wait();
    const Stopwatch stepping;
    const int64_t now_ms = clock_.monotonic_ms();
    const bool progress_is_due = hub_.next_ms() <= now_ms;
    const uint64_t events_before = hub_.counts().events;
    const bool more = hub_.step(now_ms);
    last_step_seconds = stepping.seconds();
    if (progress_is_due) metrics.progress.observe(stepping.seconds());
    if (const uint64_t events = hub_.counts().events - events_before) {
      metrics.events.observe(stepping.seconds());
      metrics.per_event.observe(stepping.seconds() / static_cast<double>(events));
    }
    told_.store(hub_.cursor(), std::memory_order_release);
    publish(hub_.counts());
    if (more || done < waiting) continue;
    unwatched_.store(hub_.counts().streams == 0);
    sleep(hub_.next_ms());
    unwatched_.store(false);
    std::atomic_thread_fence(std::memory_order_seq_cst);
  }
  hub_.end(reason_);
  // Posted work that was not run may own resources of its callers; they are released before the thread ends.
  decltype(work_) dropped;  // destroyed without the lock
  const std::lock_guard lock(mutex_);
  dropped.swap(work_);
}

}  // namespace kv::store
