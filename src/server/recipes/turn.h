// What locks and elections share. Each contender puts its own key, bound to its lease, under a common prefix (NAME +
// "/" + the lease's id in hex). The oldest of these keys has the lock, or leads. The layout is that of etcd's
// client/v3/concurrency, so contenders of all kinds work together: these services, Go's package, our client library.
//
// Each contender waits only for the key just before its own to disappear, so a release wakes one contender and not
// all of them.
//
// A client may repeat a call with the same lease, while the clean-up after its first call is still under way, perhaps
// at a member that is cut off. That clean-up must not take a lock away that the second call has granted. So every call
// writes the key, and a clean-up deletes only what its own call wrote (see withdraw()).
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "etcdserverpb/rpc.pb.h"
#include "server/call/call.h"
#include "server/call/errors.h"
#include "server/member.h"
#include "server/recipes/own_watch.h"

namespace kv::server {

// A contender's key.
struct Claim {
  std::string prefix;  // NAME + "/"
  std::string key;
  int64_t revision = 0;  // that created the key; the holder's fencing token
  int64_t written = 0;   // the revision at which this call wrote the key
  int64_t lease = 0;

  static Claim of(std::string_view name, int64_t lease);
};

// Draws the memory that a contender takes while it waits, and holds it until `done` is called. False: memory is
// short, and `done` was told so.
template <typename Response>
bool draw_for_contender(const CallContext& call, size_t request_bytes, Done<Response>& done) {
  constexpr size_t kCopiesOfName =
      24;  // four in its transaction, which is encoded, logged and parsed; more in claims and watches
  constexpr size_t kHarmlessBytes = 128;
  if (request_bytes <= kHarmlessBytes) return true;
  auto memory = std::make_unique<DrawnMemory>(call.memory, call.client);
  // They may wait long, so they leave the last part of the budget to others.
  const size_t bytes = kCopiesOfName * request_bytes;
  const bool hoards = bytes + (call.client ? call.client->drawn_bytes.load() : 0) > MemoryBudget::kLeastShare;
  if ((hoards && call.memory != nullptr && call.memory->is_short_for(call.client.get())) || !memory->resize(bytes)) {
    done(errors::too_many_requests(), {});
    return false;
  }
  done = [done = std::move(done), memory = std::move(memory)](Status status, Response&& response) mutable {
    memory.reset();  // now, while the call keeps the budget alive
    done(std::move(status), std::move(response));
  };
  return true;
}

// `lease`, or, if that is 0, a new one of 60 s that is not kept alive, as etcd grants to a contender without one.
void with_lease(Member& member, CallPtr call, int64_t lease, absl::AnyInvocable<void(Status, int64_t lease)> next);

// Puts the claim's key with `value`. If the key exists, it keeps its place. `owner_revision`: the one that created the
// prefix's oldest key, so it equals claim.revision when the claimant already has the lock or leads. If the call is
// cancelled meanwhile, the claim is withdrawn.
struct Claimed {
  Claim claim;
  int64_t owner_revision = 0;
  etcdserverpb::ResponseHeader header;
};
void put_claim(Member& member, CallPtr call, Claim claim, const std::string& value,
               absl::AnyInvocable<void(Status, Claimed)> next);

// Deletes the claim's key, for a contender that is gone with its `call`. It uses a call of the member's own, with the
// contender's rights, and without them if they were revoked meanwhile. Without a quorum it tries for some minutes, and
// while writes are refused as too many, for as long as that lasts. The key stays if another call may have been granted
// the lock by it:
// - a later call has written it, and so taken it over;
// - an earlier call has created it, and it is the oldest key.
void withdraw(Member& member, const CallPtr& call, const Claim& claim);

// The key without its value, from this member's own state, which may be behind. Empty if it is not found there.
void peek(Member& member, const std::string& key, absl::AnyInvocable<void(const mvccpb::KeyValue&)> next);

// Deletes `key`, if it was created at `created`; nullopt: at any revision. Needs the rights to read and write the key.
//
// A release that was given up, and is applied late, must not take away a lock that its caller has got again meanwhile.
// So it deletes the key as this member had it when the call came. A newer one is deleted only by a second attempt, and
// only while the caller still waits. A member that is cut off does not hear that the caller has left. So it fails with
// Unavailable instead after a quarter of an election timeout, or 250 ms if that is longer.
void release(Member& member, const CallPtr& call, const std::string& key, std::optional<int64_t> created,
             Done<etcdserverpb::ResponseHeader> done);

// One attempt of that, and those that follow.
struct Release {
  std::string key;
  std::optional<int64_t> created{};
  int64_t written = 0;         // the key is deleted unless it was written after this revision
  int64_t retry_until_ms = 0;  // on the monotonic clock
};
void attempt_release(Member& member, const CallPtr& call, Release release, Done<etcdserverpb::ResponseHeader> done);

// Waits until no older key is left. `over` is called once, from any thread: with the header of a read that found the
// claim's key, or with an error. NotFound: the key is gone (its lease has expired, or it was deleted). Canceled: the
// call was cancelled. Otherwise the error that ended the watch.
class Turn : public std::enable_shared_from_this<Turn> {
 public:
  using Over = absl::AnyInvocable<void(Status, const etcdserverpb::ResponseHeader&)>;
  // Takes the call's on_cancel. `member` must outlive the wait.
  static void wait(Member& member, CallPtr call, Claim claim, Over over);

  Turn(Member& member, CallPtr call, Claim claim, Over over);

 private:
  void look();
  // Calls look() again when `key` is gone. `after`: a revision at which it existed.
  void watch(const std::string& key, int64_t after);
  void watch_own_key();
  void verify();
  void end(const Status& status, const etcdserverpb::ResponseHeader& header = {});

  Member& member_;
  const CallPtr call_;
  const Claim claim_;

  // The watches hold this object until end() releases them, so it lives as long as it waits.
  std::mutex mutex_;  // guards all below
  Over over_;         // empty once it was called
  uint64_t looks_ = 0;
  std::unique_ptr<OwnWatch> watch_;  // of the key before ours
  std::unique_ptr<OwnWatch> own_key_watch_;
};

// True when `key` exists and was created at `revision`; with 0, when it does not exist.
etcdserverpb::Compare created_at(const std::string& key, int64_t revision);
// A request for the oldest key under `prefix`, which has the lock or leads.
etcdserverpb::RangeRequest oldest_of(const std::string& prefix);
// The end of the range of all keys that begin with `prefix`; "\0" (all keys) if there is no such end.
std::string prefix_end(std::string prefix);

}  // namespace kv::server
