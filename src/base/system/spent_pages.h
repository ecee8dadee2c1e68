// Returns a long buffer's pages to the system while it is sent. Freeing 55 MB at once takes the kernel over 10 ms, and
// the other clients of an I/O thread would wait for that.
#pragma once

#include <cstddef>
#include <span>

namespace kv {

// The reader of `buffer` has moved on from offset `from` to `to`, and never reads before `to` again. Those bytes may
// become zeros. The buffer must be on the heap, and have no other reader.
void release_spent_pages(std::span<char> buffer, size_t from, size_t to);

}  // namespace kv
