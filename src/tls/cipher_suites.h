// Names of TLS 1.2's cipher suites. etcd's flags take Go's names, which are those of IANA; OpenSSL has its own.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"

namespace kv::tls {

// OpenSSL's list, "A:B", of suites by either name. InvalidArgument names the first one that we don't know or that is
// too weak to be offered (RC4, 3DES, anonymous ones).
Result<std::string> openssl_cipher_list(const std::vector<std::string>& names);

// Go also knows these names. The suites of TLS 1.3 are always offered, and the weak ones (RC4, 3DES) never.
bool is_tls13_suite(const std::string& name);
bool is_weak_suite(const std::string& name);

}  // namespace kv::tls
