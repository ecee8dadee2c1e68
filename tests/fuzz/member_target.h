// Sequences of well-formed calls with hostile fields, made on a real member through its client port.
#pragma once

#include "fuzz/target.h"

namespace kv::fuzz {

Target member_target();

}  // namespace kv::fuzz
