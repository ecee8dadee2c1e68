#include "tls/server_check.h"

#include <openssl/err.h>

#include <memory>

#include "tls/files.h"
#include "tls/signed_chain.h"
#include "tls/verify.h"

namespace kv::tls {
namespace {

Status untrusted(const std::string& why) {
  ERR_clear_error();
  return {Code::kUnauthenticated, "certificate verify failed: " + why};
}

}  // namespace

Status check_server_chain(std::string_view chain, const std::string& ca_file) {
  const auto trusted = read_certificates(ca_file);
  if (!trusted.ok()) return untrusted(trusted.status().text());
  const auto shown = parse_certificates(chain);
  if (!shown.ok()) return untrusted("the server's chain " + shown.status().text());

  const std::unique_ptr<X509_STORE, Free<X509_STORE_free>> store(X509_STORE_new());
  const BorrowedList list(sk_X509_new_null());
  const std::unique_ptr<X509_STORE_CTX, Free<X509_STORE_CTX_free>> check(X509_STORE_CTX_new());
  if (!store || !list || !check) return untrusted(openssl_error());
  trust(store.get(), *trusted);
  for (const X509Ptr& one : *shown) sk_X509_push(list.get(), one.get());
  if (X509_STORE_CTX_init(check.get(), store.get(), shown->front().get(), list.get()) != 1 ||
      X509_STORE_CTX_set_default(check.get(), "ssl_server") != 1)
    return untrusted(openssl_error());
  constexpr int kAtLeast112Bits = 2;  // no SHA-1, and no RSA below 2,048 bits
  X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(check.get()), kAtLeast112Bits);
  if (verify_signed_chain(check.get(), nullptr) == 1) return {};
  return untrusted(X509_verify_cert_error_string(X509_STORE_CTX_get_error(check.get())));
}

Status check_server_host(std::string_view chain, const std::string& host) {
  const auto shown = parse_certificates(chain);
  const bool matches = shown.ok() && !host.empty() && is_for_host(shown->front().get(), host);
  ERR_clear_error();
  if (matches) return {};
  return {Code::kUnauthenticated, "Hostname Verification Check failed: the certificate is not valid for " + host};
}

}  // namespace kv::tls
