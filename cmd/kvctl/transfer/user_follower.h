// Keeps the users and roles of a migration's destination equal to those of its source. A user who was deleted at the
// source must not read its new keys at the destination.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <utility>

#include "client/auth.h"
#include "client/client.h"
#include "kvctl/transfer/destination.h"
#include "kvctl/transfer/user_copy.h"

namespace kv::kvctl {

// One thread at a time.
class UserFollower {
 public:
  struct Cluster {
    Client& client;
    client::Auth& auth;
  };
  // `to` is the cluster of `destination`. The clients and `destination` must outlive this object. `folder`: where a
  // backup may be stored for a moment.
  UserFollower(Cluster from, Cluster to, Destination& destination, bool to_etcd, std::string folder,
               client::CallOptions call)
      : from_(from),
        to_(to),
        destination_(destination),
        to_etcd_(to_etcd),
        folder_(std::move(folder)),
        call_(std::move(call)) {}

  // Calls match() if the source's users have changed. It asks once a second at most.
  Status follow();
  // Makes the users equal. That takes a backup of each cluster, unless both have no users or roles.
  Status match();
  // users_changed() unless both are as the last match() left them. One must have succeeded before.
  Status check();

 private:
  Status copy(const UsersVersion& there, const UsersVersion& here, std::optional<server::EtcdUsers>& wanted);

  const Cluster from_;
  const Cluster to_;
  Destination& destination_;
  const bool to_etcd_;
  const std::string folder_;
  const client::CallOptions call_;
  struct Copied {
    UsersVersion source;       // before they were copied
    UsersVersion destination;  // afterwards
  };
  std::optional<Copied> copied_;
  std::chrono::steady_clock::time_point looked_{};
};

inline Status users_changed() { return {Code::kAborted, "users were changed at the last moment"}; }

}  // namespace kv::kvctl
