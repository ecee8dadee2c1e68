// The CAs that this machine trusts.
#pragma once

struct ssl_ctx_st;

namespace kv::tls {

// Makes an SSL_CTX trust them. SSL_CERT_FILE and SSL_CERT_DIR name other places. False: see OpenSSL's error queue.
//
// OpenSSL alone looks where the distribution that built it keeps them. A release runs on other ones too.
[[nodiscard]] bool trust_system_cas(ssl_ctx_st* context);

}  // namespace kv::tls
