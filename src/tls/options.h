// The TLS options of one port, under the names of etcd's flags (client/pkg/transport's TLSInfo is etcd's counterpart).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace kv::tls {

enum class Version : uint8_t { kTls12, kTls13 };

struct Options {
  // Our own certificate: PEM, followed by the chain to its root.
  std::string cert_file;
  std::string key_file;
  // The certificate that we show when we dial; empty: the same one.
  std::string client_cert_file;
  std::string client_key_file;

  // Nothing is accepted. A certificate is then optional, and `protocols` are offered to the servers.
  bool dials_only = false;

  // The CAs that are trusted for clients and for servers. Empty: the system's roots for servers that we dial, and
  // clients are not asked for a certificate.
  std::string trusted_ca_file;
  // Clients must show a certificate. As in etcd, a trusted_ca_file has the same effect without this flag; only with it
  // does a certificate's CN name a user (Stream::user()).
  bool client_cert_auth = false;
  // Certificates that are revoked before they expire: PEM or DER, one list or several.
  std::string crl_file;
  // Dialling clients must have one of these CNs, or be one of these hosts. Only one of the two may be set.
  std::vector<std::string> allowed_cns;
  std::vector<std::string> allowed_hostnames;

  // Accepts any certificate from a server that we dial: for peers with self-signed certificates (--peer-auto-tls).
  bool trust_anyone_dialled = false;

  Version min_version = Version::kTls12;
  Version max_version = Version::kTls13;
  // Go's names, or OpenSSL's, in the order of preference; for TLS 1.2 only, as in Go. Empty: OpenSSL's choice.
  std::vector<std::string> cipher_suites;

  // The protocols that a listener speaks over TLS, in the order of preference ("h2", "http/1.1"). Empty:
  // not negotiated.
  std::vector<std::string> protocols;
};

}  // namespace kv::tls
