// The checks of the other side's certificate beyond its chain and validity period, which OpenSSL checks: that it is not
// revoked, and has an allowed name. Internal.
#pragma once

#include <string>
#include <vector>

#include "tls/handle.h"

namespace kv::tls {

struct Rules {
  std::vector<CrlPtr> revoked;
  std::vector<std::string> allowed_cns;
  std::vector<std::string> allowed_hostnames;
};

// RFC 5280 allows 64 characters. Each call has a copy of the name.
inline constexpr size_t kMaxCommonNameBytes = 256;

// The common name of a certificate. Empty when it has none, a longer one, or one with a zero byte in it.
std::string common_name(const X509* certificate);
// Whether the certificate is valid for that name or address, by its subject alternative names. As in Go, a CN is
// not a host name.
bool is_for_host(X509* certificate, const std::string& host);
// Whether it names any host: by a DNS name or an address.
bool names_hosts(const X509* certificate);
// Whether it may be a server's: false when its extended key usage excludes that, as in a user's certificate.
bool may_serve(X509* certificate);
// Whatever issuer the list names.
bool is_signed_by(X509_CRL* list, const X509* ca);

// The verify callback of an SSL whose context has the rules at rules_index().
int verify_certificate(int ok, X509_STORE_CTX* chain);
int rules_index();

}  // namespace kv::tls
