// Keeps one user from taking all leases. The last quarter of their number is shared out, so others still get some.
//
// Leases have no owner in the state. So each member counts the grants that it has taken itself, and a restart
// forgets them.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <mutex>
#include <string>
#include <unordered_map>

namespace kv::server {

// Any thread.
class LeaseShares {
 public:
  static constexpr size_t kShares = 64;        // a user's share is this part of all leases
  static constexpr int64_t kGrantMs = 10'000;  // until then a lease that does not exist may still be on its way

  struct Leases {
    size_t count;
    size_t max;
    absl::FunctionRef<bool(int64_t id)> exists;
  };
  // Whether `user` may be granted the lease `id` now. If so, it counts for that user for as long as it exists.
  bool admit(const std::string& user, int64_t id, const Leases& leases, int64_t now_ms);

 private:
  struct Grant {
    int64_t id;
    int64_t at_ms;
  };

  std::mutex mutex_;                                            // guards all below
  std::unordered_map<std::string, std::deque<Grant>> granted_;  // by user, while leases were short
  int64_t second_ = 0;
  size_t this_second_ = 0, last_second_ = 0;  // grants of all users
};

}  // namespace kv::server
