// When a failed call may be sent again: the rule that keeps writes at most once.
//
// It is clientv3's (etcd's client for Go): a read is sent again while the answer is Unavailable or Canceled; a write
// only when it certainly never left this process, because an Unavailable that comes back over a connection may come
// from a member that lost its leadership after it had committed the write.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

#include "base/random.h"
#include "base/status.h"
#include "client/connection/options.h"

namespace kv::client {

enum class Repeat : uint8_t {
  kSafe,    // reads: sending them twice does no harm
  kUnsafe,  // writes
};

// What the caller wants instead of the rule for `usual`.
inline Repeat repeat_of(Retry wanted, Repeat usual) {
  if (wanted == Retry::kIfSafe) return usual;
  return wanted == Retry::kIdempotent ? Repeat::kSafe : Repeat::kUnsafe;
}

// What every call and stream answers once the client is closed.
inline Status client_closed() { return Status(Code::kCanceled, "the client is closed"); }

// How many times one call is sent at most, however much time it has. CallOptions::wait_for_ready lifts that.
inline constexpr size_t kAttemptsMax = 100;

// True when the call was never sent: gRPC found no connection to send it on.
bool never_started(const Status& status);

// True when a member has refused the metadata `if-ready`, before it did anything.
inline bool is_from_starting_member(const Status& status) {
  return status.code() == Code::kUnavailable && status.text() == "kvd: the member is starting";
}

// Whether a call that ended with `status` may be sent again, with `endpoints` to choose from.
bool may_retry(const Status& status, Repeat repeat, size_t endpoints);

// The pause before attempt number `attempt` (the first is 0): none until a quorum of the endpoints has been tried, then
// 25 ms, give or take a tenth, so that many clients don't retry at the same time.
std::chrono::microseconds retry_pause(size_t attempt, size_t endpoints, Random& random);

// The same for a long-lived stream, after `failed` failed connections: none until each endpoint has been tried, then 25
// ms, doubled each round up to 400 ms, give or take a tenth.
std::chrono::microseconds stream_pause(size_t failed, size_t endpoints, Random& random);

}  // namespace kv::client
