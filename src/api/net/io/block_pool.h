// Memory for what every call allocates and frees again: blocks of a few sizes, kept in lists of the calling thread.
// malloc's own thread cache holds seven blocks of a size, which is too few for a burst of a hundred calls: without the
// pool, malloc took a fifth of the cost of an empty call.
//
// Any thread may free what another has allocated: the block then stays with the thread that freed it.
#pragma once

#include <cstddef>
#include <new>

namespace kv::api {

// Frees the blocks that this thread has kept. A thread keeps none before its first call, and must then repeat it
// several times a second. A client can arrange that each kept block is alone in its pages, which then stay resident.
void pool_begin_anew();

// Like malloc, realloc and free. Null when there is no memory.
void* pool_allocate(size_t size);
void* pool_reallocate(void* block, size_t size);
void pool_free(void* block);
// The memory that a block takes; 0 for null.
size_t pool_bytes_of(const void* block);

// For std::allocate_shared and containers.
template <typename T>
struct PoolAllocator {
  using value_type = T;

  PoolAllocator() = default;
  template <typename U>
  PoolAllocator(const PoolAllocator<U>&) {}  // NOLINT: all are alike

  T* allocate(size_t n) {
    static_assert(alignof(T) <= alignof(std::max_align_t));
    void* const block = pool_allocate(n * sizeof(T));
    if (block == nullptr) throw std::bad_alloc();
    return static_cast<T*>(block);
  }
  void deallocate(T* block, size_t) { pool_free(block); }

  template <typename U>
  bool operator==(const PoolAllocator<U>&) const {
    return true;
  }
};

}  // namespace kv::api
