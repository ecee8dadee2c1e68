// The bytes of HTTP/2 (RFC 9113), for inputs that are made of frames.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace kv::fuzz {

inline constexpr std::string_view kClientPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
inline constexpr size_t kData = 0, kHeaders = 1, kPriority = 2, kReset = 3, kSettings = 4, kPing = 6, kGoaway = 7,
                        kWindow = 8, kContinuation = 9;
inline constexpr size_t kEndStream = 0x1, kEndHeaders = 0x4;

// Big-endian.
inline std::string number(size_t value, int bytes) {
  std::string out;
  while (bytes-- > 0) out += static_cast<char>(value >> 8 * bytes);
  return out;
}

inline std::string frame(size_t type, size_t flags, size_t stream, const std::string& payload) {
  return number(payload.size(), 3) + number(type, 1) + number(flags, 1) + number(stream, 4) + payload;
}

// HPACK (RFC 7541, 6.2): a literal field, kept in the table or not. Both texts are cut to 126 bytes.
inline std::string field(std::string_view name, std::string_view value, bool indexed = false) {
  const auto text = [](std::string_view t) {
    t = t.substr(0, 126);
    return number(t.size(), 1) + std::string(t);
  };
  return std::string(1, indexed ? '\x40' : '\0') + text(name) + text(value);
}

}  // namespace kv::fuzz
