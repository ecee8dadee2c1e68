// Compares the column families of a state with each other.
//
// A flush that leaves out a family (files/flush_gate.h) tears the state: all its checksums are right, but that family
// lacks the last batches. So the newest changes of history are enough to show it.
#pragma once

#include <string>

#include "base/status.h"

namespace kv::store {

// DataLoss says what does not match. A lost grant or revocation of a lease without keys is not noticed. If both head
// and history end early, that is only logged. Changes no files, and reads about 16 MiB of history at most, and rarely
// all keys. `path` is the directory of a state that is not open.
Status check_families(const std::string& path);

}  // namespace kv::store
