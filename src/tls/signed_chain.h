// Keeps made-up certificates away from OpenSSL's verification. Internal.
//
// OpenSSL interprets the extensions of all certificates before it checks a signature. That can take far more than their
// size suggests: it copies the issuer's name for each distribution point, so 16 KB cost a second and 145 MiB. Here the
// signatures are checked first, from the trusted CAs downwards, and so only with keys that a trusted CA has signed.
#pragma once

#include <openssl/x509_vfy.h>

#include <vector>

#include "tls/handle.h"

namespace kv::tls {

// For SSL_CTX_set_cert_verify_callback(). Runs X509_verify_cert() with those of the other side's certificates that are
// trusted or signed by such a CA. Fails if its own certificate is not among them.
int verify_signed_chain(X509_STORE_CTX* chain, void*);

// Prepares a store for that. As in Go, each of `cas` is trusted even if it is not a root, and several may have one
// name.
void trust(X509_STORE* store, const std::vector<X509Ptr>& cas);

}  // namespace kv::tls
