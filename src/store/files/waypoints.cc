#include "store/files/waypoints.h"

#include <openssl/evp.h>
#include <sys/random.h>

#include "base/check.h"
#include "base/random.h"

namespace kv::store {
namespace {

constexpr size_t kHashSize = 8;
constexpr size_t kSecretSize = 16;

}  // namespace

bool has_waypoint(Rev rev) {
  return Random(static_cast<uint64_t>(rev.main) ^ (static_cast<uint64_t>(rev.sub) << 40)).one_in(kStepsPerWaypoint);
}

std::string WaypointKeys::new_secret() {
  std::string secret(kSecretSize, '\0');
  KV_CHECK(getrandom(secret.data(), kSecretSize, 0) == kSecretSize, "no random bytes");
  return secret;
}

std::string WaypointKeys::row(std::string_view key, Rev rev) const {
  static const EVP_MD* const sha256 = EVP_MD_fetch(nullptr, "SHA256", nullptr);
  const std::string text = std::string(secret_).append(key);
  unsigned char hash[EVP_MAX_MD_SIZE];
  KV_CHECK(EVP_Digest(text.data(), text.size(), hash, nullptr, sha256, nullptr) == 1, "no SHA-256");
  return std::string(reinterpret_cast<const char*>(hash), kHashSize) + history_key(rev);
}

bool decode_waypoint_row(std::string_view bytes, Rev* rev) {
  return bytes.size() > kHashSize && decode_history_key(bytes.substr(kHashSize), rev);
}

bool WaypointFilter::Filter(int, const rocksdb::Slice& key, const rocksdb::Slice&, std::string*, bool*) const {
  Rev rev;
  return decode_waypoint_row(key.ToStringView(), &rev) && rev.main < below_.load(std::memory_order_relaxed);
}

}  // namespace kv::store
