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
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>

namespace kv::server {

// Any thread. Must be owned by a shared_ptr.
class LeaseShares : public std::enable_shared_from_this<LeaseShares> {
  struct User;

 public:
  static constexpr size_t kShares = 64;  // a user's share is this part of all leases

  struct Leases {
    size_t count;
    size_t max;
    absl::FunctionRef<bool(int64_t id)> exists;
  };

  // Destroy it when the grant has been applied, or has failed. The lease then counts for its user while it exists.
  class Grant {
   public:
    ~Grant();
    Grant(const Grant&) = delete;
    Grant& operator=(const Grant&) = delete;
    // Whether the command has made the number of leases grow. It is not called when that is unknown.
    void set_outcome(bool has_added) { has_added_ = has_added; }

   private:
    friend class LeaseShares;
    Grant(std::shared_ptr<LeaseShares> shares, std::shared_ptr<User> user, int64_t id, bool replaces)
        : shares_(std::move(shares)), user_(std::move(user)), id_(id), replaces_(replaces) {}

    const std::shared_ptr<LeaseShares> shares_;
    const std::shared_ptr<User> user_;  // null: leases were not short
    const int64_t id_;
    const bool replaces_;
    std::optional<bool> has_added_;
  };

  // Null if the user may not be granted the lease `id` now.
  //
  // `replaces`: the command is expected to end another lease, as a refresh in /v2 does. It is admitted although the
  // share is full, or the user's keys would expire. Those that end none after all fill a second share,
  // for as long as leases are short.
  std::unique_ptr<Grant> admit(const std::string& user, int64_t id, const Leases& leases, bool replaces = false);

 private:
  // What a user was granted while leases were short.
  struct Share {
    size_t under_way = 0;
    std::deque<int64_t> ids;
  };
  struct User {
    Share of_all;
    Share of_replacements;  // its ids: of those whose outcome is not known
    // The replacements that ended no lease. It never falls, or a refresh of each would make room for more.
    size_t added = 0;
    void look_at_some(const Leases& leases);
  };

  std::mutex mutex_;                                              // guards all below, and the shares
  std::unordered_map<std::string, std::shared_ptr<User>> users_;  // by name
  size_t under_way_ = 0;                                          // grants of all users
};

}  // namespace kv::server
