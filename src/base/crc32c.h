// CRC-32C (RFC 3720), for the files of etcd and RocksDB: ours have XXH3 (base/checksum.h).
#pragma once

#include <array>
#include <cstdint>
#include <cstring>
#include <string_view>

namespace kv {

// Whether this CPU has an instruction for it. Without one, crc32c() takes twenty times as long.
inline bool has_crc32c_instruction() {
#ifdef __x86_64__
  return __builtin_cpu_supports("sse4.2");
#else
  return false;
#endif
}

// `crc`: that of the bytes before these, 0 at the beginning.
inline uint32_t crc32c(uint32_t crc, std::string_view bytes) {
  static constexpr auto kTable = [] {
    std::array<uint32_t, 256> made{};
    for (uint32_t i = 0; i < made.size(); ++i) {
      uint32_t value = i;
      for (int bit = 0; bit < 8; ++bit) value = value >> 1 ^ ((value & 1) != 0 ? 0x82F63B78 : 0);
      made[i] = value;
    }
    return made;
  }();
  crc = ~crc;
#ifdef __x86_64__
  if (has_crc32c_instruction()) {
    uint64_t wide = crc;
    for (uint64_t word; bytes.size() >= sizeof word; bytes.remove_prefix(sizeof word)) {
      std::memcpy(&word, bytes.data(), sizeof word);
      asm("crc32q %1, %0" : "+r"(wide) : "r"(word));
    }
    crc = static_cast<uint32_t>(wide);
  }
#endif
  for (const char c : bytes) crc = kTable[(crc ^ static_cast<uint8_t>(c)) & 0xff] ^ crc >> 8;
  return ~crc;
}

}  // namespace kv
