// --namespace: clients of the proxy see only the keys below a prefix, and see them without it.
#pragma once

#include <string>
#include <string_view>

#include "api/call_table.h"

namespace kv::proxy {

// Returns `row` with handlers that add `prefix` to the keys of requests, and remove it from the responses of streams.
// Names of locks and elections are keys. An empty prefix changes nothing.
api::Row below_prefix(api::Row row, const std::string& prefix);

// A unary handler calls this itself, if its method is_prefixed(): it owns the response, which may be too long to copy.
void remove_key_prefix(const std::string& prefix, google::protobuf::Message& response);
// Whether the stream is of such a row. It then parses each response whole.
bool removes_prefix(const api::ServerStream& stream);
// The same stream, but it sends responses as they are. A handler that removes the prefix itself can do so once for
// many.
api::ServerStream& unprefixed(api::ServerStream& stream);
// Permissions of roles are left alone, as in etcd.
bool is_prefixed(std::string_view path);

}  // namespace kv::proxy
