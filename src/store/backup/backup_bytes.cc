#include "store/backup/backup_bytes.h"

#include <openssl/evp.h>

#include <algorithm>

#include "base/check.h"

namespace kv::store {

Sha256::Sha256() : context_(EVP_MD_CTX_new()) {
  KV_CHECK(context_ != nullptr && EVP_DigestInit_ex(static_cast<EVP_MD_CTX*>(context_), EVP_sha256(), nullptr) == 1,
           "SHA-256 is not available");
}
Sha256::~Sha256() { EVP_MD_CTX_free(static_cast<EVP_MD_CTX*>(context_)); }
void Sha256::add(std::string_view bytes) {
  KV_CHECK(EVP_DigestUpdate(static_cast<EVP_MD_CTX*>(context_), bytes.data(), bytes.size()) == 1, "SHA-256 failed");
}
std::string Sha256::sum() {
  std::string out(kBackupSumBytes, '\0');
  KV_CHECK(EVP_DigestFinal_ex(static_cast<EVP_MD_CTX*>(context_), reinterpret_cast<unsigned char*>(out.data()),
                              nullptr) == 1,
           "SHA-256 failed");
  return out;
}

Status BackupBytes::read(size_t max, std::string* bytes) {
  bytes->clear();
  while (bytes->size() < max && remaining_bytes() > 0) {
    if (chunk_given_ == chunk_.size()) {
      // The sum is a message of its own, as etcd sends it.
      if (made_bytes_ == content_bytes_ && !bytes->empty()) break;
      KV_RETURN_IF_ERROR(next_chunk());
    }
    const size_t n = std::min(max - bytes->size(), chunk_.size() - chunk_given_);
    bytes->append(chunk_, chunk_given_, n);
    chunk_given_ += n;
    given_bytes_ += n;
  }
  return {};
}

Status BackupBytes::next_chunk() {
  chunk_.clear();
  chunk_given_ = 0;
  if (made_bytes_ == content_bytes_) {
    chunk_ = sha_.sum();
  } else {
    KV_RETURN_IF_ERROR(make(made_bytes_, &chunk_));
    KV_CHECK(!chunk_.empty() && chunk_.size() <= content_bytes_ - made_bytes_, "a backup is as long as was said");
    sha_.add(chunk_);
  }
  made_bytes_ += chunk_.size();
  return {};
}

}  // namespace kv::store
