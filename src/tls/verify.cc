#include "tls/verify.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <string_view>

namespace kv::tls {
namespace {

// Of the chain's current certificate. A list counts if it has the name of that one's issuer, or its signature: Go's
// CreateCRL reorders the parts of a name, and drops some.
bool is_revoked(const std::vector<CrlPtr>& lists, X509_STORE_CTX* chain) {
  X509* const certificate = X509_STORE_CTX_get_current_cert(chain);
  const X509* const issuer = sk_X509_value(X509_STORE_CTX_get0_chain(chain), X509_STORE_CTX_get_error_depth(chain) + 1);
  return std::any_of(lists.begin(), lists.end(), [&](const CrlPtr& list) {
    // These return 2 for "remove from CRL", a hold that ended.
    X509_REVOKED* entry = nullptr;
    if (X509_CRL_get0_by_cert(list.get(), &entry, certificate) == 1) return true;
    return issuer != nullptr && X509_CRL_get0_by_serial(list.get(), &entry, X509_get0_serialNumber(certificate)) == 1 &&
           is_signed_by(list.get(), issuer);
  });
}

bool is_allowed(const Rules& rules, X509* certificate) {
  if (!rules.allowed_cns.empty()) {
    const std::string name = common_name(certificate);
    const auto& allowed = rules.allowed_cns;
    if (name.empty() || std::find(allowed.begin(), allowed.end(), name) == allowed.end()) return false;
  }
  if (rules.allowed_hostnames.empty()) return true;
  return std::any_of(rules.allowed_hostnames.begin(), rules.allowed_hostnames.end(),
                     [certificate](const std::string& host) { return is_for_host(certificate, host); });
}

// OpenSSL accepts a wildcard only above two more labels, and for no name with an underscore. Go, and so etcd, accepts
// "*.lan" for "m_1.lan" as well, and many private networks have such names.
bool has_wildcard_for(const X509* certificate, std::string_view host) {
  const size_t dot = host.find('.');
  if (dot == 0 || dot == host.npos) return false;
  const std::string wanted = "*" + std::string(host.substr(dot));
  const GeneralNamesPtr names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  for (int i = 0; names && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type != GEN_DNS || static_cast<size_t>(ASN1_STRING_length(name->d.dNSName)) != wanted.size()) continue;
    const auto* const text = reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.dNSName));
    if (OPENSSL_strncasecmp(text, wanted.data(), wanted.size()) == 0) return true;
  }
  return false;
}

// Whether OpenSSL refuses a certificate only because of such a wildcard.
bool is_for_dialled_host(X509_STORE_CTX* chain, const SSL* ssl) {
  X509* const certificate = X509_STORE_CTX_get_current_cert(chain);
  const char* const host = X509_VERIFY_PARAM_get0_host(SSL_get0_param(const_cast<SSL*>(ssl)), 0);
  return X509_STORE_CTX_get_error(chain) == X509_V_ERR_HOSTNAME_MISMATCH && certificate != nullptr && host != nullptr &&
         has_wildcard_for(certificate, host);
}

}  // namespace

std::string common_name(const X509* certificate) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  // The last one, as in Go's pkix.Name.
  int at = -1;
  for (int next = -1; (next = X509_NAME_get_index_by_NID(subject, NID_commonName, next)) >= 0;) at = next;
  if (at < 0) return {};
  unsigned char* utf8 = nullptr;
  const int size = ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
  if (size < 0) return {};
  std::string name(reinterpret_cast<const char*>(utf8), static_cast<size_t>(size));
  OPENSSL_free(utf8);
  return name.size() <= kMaxCommonNameBytes && name.find('\0') == std::string::npos ? name : std::string();
}

bool is_for_host(X509* certificate, const std::string& name) {
  const std::string host = name.size() > 1 && name.ends_with('.') ? name.substr(0, name.size() - 1) : name;
  if (host.starts_with('.')) return false;  // OpenSSL would accept all hosts below it
  constexpr int kNoAddress = -2;
  if (const int as_address = X509_check_ip_asc(certificate, host.c_str(), 0); as_address != kNoAddress)
    return as_address == 1;
  constexpr unsigned kFlags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
  return X509_check_host(certificate, host.data(), host.size(), kFlags, nullptr) == 1 ||
         has_wildcard_for(certificate, host);
}

bool names_hosts(const X509* certificate) {
  const GeneralNamesPtr names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  for (int i = 0; names && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const int type = sk_GENERAL_NAME_value(names.get(), i)->type;
    if (type == GEN_DNS || type == GEN_IPADD) return true;
  }
  return false;
}

// A certificate without this extension may be used for anything: OpenSSL then sets all bits.
bool may_serve(X509* certificate) { return (X509_get_extended_key_usage(certificate) & XKU_SSL_SERVER) != 0; }

bool is_signed_by(X509_CRL* list, const X509* ca) {
  ERR_set_mark();
  const bool is_signed = X509_CRL_verify(list, X509_get0_pubkey(ca)) == 1;
  ERR_pop_to_mark();
  return is_signed;
}

int rules_index() {
  static const int index = SSL_CTX_get_ex_new_index(0, nullptr, nullptr, nullptr, nullptr);
  return index;
}

int verify_certificate(int ok, X509_STORE_CTX* chain) {
  const auto* const ssl =
      static_cast<const SSL*>(X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx()));
  if (ok != 1) {
    if (!is_for_dialled_host(chain, ssl)) return ok;
    X509_STORE_CTX_set_error(chain, X509_V_OK);
    return 1;  // this is called again for each certificate of the chain
  }
  const auto* const rules = static_cast<const Rules*>(SSL_CTX_get_ex_data(SSL_get_SSL_CTX(ssl), rules_index()));
  X509* const certificate = X509_STORE_CTX_get_current_cert(chain);
  if (rules == nullptr) return 0;  // they are gone after the handshake, and no other may follow
  if (certificate == nullptr) return ok;
  if (is_revoked(rules->revoked, chain)) {
    X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REVOKED);
    return 0;
  }
  if (X509_STORE_CTX_get_error_depth(chain) == 0 && !is_allowed(*rules, certificate)) {
    X509_STORE_CTX_set_error(chain, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
  }
  return ok;
}

}  // namespace kv::tls
