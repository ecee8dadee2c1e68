// Counts the places that each caller has in a shared queue, so that one can't take them all.
#pragma once

#include <absl/hash/hash.h>

#include <array>
#include <atomic>
#include <memory>
#include <string>

#include "base/system/network.h"
#include "server/call/call.h"

namespace kv::server {

// The user, or the network of a caller who has not logged in.
inline std::string caller_of(const CallContext& call) {
  return call.identity.nobody() ? network_of(call.peer) : "user " + call.identity.user;
}

// Callers are told apart by a salted hash, so two of them rarely share a count. Any thread.
class CallerShares {
  struct Leave {
    void operator()(std::atomic<size_t>* count) const { --*count; }
  };

 public:
  // Held while the caller waits. It must not outlive the CallerShares.
  using Place = std::unique_ptr<std::atomic<size_t>, Leave>;

  // Null when the caller has `max_places` already.
  Place take(const CallContext& call, size_t max_places) {
    std::atomic<size_t>& count = counts_[absl::Hash<std::string>()(caller_of(call)) % counts_.size()];
    const bool has_room = ++count <= max_places;
    Place place(&count);
    return has_room ? std::move(place) : nullptr;
  }

 private:
  std::array<std::atomic<size_t>, 1024> counts_{};
};

}  // namespace kv::server
