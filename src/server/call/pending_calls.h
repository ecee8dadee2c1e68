// The calls of this member's clients that wait for their proposal to be applied. A call is added before its proposal is
// sent. It ends exactly once: when its command is applied here, or at its timeout.
//
// The number of waiting calls and their bytes are limited: this is where overload is refused. One caller can't take
// all places: of the last quarter it gets only a share.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "google/protobuf/message.h"
#include "server/call/caller_shares.h"

namespace kv::server {

// The response is the command's own response type, valid only during the call. Null when the status is not ok, except
// for Canceled: then the command may have taken effect, and its response tells so, without stored values.
using Completion = absl::AnyInvocable<void(Status, google::protobuf::Message*)>;

// All methods: any thread. Completions run on the calling thread, outside the lock.
class PendingCalls {
 public:
  // Numbers ascend from `first_number`, which must be random. Commands from before a restart are applied again after
  // it, and must not match the number of a new call.
  PendingCalls(size_t max_calls, size_t max_bytes, uint64_t first_number)
      : max_calls_(max_calls), max_bytes_(max_bytes), last_number_(first_number), lost_up_to_(first_number) {}

  // Lowers the limit of their bytes.
  void limit_bytes(size_t max_bytes);

  // Returns the call's number, which goes into the command; or ResourceExhausted "etcdserver: too many requests", or
  // Unavailable "etcdserver: server stopped" after close(). `completion` is moved from only on success. `client`: the
  // caller, where it is known.
  Result<uint64_t> add(size_t bytes, int64_t expires_ms, Completion& completion,
                       std::shared_ptr<const CallContext> client = nullptr);

  // Takes the completions of those `numbers` that still wait, in that order, with empty functions for the rest.
  std::vector<Completion> take(const std::vector<uint64_t>& numbers);

  bool waits(uint64_t number) const;
  // Whether the call waits and its client has not given it up.
  bool wanted(uint64_t number) const;
  // Caller::number() of its client (caller_shares.h). 0 if that is not known, or the call has ended.
  uint64_t caller(uint64_t number) const;
  // How much stored data its answer may have now, by the budget for clients. 0 if it is not wanted.
  size_t answer_room_bytes(uint64_t number) const;

  // The leader that all waiting proposals went to has lost leadership, or can't be reached.
  void leader_lost();
  // There is a new leader, or a new term. Only the text of a timeout depends on it.
  void leader_found();
  // The same leader is back. Proposals that were waiting when it was lost may have been lost with the stream to it, and
  // there is no way to know. They expire at `expires_ms` at the latest.
  void leader_returned(int64_t expires_ms);

  // Ends calls that have expired by `now_ms` with Unavailable "etcdserver: request timed out", or with etcd's text for
  // a change of leaders or a lost connection where there was one.
  void expire(int64_t now_ms);
  // The same, but the caller runs the completions.
  using Ended = std::vector<std::pair<Completion, Status>>;
  Ended take_expired(int64_t now_ms);

  // Ends all waiting calls with `status`, and every later add().
  void close(Status status);

  size_t size() const;
  bool has_few_bytes_left() const;  // less than a quarter
  // Of the waiting proposals.
  size_t bytes() const;

 private:
  struct Call {
    Completion completion;
    size_t bytes = 0;
    std::shared_ptr<const CallContext> client;
    CallerShares::Place place;  // only in the last quarter
  };
  // Expiry times ascend with the numbers as long as all calls get the same timeout, which they do.
  struct Expiry {
    int64_t expires_ms;
    uint64_t number;
    bool stream_lost = false;
  };
  Status timed_out(const Expiry& expiry) const;

  const size_t max_calls_;
  CallerShares shares_;

  mutable std::mutex mutex_;  // guards all below
  size_t max_bytes_;
  uint64_t last_number_;
  uint64_t lost_up_to_;       // the number of the last call whose leader was lost
  uint64_t found_after_ = 0;  // the last of them that has seen a new leader since
  size_t bytes_ = 0;
  bool closed_ = false;
  absl::flat_hash_map<uint64_t, Call> calls_;
  std::deque<Expiry> expiries_;
};

}  // namespace kv::server
