#include "tls/system_cas.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <unistd.h>

#include <cstdlib>

namespace kv::tls {

bool trust_system_cas(SSL_CTX* context) {
  if (SSL_CTX_set_default_verify_paths(context) != 1) return false;
  if (std::getenv("SSL_CERT_FILE") != nullptr || std::getenv("SSL_CERT_DIR") != nullptr ||
      ::access(X509_get_default_cert_file(), R_OK) == 0)
    return true;
  for (const char* const bundle : {
           "/etc/ssl/certs/ca-certificates.crt",                 // Debian, Flatcar, our image
           "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // Fedora
           "/etc/ssl/ca-bundle.pem",                             // SUSE
           "/etc/ssl/cert.pem",
       }) {
    if (SSL_CTX_load_verify_file(context, bundle) == 1) break;
    ERR_clear_error();
  }
  return true;
}

}  // namespace kv::tls
