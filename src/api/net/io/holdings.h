// What each connection of a server holds, as its I/O thread last saw it. A thread can close only its own connections,
// but it must compare them with those of all threads (relief.h).
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>
#include <utility>
#include <vector>

#include "accept/origin.h"
#include "api/net/io/hoarders.h"

namespace kv::api {

class IoThread;
class TurnMember;

// Bytes, as Connection defines them.
struct Holding {
  const IoThread* thread = nullptr;
  TurnMember* connection = nullptr;  // only for that thread, and only until it does something else
  Origin origin{};
  uint64_t user = 0;  // as in ClientRecord
  int64_t opened_ms = 0;
  size_t held = 0;
  size_t slow_making = 0;    // can make a hoarder, but closes no connection: an honest read may be slow
  size_t of_stranger = 0;    // `held`, unless a call has proved a user
  size_t stranger_rank = 0;  // decides which stranger goes first
  size_t standing = 0;
  size_t lasting = 0;
  bool logs_in = false;
  bool has_priority = false;
  bool is_exempt = false;  // see Relief
};

// Any thread.
class Holdings {
 public:
  struct Report {
    std::vector<Holding> connections{};
    size_t used_bytes = 0;  // of the whole budget, when the thread looked
    int64_t at_ms = 0;
  };
  void report(const IoThread& thread, Report own) {
    const std::lock_guard lock(mutex_);
    reports_[&thread] = std::move(own);
  }

  // The recent reports as one, with their least `used_bytes`. Every caller gets the connections in the same order, and
  // so picks the same among equals.
  Report all(int64_t now_ms) const {
    constexpr int64_t kRecentMs = 3000;
    Report all{.used_bytes = SIZE_MAX, .at_ms = now_ms};
    const std::lock_guard lock(mutex_);
    for (const auto& [thread, report] : reports_) {
      if (now_ms - report.at_ms > kRecentMs) continue;
      all.connections.insert(all.connections.end(), report.connections.begin(), report.connections.end());
      all.used_bytes = std::min(all.used_bytes, report.used_bytes);
    }
    return all;
  }

  // A new connection must not pass for a modest one until its thread has looked.
  void set_hoarders(Hoarders hoarders) {
    const std::lock_guard lock(mutex_);
    hoarders_ = std::move(hoarders);
  }
  bool hoards(const Origin& origin) const {
    const std::lock_guard lock(mutex_);
    return hoarders_.contains(origin);
  }

  // Until then hoarders give way at once.
  std::atomic<int64_t> strict_until_ms{0};
  // Until then slow readers are not spared: the budget was full, or something has found no room.
  std::atomic<int64_t> wanted_until_ms{0};

 private:
  mutable std::mutex mutex_;  // guards all below
  Hoarders hoarders_;
  std::map<const IoThread*, Report> reports_;
};

}  // namespace kv::api
