#include "tls/files.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

namespace kv::tls {
namespace {

Status bad(const std::string& path, const std::string& why) {
  return {Code::kInvalidArgument, "TLS file \"" + path + "\": " + why};
}

BioPtr memory_of(std::string_view text) { return BioPtr(BIO_new_mem_buf(text.data(), static_cast<int>(text.size()))); }

// PEM's readers end with "no start line" when there is no further object.
bool is_end_of_pem() {
  const unsigned long last = ERR_peek_last_error();
  const bool end = ERR_GET_LIB(last) == ERR_LIB_PEM && ERR_GET_REASON(last) == PEM_R_NO_START_LINE;
  if (end) ERR_clear_error();
  return end;
}

int no_passphrase(char*, int, int, void*) { return -1; }

// OpenSSL compares only the public part of a key with a certificate. Other kinds of keys are not checked.
bool is_consistent(EVP_PKEY* key) {
  if (!EVP_PKEY_is_a(key, "EC")) return true;
  const std::unique_ptr<EVP_PKEY_CTX, decltype(&EVP_PKEY_CTX_free)> context(EVP_PKEY_CTX_new(key, nullptr),
                                                                            EVP_PKEY_CTX_free);
  return context && EVP_PKEY_pairwise_check(context.get()) != 0;
}

}  // namespace

FileStamp stamp_of(const std::string& path) {
  struct stat info {};
  if (path.empty() || ::stat(path.c_str(), &info) != 0) return {};
  const auto in_ns = [](const timespec& time) { return time.tv_sec * 1'000'000'000 + time.tv_nsec; };
  return {info.st_dev, info.st_ino, info.st_size, in_ns(info.st_mtim), in_ns(info.st_ctim)};
}

Result<std::string> read_small_file(const std::string& path) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (fd < 0) return bad(path, std::strerror(errno));
  std::string text;
  char piece[16384];
  ssize_t n = 0;
  while ((n = ::read(fd, piece, sizeof piece)) != 0) {
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) break;
    text.append(piece, static_cast<size_t>(n));
    if (text.size() > kMaxFileBytes) break;
  }
  const int error = errno;
  ::close(fd);
  if (n < 0) return bad(path, std::strerror(error));
  if (text.size() > kMaxFileBytes) return bad(path, "is longer than 8 MiB");
  return text;
}

Result<std::vector<X509Ptr>> parse_certificates(std::string_view pem) {
  const BioPtr bio = memory_of(pem.empty() ? "" : pem);  // OpenSSL refuses a null pointer
  ERR_clear_error();
  std::vector<X509Ptr> all;
  while (X509* const one = PEM_read_bio_X509_AUX(bio.get(), nullptr, no_passphrase, nullptr)) all.emplace_back(one);
  if (!is_end_of_pem()) return invalid_argument(openssl_error());
  if (all.empty()) return invalid_argument("contains no certificate in PEM");
  return all;
}

Result<std::vector<X509Ptr>> read_certificates(const std::string& path) {
  const auto text = read_small_file(path);
  if (!text.ok()) return text.status();
  auto all = parse_certificates(*text);
  if (!all.ok()) return bad(path, all.status().text());
  return all;
}

Result<std::vector<CrlPtr>> read_revocation_lists(const std::string& path) {
  const auto text = read_small_file(path);
  if (!text.ok()) return text.status();
  const BioPtr bio = memory_of(*text);
  ERR_clear_error();
  std::vector<CrlPtr> all;
  while (X509_CRL* const one = PEM_read_bio_X509_CRL(bio.get(), nullptr, no_passphrase, nullptr)) all.emplace_back(one);
  if (!is_end_of_pem()) return bad(path, openssl_error());
  // OpenSSL skips a list whose first line is damaged, as it skips a comment.
  size_t ends = 0;
  for (size_t at = 0; (at = text->find("-----END X509 CRL", at)) != std::string::npos; ++at) ++ends;
  if (ends > all.size()) return bad(path, "has a revocation list whose BEGIN line is damaged");
  if (!all.empty() && text->find('\0') != std::string::npos) return bad(path, "has zero bytes: a list may be missing");
  if (!all.empty()) return all;
  const auto* at = reinterpret_cast<const unsigned char*>(text->data());
  const auto* const end = at + text->size();
  CrlPtr der(d2i_X509_CRL(nullptr, &at, static_cast<long>(text->size())));
  ERR_clear_error();
  if (!der || at != end) return bad(path, "contains no revocation list in PEM or DER");
  all.push_back(std::move(der));
  return all;
}

Result<KeyPtr> read_key(const std::string& path) {
  auto text = read_small_file(path);
  if (!text.ok()) return text.status();
  ERR_clear_error();
  KeyPtr key(PEM_read_bio_PrivateKey(memory_of(*text).get(), nullptr, no_passphrase, nullptr));
  OPENSSL_cleanse(text->data(), text->size());
  if (key && is_consistent(key.get())) return key;
  ERR_clear_error();
  if (key) return bad(path, "is damaged: its private key does not match its public key");
  return bad(path, "contains no private key in PEM, or one that is protected by a passphrase");
}

std::string openssl_error() {
  const unsigned long code = ERR_peek_error();
  if (code == 0) return "unknown error";
  const char* const reason = ERR_reason_error_string(code);
  char text[256];
  if (reason == nullptr) ERR_error_string_n(code, text, sizeof text);
  std::string out = reason != nullptr ? reason : text;
  ERR_clear_error();
  return out;
}

std::string subject_of(const X509* certificate) {
  const BioPtr bio(BIO_new(BIO_s_mem()));
  X509_NAME_print_ex(bio.get(), X509_get_subject_name(certificate), 0, XN_FLAG_RFC2253);
  char* data = nullptr;
  const long size = BIO_get_mem_data(bio.get(), &data);
  return {data, static_cast<size_t>(size)};
}

}  // namespace kv::tls
