// Keeps the leases of a migration's destination equal to those of its source: the same ids, with the same TTLs.
//
// A watch shows the lease of a key, but neither a grant nor a revocation. So a lease is granted just before the first
// change that uses it, and the lists of both clusters are compared from time to time.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <span>
#include <utility>

#include "client/client.h"
#include "kvctl/transfer/destination.h"

namespace kv::kvctl {

// One thread at a time.
class LeaseCopy {
 public:
  // `copy` is the client of `destination`. All three must outlive this object.
  LeaseCopy(Client& source, Client& copy, Destination& destination, client::CallOptions call)
      : source_(source), copy_(copy), destination_(destination), call_(std::move(call)) {}

  // Reads which leases the destination has. It must be called first, and whenever another run may have written there.
  Status list();
  // Grants the leases that the events of one revision need. Waits up to kDownMax while a cluster has no leader.
  Status prepare_for(std::span<const client::Event> revision);
  // Calls match() if it is due, and leaves errors that may pass to the next time. Unless it `may_take_long`, it returns
  // after about two seconds.
  Status follow(bool may_take_long);
  // Makes it due.
  void match_soon() { matched_at_ = {}; }
  // Grants the missing leases, and revokes the ended ones. Aborted if some are left at the deadline. The destination
  // must have finished all changes that it was given.
  Status match(std::chrono::steady_clock::time_point deadline);
  // Compares the TTL of every lease, which takes a call for each.
  Status match_ttls();
  // FailedPrecondition if a TTL is known to differ. For when the source is closed, and everything is repeated.
  Status check_ttls();

  // How many leases differed at the last match().
  size_t differed() const { return differed_; }
  // The destination must reach this revision before the leases that were seen to end can be revoked.
  int64_t ended_at() const { return ended_.revision; }

 private:
  Status learn(int64_t id, int64_t used_at);
  Status grant(int64_t id);
  Status match_ttl(int64_t id);
  Result<bool> is_same_ttl(std::chrono::seconds there, std::chrono::seconds here);
  Result<bool> revoke_if_empty(int64_t id);
  Status revoke_ended(const std::set<int64_t>& ids, std::chrono::steady_clock::time_point deadline);

  Client& source_;
  Client& copy_;
  Destination& destination_;
  const client::CallOptions call_;
  std::mutex mutex_;          // guards ids_ and ttls_ while several threads grant or revoke
  std::set<int64_t> ids_;     // that the destination has
  std::set<int64_t> in_use_;  // by the revision that is being repeated
  struct Ended {
    std::set<int64_t> ids;  // the destination has them, and the source no longer had them at `revision`
    int64_t revision = 0;
  };
  Ended ended_;
  size_t differed_ = 0;
  std::chrono::steady_clock::time_point matched_at_{};
  // An id may be revoked and granted again with another TTL, which makes no event.
  struct Ttl {
    std::chrono::seconds granted{0};  // at the source
    int64_t revision = 0;             // of the source, when it said so
    bool matches = true;              // the destination has this TTL too
  };
  std::map<int64_t, Ttl> ttls_;                       // of those leases that were compared
  std::optional<std::chrono::seconds> shortest_ttl_;  // that the destination grants
};

}  // namespace kv::kvctl
