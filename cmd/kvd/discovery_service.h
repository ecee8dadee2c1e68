// The first members of a cluster from etcd's discovery service (--discovery-endpoints): another cluster of etcd or kvd.
// Below /_etcd/registry/TOKEN it has the key _config/size, and each member registers as members/ID. Those that
// register first form the cluster.
#pragma once

#include <functional>

#include "base/status.h"
#include "kvd/settings/config.h"

namespace kvd {

// Registers this member, waits for the others, and sets initial_cluster and its token. It also waits for a service that
// does not answer. `pause` is called between attempts; if it returns false, the result is Canceled.
// InvalidArgument: the size is missing, the cluster is full, or a name is taken.
kv::Status ask_discovery_service(const DiscoveryService& service, const std::function<bool()>& pause,
                                 kv::server::MemberOptions* options);

}  // namespace kvd
