// The first members of a cluster from etcd 2's discovery (--discovery). The URL is that of a directory of the /v2 API.
// Its key _config/size holds the number of members, and each member registers under its id. Those that register first
// form the cluster.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/status.h"
#include "server/cluster/options.h"

namespace kvd {

struct Discovered {
  std::map<std::string, std::vector<std::string>> members;  // peer URLs by name
  bool has_self = false;                                    // false: the cluster was full
};

// Registers `self` if there is room, and waits until the cluster is complete. A proxy passes null. It also waits for a
// service that does not answer. `pause` is called between attempts; if it returns false, the result is Canceled.
// InvalidArgument: the URL is wrong, the size is missing, or a name is taken. No error has the URL's path, a secret.
kv::Result<Discovered> ask_v2_discovery(const std::string& url, const kv::server::MemberOptions* self,
                                        const std::function<bool()>& pause);

}  // namespace kvd
