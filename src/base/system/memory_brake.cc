#include "base/system/memory_brake.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <thread>
#include <utility>

#include "base/metrics.h"

namespace kv {
namespace {

Counter& memory_pauses() {
  static Counter& counter = Metrics::global().counter(
      "kvd_memory_pauses_total", "How often work for clients paused because the process was nearly at its budget.");
  return counter;
}

}  // namespace

size_t resident_bytes() {
  static const int file = ::open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
  char text[64] = {};
  size_t pages = 0;
  if (::pread(file, text, sizeof text - 1, 0) <= 0 || std::sscanf(text, "%*s %zu", &pages) != 1) return 0;
  return pages * static_cast<size_t>(::sysconf(_SC_PAGESIZE));
}

MemoryBrake& MemoryBrake::global() {
  static auto* const brake = new MemoryBrake(resident_bytes);  // threads may ask while the process exits
  return *brake;
}

MemoryBrake::MemoryBrake(std::function<size_t()> measure) : measure_(std::move(measure)) {
  (void)memory_pauses();  // shown from the start
}

bool MemoryBrake::Claim::resize(size_t bytes, bool has_waited) {
  const size_t claimed = brake_.claimed_ += bytes - std::exchange(bytes_, bytes);  // modulo 2^64, also downwards
  const size_t mark = brake_.mark_, last_mark = brake_.last_mark_;
  if (mark == 0) return true;
  const size_t peak = brake_.measure_() + claimed;
  return peak <= last_mark || (has_waited && claimed == bytes && peak - last_mark <= last_mark - mark);
}

bool MemoryBrake::is_on(Time now) {
  constexpr size_t kFastestBytesPerUs = 16 << 10;  // of growth
  const size_t mark = mark_.load(std::memory_order_relaxed);
  if (mark == 0 || now < safe_until_.load()) return false;
  const size_t resident = measure_();
  if (resident <= mark) {
    safe_until_ = now + std::chrono::microseconds((mark - resident) / kFastestBytesPerUs);
    paused_at_ = 0;
    return false;
  }
  if (const size_t before = paused_at_; resident < before + kStepBytes) {
    // Not at once, or each large request would begin a pause in a process that stays above the mark.
    if (resident < before && now > pause_ends_.load() + 10 * kLongestPause) paused_at_ = resident;
    return now < pause_ends_.load();
  }
  pause_ends_ = now + kLongestPause;
  paused_at_ = resident;
  memory_pauses().add();
  const std::lock_guard lock(mutex_);
  has_news_ = true;
  news_.notify_all();
  return true;
}

size_t MemoryBrake::unclaimed_bytes() const {
  const size_t mark = mark_;
  return mark == 0 ? SIZE_MAX : mark - std::min(mark, measure_() + claimed_);
}

void MemoryBrake::wait() {
  if (!is_on()) return;
  const Time end = std::chrono::steady_clock::now() + kLongestPause;
  do std::this_thread::sleep_for(std::chrono::milliseconds(1));
  while (is_on() && std::chrono::steady_clock::now() < end);
}

void MemoryBrake::sleep(const std::stop_token& stop, std::chrono::milliseconds time) {
  std::unique_lock lock(mutex_);
  news_.wait_for(lock, stop, time, [this] { return has_news_; });
  has_news_ = false;
}

}  // namespace kv
