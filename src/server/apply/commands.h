// The table of commands: one row for each case of kvdpb::Command, with everything that depends on the case.
//
// What a row decides must depend on the command and the state alone, so that all members decide the same.
#pragma once

#include <google/protobuf/arena.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "kvdpb/command.pb.h"
#include "server/apply/applier.h"
#include "server/members/membership.h"
#include "store/auth/auth_rights.h"

namespace kv::server {

// What the commands of one store batch work on, and what they leave for the applier.
struct Round {
  store::ApplyBatch& batch;
  MemberRecords members;
  Alarms* alarms;  // may be null
  // For the headers of responses. The store sets their revision.
  uint64_t cluster_id;
  uint64_t member_id;
  uint64_t term;

  LeaseNews lease_news;
  std::vector<std::pair<std::string, store::Identity>> tokens;  // that were issued

  // Of the current command.
  const raft::Entry* entry = nullptr;
  google::protobuf::Arena* arena = nullptr;
  google::protobuf::Message* response = nullptr;  // on the arena; null: it has none
};

struct CommandRow {
  // Checked when the command is applied, so a revocation takes effect from its own place in the log. A command that is
  // marked `by_member` needs no right.
  enum class Needs : uint8_t {
    kMember,  // that mark
    kRoot,
    kUser,
    kKeys,     // what `permit` says
    kNothing,  // no client can send it, and earlier versions do not mark it
  };
  // The alarms that refuse it, besides NOSPACE, which refuses everything with a cost.
  static constexpr uint8_t kCorrupt = 1;
  static constexpr uint8_t kFollowing = 2;  // the cluster repeats the changes of another one

  kvdpb::Command::RequestCase request;
  Needs needs;
  uint8_t refused_by;
  Status (*apply)(const kvdpb::Command&, Round&);

  // The others may be null.
  Status (*permit)(const kvdpb::Command&, const store::Rights&) = nullptr;
  size_t (*cost)(const kvdpb::Command&) = nullptr;
  size_t (*copies)(const kvdpb::Command&) = nullptr;
  size_t (*longest_key)(const kvdpb::Command&) = nullptr;  // of those that it may write, in bytes
  // Whether the answer may hold stored data, which can be much larger than the request suggests.
  bool (*returns_values)(const kvdpb::Command&) = nullptr;
  std::string (*shape)(const kvdpb::Command&) = nullptr;
  // Called in place of `apply` when an alarm refuses the command.
  void (*refused)(const kvdpb::Command&, Round&) = nullptr;
};

// Null for a command of a newer version. Any thread.
const CommandRow* row_of(const kvdpb::Command& command);

// Checks alarms, then rights, and applies the command. An error is for its client; the command then had no effect.
Status apply_command(const CommandRow& row, const kvdpb::Command& command, Round& round);

// What apply_command() would say about the rights of `who` in `state`, except that the keys on leases are not looked
// at. So it reads nothing from disk. Only this check refuses long keys and very many nested ranges from a user without
// the root role. Any thread.
Status permit_in_advance(const kvdpb::Command& command, const store::AuthState& state, const store::Identity& who,
                         size_t max_user_key_bytes);

// Bytes of the quota, as etcd estimates them. A put: its key, its value and 256. A transaction: its larger branch.
size_t space_cost(const kvdpb::Command& command);

// How many stored values the command may write again: puts with ignore_value, and refreshes of /v2/keys. Their size is
// not part of its cost, because it is known only when the command is applied.
size_t copied_values(const kvdpb::Command& command);

// The bytes of the longest key that the command may write.
size_t longest_key(const kvdpb::Command& command);

// The command as the log shows it, without values.
std::string shape_of(const kvdpb::Command& command);

}  // namespace kv::server
