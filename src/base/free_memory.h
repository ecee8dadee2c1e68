#pragma once

#include <utility>

namespace kv {

// Empties a buffer and releases its memory. clear() and `= {}` both keep the memory of a string or a vector, which the
// memory budget then no longer counts.
template <typename Buffer>
void free_memory(Buffer& buffer) {
  (void)std::exchange(buffer, Buffer());
}

}  // namespace kv
