// Passes a stream through to the cluster, both ways, as bytes.
#pragma once

#include <memory>

#include "api/call_table.h"
#include "proxy/answer_turns.h"
#include "proxy/callers.h"
#include "proxy/upstream.h"

namespace kv::proxy {

// `path` and `response_prototype` are those of the stream's row. The upstream and the converter must outlive the
// stream.
void open_tunnel(Upstream& upstream, Callers& callers, Intake& intake, Converter& converter, const std::string& path,
                 const google::protobuf::Message& response_prototype, std::shared_ptr<api::ServerStream> stream);

}  // namespace kv::proxy
