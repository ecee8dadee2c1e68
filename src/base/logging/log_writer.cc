#include "base/logging/log_writer.h"

#include <pthread.h>

#include <algorithm>
#include <csignal>
#include <utility>

namespace kv {

LogWriter::LogWriter(Options options) : options_(std::move(options)) {
  // The thread inherits this mask. It must not take a signal that the program blocks later and waits for.
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  thread_ = std::thread([this] { run(); });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  pthread_setname_np(thread_.native_handle(), "kvd-logger");
}

LogWriter::~LogWriter() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  has_lines_.notify_one();
  thread_.join();
}

bool LogWriter::add(std::string line) {
  constexpr int kRestPerWait = 20;
  std::unique_lock lock(mutex_);
  if (waiting_bytes_ > options_.waiting_bytes_max) {
    ++waiting_.back().dropped_after;
    return false;
  }
  const Time now = std::chrono::steady_clock::now();
  waiting_.push_back({.text = std::move(line), .added_at = now});
  waiting_bytes_ += waiting_.back().bytes();
  ++added_;
  has_lines_.notify_one();

  rested_at_ = std::max(rested_at_, now);
  const auto spent = std::max((rested_at_ - now) / kRestPerWait, now - waiting_.front().added_at);
  if (spent >= options_.patience) return true;
  const Time deadline = now + options_.patience - spent;
  wait_for_earlier_lines(lock, deadline);
  rested_at_ += (std::min(std::chrono::steady_clock::now(), deadline) - now) * kRestPerWait;
  return true;
}

bool LogWriter::flush(std::chrono::milliseconds timeout) {
  std::unique_lock lock(mutex_);
  return wait_for_earlier_lines(lock, std::chrono::steady_clock::now() + timeout);
}

bool LogWriter::wait_for_earlier_lines(std::unique_lock<std::mutex>& lock, Time deadline) {
  return has_written_.wait_until(lock, deadline, [this, earlier = added_] { return written_ >= earlier; });
}

void LogWriter::run() {
  std::unique_lock lock(mutex_);
  while (true) {
    has_lines_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
    if (waiting_.empty()) return;
    const Line& line = waiting_.front();  // a deque does not move it
    lock.unlock();
    options_.write(line.text);
    lock.lock();
    const uint64_t dropped = line.dropped_after;
    waiting_bytes_ -= line.bytes();
    waiting_.pop_front();
    if (dropped > 0) {
      lock.unlock();
      options_.report_gap(dropped);
      lock.lock();
    }
    ++written_;
    has_written_.notify_all();
  }
}

}  // namespace kv
