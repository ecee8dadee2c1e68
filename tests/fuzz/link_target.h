// The proxy's own gRPC client, against a member that sends any frames.
#pragma once

#include "fuzz/target.h"

namespace kv::fuzz {

Target link_target();

}  // namespace kv::fuzz
