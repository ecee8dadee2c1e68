#include "api/net/io/block_pool.h"

#include <array>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <utility>

namespace kv::api {
namespace {

constexpr size_t kStep = 64;              // classes are multiples of this
constexpr size_t kClasses = 16;           // so blocks of up to 1 KiB are kept
constexpr size_t kKeptBytes = 256 << 10;  // of each class and thread; no budget counts them

// The sanitizers see more when nothing is kept.
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
constexpr bool kKeep = false;
#else
constexpr bool kKeep = true;
#endif

// Precedes each block.
struct alignas(std::max_align_t) Header {
  size_t size;   // that the block has room for
  Header* next;  // in a list of free blocks
};

// The class of a block with room for `size`, which is a multiple of kStep; kClasses and more: it has no class.
size_t class_of(size_t size) { return size / kStep - 1; }

struct FreeLists {
  ~FreeLists();
  void clear();
  std::array<Header*, kClasses> first{};
  std::array<uint32_t, kClasses> count{};
};

// Has no destructor, so that it can still be read when the thread is about to end and its lists are destroyed.
thread_local bool t_keeps_blocks = false;
thread_local FreeLists t_lists;

FreeLists::~FreeLists() {
  t_keeps_blocks = false;
  clear();
}

void FreeLists::clear() {
  count = {};
  for (Header* block : std::exchange(first, {})) {
    while (block != nullptr) {
      Header* const next = block->next;
      std::free(block);
      block = next;
    }
  }
}

}  // namespace

void pool_begin_anew() {
  t_lists.clear();
  t_keeps_blocks = kKeep;
}

void* pool_allocate(size_t size) {
  size = size == 0 ? kStep : (size + kStep - 1) / kStep * kStep;
  const size_t c = class_of(size);
  if (c < kClasses && t_keeps_blocks) {
    if (Header* const block = t_lists.first[c]) {
      t_lists.first[c] = block->next;
      --t_lists.count[c];
      return block + 1;
    }
  }
  auto* const block = static_cast<Header*>(std::malloc(sizeof(Header) + size));
  if (block == nullptr) return nullptr;
  block->size = size;
  return block + 1;
}

void pool_free(void* memory) {
  if (memory == nullptr) return;
  Header* const block = static_cast<Header*>(memory) - 1;
  const size_t c = class_of(block->size);
  if (c >= kClasses || !t_keeps_blocks || t_lists.count[c] * block->size >= kKeptBytes) {
    std::free(block);
    return;
  }
  block->next = t_lists.first[c];
  t_lists.first[c] = block;
  ++t_lists.count[c];
}

size_t pool_bytes_of(const void* memory) {
  return memory == nullptr ? 0 : sizeof(Header) + (static_cast<const Header*>(memory) - 1)->size;
}

void* pool_reallocate(void* memory, size_t size) {
  if (memory == nullptr) return pool_allocate(size);
  const size_t have = (static_cast<Header*>(memory) - 1)->size;
  if (size <= have) return memory;
  void* const larger = pool_allocate(size);
  if (larger == nullptr) return nullptr;
  std::memcpy(larger, memory, have);
  pool_free(memory);
  return larger;
}

}  // namespace kv::api
