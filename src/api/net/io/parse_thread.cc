#include "api/net/io/parse_thread.h"

#include <chrono>
#include <utility>

#include "base/system/memory_brake.h"
#include "base/system/thread.h"

namespace kv::api {
namespace {

thread_local bool is_parse_thread = false;

}  // namespace

Status room_to_parse(const MemoryBudget* budget, size_t parsed_bytes) {
  constexpr size_t kAlwaysBytes = 16 << 20;
  if (parsed_bytes <= kAlwaysBytes || budget == nullptr || parsed_bytes <= budget->share(SIZE_MAX)) return {};
  return {Code::kResourceExhausted,
          "etcdserver: the request has too many parts for --memory-budget: send fewer at a time"};
}

ParseThread::~ParseThread() { stop(); }

bool ParseThread::is_current() { return is_parse_thread; }

uint64_t ParseThread::push(const Caller& caller, Work work) {
  const std::lock_guard lock(mutex_);
  if (stopped_) return 0;
  if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
  const auto [found, is_new] = waiting_.try_emplace({caller.connection, caller.is_costly});
  Line& line = found->second;
  if (is_new) {
    line.kind = static_cast<Kind>((caller.is_costly ? kCostlyStrangers : kStrangers) + (caller.user != 0));
    line_up(line, caller);
  }
  line.work.emplace(++last_ticket_, std::move(work));
  changed_.notify_one();
  return last_ticket_;
}

void ParseThread::drop(uint64_t connection, uint64_t ticket) {
  decltype(Line::work)::node_type dropped;  // destroyed without the lock
  const std::lock_guard lock(mutex_);
  for (const bool is_costly : {false, true}) {
    const auto found = waiting_.find({connection, is_costly});
    if (found == waiting_.end() || !found->second.work.contains(ticket)) continue;
    Line& line = found->second;
    dropped = line.work.extract(ticket);
    if (!line.work.empty() || !line.place) return;
    turns_[line.kind].remove(*line.place);
    waiting_.erase(found);
  }
}

void ParseThread::run() {
  using std::chrono::steady_clock;
  name_this_thread("api-parse");
  is_parse_thread = true;
  std::unique_lock lock(mutex_);
  // Of strangers and of users in turn. False: none waits.
  const auto serve = [&](Kind strangers, Kind users, bool& was_user) {
    was_user = !turns_[users].empty() && (!was_user || turns_[strangers].empty());
    Turns& turns = turns_[was_user ? users : strangers];
    if (turns.empty()) return false;
    take_turn(turns.take_next(), lock);
    return true;
  };
  steady_clock::time_point costly_from;
  for (bool was_user = false, was_costly_user = false;;) {
    changed_.wait(lock, [this] { return stopped_ || !waiting_.empty(); });
    if (stopped_) return;
    const bool others_waited = serve(kStrangers, kUsers, was_user);
    const auto began = steady_clock::now();
    if (stopped_ || (others_waited && began < costly_from)) continue;
    if (serve(kCostlyStrangers, kCostlyUsers, was_costly_user)) costly_from = began + 2 * (steady_clock::now() - began);
  }
}

void ParseThread::take_turn(const Caller& caller, std::unique_lock<std::mutex>& lock) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(1);
  Line& line = waiting_.at({caller.connection, caller.is_costly});
  line.place.reset();
  do {
    Work work = std::move(line.work.extract(line.work.begin()).mapped());
    lock.unlock();
    MemoryBrake::global().wait();
    std::exchange(work, nullptr)();
    lock.lock();
    if (stopped_) return;
  } while (!line.work.empty() && std::chrono::steady_clock::now() < end);
  if (line.work.empty()) {
    waiting_.erase({caller.connection, caller.is_costly});
  } else {
    line_up(line, caller);
  }
}

void ParseThread::line_up(Line& line, const Caller& caller) {
  line.place = turns_[line.kind].add(origin_of_user(caller.user, caller.origin), caller);
}

void ParseThread::stop() {
  Lines dropped;
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    dropped.swap(waiting_);
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

}  // namespace kv::api
