// Passes a stream through to the cluster, both ways, as bytes.
#pragma once

#include <memory>

#include "api/call_table.h"
#include "proxy/answer_turns.h"
#include "proxy/callers.h"
#include "proxy/upstream.h"

namespace kv::proxy {

// `path` and `response_prototype` are those of the stream's row. The intake and the converter must live until the
// upstream has stopped.
void open_tunnel(std::shared_ptr<Upstream> upstream, Callers& callers, Intake& intake, Converter& converter,
                 const std::string& path, const google::protobuf::Message& response_prototype,
                 std::shared_ptr<api::ServerStream> stream);

}  // namespace kv::proxy
