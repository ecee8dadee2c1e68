#include "archive/place.h"

#include <openssl/evp.h>

#include "archive/directory_place.h"
#include "archive/s3_place.h"

namespace kv::archive {
namespace {

constexpr size_t kSumBytes = 32;

}  // namespace

Result<std::unique_ptr<Place>> Place::at(const std::string& where, Links links, std::chrono::milliseconds patience) {
  if (where.empty()) return invalid_argument("no place for backups is given");
  if (where.starts_with("s3://")) return make_s3_place(where, read_s3_environment());
  if (where.find("://") != std::string::npos) {
    return invalid_argument("\"" + where + "\" is neither a directory nor s3://BUCKET/PREFIX");
  }
  return make_directory_place(where, links, patience);
}

Status Place::read_checked(const Name& name, Take take) {
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> hash(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  EVP_DigestInit_ex(hash.get(), EVP_sha256(), nullptr);
  std::string last;  // what may be the sum
  KV_RETURN_IF_ERROR(read(name, [&](std::string_view bytes) -> Status {
    last += bytes;
    if (last.size() > kSumBytes) {
      EVP_DigestUpdate(hash.get(), last.data(), last.size() - kSumBytes);
      last.erase(0, last.size() - kSumBytes);
    }
    return take(bytes);
  }));
  unsigned char sum[EVP_MAX_MD_SIZE];
  EVP_DigestFinal_ex(hash.get(), sum, nullptr);
  if (last == std::string_view(reinterpret_cast<const char*>(sum), kSumBytes)) return {};
  return {Code::kDataLoss, name.text() + " is damaged: its SHA-256 does not match"};
}

}  // namespace kv::archive
