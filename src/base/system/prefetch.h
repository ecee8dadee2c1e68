// Starts to load memory into this core's cache, for writing. A line that another core has used takes some 100 ns to
// arrive: code that asks for all its lines first waits once, and not once for each. The memory need not be valid.
#pragma once

#include <cstddef>
#include <span>

namespace kv {

inline void prefetch_line(const void* address) {
#if defined(__x86_64__)
  // Without -mprfchw, the compiler's built-in only asks for a copy to read. Old CPUs ignore this instruction.
  asm volatile("prefetchw (%0)" : : "r"(address));
#else
  __builtin_prefetch(address, 1);
#endif
}

inline void prefetch(std::span<const std::byte> memory) {
  constexpr size_t kLineBytes = 64;
  for (size_t at = 0; at < memory.size(); at += kLineBytes) prefetch_line(memory.data() + at);
}

template <typename T>
std::span<const std::byte> memory_of(const T& object) {
  return std::as_bytes(std::span(&object, 1));
}

}  // namespace kv
