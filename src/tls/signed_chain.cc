#include "tls/signed_chain.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "tls/handle.h"

namespace kv::tls {
namespace {

void free_certificates(STACK_OF(X509) * list) { sk_X509_pop_free(list, X509_free); }

std::vector<X509*> items_of(const STACK_OF(X509) * list) {
  std::vector<X509*> items;
  for (int i = 0; i < sk_X509_num(list); ++i) items.push_back(sk_X509_value(list, i));
  return items;
}

// X509_cmp() would interpret the extensions.
std::string der_of(const X509* certificate) {
  std::string bytes(static_cast<size_t>(std::max(i2d_X509(certificate, nullptr), 0)), '\0');
  auto* out = reinterpret_cast<unsigned char*>(bytes.data());
  if (!bytes.empty()) i2d_X509(certificate, &out);
  return bytes;
}

// As in Go, and so in etcd. OpenSSL also takes a key usage or a Netscape type instead of basicConstraints.
bool is_ca(X509* certificate) {
  constexpr int kByBasicConstraints = 1, kRootOfVersion1 = 3;
  const int kind = X509_check_ca(certificate);
  return kind == kByBasicConstraints || kind == kRootOfVersion1;
}

class Signatures {
 public:
  explicit Signatures(X509_STORE_CTX* chain) : chain_(chain) {}

  // Those of `presented` that are trusted, or that a chain of CAs leads to.
  std::vector<X509*> keep_signed(std::vector<X509*> presented) {
    std::vector<X509*> kept;
    const auto keep_if = [&](auto is_signed) {
      std::erase_if(presented, [&](X509* one) { return is_signed(one) && (kept.push_back(one), true); });
    };
    keep_if([this](X509* one) { return is_trusted(one) || is_signed_by_trusted(one); });
    for (size_t i = 0; i < kept.size(); ++i)
      keep_if([this, issuer = kept[i]](X509* one) { return has_signed(issuer, one); });
    return kept;
  }

  // `issuer` is not made up.
  bool has_signed(X509* issuer, X509* certificate) {
    if (X509_NAME_cmp(X509_get_subject_name(issuer), X509_get_issuer_name(certificate)) != 0) return false;
    if (!is_ca(issuer)) {
      error_ = X509_V_ERR_INVALID_CA;
      return false;
    }
    const auto [check, is_new] = checks_.try_emplace({issuer, certificate}, false);
    if (is_new) check->second = checks_.size() <= kMaxChecks && X509_verify(certificate, X509_get0_pubkey(issuer)) == 1;
    return check->second;
  }

  // Why `own` was not kept, in OpenSSL's terms.
  int error_of(const X509* own) const {
    if (X509_NAME_cmp(X509_get_subject_name(own), X509_get_issuer_name(own)) == 0)
      return X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT;
    return error_;
  }

 private:
  // A real chain needs one or two for each certificate. One takes up to 2 ms.
  static constexpr size_t kMaxChecks = 20;
  using Found = std::unique_ptr<STACK_OF(X509), Free<free_certificates>>;

  bool is_trusted(const X509* certificate) const {
    const Found named(X509_STORE_CTX_get1_certs(chain_, X509_get_subject_name(certificate)));
    return std::ranges::any_of(items_of(named.get()), [&](X509* one) { return der_of(one) == der_of(certificate); });
  }

  bool is_signed_by_trusted(X509* certificate) {
    const Found named(X509_STORE_CTX_get1_certs(chain_, X509_get_issuer_name(certificate)));
    return std::ranges::any_of(items_of(named.get()), [&](X509* one) { return has_signed(one, certificate); });
  }

  X509_STORE_CTX* const chain_;
  std::map<std::pair<X509*, X509*>, bool> checks_;  // the store and the connection keep these alive
  int error_ = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
};

int signatures_index() {
  static const int index = X509_STORE_CTX_get_ex_new_index(0, nullptr, nullptr, nullptr, nullptr);
  return index;
}

// Also asks for the signature. OpenSSL would choose by name and key id alone, and try no second CA. But a rotation may
// leave two CAs with one name, and certificates may lack the ids.
int is_issued_by(X509_STORE_CTX* chain, X509* certificate, X509* issuer) {
  if (X509_cmp(certificate, issuer) == 0) return X509_self_signed(certificate, /*verify_signature=*/0) == 1;
  if (X509_check_issued(issuer, certificate) != X509_V_OK) return 0;
  auto* const known = static_cast<Signatures*>(X509_STORE_CTX_get_ex_data(chain, signatures_index()));
  // OpenSSL completes our own chain, in each handshake.
  if (known == nullptr) return 1;
  ERR_set_mark();
  const bool has_signed = known->has_signed(issuer, certificate);
  ERR_pop_to_mark();
  return has_signed;
}

}  // namespace

void trust(X509_STORE* store, const std::vector<X509Ptr>& cas) {
  for (const X509Ptr& ca : cas) X509_STORE_add_cert(store, ca.get());
  X509_STORE_set_check_issued(store, is_issued_by);
  X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_TRUSTED_FIRST);
}

int verify_signed_chain(X509_STORE_CTX* chain, void*) {
  X509* const own = X509_STORE_CTX_get0_cert(chain);
  STACK_OF(X509)* const presented = X509_STORE_CTX_get0_untrusted(chain);  // begins with `own`
  Signatures signatures(chain);
  ERR_set_mark();
  const std::vector<X509*> kept = signatures.keep_signed(items_of(presented));
  ERR_pop_to_mark();
  if (std::ranges::find(kept, own) == kept.end()) {
    X509_STORE_CTX_set_error(chain, signatures.error_of(own));
    return 0;
  }
  const BorrowedList list(sk_X509_new_null());
  for (X509* const one : kept) sk_X509_push(list.get(), one);
  X509_STORE_CTX_set0_untrusted(chain, list.get());
  X509_STORE_CTX_set_ex_data(chain, signatures_index(), &signatures);
  const int verified = X509_verify_cert(chain);
  X509_STORE_CTX_set_ex_data(chain, signatures_index(), nullptr);
  X509_STORE_CTX_set0_untrusted(chain, presented);
  return verified;
}

}  // namespace kv::tls
