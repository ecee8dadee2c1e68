// Requests as the log shows them: keys, options and sizes, never values. Long keys and transactions are cut.
#pragma once

#include <string>

#include "etcdserverpb/rpc.pb.h"

namespace kv::server {

std::string shape_of(const etcdserverpb::RangeRequest& request);
std::string shape_of(const etcdserverpb::PutRequest& put);
std::string shape_of(const etcdserverpb::DeleteRangeRequest& request);
std::string shape_of(const etcdserverpb::TxnRequest& request);

}  // namespace kv::server
