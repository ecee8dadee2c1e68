#include "allocator.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <utility>

#include "base/clock.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/system/memory_brake.h"
#include "hole_guard.h"

#ifdef KVD_JEMALLOC

#include <jemalloc/jemalloc.h>
#include <unistd.h>

#include <stop_token>
#include <string>

#include "base/system/thread.h"

// Read by jemalloc at its start; see its manual, "TUNING".
const char* malloc_conf = "background_thread:true,dirty_decay_ms:5000,muzzy_decay_ms:0";

namespace kvd {
namespace {

// Clients can add 10 MiB between two looks, however small the limit is.
constexpr size_t kLeastTrimMarginBytes = 28 << 20;

// 0 if it can't be read.
size_t statistic(const char* name) {
  size_t value = 0, size = sizeof value;
  (void)mallctl(name, &value, &size, nullptr, 0);
  return value;
}

MemoryUse measure(size_t resident) {
  static const std::string kDirtyPages = "stats.arenas." + std::to_string(MALLCTL_ARENAS_ALL) + ".pdirty";
  uint64_t epoch = 1;
  (void)mallctl("epoch", nullptr, nullptr, &epoch, sizeof epoch);  // refreshes the statistics
  const size_t freed = statistic(kDirtyPages.c_str()) * static_cast<size_t>(::sysconf(_SC_PAGESIZE));
  const size_t active = statistic("stats.active");
  return {.bytes = resident - std::min(resident, freed),
          .hole_bytes = active - std::min(active, statistic("stats.allocated"))};
}

// 0: the thread that frees pages returns them to the system at once. That costs page faults.
void keep_freed_pages_for(ssize_t ms) {
  unsigned arenas = 0;
  size_t size = sizeof arenas;
  (void)mallctl("opt.narenas", &arenas, &size, nullptr, 0);
  (void)mallctl("arenas.dirty_decay_ms", nullptr, nullptr, &ms, sizeof ms);  // for those that are not in use yet
  for (unsigned i = 0; i < arenas; ++i)
    (void)mallctl(("arena." + std::to_string(i) + ".dirty_decay_ms").c_str(), nullptr, nullptr, &ms, sizeof ms);
}

// Near the limit, busy threads can free and take more between two purges than the process has to spare.
class FreedPages {
 public:
  explicit FreedPages(size_t high_bytes) : high_bytes_(high_bytes) {
    size_t size = sizeof usual_ms_;
    (void)mallctl("opt.dirty_decay_ms", &usual_ms_, &size, nullptr, 0);
  }
  ~FreedPages() {
    if (is_eager_) keep_freed_pages_for(usual_ms_);
  }

  void adapt_to(size_t resident) {
    constexpr std::chrono::seconds kCalmTime{2};
    const auto now = std::chrono::steady_clock::now();
    if (resident > high_bytes_) eager_until_ = now + kCalmTime;
    const bool is_eager = now < eager_until_;
    if (std::exchange(is_eager_, is_eager) != is_eager) keep_freed_pages_for(is_eager ? 0 : usual_ms_);
  }

 private:
  const size_t high_bytes_;
  ssize_t usual_ms_ = 0;
  bool is_eager_ = false;
  std::chrono::steady_clock::time_point eager_until_{};
};

// About the least time in which clients can make the process grow by `bytes`. So an idle member rarely looks.
std::chrono::milliseconds time_to_fill(size_t bytes) {
  constexpr size_t kBytesPerMs = 1 << 20;
  return std::chrono::milliseconds(std::clamp<size_t>(bytes / kBytesPerMs, 10, 1000));
}

}  // namespace

std::jthread trim_heap_near(size_t limit_bytes, std::function<void(MemoryUse)> measured) {
  const size_t near_bytes = limit_bytes - std::max(limit_bytes / 8, std::min(kLeastTrimMarginBytes, limit_bytes / 4));
  // Purging gets its chance first: the page faults make a large deletion three times as slow.
  const size_t eager_bytes = near_bytes + (limit_bytes - near_bytes) / 4;
  return std::jthread([near_bytes, eager_bytes, measured = std::move(measured)](const std::stop_token& stop) {
    kv::name_this_thread("kvd-trim");
    const std::string purge_all = "arena." + std::to_string(MALLCTL_ARENAS_ALL) + ".purge";
    FreedPages freed_pages(eager_bytes);
    while (!stop.stop_requested()) {
      const size_t resident = kv::resident_bytes();
      freed_pages.adapt_to(resident);
      if (measured) measured(measure(resident));
      if (resident > near_bytes) (void)mallctl(purge_all.c_str(), nullptr, nullptr, nullptr, 0);
      kv::MemoryBrake::global().sleep(stop, time_to_fill(near_bytes - std::min(resident, near_bytes)));
    }
  });
}

}  // namespace kvd

#else

std::jthread kvd::trim_heap_near(size_t, std::function<void(MemoryUse)>) { return {}; }

#endif

namespace kvd {
namespace {

// Clients take that much between two looks, however small the budget is.
constexpr size_t kLeastMarginBytes = 20 << 20;

size_t margin(size_t limit_bytes) { return std::max(limit_bytes / 16, kLeastMarginBytes); }
// What is above it must hold the work that has begun.
size_t brake_mark(size_t limit_bytes) { return limit_bytes - margin(limit_bytes) / 4 * 3; }
size_t last_mark(size_t limit_bytes) { return limit_bytes - margin(limit_bytes) / 5 * 2; }

// Lowers the limit of a server's clients while holes fill the process.
class HoleSqueezer {
 public:
  HoleSqueezer(size_t limit_bytes, size_t budget_bytes, kv::api::Server& server)
      : server_(server),
        limit_(limit_bytes),
        holes_(std::min(limit_bytes, 4 * budget_bytes)) {}  // they must not take a whole machine

  // False: the holes are no reason to.
  bool squeeze(MemoryUse use, int64_t now_ms) {
    const auto limit =
        holes_.limit({.process = use.bytes, .holes = use.hole_bytes, .clients = server_.memory_bytes()}, now_ms);
    if (!limit) return false;
    static kv::LogLimit log_limit;
    if (log_limit.next())
      kv::log_warning("fragmented memory fills the budget: the clients that hold the most must give way",
                      {{"process_bytes", use.bytes}, {"fragmented_bytes", use.hole_bytes}});
    server_.squeeze_memory({.bytes = *limit, .closes_small = *limit < limit_ / 4});
    return true;
  }

 private:
  kv::api::Server& server_;
  const size_t limit_;
  HoleGuard holes_;
};

// Sets the limits of a member by what the process takes.
class MemoryKeeper {
 public:
  // The process grows between two looks. Handshakes count as a fixed amount, or strangers could take the memory of
  // users.
  MemoryKeeper(size_t limit_bytes, size_t budget_bytes, kv::embed::ServingMember& serving)
      : serving_(serving),
        limit_(limit_bytes),
        reserve_(std::min(serving.doors().handshake_reserve_bytes(), limit_bytes / 2)),
        usable_(limit_bytes - margin(limit_bytes) - reserve_),
        holes_(limit_bytes, budget_bytes, serving.doors()) {}

  void operator()(MemoryUse use) {
    constexpr int64_t kTightMs = 2000, kSparingMs = 10'000;
    kv::api::Server& server = serving_.doors();
    const int64_t now_ms = kv::Clock::system().monotonic_ms();
    if (holes_.squeeze(use, now_ms)) return;
    const size_t handshakes = server.handshake_bytes();
    const size_t seen = use.bytes - std::min(use.bytes, server.memory_bytes() + handshakes);
    // It must be seen twice: an account forgets its memory a moment before that is freed.
    const size_t rest = highest_lately(std::min(seen, std::exchange(seen_before_, seen)), now_ms);
    const size_t lent = serving_.lent_bytes();
    if (use.bytes > brake_mark(limit_)) {
      pressed_until_ms_ = now_ms + kTightMs;
    } else {
      below_mark_ms_ = now_ms;
    }
    // The rest leaves the clients less than they keep anyway (MemoryBudget::fit_into()). So it must shrink itself.
    if (rest + limit_ / 4 > usable_ + reserve_ + std::min(lent / 2, limit_ / 8))
      sparing_until_ms_ = now_ms + kSparingMs;
    serving_.member().spare_memory(now_ms < std::max(sparing_until_ms_, pressed_until_ms_));
    // A lower limit refuses and closes honest clients too. So it applies only while the process needs it.
    if (use.bytes > usable_ + std::min(handshakes, reserve_)) tight_until_ms_ = now_ms + kTightMs;
    if (now_ms < pressed_until_ms_) return press(use, rest, now_ms);
    if (now_ms >= tight_until_ms_) return server.fit_memory_into(SIZE_MAX, 0);
    server.fit_memory_into(usable_ - std::min(usable_, rest), lent);
  }

 private:
  // The clients get only what the rest leaves, even if that is less than half of their part.
  // Small connections go only if the large ones have not made room in time.
  void press(MemoryUse use, size_t rest, int64_t now_ms) {
    const bool is_urgent = use.bytes > last_mark(limit_);
    const int64_t patience_ms = is_urgent ? 50 : 500;
    const size_t left = std::max(usable_ - std::min(usable_, rest), limit_ / 16);
    serving_.doors().squeeze_memory({.bytes = left - left / 8,
                                     .stretch_bytes = margin(limit_),
                                     .closes_small = now_ms - below_mark_ms_ > patience_ms});
  }

  // A long answer draws the memory for its encoding before it takes it. The rest then seems smaller than it is.
  size_t highest_lately(size_t rest, int64_t now_ms) {
    constexpr int64_t kPeriodMs = 500;
    if (now_ms >= period_ends_ms_) {
      last_period_ = std::exchange(this_period_, 0);
      period_ends_ms_ = now_ms + kPeriodMs;
    }
    this_period_ = std::max(this_period_, rest);
    return std::max(this_period_, last_period_);
  }

  kv::embed::ServingMember& serving_;
  const size_t limit_;
  const size_t reserve_;
  const size_t usable_;
  HoleSqueezer holes_;
  size_t seen_before_ = 0;
  size_t this_period_ = 0, last_period_ = 0;  // see highest_lately()
  int64_t period_ends_ms_ = 0;
  int64_t tight_until_ms_ = 0;
  int64_t pressed_until_ms_ = 0;
  int64_t below_mark_ms_ = 0;  // when the process was last below brake_mark()
  int64_t sparing_until_ms_ = 0;
};

std::jthread trim_and_brake(size_t limit_bytes, size_t budget_bytes, std::function<void(MemoryUse)> measured) {
  std::jthread keeper = trim_heap_near(std::min(limit_bytes, budget_bytes), std::move(measured));
  if (keeper.joinable()) kv::MemoryBrake::global().set_marks(brake_mark(limit_bytes), last_mark(limit_bytes));
  return keeper;
}

}  // namespace

std::jthread keep_memory_below(size_t limit_bytes, size_t budget_bytes, kv::embed::ServingMember& serving) {
  return trim_and_brake(limit_bytes, budget_bytes, MemoryKeeper(limit_bytes, budget_bytes, serving));
}

std::jthread keep_memory_below(size_t limit_bytes, size_t budget_bytes, kv::api::Server& proxy) {
  auto measured = [&proxy, holes = HoleSqueezer(limit_bytes, budget_bytes, proxy)](MemoryUse use) mutable {
    if (!holes.squeeze(use, kv::Clock::system().monotonic_ms())) proxy.fit_memory_into(SIZE_MAX, 0);
  };
  return trim_and_brake(limit_bytes, budget_bytes, std::move(measured));
}

}  // namespace kvd
