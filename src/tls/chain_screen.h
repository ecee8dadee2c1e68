// Looks at the bytes of the other side's certificates before OpenSSL decodes them. Internal.
//
// OpenSSL decodes every key of a chain before it checks anything. A key may bring its own curve, and one of 300 bytes
// then takes a quarter of a second. Each attribute of a name takes twenty times its bytes.
#pragma once

#include <cstddef>
#include <string_view>

namespace kv::tls {

struct ScreenedChain {
  const char* refusal = nullptr;  // why it must not be decoded; null: it may be
  size_t decoded_bytes = 0;       // an estimate of the memory that OpenSSL keeps for it
};

// Takes the body of a Certificate message (RFC 8446, 4.4.2; RFC 5246, 7.4.2).
// It may have 16 certificates with these keys: RSA, EdDSA, or an uncompressed point on a named curve.
ScreenedChain screen_chain(std::string_view message, bool is_tls_13);

}  // namespace kv::tls
