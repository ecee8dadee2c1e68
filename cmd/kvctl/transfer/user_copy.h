// Makes the users and roles of a cluster those of another one, passwords included.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "client/auth.h"
#include "server/data/etcd_snapshot.h"

namespace kv::kvctl {

// Changes with every change of users, roles or `auth enable`. None: etcd 3.4, which can't tell.
struct AuthRevision {
  uint64_t revision = 0;
  bool enabled = false;
  bool operator==(const AuthRevision&) const = default;
};
using UsersVersion = std::optional<AuthRevision>;
Result<UsersVersion> users_version(client::Auth& cluster, const client::CallOptions& call);
// Whether a backup has at least `version`. A member that is cut off sends its own old state.
inline bool is_current(const server::EtcdUsers& backup, const UsersVersion& version) {
  // A cluster without changes has revision 0 or 1.
  return !version ||
         (std::max<uint64_t>(backup.revision, 1) >= version->revision && backup.enabled == version->enabled);
}

// `present`: what `to` has now. It is etcd, or a kvd that follows another cluster: both take the hashes of passwords.
// `call` is for its changes. It changes nothing if the users are equal.
// FailedPrecondition if etcd 3.4 would need a new password.
Status copy_users(const server::EtcdUsers& from, const server::EtcdUsers& present, bool to_etcd, client::Auth& to,
                  const client::CallOptions& call);

}  // namespace kv::kvctl
