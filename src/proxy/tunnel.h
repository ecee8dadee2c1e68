// Passes a stream through to the cluster, both ways, as bytes.
#pragma once

#include <memory>

#include "api/call_table.h"
#include "proxy/answer_turns.h"
#include "proxy/callers.h"
#include "proxy/drop_limit.h"
#include "proxy/upstream/upstream.h"

namespace kv::proxy {

// `row` is the stream's. What else is passed by reference must live until the upstream has stopped.
void open_tunnel(std::shared_ptr<Upstream> upstream, DropLimit& drops, Callers& callers, Intake& intake,
                 Converter& converter, const api::Row& row, std::shared_ptr<api::ServerStream> stream);

}  // namespace kv::proxy
