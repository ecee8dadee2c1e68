// etcd 2's proxy (--proxy): the process is no member. It is a gateway on --listen-client-urls, which learns the members
// from their peer ports. It keeps their peer URLs in DATA_DIR/proxy/cluster, as etcd does.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/status.h"
#include "kvd/settings/config.h"

namespace kvd {

// Whether a proxy of etcd or kvd has run in this directory.
bool is_proxy_directory(const std::string& data_dir);

// Serves until `pause`, which waits for some milliseconds, returns false. Canceled if that happens during discovery.
kv::Status run_v2_proxy(const Config& config, const std::function<bool(int64_t)>& pause);

}  // namespace kvd
