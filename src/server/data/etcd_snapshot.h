// Converts backups of etcd, as `etcdctl snapshot save` makes them, and its database files into a state of kvd. All keys
// keep their revisions, versions and leases, and the history that etcd still had. Users and roles keep their passwords.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"

namespace kv::store {
class BoltFile;
}

namespace kv::server {

struct EtcdSnapshot {
  uint32_t hash = 0;  // as etcdutl prints it; by look_at_etcd_snapshot() only
  int64_t revision = 0;
  int64_t compact_revision = -1;  // never compacted; etcd accepts a compaction at 0
  uint64_t keys = 0;              // that exist at `revision`; counted by look_at_etcd_snapshot() only
  uint64_t size_bytes = 0;
  uint64_t applied_index = 0;
  uint64_t applied_term = 0;
  std::string version;  // of the storage; empty before 3.6
};

// Whether a file ends with a SHA-256, right or wrong.
bool has_etcd_hash(const store::BoltFile& file);

// Reads all of it, and takes memory for the names of all keys. DataLoss when it is damaged. Unless `skip_hash_check`,
// the SHA-256 at its end must be there and match; a file that was copied from a data directory has none.
Result<EtcdSnapshot> look_at_etcd_snapshot(const store::BoltFile& file, bool skip_hash_check);

// Its users and roles.
struct EtcdUsers {
  struct Permission {
    int kind = 0;  // authpb.Permission.Type
    std::string key, range_end;
  };
  struct Role {
    std::string name;
    std::vector<Permission> permissions;
  };
  struct User {
    std::string name;
    std::string password_hash;  // bcrypt
    bool no_password = false;   // logs in by certificate only
    std::vector<std::string> roles;
  };
  bool enabled = false;
  uint64_t revision = 0;  // counts the changes of users and roles
  std::vector<Role> roles;
  std::vector<User> users;
};
Result<EtcdUsers> read_etcd_users(const std::string& path);

struct EtcdConversion {
  bool skip_hash_check = false;
  // etcd's log goes on from this state, and other members begin at other entries. Leases then have no grant numbers and
  // no remaining time, like those of Command.from_etcd.
  bool continues_log = false;
  uint64_t applied_term = 0;                                 // 0: what the file says, which is nothing before 3.5
  std::vector<std::pair<std::string, std::string>> records;  // to add to the state (Store::put_record)
};
// Creates the directory `state`, which must not exist, as a state of kvd with the same content. Errors as above, and
// ResourceExhausted for a full disk.
Result<EtcdSnapshot> convert_etcd_snapshot(const std::string& path, const std::string& state,
                                           const EtcdConversion& options);
Result<EtcdSnapshot> convert_etcd_snapshot(const store::BoltFile& file, const std::string& state,
                                           const EtcdConversion& options);

}  // namespace kv::server
