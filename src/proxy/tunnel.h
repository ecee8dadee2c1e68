// Passes a stream through to the cluster, both ways, as bytes.
#pragma once

#include <memory>

#include "api/call_table.h"
#include "proxy/answer_turns.h"
#include "proxy/callers.h"
#include "proxy/drop_limit.h"
#include "proxy/upstream/upstream.h"

namespace kv::proxy {

// `path` and `response_prototype` are those of the stream's row. What is passed by reference must live until the
// upstream has stopped.
void open_tunnel(std::shared_ptr<Upstream> upstream, DropLimit& drops, Callers& callers, Intake& intake,
                 Converter& converter, const std::string& path, const google::protobuf::Message& response_prototype,
                 std::shared_ptr<api::ServerStream> stream);

}  // namespace kv::proxy
