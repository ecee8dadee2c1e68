// Debian builds RocksDB for CPUs without SSE 4.2, so it checks every byte of the raft log with tables. The linker sends
// its calls of rocksdb::crc32c::Extend here (--wrap), where the CPU's instruction does the same four times as fast.
#include <cstddef>
#include <cstdint>

#include "base/crc32c.h"

namespace kvd {

uint32_t crc_of_rocksdb(uint32_t crc, const char* data, size_t size) asm("__real_" KVD_ROCKSDB_CRC);
uint32_t crc_for_rocksdb(uint32_t crc, const char* data, size_t size) asm("__wrap_" KVD_ROCKSDB_CRC);

uint32_t crc_for_rocksdb(uint32_t crc, const char* data, size_t size) {
  return kv::has_crc32c_instruction() ? kv::crc32c(crc, {data, size}) : crc_of_rocksdb(crc, data, size);
}

}  // namespace kvd
