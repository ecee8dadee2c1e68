// Counts the places that each caller has in a shared queue, so that one can't take them all.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "base/keyed_hash.h"
#include "base/system/network.h"
#include "server/call/call.h"

namespace kv::server {

inline std::string caller_of_user(const std::string& name) { return "user " + name; }
// The user, or the network of a caller who has not logged in.
inline std::string caller_of(const CallContext& call) {
  return call.identity.user.empty() ? network_of(call.peer) : caller_of_user(call.identity.user);
}

// Who asks for a place. Callers are told apart by a salted hash, so two of them rarely share a count.
class Caller {
 public:
  // `call` must outlive this object.
  explicit Caller(const CallContext& call) : call_(&call) {}
  // A client of another member, by the number() that it has there.
  static Caller elsewhere(uint64_t number) { return Caller(number); }
  static Caller user(const std::string& name) { return Caller(keyed_hash(caller_of_user(name))); }

  const CallContext* call() const { return call_; }  // null unless it was made from a call
  uint64_t number() const {
    if (call_ == nullptr) return number_;
    return call_->stream_caller != 0 ? call_->stream_caller : keyed_hash(caller_of(*call_));
  }

 private:
  explicit Caller(uint64_t number) : number_(number) {}

  const CallContext* call_ = nullptr;
  uint64_t number_ = 0;
};

// Any thread.
class CallerShares {
  struct Leave {
    void operator()(std::atomic<size_t>* count) const { --*count; }
  };

 public:
  // Held while the caller waits. It must not outlive the CallerShares.
  using Place = std::unique_ptr<std::atomic<size_t>, Leave>;

  // Null when the caller has `max_places` already.
  Place take(const Caller& caller, size_t max_places) {
    std::atomic<size_t>& count = counts_[caller.number() % counts_.size()];
    const bool has_room = ++count <= max_places;
    Place place(&count);
    return has_room ? std::move(place) : nullptr;
  }

 private:
  std::array<std::atomic<size_t>, 1024> counts_{};
};

}  // namespace kv::server
