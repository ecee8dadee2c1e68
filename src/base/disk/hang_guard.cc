#include "base/disk/hang_guard.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <system_error>
#include <thread>

#include "base/system/thread.h"

namespace kv {
namespace {

using std::chrono::steady_clock;

constexpr steady_clock::duration kMostPatience = std::chrono::hours(1);

struct Attempt {
  absl::AnyInvocable<void()> call;
  bool has_ended = false;
  bool was_given_up = false;
};

}  // namespace

struct HangGuard::Shared {
  std::mutex mutex;  // guards all below, and the flags of each Attempt
  std::condition_variable changed;
  int hanging = 0;
  steady_clock::duration slowest{};  // of the calls that were given up, and have ended
  steady_clock::time_point cancelled_at = steady_clock::time_point::max();
};

HangGuard::HangGuard(std::string path, std::chrono::milliseconds patience)
    : path_(std::move(path)), patience_(patience), shared_(std::make_shared<Shared>()) {}

Status HangGuard::wait_for(absl::AnyInvocable<void()> call, std::chrono::milliseconds extra) const {
  if (patience_.count() == 0) {
    call();
    return {};
  }
  const auto attempt = std::make_shared<Attempt>(Attempt{.call = std::move(call)});
  const auto began = steady_clock::now();
  std::thread thread;
  try {
    thread = std::thread([attempt, began, shared = shared_] {
      name_this_thread("kvd-files");
      std::exchange(attempt->call, nullptr)();
      const std::lock_guard lock(shared->mutex);
      attempt->has_ended = true;
      if (attempt->was_given_up) {
        --shared->hanging;
        shared->slowest = std::max(shared->slowest, steady_clock::now() - began);
      }
      shared->changed.notify_all();
    });
  } catch (const std::system_error&) {  // the process has its most threads, and most calls don't hang
    attempt->call();
    return {};
  }

  std::unique_lock lock(shared_->mutex);
  const steady_clock::duration doubled = patience_ * (1 << std::min(shared_->hanging, 20));
  const auto limit = began + extra + std::min(std::max(doubled, 2 * shared_->slowest), kMostPatience);
  const auto deadline = [&] { return std::min(limit, shared_->cancelled_at); };
  while (!attempt->has_ended && steady_clock::now() < deadline()) shared_->changed.wait_until(lock, deadline());
  if (attempt->has_ended) {
    lock.unlock();
    thread.join();
    return {};
  }
  attempt->was_given_up = true;
  ++shared_->hanging;
  thread.detach();
  const auto waited = std::chrono::round<std::chrono::seconds>(steady_clock::now() - began);
  return {Code::kDeadlineExceeded,
          path_ + ": the file system has not answered in " + std::to_string(waited.count()) + " s"};
}

void HangGuard::cancel(std::chrono::milliseconds grace) {
  const std::lock_guard lock(shared_->mutex);
  shared_->cancelled_at = std::min(shared_->cancelled_at, steady_clock::now() + grace);
  shared_->changed.notify_all();
}

}  // namespace kv
