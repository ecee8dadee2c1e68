// Sequences of well-formed calls with hostile fields, made on a real member through its client port.
#pragma once

#include "fuzz/target.h"

namespace kv::fuzz {

Target member_target();
// The same by a user who may read and write some keys. The others must stay secret and unchanged.
Target rights_target();

}  // namespace kv::fuzz
