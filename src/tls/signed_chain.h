// Keeps made-up certificates away from OpenSSL's verification. Internal.
//
// OpenSSL interprets the extensions of all certificates before it checks a signature. That can take far more than their
// size suggests: it copies the issuer's name for each distribution point, so 16 KB cost a second and 145 MiB. Here the
// signatures are checked first, from the trusted CAs downwards, and so only with keys that a trusted CA has signed.
#pragma once

#include <openssl/x509_vfy.h>

namespace kv::tls {

// For SSL_CTX_set_cert_verify_callback(). Runs X509_verify_cert() with those of the other side's certificates that are
// trusted or signed by such a CA. Fails if its own certificate is not among them.
int verify_signed_chain(X509_STORE_CTX* chain, void*);

// For X509_STORE_set_check_issued(). Also asks for the signature. OpenSSL would choose by name and key id alone, and
// try no second CA. But a rotation may leave two CAs with one name, and certificates may lack the ids.
int is_issued_by(X509_STORE_CTX* chain, X509* certificate, X509* issuer);

}  // namespace kv::tls
