// Keeps one user from taking all leases. The last quarter of their number is shared out, so others still get some.
//
// Leases have no owner in the state. So each member counts the grants that it has taken itself, and a restart
// forgets them.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <unordered_map>

namespace kv::server {

// Any thread. Must be owned by a shared_ptr.
class LeaseShares : public std::enable_shared_from_this<LeaseShares> {
 public:
  static constexpr size_t kShares = 64;  // a user's share is this part of all leases

  struct Leases {
    size_t count;
    size_t max;
    absl::FunctionRef<bool(int64_t id)> exists;
  };
  // Null if `user` may not be granted the lease `id` now. Otherwise destroy the result when the grant has been applied,
  // or has failed. The lease then counts for that user for as long as it exists.
  std::shared_ptr<void> admit(const std::string& user, int64_t id, const Leases& leases);

 private:
  // What a user was granted while leases were short.
  struct Share {
    size_t under_way = 0;
    std::deque<int64_t> ids;
  };

  void settle(Share* share, int64_t id);

  std::mutex mutex_;                                                // guards all below, and the shares
  std::unordered_map<std::string, std::shared_ptr<Share>> shares_;  // by user
  size_t under_way_ = 0;                                            // grants of all users
};

}  // namespace kv::server
