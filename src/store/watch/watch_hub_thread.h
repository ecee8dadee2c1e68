// The hub in a daemon: one thread that owns a WatchHub, sleeps until there is something to do, and is woken by commits
// and by requests to the hub.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <thread>

#include "base/clock.h"
#include "store/store.h"
#include "store/watch/watch_hub.h"

namespace kv::store {

class WatchHubThread final : public CommitListener {
 public:
  // All arguments must outlive it, or stop() must be called first.
  WatchHubThread(const ChangeSource& source, const WatchHubOptions& options, const Clock& clock);
  ~WatchHubThread() override;
  WatchHubThread(const WatchHubThread&) = delete;
  WatchHubThread& operator=(const WatchHubThread&) = delete;

  using Work = absl::AnyInvocable<void(WatchHub&)>;
  // Runs `work` on the hub's thread. Connections take turns, and the work of each runs in the order of calls. A caller
  // that posts for a client must limit how much a client may have waiting. False after stop(); `work` is then
  // destroyed. Any thread.
  bool post(Work work, uint64_t connection = 0);
  // Thousands of pieces of work wait. Each stream should then post one at a time. Any thread.
  bool is_crowded() const { return is_crowded_.load(std::memory_order_relaxed); }

  // A stream whose client has left keeps its memory until this thread closes it, and no connection counts that.
  // Such a stream counts in closing_streams() while the result lives, which must be part of posted work. Any thread.
  std::shared_ptr<void> count_closing();
  size_t closing_streams() const { return closing_streams_.load(std::memory_order_relaxed); }

  // Called after each commit, on the apply thread. Costs an atomic exchange when the hub is already
  // working or has no stream.
  void committed() override;
  // Counted before later commits are visible, so that the hub checks the rights again before it sends any of them.
  void rights_changed() override { rights_.fetch_add(1, std::memory_order_release); }

  // How many committed revisions have not yet been sent to the synced watchers. Any thread.
  int64_t untold_revisions() const;

  // All streams fail with `reason`; no work runs and no event is sent afterwards. Must not be
  // called on the hub's thread.
  void stop(const Status& reason);

 private:
  // Coordinates commits and the hub. Both sides use an exchange, so that either the hub sees the commit or the
  // commit sees the hub asleep.
  enum State : int { kIdle, kNews, kAsleep };

  void run();
  Work take_next();  // there must be some
  void wake();       // if it sleeps
  // Sleeps until there is news or work, or until the hub wants a step.
  void sleep(int64_t until_ms);

  const ChangeSource& source_;
  const Clock& clock_;
  std::atomic<int64_t> told_;  // the hub's cursor after its last step
  std::atomic<uint64_t> rights_{0};
  WatchHub hub_;  // the thread's own
  std::atomic<int> state_{kIdle};
  std::atomic<bool> unwatched_{false};  // it sleeps and has no stream: commits need not wake it
  std::atomic<bool> is_crowded_{false};
  std::atomic<size_t> closing_streams_{0};

  std::mutex mutex_;  // guards all below
  std::condition_variable woken_;
  std::multimap<uint64_t, Work> work_;  // by connection
  uint64_t served_ = 0;                 // the connection that had the last turn
  bool stopped_ = false;
  Status reason_;
  std::thread thread_;
};

}  // namespace kv::store
