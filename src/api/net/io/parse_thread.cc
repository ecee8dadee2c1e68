#include "api/net/io/parse_thread.h"

#include <chrono>
#include <utility>

#include "base/system/thread.h"

namespace kv::api {

ParseThread::~ParseThread() { stop(); }

bool ParseThread::push(const Caller& caller, Work work) {
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) return false;
    if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
    const auto [line, is_new] = waiting_.try_emplace(caller.connection);
    if (is_new) turns_[caller.is_user].add(caller.origin, caller);
    line->second.push_back(std::move(work));
  }
  changed_.notify_one();
  return true;
}

void ParseThread::run() {
  name_this_thread("api-parse");
  std::unique_lock lock(mutex_);
  for (bool users = false;; users = !users) {
    changed_.wait(lock, [this] { return stopped_ || !waiting_.empty(); });
    if (stopped_) return;
    if (!turns_[users].empty()) take_turn(turns_[users].take_next(), lock);
  }
}

void ParseThread::take_turn(const Caller& caller, std::unique_lock<std::mutex>& lock) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(1);
  std::deque<Work>& line = waiting_.at(caller.connection);
  do {
    Work work = std::move(line.front());
    line.pop_front();
    lock.unlock();
    std::exchange(work, nullptr)();
    lock.lock();
    if (stopped_) return;
  } while (!line.empty() && std::chrono::steady_clock::now() < end);
  if (line.empty()) {
    waiting_.erase(caller.connection);
  } else {
    turns_[caller.is_user].add(caller.origin, caller);
  }
}

void ParseThread::stop() {
  std::unordered_map<uint64_t, std::deque<Work>> dropped;
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    dropped.swap(waiting_);
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

}  // namespace kv::api
