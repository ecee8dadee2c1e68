#include "kvd/settings/tls_setup.h"

#include <algorithm>
#include <cstdlib>

#include "base/log.h"
#include "kvd/settings/lists.h"
#include "server/members/identity.h"
#include "tls/cipher_suites.h"
#include "tls/self_signed.h"

namespace kvd {
namespace {

using kv::Code;
using kv::invalid_argument;
using kv::Result;
using kv::Status;

Result<kv::tls::Version> version_of(const std::string& flag, const std::string& text, kv::tls::Version unset) {
  if (text.empty()) return unset;
  if (text == "TLS1.2") return kv::tls::Version::kTls12;
  if (text == "TLS1.3") return kv::tls::Version::kTls13;
  return invalid_argument("--" + flag + ": unexpected TLS version \"" + text + "\" (must be one of: TLS1.2, TLS1.3)");
}

Status share(const SharedTlsFlags& flags, kv::tls::Options* options) {
  const auto min = version_of("tls-min-version", flags.min_version, kv::tls::Version::kTls12);
  if (!min.ok()) return min.status();
  const auto max = version_of("tls-max-version", flags.max_version, kv::tls::Version::kTls13);
  if (!max.ok()) return max.status();
  if (*min > *max) {
    return invalid_argument("min version (" + flags.min_version + ") is greater than max version (" +
                            flags.max_version + ")");
  }
  options->min_version = *min;
  options->max_version = *max;
  options->cipher_suites = comma_list(flags.cipher_suites);
  if (options->cipher_suites.empty()) return {};
  if (*min == kv::tls::Version::kTls13) {
    return invalid_argument("cipher suites cannot be configured when only TLS1.3 is enabled");
  }
  std::erase_if(options->cipher_suites,
                [](const std::string& name) { return kv::tls::is_tls13_suite(name) || kv::tls::is_weak_suite(name); });
  if (options->cipher_suites.empty()) {
    // An empty list would mean all suites of TLS 1.2, but the user allows none of them.
    options->min_version = kv::tls::Version::kTls13;
    return *max == kv::tls::Version::kTls13 ? Status()
                                            : invalid_argument("--cipher-suites has no usable suite of TLS 1.2");
  }
  const auto known = kv::tls::openssl_cipher_list(options->cipher_suites);
  return known.ok() ? Status() : invalid_argument("--cipher-suites: " + known.status().text());
}

// In etcd such a list allows nothing, which makes the port useless. To take it for no list would allow all.
Status refuse_lists_of_nothing(const std::string& prefix, const TlsFlags& flags, const SharedTlsFlags& shared) {
  const std::string allowed = "--" + (prefix.empty() ? "client-" : prefix) + "cert-allowed-";
  const auto refuse = [](const std::string& flag) {
    return invalid_argument(flag + " is empty: leave it out to allow all");
  };
  if (lists_nothing(shared.cipher_suites)) return refuse("--cipher-suites");
  if (flags.trusted_ca_file.empty()) return {};
  if (lists_nothing(flags.allowed_cn) && comma_list(flags.allowed_hostname).empty()) return refuse(allowed + "cn");
  if (lists_nothing(flags.allowed_hostname) && comma_list(flags.allowed_cn).empty())
    return refuse(allowed + "hostname");
  return {};
}

std::vector<std::string> names_in(const std::string& text) {
  return lists_nothing(text) ? std::vector<std::string>() : allow_list(text);
}

// The hosts of URLs, each once, without wildcards, which can't be dialled.
std::vector<std::string> hosts_of(const std::vector<std::string>& urls) {
  std::vector<std::string> hosts = {"localhost", "127.0.0.1"};
  for (const std::string& text : urls) {
    const auto url = kv::parse_url(text);
    if (!url.ok() || url->host == "0.0.0.0" || url->host == "::") continue;
    if (std::find(hosts.begin(), hosts.end(), url->host) == hosts.end()) hosts.push_back(url->host);
  }
  return hosts;
}

void warn_of_copied_files(const kv::tls::Options& options) {
  const char* const copies = std::getenv("CREDENTIALS_DIRECTORY");
  if (copies == nullptr || *copies == '\0') return;
  for (const std::string& file : {options.cert_file, options.key_file, options.client_cert_file,
                                  options.client_key_file, options.trusted_ca_file, options.crl_file}) {
    if (file.starts_with(copies))
      kv::log_warning("systemd copies this file only at the start: a renewal or revocation needs a restart",
                      {{"file", file}});
  }
}

}  // namespace

Result<TlsSetup> tls_setup(const std::string& prefix, const TlsFlags& flags, const SharedTlsFlags& shared,
                           const std::vector<std::string>& listen_urls, const std::vector<std::string>& own_urls) {
  TlsSetup setup;
  kv::tls::Options& o = setup.options;
  KV_RETURN_IF_ERROR(share(shared, &o));
  const std::string flag = "--" + prefix;
  if (flags.cert_file.empty() != flags.key_file.empty()) {
    return invalid_argument(flag + "cert-file and " + flag + "key-file go together: give both or neither");
  }
  if (flags.client_cert_file.empty() != flags.client_key_file.empty()) {
    return invalid_argument(flag + "client-cert-file and " + flag +
                            "client-key-file go together: give both or neither");
  }
  const bool files = !flags.cert_file.empty();
  setup.on = files || flags.automatic;
  setup.automatic = flags.automatic && !files;
  const auto https = std::ranges::find_if(listen_urls, is_secure);
  if (https != listen_urls.end() && !setup.on) {
    return invalid_argument(*https + " needs " + flag + "cert-file and " + flag + "key-file, or " + flag + "auto-tls");
  }
  if (flags.client_cert_auth && flags.trusted_ca_file.empty()) {
    // Go would use the system's roots, so that the owner of a certificate for any web site would be accepted.
    return invalid_argument(flag + "client-cert-auth needs " + flag + "trusted-ca-file");
  }
  if (!setup.on && (flags.client_cert_auth || !flags.trusted_ca_file.empty())) {
    return invalid_argument(flag + "trusted-ca-file needs a certificate to serve TLS with: " + flag + "cert-file and " +
                            flag + "key-file, or " + flag + "auto-tls");
  }
  if (flags.trusted_ca_file.empty() && !flags.crl_file.empty()) {
    return invalid_argument("--" + std::string(prefix.empty() ? "client-" : prefix) + "crl-file needs " + flag +
                            "trusted-ca-file: without it, no client is asked for a certificate");
  }
  if (setup.on) KV_RETURN_IF_ERROR(refuse_lists_of_nothing(prefix, flags, shared));
  o.allowed_cns = names_in(flags.allowed_cn);
  o.allowed_hostnames = names_in(flags.allowed_hostname);
  if (!o.allowed_cns.empty() && !o.allowed_hostnames.empty()) {
    const std::string allowed = (prefix.empty() ? "--client-" : flag) + "cert-allowed-";
    return invalid_argument(allowed + "cn and " + allowed + "hostname are mutually exclusive");
  }
  o.cert_file = flags.cert_file;
  o.key_file = flags.key_file;
  // These are for dialling the client port, which kvd does not do: etcd's gateway dials its own port with them.
  if (!prefix.empty()) {
    o.client_cert_file = flags.client_cert_file;
    o.client_key_file = flags.client_key_file;
  }
  o.trusted_ca_file = flags.trusted_ca_file;
  o.client_cert_auth = flags.client_cert_auth;
  o.crl_file = flags.crl_file;
  if ((!o.allowed_cns.empty() || !o.allowed_hostnames.empty()) && o.trusted_ca_file.empty()) {
    return invalid_argument("allowed names of certificates need " + flag + "trusted-ca-file");
  }
  if (setup.automatic) {
    if (shared.self_signed_years < 1 || shared.self_signed_years > 100) {
      return invalid_argument("--self-signed-cert-validity must be from 1 to 100 years");
    }
    setup.years = shared.self_signed_years;
    std::vector<std::string> urls = listen_urls;
    urls.insert(urls.end(), own_urls.begin(), own_urls.end());
    setup.hosts = hosts_of(urls);
    // The other members' certificates are self-signed, unless a CA is named.
    o.trust_anyone_dialled = flags.trusted_ca_file.empty();
  }
  return setup;
}

Result<std::shared_ptr<kv::tls::Context>> make_tls(const TlsSetup& setup, const std::string& name,
                                                   const std::string& data_dir) {
  if (!setup.on) return std::shared_ptr<kv::tls::Context>();
  kv::tls::Options options = setup.options;
  warn_of_copied_files(options);
  if (setup.automatic) {
    auto files = kv::tls::self_signed_files(data_dir + "/fixtures/" + name, setup.hosts, setup.years);
    if (!files.ok()) return files.status();
    options.cert_file = files->cert_file;
    options.key_file = files->key_file;
  }
  return kv::tls::Context::create(options, name);
}

}  // namespace kvd
