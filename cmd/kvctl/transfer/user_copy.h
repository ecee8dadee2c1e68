// Makes the users and roles of a cluster those of another one, passwords included.
#pragma once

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

// `present`: what `to` has now. It is etcd, or a kvd that follows another cluster: both take the hashes of passwords.
// `call` is for its changes. It changes nothing if the users are equal.
// FailedPrecondition if etcd 3.4 would need a new password.
Status copy_users(const server::EtcdUsers& from, const server::EtcdUsers& present, bool to_etcd, client::Auth& to,
                  const client::CallOptions& call);

}  // namespace kv::kvctl
