#include "server/auth/secret_hash.h"

#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <openssl/sha.h>

#include "base/check.h"
#include "server/auth/secret.h"

namespace kv::server {

SecretHash::SecretHash() {
  KV_CHECK(RAND_bytes(key_.data(), static_cast<int>(key_.size())) == 1, "the system has random numbers");
}

std::string SecretHash::of(std::initializer_list<std::string_view> parts) const {
  // The lengths come first, and the text must not move when the parts are added.
  std::string text;
  size_t bytes = 0;
  for (const std::string_view part : parts) {
    text.append(std::to_string(part.size())).append(" ");
    bytes += part.size();
  }
  text.reserve(text.size() + 1 + bytes);
  text.append(":");
  for (const std::string_view part : parts) text.append(part);

  std::string hash(SHA256_DIGEST_LENGTH, '\0');
  const auto* made = HMAC(EVP_sha256(), key_.data(), static_cast<int>(key_.size()),
                          reinterpret_cast<const unsigned char*>(text.data()), text.size(),
                          reinterpret_cast<unsigned char*>(hash.data()), nullptr);
  KV_CHECK(made != nullptr, "SHA-256 is there");
  wipe(&text);
  return hash;
}

}  // namespace kv::server
