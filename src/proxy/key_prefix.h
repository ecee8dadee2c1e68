// --namespace: clients of the proxy see only the keys below a prefix, and see them without it.
#pragma once

#include <string>

#include "api/call_table.h"

namespace kv::proxy {

// Returns `row` with handlers that add `prefix` to the keys of requests, and remove it from those of responses. Names
// of locks and elections are keys. Permissions of roles are left alone, as in etcd. An empty prefix changes nothing.
api::Row below_prefix(api::Row row, const std::string& prefix);

}  // namespace kv::proxy
