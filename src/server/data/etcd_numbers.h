// Numbers in etcd's database. They are stored in 8 bytes, big endian.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace kv::server {

// etcd raises shorter TTLs to this one, with its default election timeout. Its log has the TTL that was asked for.
inline constexpr int64_t kEtcdMinLeaseTtlS = 2;

inline std::string big_endian(uint64_t n) {
  std::string bytes(8, '\0');
  for (size_t i = bytes.size(); i-- > 0; n >>= 8) bytes[i] = static_cast<char>(n);
  return bytes;
}

inline uint64_t from_big_endian(std::string_view bytes) {
  uint64_t n = 0;
  for (const char c : bytes) n = n << 8 | static_cast<uint8_t>(c);
  return n;
}

}  // namespace kv::server
