// Answers to ranges, for clients that don't need the newest ones (`serializable`). Writes through this proxy remove
// what they may change; writes elsewhere are seen once an answer is too old.
#pragma once

#include <chrono>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>

#include "etcdserverpb/rpc.pb.h"

namespace kv::proxy {

class RangeCache {
 public:
  struct Limits {
    size_t answers = 2048;  // etcd's
    size_t bytes = 64 << 20;
    std::chrono::milliseconds age{1000};
  };
  // Of a request's key and end together. Each write compares its keys with those of all answers.
  static constexpr size_t kMaxKeyBytes = 512;
  using Answer = std::shared_ptr<const etcdserverpb::RangeResponse>;
  using Time = std::chrono::steady_clock::time_point;

  explicit RangeCache(const Limits& limits) : limits_(limits) {}

  size_t max_answer_bytes() const { return limits_.bytes / 8; }  // a longer one is not kept

  // Any thread, as all below. `token` is the caller's: what one user may read is not for another. Null: not here.
  Answer find(const etcdserverpb::RangeRequest& request, const std::string& token, Time now);
  // `asked`: when the request was sent. `writes`: as writes() was then.
  void add(const etcdserverpb::RangeRequest& request, const std::string& token, Answer answer, Time asked,
           uint64_t writes);
  // The keys [key, range_end) may have changed; range_end as in a DeleteRangeRequest.
  void forget(std::string_view key, std::string_view range_end);
  void forget_all();
  // Counts the calls of forget() and forget_all().
  uint64_t writes() const;

 private:
  struct Entry {
    std::string name;
    std::string key, range_end;
    Answer answer;
    size_t bytes;
    Time asked;
  };
  using Entries = std::list<Entry>;  // the one used last comes first

  static std::string name_of(const etcdserverpb::RangeRequest& request, const std::string& token);
  Entries::iterator remove(Entries::iterator entry);

  const Limits limits_;
  mutable std::mutex mutex_;  // guards all below
  Entries entries_;
  std::map<std::string_view, Entries::iterator> by_name_;  // no hash table: clients choose the names
  size_t bytes_ = 0;
  uint64_t writes_ = 0;
};

}  // namespace kv::proxy
