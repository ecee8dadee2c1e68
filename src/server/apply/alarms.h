// The cluster's alarms, as in etcd: a set of (member, type) that every member agrees on. Alarms block client requests.
// Each alarm is a record in the store, so it survives restarts. A copy in memory makes the checks free.
//
// NOSPACE of any member: no client may write more. Reads, deletions, compaction and lease expiry go on, because they
// free space. CORRUPT of any member: no client may change the key space at all. The member that the alarm names (0:
// every member) answers no reads either, because its data is known to be doubtful; etcd's member still answers them.
//
// kDiskShort of a member: its disk is nearly full, and the others go on without it. It refuses nothing. Clients see it
// as NOSPACE of that member, which is what operators look for. It has its own type in the log, because members of
// earlier versions would refuse writes for NOSPACE, and all members must refuse the same writes.
//
// A cluster may also follow another one: it was restored as a copy of one that is still in use, and `kvctl migrate`
// repeats that one's changes here, with their revisions. So nothing else may make a revision: no other client writes,
// and leases do not expire. Only a restore begins this. To deactivate the alarm kFollowing of member 0 ends it, but no
// such alarm is ever listed.
//
// Whether a command is refused is decided when it is applied, by the alarms that the log has raised so far, so
// all members agree.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "kvdpb/command.pb.h"
#include "store/store.h"

namespace kv::server {

// Records "alarm/<type>/<16 hex digits of the member>" hold "disk" or nothing.
inline constexpr std::string_view kAlarmPrefix = "alarm/";
std::string alarm_record(int type, uint64_t member);
// Is there while the cluster follows another one.
inline constexpr std::string_view kFollowingRecord = "following";

inline constexpr auto kDiskShort = static_cast<etcdserverpb::AlarmType>(100);
inline constexpr auto kFollowing = static_cast<etcdserverpb::AlarmType>(101);
// `kvctl migrate --cut-over` closes its source by CORRUPT of a member whose id has this upper half.
inline constexpr uint64_t kMigrationMark = 0x6b766d67;

class Alarms {
 public:
  // As in etcd, a root client may name members that don't exist, but only this many.
  static constexpr size_t kMaxAlarms = 1000;

  // Loads the alarms from the state: before anything is applied, and when the state is replaced. `self`: this member.
  void load(const store::Store& store, uint64_t self);

  // ---- the thread that applies ----
  // As in etcd's applier, ACTIVATE and DEACTIVATE answer with the alarm that exists or existed, and with none when
  // nothing changes. ResourceExhausted beyond kMaxAlarms.
  Status apply(const etcdserverpb::AlarmRequest& request, store::ApplyBatch& batch,
               etcdserverpb::AlarmResponse* response);
  void apply(const kvdpb::DiskAlarm& alarm, store::ApplyBatch& batch);

  // ---- any thread ----
  // "etcdserver: mvcc: database space exceeded" or "etcdserver: corrupt cluster" for a command that must not be applied
  // now. Also checked before a command is proposed, to spare the log.
  Status refuses(const kvdpb::Command& command) const;
  bool following() const { return following_.load(std::memory_order_relaxed); }
  // The leases of a closed cluster live and end in another one. So it must not promise them more time.
  bool closed_by_migration() const;
  // Whether this member may answer reads.
  Status refuses_reads() const;
  // All alarms of a type (NONE: of every type), sorted by type and then by member, as clients see them.
  std::vector<etcdserverpb::AlarmMember> list(etcdserverpb::AlarmType type = etcdserverpb::NONE) const;
  // The same without the alarms that do not concern this member: another member's kDiskShort.
  std::vector<etcdserverpb::AlarmMember> of_concern() const;
  bool raised(uint64_t member, etcdserverpb::AlarmType type) const;
  // Whether that member's NOSPACE was raised because of its disk.
  bool raised_by_disk(uint64_t member) const;

 private:
  enum class Cause : uint8_t { kAsked, kDisk };
  using Key = std::pair<int, uint64_t>;  // type, member

  void put(const Key& key, Cause cause, store::ApplyBatch& batch);
  void publish_locked();

  mutable std::mutex mutex_;  // guards set_, self_
  std::map<Key, Cause> set_;
  uint64_t self_ = 0;
  // For frequent checks. The first three are derived from set_.
  std::atomic<bool> nospace_{false};
  std::atomic<bool> corrupt_{false};
  std::atomic<bool> self_corrupt_{false};
  std::atomic<bool> following_{false};
};

}  // namespace kv::server
