#include "api/net/io/parse_thread.h"

#include <chrono>
#include <utility>

#include "base/system/thread.h"

namespace kv::api {

Status room_to_parse(const MemoryBudget* budget, size_t parsed_bytes) {
  constexpr size_t kAlwaysBytes = 16 << 20;
  if (parsed_bytes <= kAlwaysBytes || budget == nullptr || parsed_bytes <= budget->share(SIZE_MAX)) return {};
  return {Code::kResourceExhausted,
          "etcdserver: the request has too many parts for --memory-budget: send fewer at a time"};
}

ParseThread::~ParseThread() { stop(); }

uint64_t ParseThread::push(const Caller& caller, Work work) {
  const std::lock_guard lock(mutex_);
  if (stopped_) return 0;
  if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
  const auto [found, is_new] = waiting_.try_emplace(caller.connection);
  Line& line = found->second;
  if (is_new) {
    line.is_user = caller.is_user;
    line.place = turns_[line.is_user].add(caller.origin, caller);
  }
  line.work.emplace(++last_ticket_, std::move(work));
  changed_.notify_one();
  return last_ticket_;
}

void ParseThread::drop(uint64_t connection, uint64_t ticket) {
  decltype(Line::work)::node_type dropped;  // destroyed without the lock
  const std::lock_guard lock(mutex_);
  const auto found = waiting_.find(connection);
  if (found == waiting_.end()) return;
  Line& line = found->second;
  dropped = line.work.extract(ticket);
  if (!line.work.empty() || !line.place) return;
  turns_[line.is_user].remove(*line.place);
  waiting_.erase(found);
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
  Line& line = waiting_.at(caller.connection);
  line.place.reset();
  do {
    Work work = std::move(line.work.extract(line.work.begin()).mapped());
    lock.unlock();
    std::exchange(work, nullptr)();
    lock.lock();
    if (stopped_) return;
  } while (!line.work.empty() && std::chrono::steady_clock::now() < end);
  if (line.work.empty()) {
    waiting_.erase(caller.connection);
  } else {
    line.place = turns_[line.is_user].add(caller.origin, caller);
  }
}

void ParseThread::stop() {
  std::unordered_map<uint64_t, Line> dropped;
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    dropped.swap(waiting_);
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

}  // namespace kv::api
