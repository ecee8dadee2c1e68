// Makes the users and roles of a cluster those of another one, passwords included.
#pragma once

#include "client/auth.h"
#include "server/data/etcd_snapshot.h"

namespace kv::kvctl {

// `present`: what `to` has now. It is etcd, or a kvd that follows another cluster: both take the hashes of passwords.
// `call` is for its changes. FailedPrecondition if etcd 3.4 would need a new password.
Status copy_users(const server::EtcdUsers& from, const server::EtcdUsers& present, bool to_etcd, client::Auth& to,
                  const client::CallOptions& call);

}  // namespace kv::kvctl
