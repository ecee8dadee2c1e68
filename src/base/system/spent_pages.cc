#include "base/system/spent_pages.h"

#include <sys/mman.h>

#include <algorithm>
#include <cstdint>

namespace kv {

void release_spent_pages(std::span<char> buffer, size_t from, size_t to) {
  // jemalloc keeps shorter buffers for the next one, which saves page faults.
  constexpr size_t kLeastBufferBytes = 8 << 20;
  // A huge page, so that none is split. It takes about 0.3 ms.
  constexpr uintptr_t kStep = 2 << 20;
  if (buffer.size() < kLeastBufferBytes) return;
  const auto start = reinterpret_cast<uintptr_t>(buffer.data());
  const auto round_down = [](uintptr_t address) { return address / kStep * kStep; };
  const uintptr_t begin = std::max(round_down(start + from), round_down(start + kStep - 1));
  const uintptr_t end = round_down(start + to);
  if (begin < end) (void)::madvise(reinterpret_cast<void*>(begin), end - begin, MADV_DONTNEED);
}

}  // namespace kv
