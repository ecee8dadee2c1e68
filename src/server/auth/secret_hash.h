// Recognizes a password without keeping it: HMAC-SHA-256 (RFC 2104) with a random key.
#pragma once

#include <array>
#include <initializer_list>
#include <string>
#include <string_view>

namespace kv::server {

// Any thread. Each object has a key of its own, so never store or send the values.
class SecretHash {
 public:
  SecretHash();

  // 32 bytes. Parts that are divided differently give different values. No copy of them stays in memory.
  std::string of(std::initializer_list<std::string_view> parts) const;

 private:
  std::array<unsigned char, 32> key_;
};

}  // namespace kv::server
