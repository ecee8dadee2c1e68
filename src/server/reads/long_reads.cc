#include "server/reads/long_reads.h"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <iterator>
#include <list>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "accept/round_robin.h"
#include "base/keyed_hash.h"
#include "base/system/memory_brake.h"
#include "base/system/network.h"
#include "base/system/thread.h"
#include "server/call/errors.h"

namespace kv::server {

class LongReads::Lines : public std::enable_shared_from_this<Lines> {
 public:
  Lines(size_t at_once, size_t of_connection)
      : at_once_(at_once), of_connection_(of_connection), most_of_one_(std::max<size_t>(at_once - 1, 1)) {}

  // The head of a connection's line. When it is released, with its read done or not, the next read follows.
  class Head {
   public:
    Head(std::shared_ptr<Lines> lines, uint64_t line) : lines_(std::move(lines)), line_(line) {}
    Head(Head&&) noexcept = default;
    Head& operator=(Head&& other) noexcept {
      std::swap(lines_, other.lines_);
      std::swap(line_, other.line_);
      return *this;
    }
    ~Head() {
      if (lines_) lines_->go_on(line_);
    }

   private:
    std::shared_ptr<Lines> lines_;
    uint64_t line_;
  };

  using Clock = std::chrono::steady_clock;
  struct Read {
    CallPtr call;
    Work work;
    Clock::time_point not_before;
    bool needs_memory = true;
    std::string user = call->identity.user;
  };
  struct Ready {
    Head head;
    Read read;
    Clock::time_point since = Clock::now();
    std::string host = network_of(read.call->peer);
    std::string caller = read.user.empty() ? host : "user " + read.user;

    // While the memory for clients is used up, a read waits for other calls to free theirs. Not forever: it may need
    // next to none. But above the ceiling, reads must not make answers faster than connections can give way.
    bool may_run(Clock::time_point last_read) const {
      constexpr auto kPatience = std::chrono::seconds(5);
      constexpr auto kPace = std::chrono::milliseconds(20);
      const MemoryBudget* const memory = read.call->memory;
      const Clock::time_point now = Clock::now();
      if (now < read.not_before) return false;
      if (!read.needs_memory || memory == nullptr) return true;
      const size_t used = memory->used_for(read.call->client.get());
      return used < memory->max() ||
             (now - since > kPatience && (used <= memory->ceiling() || now - last_read > kPace));
    }
  };

  void add(Read read, bool goes_first) {
    std::unique_lock lock(mutex_);
    if (!stopped_.ok()) {
      lock.unlock();
      return read.work(stopped_);
    }
    // A proxy carries the calls of many users on one connection.
    const auto of_user = keyed_hash(read.call->connection, read.user, uint64_t{read.call->returns_few_keys.load()}) +
                         added_++ % of_connection_;
    const uint64_t line = read.call->connection != 0 ? of_user : next_own_line_--;
    const auto [waiting, first] = lines_.try_emplace(line);
    std::deque<Read>& others = waiting->second;
    if (first) {
      line_up({Head(shared_from_this(), line), std::move(read)});
    } else {
      others.insert(goes_first ? others.begin() : others.end(), std::move(read));
    }
    if (others.size() <= 1) changed_.notify_one();  // a thread must be awake to run it, or to see it cancelled
  }

  void make_ready(Ready next) {
    std::unique_lock lock(mutex_);
    if (!stopped_.ok()) {
      lock.unlock();
      return next.read.work(stopped_);
    }
    line_up(std::move(next));
    changed_.notify_one();
  }

  void run() {
    constexpr auto kLook = std::chrono::milliseconds(20);
    constexpr auto kHeldUp = std::chrono::milliseconds(200);
    std::unique_lock lock(mutex_);
    while (stopped_.ok()) {
      if (end_cancelled(lock)) continue;
      // While all places are held by reads that last, a caller who has none gets a spare thread.
      const size_t most = running_.size() < at_once_ ? most_of_one_ : Clock::now() - last_start_ > kHeldUp ? 1 : 0;
      std::optional<Ready> next = most == 0 ? std::nullopt : take_next(most);
      if (!next) {
        lines_.empty() ? changed_.wait(lock) : (void)changed_.wait_for(lock, kLook);
        continue;
      }
      if (running_.size() < at_once_) last_start_ = Clock::now();
      const auto running = running_.insert(next->caller);
      const auto begun = begun_.insert(begun_.end(), {next->caller, Clock::now(), next->read.needs_memory});
      {
        Ready taken = std::move(*next);
        const bool is_cancelled = taken.read.call->cancelled();
        if (!is_cancelled && taken.read.needs_memory) last_read_ = Clock::now();
        lock.unlock();
        if (!is_cancelled) MemoryBrake::global().wait();
        taken.read.work(taken.read.call->cancelled() ? errors::canceled() : Status());
      }
      lock.lock();
      running_.erase(running);
      begun_.erase(begun);
    }
  }

  void stop(const Status& why) {
    std::list<Ready> ready;
    std::unordered_map<uint64_t, std::deque<Read>> lines;
    {
      const std::lock_guard lock(mutex_);
      if (stopped_.ok()) stopped_ = why;
      ready = take_all([](const Ready&) { return true; });
      lines.swap(lines_);
    }
    changed_.notify_all();
    for (Ready& one : ready) one.read.work(why);
    for (auto& [line, waiting] : lines)
      for (Read& read : waiting) read.work(why);
  }

  void spare_memory(bool on) { spares_memory_ = on; }

  std::mutex& mutex() { return mutex_; }
  size_t running() const { return running_.size(); }  // with the mutex held

 private:
  using Hosts = RoundRobin<std::string, std::list<Ready>>;
  struct Begun {
    std::string caller;
    Clock::time_point at;
    bool needs_memory;
  };

  // See LongReads::spare_memory().
  bool must_spare(const Ready& ready) const {
    constexpr auto kYoung = std::chrono::seconds(1);
    constexpr size_t kMostYoung = 2;
    const bool spares_all = MemoryBrake::global().is_past_mark();
    if (!spares_memory_ || !(ready.read.needs_memory || spares_all)) return false;
    size_t young = 0;
    for (const Begun& one : begun_) {
      if (one.needs_memory != ready.read.needs_memory || Clock::now() - one.at >= kYoung) continue;
      if (one.caller == ready.caller || ++young == kMostYoung) return true;
    }
    return false;
  }

  // Out of turn: they hold memory for which no connection answers any more. True: it has released the lock.
  bool end_cancelled(std::unique_lock<std::mutex>& lock) {
    constexpr auto kEvery = std::chrono::milliseconds(100);
    if (Clock::now() - last_sweep_ < kEvery) return false;
    std::vector<Read> cancelled;
    for (auto& [line, waiting] : lines_) {
      const auto is_wanted = [](const Read& read) { return !read.call->cancelled(); };
      const auto first = std::ranges::find_if_not(waiting, is_wanted);
      const auto rest = std::stable_partition(first, waiting.end(), is_wanted);
      std::move(rest, waiting.end(), std::back_inserter(cancelled));
      waiting.erase(rest, waiting.end());
    }
    std::list<Ready> heads = take_all([](const Ready& ready) { return ready.read.call->cancelled(); });
    last_sweep_ = Clock::now();
    if (cancelled.empty() && heads.empty()) return false;
    lock.unlock();
    for (Read& read : std::exchange(cancelled, {})) read.work(errors::canceled());
    for (; !heads.empty(); heads.pop_front()) heads.front().read.work(errors::canceled());
    lock.lock();
    return true;
  }

  void line_up(Ready ready) {
    std::list<Ready>& reads = ready_[ready.caller][ready.host];
    reads.push_back(std::move(ready));
  }

  // The read whose turn it is, of a caller that has fewer than `most` running.
  std::optional<Ready> take_next(size_t most) {
    const auto of_host = [this](const std::string&, std::list<Ready>& reads) {
      const auto due = std::ranges::find_if(reads, [this](const Ready& ready) {
        return ready.read.call->cancelled() || (!must_spare(ready) && ready.may_run(last_read_));
      });
      std::optional<Ready> taken;
      if (due == reads.end()) return taken;
      taken.emplace(std::move(*due));
      reads.erase(due);
      return taken;
    };
    return ready_.take_next([&](const std::string& caller, Hosts& hosts) {
      return running_.count(caller) < most ? hosts.take_next(of_host) : std::nullopt;
    });
  }

  template <typename Matches>
  std::list<Ready> take_all(Matches matches) {
    std::list<Ready> taken;
    const auto of_host = [&](std::list<Ready>& reads) {
      for (auto next = reads.begin(); next != reads.end();)
        if (const auto one = next++; matches(*one)) taken.splice(taken.end(), reads, one);
    };
    ready_.for_each([&](Hosts& hosts) { hosts.for_each(of_host); });
    return taken;
  }

  // A closed front end drops its work, and the Head within lets the next read follow at once. However many there are,
  // they follow in a loop and not by recursion.
  void go_on(uint64_t line) {
    struct Next {
      std::shared_ptr<Lines> lines;
      uint64_t line;
    };
    thread_local std::vector<Next>* under_way = nullptr;
    if (under_way != nullptr) return under_way->push_back({shared_from_this(), line});
    std::vector<Next> rest = {{shared_from_this(), line}};
    under_way = &rest;
    while (!rest.empty()) {
      const Next next = std::move(rest.back());
      rest.pop_back();
      next.lines->begin_next(next.line);
    }
    under_way = nullptr;
  }

  // The next read is made ready when its client has room for the answer.
  void begin_next(uint64_t line) {
    std::unique_lock lock(mutex_);
    const auto found = lines_.find(line);
    if (found == lines_.end()) return;  // stopped
    if (found->second.empty()) return (void)lines_.erase(found);
    Ready next{Head(shared_from_this(), line), std::move(found->second.front())};
    found->second.pop_front();
    lock.unlock();
    CallContext& call = *next.read.call;
    call.post([self = shared_from_this(), next = std::move(next)]() mutable { self->make_ready(std::move(next)); });
  }

  const size_t at_once_;
  const size_t of_connection_;
  const size_t most_of_one_;
  std::atomic<bool> spares_memory_{false};
  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  Status stopped_;                      // Ok while running; final once it is an error
  RoundRobin<std::string, Hosts> ready_;  // by caller
  std::multiset<std::string> running_;  // callers
  std::list<Begun> begun_;              // the same reads
  Clock::time_point last_start_;        // of a read that needed no spare thread
  Clock::time_point last_read_;         // when one began that needs memory
  Clock::time_point last_sweep_;        // see end_cancelled()
  // By connection and user, while one of its reads is ready, runs, or waits for room: the reads behind that one.
  std::unordered_map<uint64_t, std::deque<Read>> lines_;
  uint64_t added_ = 0;
  uint64_t next_own_line_ = UINT64_MAX;  // calls without a connection have lines of their own, counted down from here
};

LongReads::LongReads(size_t threads, size_t spare_threads, size_t lines_per_connection)
    : usual_threads_(threads),
      spare_threads_(spare_threads),
      lines_(std::make_shared<Lines>(threads, lines_per_connection)) {}

LongReads::~LongReads() { stop({Code::kUnavailable, "stopped"}); }

void LongReads::start_threads() {
  const std::lock_guard lock(lines_->mutex());
  const size_t wanted = std::clamp(lines_->running() + 1, usual_threads_, usual_threads_ + spare_threads_);
  while (!ended_ && threads_.size() < wanted) {
    threads_.emplace_back([lines = lines_] {
      name_this_thread("kvd-reads");
      // Threads that serve many clients have priority.
      (void)::setpriority(PRIO_PROCESS, static_cast<id_t>(::gettid()), 5);
      lines->run();
    });
  }
}

void LongReads::add(CallPtr call, Work work, int64_t delay_ms) {
  start_threads();
  const auto not_before = Lines::Clock::now() + std::chrono::milliseconds(delay_ms);
  lines_->add({std::move(call), std::move(work), not_before}, /*goes_first=*/false);
}

void LongReads::add_for(std::string user, CallPtr call, Work work) {
  start_threads();
  lines_->add({std::move(call), std::move(work), {}, /*needs_memory=*/false, std::move(user)}, /*goes_first=*/false);
}

void LongReads::add_first(CallPtr call, Work work) {
  start_threads();
  lines_->add({std::move(call), std::move(work), {}, /*needs_memory=*/false}, /*goes_first=*/true);
}

void LongReads::spare_memory(bool on) { lines_->spare_memory(on); }

void LongReads::stop(const Status& why) {
  lines_->stop(why);
  std::vector<std::thread> threads;
  {
    const std::lock_guard lock(lines_->mutex());
    ended_ = true;
    threads.swap(threads_);
  }
  for (std::thread& thread : threads) thread.join();
}

}  // namespace kv::server
