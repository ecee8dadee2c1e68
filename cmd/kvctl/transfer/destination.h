// The cluster that a migration writes to. kvd has a mode for following another cluster, and etcd has none, so each
// needs its own way to get every revision once.
#pragma once

#include <cstdint>
#include <memory>
#include <span>

#include "client/client.h"

namespace kv::kvctl {

// To disarm it lets a cluster of kvd take over.
inline constexpr client::Alarm kFollowingAlarm{.member_id = 0, .type = client::AlarmType::kFollowing};

// One thread at a time. The clients that it is made with must outlive it.
class Destination {
 public:
  virtual ~Destination() = default;

  // False once it has taken over.
  virtual Result<bool> follows(const client::CallOptions& call) = 0;
  // Whether this run of the command may write now. After false, begin_at() must be called again.
  virtual Result<bool> take_turn() = 0;
  // The destination is at `revision`. FailedPrecondition if it is found to differ from the source.
  virtual Status begin_at(int64_t revision) = 0;
  // Takes all events of the next revision. There are none if it changed only directories of /v2. Their leases exist.
  virtual Status add(int64_t revision, std::span<const client::Event> events) = 0;
  // Returns once everything that was added is in the destination.
  virtual Status finish() = 0;
  // Everything up to it is in the destination.
  virtual int64_t revision() const = 0;
  // For changes of leases and users. They fail if another run has moved the destination on from `at_revision`.
  static constexpr int64_t kAnyRevision = -1;
  virtual client::CallOptions change_call(int64_t at_revision = kAnyRevision) const = 0;
  // Whether this lease belongs to the migration, and not to a client.
  virtual bool uses_lease(int64_t id) const = 0;
  // The last step after which the source may still be opened again.
  virtual Status prepare_to_open() = 0;
  // Lets it take over. This may take effect even after an error.
  virtual Status open(const client::CallOptions& call) = 0;
};

// A cluster from `kvctl snapshot restore --follow`.
std::unique_ptr<Destination> following_kvd(Client& source, Client& destination, client::CallOptions call);

// A cluster from `etcdutl snapshot restore`, which need not run yet. A run that `cuts_over` gets the turn before
// others.
std::unique_ptr<Destination> restored_etcd(Client& source, Client& destination, bool cuts_over,
                                           client::CallOptions call);

// Reads all keys of both at `revision`. FailedPrecondition if they differ.
Status compare_keys(Client& source, Client& copy, int64_t revision, const client::CallOptions& call);

// kvd reports a version of etcd, so this tries a call that only kvd has. False also for a proxy of kvd.
Result<bool> is_kvd(Client& cluster, const client::CallOptions& call);

// The operation that has the effect of `event`.
inline client::Op op_of(const client::Event& event) {
  const client::KeyValue& kv = event.kv;
  return event.type == client::EventType::kDelete ? client::remove_op(kv.key)
                                                  : client::put_op(kv.key, kv.value, {.lease = kv.lease});
}

inline size_t bytes_of(std::span<const client::Event> events) {
  size_t bytes = 0;
  for (const client::Event& event : events) bytes += event.kv.key.size() + event.kv.value.size();
  return bytes;
}

inline Status not_a_copy(const std::string& why) {
  return {Code::kFailedPrecondition, "the destination is not a copy of the source: " + why};
}

// From add(): ask take_turn() again.
inline Status turn_lost() { return {Code::kFailedPrecondition, "the destination did not answer for too long"}; }

}  // namespace kv::kvctl
