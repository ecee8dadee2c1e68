// Sends spans to an OpenTelemetry collector, as etcd does: by OTLP over gRPC, without TLS.
#pragma once

#include <memory>

#include "api/tracing.h"
#include "kvd/settings/config.h"

namespace kvd {

// Null when tracing is off. A collector that can't be reached costs spans, and is named in the log.
std::unique_ptr<kv::api::Tracer> start_tracing(const TracingSetup& setup);

}  // namespace kvd
