#include "tls/context.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <condition_variable>
#include <ctime>
#include <map>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

#include "base/clock.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/metrics.h"
#include "base/stopwatch.h"
#include "base/system/thread.h"
#include "tls/cipher_suites.h"
#include "tls/files.h"
#include "tls/handle.h"
#include "tls/signed_chain.h"
#include "tls/stream_factory.h"
#include "tls/system_cas.h"
#include "tls/verify.h"

namespace kv::tls {
namespace {

// OpenSSL keeps the lists of a ClientHello until the connection ends, in up to 35 times their bytes. Those of real
// clients have some hundred bytes. The SSL's app data is the size_t in which its stream counts that memory.
int refuse_long_lists(SSL* ssl, int* alert, void*) {
  constexpr size_t kMaxListBytes = 1024;
  const unsigned char* list = nullptr;
  size_t longest = SSL_client_hello_get0_ciphers(ssl, &list);
  size_t kept_bytes = 4 * longest;
  for (const unsigned type :
       {TLSEXT_TYPE_status_request, TLSEXT_TYPE_supported_groups, TLSEXT_TYPE_signature_algorithms,
        TLSEXT_TYPE_signature_algorithms_cert, TLSEXT_TYPE_certificate_authorities,
        TLSEXT_TYPE_application_layer_protocol_negotiation}) {
    size_t bytes = 0;
    if (SSL_client_hello_get0_ext(ssl, type, &list, &bytes) != 1) continue;
    longest = std::max(longest, bytes);
    const bool has_names = type == TLSEXT_TYPE_status_request || type == TLSEXT_TYPE_certificate_authorities;
    kept_bytes += (has_names ? 40 : 4) * bytes;
  }
  *static_cast<size_t*>(SSL_get_app_data(ssl)) += kept_bytes;
  if (longest <= kMaxListBytes) return SSL_CLIENT_HELLO_SUCCESS;
  *alert = SSL_AD_ILLEGAL_PARAMETER;
  return SSL_CLIENT_HELLO_ERROR;
}

constexpr int64_t kExpiresSoonHours = 14 * 24;
// What a chain may contain is in chain_screen.h.
constexpr long kMaxClientChainBytes = 16 << 10;
constexpr long kMaxServerChainBytes = 64 << 10;  // also limits the names of the server's CAs
// Go's key exchanges; the first list that this OpenSSL has is used. OpenSSL's own list has finite fields as well, with
// which a client can ask for 100 ms of work.
constexpr std::array kGroupLists = {"X25519MLKEM768:X25519:P-256:P-384:P-521", "X25519:P-256:P-384:P-521",
                                    "P-256:P-384:P-521"};

int version_number(Version version) { return version == Version::kTls13 ? TLS1_3_VERSION : TLS1_2_VERSION; }

// Everything that a handshake uses. Never changed, only replaced as a whole. Streams keep the one that
// they started with, for their handshake.
struct Material {
  // OpenSSL's contexts live on in open streams.
  ~Material() {
    for (SSL_CTX* const context : {accepting.get(), dialling.get()})
      if (context != nullptr) SSL_CTX_set_ex_data(context, rules_index(), nullptr);
  }

  SslContextPtr accepting;
  SslContextPtr dialling;
  Rules rules;
  std::time_t ca_end = 0;  // 0: no CA is trusted
};

// Seconds since 1970.
std::time_t end_of(const X509* certificate) {
  std::tm parts{};
  return ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &parts) == 1 ? ::timegm(&parts) : 0;
}

// When the CA of `own` expires, or the last one if none of them has issued it. A file may still hold a CA that was
// replaced.
std::time_t end_of_ca(const std::vector<X509Ptr>& trusted, X509* own) {
  std::time_t of_issuer = 0, of_any = 0;
  for (const X509Ptr& ca : trusted) {
    of_any = std::max(of_any, end_of(ca.get()));
    if (X509_check_issued(ca.get(), own) == X509_V_OK) of_issuer = std::max(of_issuer, end_of(ca.get()));
  }
  ERR_clear_error();
  return of_issuer != 0 ? of_issuer : of_any;
}

Status set_groups(SSL_CTX* context) {
  for (const char* const list : kGroupLists) {
    ERR_clear_error();
    if (SSL_CTX_set1_groups_list(context, list) == 1) return {};
  }
  return {Code::kInternal, "OpenSSL's key exchanges: " + openssl_error()};
}

// Keeps the system's cipher suites, except for the key exchange by RSA. It has no forward secrecy, and etcd omits it
// too.
Status require_forward_secrecy(SSL_CTX* context) {
  const STACK_OF(SSL_CIPHER)* const suites = SSL_CTX_get_ciphers(context);
  std::string list;
  for (int i = 0; i < sk_SSL_CIPHER_num(suites); ++i)
    list.append(SSL_CIPHER_get_name(sk_SSL_CIPHER_value(suites, i))).push_back(':');
  if (SSL_CTX_set_cipher_list(context, (list + "!kRSA").c_str()) == 1) return {};
  // None of TLS 1.2 is left, and OpenSSL has kept the old list.
  ERR_clear_error();
  const bool may_use_tls13 = SSL_CTX_get_max_proto_version(context) != TLS1_2_VERSION;
  if (may_use_tls13 && SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1) return {};
  return invalid_argument("the system's cipher suites for TLS 1.2 all lack forward secrecy: give --cipher-suites");
}

Status copy_certificate(SSL_CTX* from, SSL_CTX* to) {
  STACK_OF(X509)* chain = nullptr;
  SSL_CTX_get0_chain_certs(from, &chain);
  if (SSL_CTX_use_cert_and_key(to, SSL_CTX_get0_certificate(from), SSL_CTX_get0_privatekey(from), chain, 1) == 1)
    return {};
  return {Code::kInternal, "OpenSSL: " + openssl_error()};
}

// Chooses among the protocols that we speak, in our order. `wire` is our list as ALPN writes it.
int choose_protocol(SSL*, const unsigned char** out, unsigned char* out_size, const unsigned char* offered,
                    unsigned offered_size, void* wire) {
  const auto& ours = *static_cast<const std::string*>(wire);
  unsigned char* chosen = nullptr;
  const int result = SSL_select_next_proto(&chosen, out_size, reinterpret_cast<const unsigned char*>(ours.data()),
                                           static_cast<unsigned>(ours.size()), offered, offered_size);
  *out = chosen;
  return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

class FileContext final : public Context, public std::enable_shared_from_this<FileContext> {
 public:
  FileContext(Options options, std::string name) : options_(std::move(options)), name_(std::move(name)) {
    for (const std::string& protocol : options_.protocols) {
      alpn_ += static_cast<char>(protocol.size());
      alpn_ += protocol;
    }
  }

  Status open() {
    KV_RETURN_IF_ERROR(check());
    const Stamps stamps = look();
    auto read = load(/*repeats=*/false);
    if (!read.ok()) return read.status();
    const std::lock_guard lock(mutex_);
    loaded_ = {.material = std::move(*read), .used = stamps, .tried = stamps};
    next_look_ = std::chrono::steady_clock::now() + std::chrono::milliseconds(kLookEveryMs);
    return {};
  }

  std::unique_ptr<Stream> accept(int fd) override {
    const auto material = current();
    return make_stream(material->accepting.get(), material, fd, {.names_user = options_.client_cert_auth});
  }

  std::unique_ptr<Stream> dial(int fd, const std::string& host) override {
    const auto material = current();
    return make_stream(material->dialling.get(), material, fd, {.dialled = true, .host = host});
  }

  bool asks_for_certificate() const override { return !options_.trusted_ca_file.empty() || options_.client_cert_auth; }
  const Options& options() const override { return options_; }

  const std::string& name() const { return name_; }
  // When the first of the own certificates expires. Reads renewed files, even if no connection has asked for them.
  std::time_t expiry() {
    const auto material = current();
    return std::min(end_of(SSL_CTX_get0_certificate(material->accepting.get())),
                    end_of(SSL_CTX_get0_certificate(material->dialling.get())));
  }
  // 0 without a trusted CA.
  std::time_t ca_expiry() { return current()->ca_end; }

 private:
  using Stamps = std::array<FileStamp, 6>;
  static constexpr size_t kCaStamp = 4, kCrlStamp = 5;
  using Time = std::chrono::steady_clock::time_point;
  // How long connections wait for the times of the files, and then for reading changed ones.
  static constexpr std::chrono::milliseconds kLongestLook{500}, kLongestLoad{5000};
  // When a look that hangs is replaced. Its thread stays, so the time doubles.
  static constexpr std::chrono::seconds kFirstPatience{10}, kMostPatience{600};

  struct Loaded {
    std::shared_ptr<const Material> material;
    Stamps used;              // of the files from which that was built
    Stamps tried;             // of the files that were read last
    int64_t retry_at_ms = 0;  // for files that have failed, and have not changed since
  };

  Stamps look() const {
    const Options& o = options_;
    return {stamp_of(o.cert_file),       stamp_of(o.key_file),        stamp_of(o.client_cert_file),
            stamp_of(o.client_key_file), stamp_of(o.trusted_ca_file), stamp_of(o.crl_file)};
  }

  Status check() const {
    const Options& o = options_;
    if (o.cert_file.empty() != o.key_file.empty() || (o.cert_file.empty() && !o.dials_only)) {
      return invalid_argument("TLS needs both a certificate and its key: certificate \"" + o.cert_file + "\", key \"" +
                              o.key_file + "\"");
    }
    if (o.client_cert_file.empty() != o.client_key_file.empty()) {
      return invalid_argument("a client certificate and its key go together: certificate \"" + o.client_cert_file +
                              "\", key \"" + o.client_key_file + "\"");
    }
    if (o.client_cert_auth && o.trusted_ca_file.empty()) {
      return invalid_argument(
          "checking certificates needs a file of trusted CAs: anyone can get a certificate from a public CA");
    }
    if (!o.crl_file.empty() && o.trusted_ca_file.empty()) {
      return invalid_argument(
          "a revocation list needs a file of trusted CAs: without it no client is asked for a certificate");
    }
    if (!o.allowed_cns.empty() && !o.allowed_hostnames.empty()) {
      return invalid_argument("allowed CNs and allowed host names are mutually exclusive");
    }
    if ((!o.allowed_cns.empty() || !o.allowed_hostnames.empty()) && o.trusted_ca_file.empty()) {
      return invalid_argument(
          "allowed names need a file of trusted CAs: without it no client is asked for a certificate");
    }
    if (o.min_version > o.max_version) return invalid_argument("the minimum TLS version is greater than the maximum");
    if (o.min_version == Version::kTls13 && !o.cipher_suites.empty()) {
      return invalid_argument("cipher suites cannot be configured when only TLS1.3 is enabled");
    }
    return {};
  }

  // What new connections use. The first one after a quiet time must see a new revocation list, so it waits for the
  // look. But the files may be on a mount that hangs, so another thread looks, and the wait has an end.
  std::shared_ptr<const Material> current() {
    std::unique_lock lock(mutex_);
    std::thread looker;
    if (std::chrono::steady_clock::now() >= next_look_) looker = begin_look();
    while (is_looking_ && std::chrono::steady_clock::now() < wait_until_)
      look_ended_.wait_until(lock, Time(wait_until_));
    if (looker.joinable() && is_looking_) {
      if (const auto suppressed = slow_log_.next())
        log_warning("the TLS files are slow to read, or hang; still using the old ones",
                    {{"listener", name_}, {"suppressed", *suppressed}});
      looker.detach();
    }
    if (looker.joinable()) looker.join();
    return loaded_.material;
  }

  // Needs mutex_. A look may hang for good although the folder has been mounted anew, so a later one replaces it.
  std::thread begin_look() {
    const Time now = std::chrono::steady_clock::now();
    patience_ = is_looking_ ? std::min(2 * patience_, kMostPatience) : kFirstPatience;
    next_look_ = now + patience_;
    try {
      std::thread looker([self = shared_from_this(), number = looks_ + 1, loaded = loaded_]() mutable {
        name_this_thread("kvd-tls-files");
        self->reload_if_changed(number, loaded);
        const std::lock_guard lock(self->mutex_);
        if (number != self->looks_) return;
        std::swap(self->loaded_, loaded);
        self->is_looking_ = false;
        self->next_look_ = std::chrono::steady_clock::now() + std::chrono::milliseconds(kLookEveryMs);
        self->look_ended_.notify_all();
      });
      ++looks_;
      is_looking_ = true;
      wait_until_ = now + kLongestLook;
      return looker;
    } catch (const std::system_error& error) {
      log_warning("can't look for new TLS files", {{"listener", name_}, {"error", error.what()}});
      return {};
    }
  }

  // On the thread of look `number`, with its own copy of `loaded`.
  void reload_if_changed(uint64_t number, Loaded& loaded) {
    const Stamps stamps = look();
    // The same files may work now: a failure can come from permissions, or from too many open files. `tried` is
    // recorded before the files are read, so a change during the read is detected at the next check.
    const bool repeats = std::exchange(loaded.tried, stamps) == stamps;
    if (stamps == loaded.used || (repeats && Clock::system().monotonic_ms() < loaded.retry_at_ms)) return;
    {
      const std::lock_guard lock(mutex_);
      if (number != looks_) return;
      if (!repeats) wait_until_ += kLongestLoad;
    }
    const auto began = thread_cpu_time();
    if (auto read = load(repeats); read.ok()) {
      loaded.material = std::move(*read);
      loaded.used = stamps;
      return log_info("reloaded the TLS files", {{"listener", name_}, {"certificate", options_.cert_file}});
    } else if (!repeats) {
      log_error("the changed TLS files are not valid; still using the old ones",
                {{"listener", name_}, {"error", read.status().text()}});
    }
    reload_trust(repeats, loaded);
    // A long revocation list takes a second to parse. Waiting for a disk does not count: that may be over now.
    constexpr int kPauseFactor = 100;
    const auto pause = std::chrono::ceil<std::chrono::milliseconds>(kPauseFactor * (thread_cpu_time() - began));
    loaded.retry_at_ms = Clock::system().monotonic_ms() + pause.count();
  }

  // An invalid certificate or key of our own must not hold back a revocation.
  void reload_trust(bool repeats, Loaded& loaded) const {
    const Stamps& stamps = loaded.tried;
    if (stamps[kCaStamp] == loaded.used[kCaStamp] && stamps[kCrlStamp] == loaded.used[kCrlStamp]) return;
    auto read = load(repeats, loaded.material.get());
    if (!read.ok()) return;
    loaded.material = std::move(*read);
    loaded.used[kCaStamp] = stamps[kCaStamp];
    loaded.used[kCrlStamp] = stamps[kCrlStamp];
    log_info("reloaded only the trusted CAs and the revocation list", {{"listener", name_}});
  }

  // `repeats`: these files were read before, and their faults were logged then.
  // With `old`, our own certificates and keys are taken from there, not from their files.
  Result<std::shared_ptr<const Material>> load(bool repeats, const Material* old = nullptr) const {
    auto made = std::make_shared<Material>();
    std::vector<X509Ptr> trusted;
    if (!options_.trusted_ca_file.empty()) {
      auto read = read_certificates(options_.trusted_ca_file);
      if (!read.ok()) return read.status();
      trusted = std::move(*read);
    }
    if (!options_.crl_file.empty()) {
      auto read = read_revocation_lists(options_.crl_file);
      if (!read.ok()) return read.status();
      made->rules.revoked = std::move(*read);
      KV_RETURN_IF_ERROR(check_lists(made->rules.revoked, trusted, repeats));
      KV_RETURN_IF_ERROR(add_under_signers_names(made->rules.revoked, trusted));
    }
    made->rules.allowed_cns = options_.allowed_cns;
    made->rules.allowed_hostnames = options_.allowed_hostnames;

    made->accepting.reset(SSL_CTX_new(TLS_server_method()));
    made->dialling.reset(SSL_CTX_new(TLS_client_method()));
    if (!made->accepting || !made->dialling) return Status(Code::kInternal, "OpenSSL: " + openssl_error());
    for (SSL_CTX* const context : {made->accepting.get(), made->dialling.get()}) {
      KV_RETURN_IF_ERROR(set_common(context, trusted));
      SSL_CTX_set_ex_data(context, rules_index(), &made->rules);
    }
    if (!options_.cert_file.empty()) {
      KV_RETURN_IF_ERROR(set_certificates(*made, old, repeats));
      made->ca_end = end_of_ca(trusted, SSL_CTX_get0_certificate(made->accepting.get()));
    }

    SSL_CTX* const accepting = made->accepting.get();
    SSL_CTX_set_max_cert_list(accepting, kMaxClientChainBytes);
    // A user's name may have a dot. It must not count as a host for the name constraints of a CA.
    X509_VERIFY_PARAM_set_hostflags(SSL_CTX_get0_param(accepting), X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
    if (asks_for_certificate()) {
      SSL_CTX_set_verify(accepting, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, verify_certificate);
      for (const X509Ptr& ca : trusted) SSL_CTX_add_client_CA(accepting, ca.get());
    }
    if (!alpn_.empty()) {
      // The callback reads the string only.
      SSL_CTX_set_alpn_select_cb(accepting, choose_protocol, const_cast<std::string*>(&alpn_));
    }
    SSL_CTX* const dialling = made->dialling.get();
    SSL_CTX_set_max_cert_list(dialling, kMaxServerChainBytes);
    SSL_CTX_set_verify(dialling, options_.trust_anyone_dialled ? SSL_VERIFY_NONE : SSL_VERIFY_PEER, verify_certificate);
    const auto* const offered = reinterpret_cast<const unsigned char*>(alpn_.data());
    if (options_.dials_only && SSL_CTX_set_alpn_protos(dialling, offered, static_cast<unsigned>(alpn_.size())) != 0)
      return Status(Code::kInternal, "OpenSSL: " + openssl_error());
    if (trusted.empty() && !trust_system_cas(dialling)) {
      return Status(Code::kInternal, "the system's root certificates: " + openssl_error());
    }
    return std::shared_ptr<const Material>(std::move(made));
  }

  Status set_common(SSL_CTX* context, const std::vector<X509Ptr>& trusted) const {
    SSL_CTX_set_min_proto_version(context, version_number(options_.min_version));
    SSL_CTX_set_max_proto_version(context, version_number(options_.max_version));
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION  // since OpenSSL 3.2; such a chain would not be screened
    SSL_CTX_set_options(context, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);
#endif
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_client_hello_cb(context, refuse_long_lists, nullptr);
    SSL_CTX_set_cert_verify_callback(context, verify_signed_chain, nullptr);
    SSL_CTX_set_mode(context,
                     SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);
    // The buffer stays at the size of one record: a connection keeps it for as long as a record is incomplete.
    SSL_CTX_set_read_ahead(context, 1);
    KV_RETURN_IF_ERROR(set_groups(context));
    if (options_.cipher_suites.empty()) {
      KV_RETURN_IF_ERROR(require_forward_secrecy(context));
    } else {
      const auto list = openssl_cipher_list(options_.cipher_suites);
      if (!list.ok()) return list.status();
      if (SSL_CTX_set_cipher_list(context, list->c_str()) != 1)
        return invalid_argument("cipher suites: " + openssl_error());
      SSL_CTX_set_options(context, SSL_OP_CIPHER_SERVER_PREFERENCE);
    }
    trust(SSL_CTX_get_cert_store(context), trusted);
    return {};
  }

  Status set_certificates(const Material& made, const Material* old, bool repeats) const {
    if (old != nullptr) {
      KV_RETURN_IF_ERROR(copy_certificate(old->accepting.get(), made.accepting.get()));
      return copy_certificate(old->dialling.get(), made.dialling.get());
    }
    KV_RETURN_IF_ERROR(set_certificate(made.accepting.get(), options_.cert_file, options_.key_file, repeats));
    const bool own = !options_.client_cert_file.empty();
    return set_certificate(made.dialling.get(), own ? options_.client_cert_file : options_.cert_file,
                           own ? options_.client_key_file : options_.key_file, repeats);
  }

  Status set_certificate(SSL_CTX* context, const std::string& cert_file, const std::string& key_file,
                         bool repeats) const {
    const auto chain = read_certificates(cert_file);
    if (!chain.ok()) return chain.status();
    const auto key = read_key(key_file);
    if (!key.ok()) return key.status();
    ERR_clear_error();
    if (SSL_CTX_use_certificate(context, chain->front().get()) != 1) {
      return invalid_argument("TLS file \"" + cert_file + "\": " + openssl_error());
    }
    for (size_t i = 1; i < chain->size(); ++i) {
      if (SSL_CTX_add1_chain_cert(context, (*chain)[i].get()) != 1) {
        return invalid_argument("TLS file \"" + cert_file + "\": " + openssl_error());
      }
    }
    if (SSL_CTX_use_PrivateKey(context, key->get()) != 1 || SSL_CTX_check_private_key(context) != 1) {
      ERR_clear_error();
      return invalid_argument("TLS: the key of \"" + key_file + "\" does not belong to the certificate of \"" +
                              cert_file + "\"");
    }
    if (repeats) return {};
    if (X509_cmp_current_time(X509_get0_notAfter(chain->front().get())) < 0) {
      log_warning("the TLS certificate has expired",
                  {{"listener", name_}, {"file", cert_file}, {"subject", subject_of(chain->front().get())}});
    } else if (const int64_t hours = (end_of(chain->front().get()) - std::time(nullptr)) / 3600;
               hours < kExpiresSoonHours) {
      log_warning("the TLS certificate expires soon",
                  {{"listener", name_}, {"file", cert_file}, {"hours_left", hours}});
    }
    return {};
  }

  // Whether the list would have this CA's signature if it named this CA. A list with a damaged name revokes nothing.
  static bool is_signed_under_its_name(X509_CRL* list, X509* ca) {
    const CrlPtr copy(X509_CRL_dup(list));
    return copy && X509_CRL_set_issuer_name(copy.get(), X509_get_subject_name(ca)) == 1 &&
           i2d_re_X509_CRL_tbs(copy.get(), nullptr) > 0 && X509_CRL_verify(copy.get(), X509_get0_pubkey(ca)) == 1;
  }

  // A list may spell the name of its CA differently (verify.cc). A chain that ends at a trusted intermediate CA does
  // not have the key that would show this.
  static Status add_under_signers_names(std::vector<CrlPtr>& lists, const std::vector<X509Ptr>& trusted) {
    for (size_t i = 0, count = lists.size(); i < count; ++i) {
      for (const X509Ptr& ca : trusted) {
        const X509_NAME* const name = X509_get_subject_name(ca.get());
        if (X509_NAME_cmp(name, X509_CRL_get_issuer(lists[i].get())) == 0 || !is_signed_by(lists[i].get(), ca.get()))
          continue;
        CrlPtr copy(X509_CRL_dup(lists[i].get()));
        if (!copy || X509_CRL_set_issuer_name(copy.get(), name) != 1)
          return {Code::kInternal, "OpenSSL: " + openssl_error()};
        lists.push_back(std::move(copy));
      }
    }
    return {};
  }

  // Checks that each list issued by a trusted CA is signed by that CA. Lists of other issuers can't be checked.
  Status check_lists(const std::vector<CrlPtr>& lists, const std::vector<X509Ptr>& trusted, bool repeats) const {
    for (const CrlPtr& list : lists) {
      const bool named = std::ranges::any_of(trusted, [&list](const X509Ptr& ca) {
        return X509_NAME_cmp(X509_get_subject_name(ca.get()), X509_CRL_get_issuer(list.get())) == 0;
      });
      const bool is_signed =
          std::ranges::any_of(trusted, [&list](const X509Ptr& ca) { return is_signed_by(list.get(), ca.get()); });
      const auto has_signed = [&list](const X509Ptr& ca) { return is_signed_under_its_name(list.get(), ca.get()); };
      const bool is_misnamed = !named && !is_signed && std::ranges::any_of(trusted, has_signed);
      ERR_clear_error();
      if (!named && !is_signed && !is_misnamed && !repeats) {
        log_warning("a revocation list can't be checked, because its issuer is not among the trusted CAs",
                    {{"listener", name_}, {"file", options_.crl_file}});
      }
      if (is_misnamed || (named && !is_signed)) {
        return invalid_argument("TLS file \"" + options_.crl_file + "\": a list is not signed by the CA that it names");
      }
      const ASN1_TIME* const next = X509_CRL_get0_nextUpdate(list.get());
      if (!repeats && next != nullptr && X509_cmp_current_time(next) < 0) {
        log_warning("the revocation list is out of date; still using it",
                    {{"listener", name_}, {"file", options_.crl_file}});
      }
    }
    return {};
  }

  const Options options_;
  const std::string name_;
  std::string alpn_;  // options_.protocols as ALPN writes them; constant after construction

  std::mutex mutex_;  // guards all below
  std::condition_variable look_ended_;
  Loaded loaded_;
  uint64_t looks_ = 0;       // only the last one counts
  bool is_looking_ = false;  // that one has not ended
  Time wait_until_;
  Time next_look_;
  std::chrono::seconds patience_{};  // with that one
  LogLimit slow_log_;
};

// The metric of all contexts that are alive.
class ExpiryMetric {
 public:
  void add(const std::shared_ptr<FileContext>& context) {
    const std::lock_guard lock(mutex_);
    contexts_[context->name()] = context;
  }

 private:
  std::vector<Sample> read() {
    const std::lock_guard lock(mutex_);
    std::vector<Sample> samples;
    for (const auto& [name, weak] : contexts_) {
      const auto context = weak.lock();
      if (!context) continue;
      samples.push_back({{{"listener", name}}, static_cast<double>(context->expiry())});
      if (const std::time_t end = context->ca_expiry())
        samples.push_back({{{"listener", name + "-ca"}}, static_cast<double>(end)});
    }
    return samples;
  }

  std::mutex mutex_;  // guards the next
  std::map<std::string, std::weak_ptr<FileContext>> contexts_;
  const std::shared_ptr<void> handle_ = Metrics::global().collect(
      "kvd_tls_certificate_expiry_timestamp_seconds", "When the certificate of a listener, or its CA, expires.",
      SampleType::kGauge, [this] { return read(); });
};

}  // namespace

Result<std::shared_ptr<Context>> Context::create(const Options& options, std::string name) {
  auto made = std::make_shared<FileContext>(options, std::move(name));
  KV_RETURN_IF_ERROR(made->open());
  static ExpiryMetric metric;
  if (!options.cert_file.empty()) metric.add(made);
  return std::shared_ptr<Context>(std::move(made));
}

void warn_of_shared_ca(const Context* client, const Context* peer) {
  if (client == nullptr || peer == nullptr) return;
  if (!peer->options().allowed_cns.empty() || !peer->options().allowed_hostnames.empty()) return;
  const auto of_clients = read_certificates(client->options().trusted_ca_file);
  const auto of_peers = read_certificates(peer->options().trusted_ca_file);
  if (!of_clients.ok() || !of_peers.ok()) return;
  for (const X509Ptr& ca : *of_clients) {
    const auto covers = [&ca](const X509Ptr& peer_ca) {
      return X509_cmp(peer_ca.get(), ca.get()) == 0 || X509_check_issued(peer_ca.get(), ca.get()) == X509_V_OK;
    };
    if (std::none_of(of_peers->begin(), of_peers->end(), covers)) continue;
    return log_warning(
        "clients and peers share a CA, so a client's certificate may be accepted as a member's: give the peers their "
        "own CA, or set --peer-cert-allowed-cn or --peer-cert-allowed-hostname",
        {{"ca", subject_of(ca.get())}});
  }
}

}  // namespace kv::tls
