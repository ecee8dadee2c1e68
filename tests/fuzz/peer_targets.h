#pragma once

#include "fuzz/target.h"

namespace kv::fuzz {

Target peer_target();  // a stream between members: the hello, then frames

}  // namespace kv::fuzz
