#include "base/keyed_hash.h"

#include <gtest/gtest.h>
#include <openssl/core_names.h>
#include <openssl/evp.h>

#include <set>
#include <string>

namespace kv {
namespace {

uint64_t by_openssl(const SipKey& key, const std::string& bytes) {
  uint64_t hash = 0;
  size_t size = sizeof hash;
  unsigned compressions = 1, finalizations = 3;
  const OSSL_PARAM params[] = {
      OSSL_PARAM_construct_size_t(OSSL_MAC_PARAM_SIZE, &size),
      OSSL_PARAM_construct_uint(OSSL_MAC_PARAM_C_ROUNDS, &compressions),
      OSSL_PARAM_construct_uint(OSSL_MAC_PARAM_D_ROUNDS, &finalizations),
      OSSL_PARAM_construct_end(),
  };
  EXPECT_NE(EVP_Q_mac(nullptr, "SIPHASH", nullptr, nullptr, params, key.data(), sizeof key,
                      reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
                      reinterpret_cast<unsigned char*>(&hash), sizeof hash, nullptr),
            nullptr);
  return hash;
}

TEST(KeyedHash, Is_SipHash_1_3_for_every_length) {
  const SipKey key{0x0706050403020100, 0x8f0e0d0c0b0a0908};
  for (std::string bytes; bytes.size() < 300; bytes += static_cast<char>(bytes.size() * 37))
    EXPECT_EQ(siphash13(key, bytes), by_openssl(key, bytes)) << bytes.size();
}

TEST(KeyedHash, Each_part_counts_and_so_do_its_place_and_its_end) {
  const std::set<uint64_t> hashes = {keyed_hash("ab", "c", 1), keyed_hash("a", "bc", 1), keyed_hash("c", "ab", 1),
                                     keyed_hash("ab", "c", 2), keyed_hash("ab", "d", 1), keyed_hash("ab", "c")};
  EXPECT_EQ(hashes.size(), 6U);
}

}  // namespace
}  // namespace kv
