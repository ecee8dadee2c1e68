// The raft log: its records, and the frames of its write-ahead logs.
#pragma once

#include "fuzz/target.h"

namespace kv::fuzz {

Target log_target();

}  // namespace kv::fuzz
