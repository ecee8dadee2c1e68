#include "kvctl/load/metrics_reader.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netdb.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "client/connection/address.h"
#include "tls/files.h"
#include "tls/signed_chain.h"
#include "tls/system_cas.h"

namespace kv::kvctl {
namespace {

using Clock = std::chrono::steady_clock;

constexpr size_t kMaxMetricsBytes = 16 << 20;

Status unavailable(std::string text) { return Status(Code::kUnavailable, std::move(text)); }

std::optional<std::time_t> end_of(const X509* certificate) {
  std::tm end{};
  if (certificate == nullptr || ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &end) != 1) return std::nullopt;
  return ::timegm(&end);
}

// A connected socket, with TLS for https. All waits end at the deadline.
class Connection {
 public:
  explicit Connection(Clock::time_point deadline) : deadline_(deadline) {}
  ~Connection() {
    ssl_.reset();
    if (fd_ >= 0) close(fd_);
  }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  Status connect(const std::string& host, const std::string& port) {
    addrinfo hints{};
    hints.ai_socktype = SOCK_STREAM;
    addrinfo* found = nullptr;
    if (const int error = getaddrinfo(host.c_str(), port.c_str(), &hints, &found); error != 0) {
      return unavailable(gai_strerror(error));
    }
    const std::unique_ptr<addrinfo, decltype(&freeaddrinfo)> owner(found, freeaddrinfo);
    int error = 0;
    for (const addrinfo* at = found; at != nullptr; at = at->ai_next) {
      if (fd_ >= 0) close(fd_);
      fd_ = socket(at->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
      if (fd_ < 0) {
        error = errno;
        continue;
      }
      if (::connect(fd_, at->ai_addr, at->ai_addrlen) == 0) return {};
      error = errno;
      if (error != EINPROGRESS) continue;
      if (!wait(POLLOUT)) return unavailable("timed out");
      socklen_t bytes = sizeof error;
      if (getsockopt(fd_, SOL_SOCKET, SO_ERROR, &error, &bytes) == 0 && error == 0) return {};
    }
    return unavailable(std::strerror(error));
  }

  Status trust(const std::string& ca_file) {
    if (ca_file.empty()) return kv::tls::trust_system_cas(context_.get()) ? Status() : tls_error();
    const auto cas = kv::tls::read_certificates(ca_file);
    if (!cas.ok()) return cas.status();
    kv::tls::trust(SSL_CTX_get_cert_store(context_.get()), *cas);
    SSL_CTX_set_cert_verify_callback(context_.get(), kv::tls::verify_signed_chain, nullptr);
    return {};
  }

  Status secure(const std::string& host, const client::TlsOptions& tls) {
    context_.reset(SSL_CTX_new(TLS_client_method()));
    if (context_ == nullptr) return tls_error();
    SSL_CTX_set_min_proto_version(context_.get(), TLS1_2_VERSION);
    if (!tls.insecure_skip_verify) {
      SSL_CTX_set_verify(context_.get(), SSL_VERIFY_PEER, nullptr);
      KV_RETURN_IF_ERROR(trust(tls.ca_file));
    }
    if (!tls.cert_file.empty() &&
        (SSL_CTX_use_certificate_chain_file(context_.get(), tls.cert_file.c_str()) != 1 ||
         SSL_CTX_use_PrivateKey_file(context_.get(), tls.key_file.c_str(), SSL_FILETYPE_PEM) != 1)) {
      return tls_error();
    }
    ssl_.reset(SSL_new(context_.get()));
    if (ssl_ == nullptr || SSL_set_fd(ssl_.get(), fd_) != 1) return tls_error();
    in6_addr address{};
    if (inet_pton(AF_INET, host.c_str(), &address) == 1 || inet_pton(AF_INET6, host.c_str(), &address) == 1) {
      X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl_.get()), host.c_str());
    } else {
      SSL_set1_host(ssl_.get(), host.c_str());
      // Go accepts "*.lan" for "m1.lan". For OpenSSL that is no wildcard, so it is asked for as a name.
      if (const size_t dot = host.find('.'); dot != host.npos && dot == host.rfind('.'))
        SSL_add1_host(ssl_.get(), ("*" + host.substr(dot)).c_str());
      SSL_set_tlsext_host_name(ssl_.get(), host.c_str());
    }
    // A server that also speaks HTTP/2 is told that this is HTTP/1.
    constexpr unsigned char kHttp1[] = "\x08http/1.1";
    SSL_set_alpn_protos(ssl_.get(), kHttp1, sizeof kHttp1 - 1);
    for (;;) {
      ERR_clear_error();
      const int done = SSL_connect(ssl_.get());
      if (done == 1) return {};
      if (!wait_for_tls(done)) return last_;
    }
  }

  // The end of the server's certificate, once secure() has run, even if it failed.
  std::optional<std::time_t> certificate_end() const {
    return ssl_ == nullptr ? std::nullopt : end_of(SSL_get0_peer_certificate(ssl_.get()));
  }

  Status write(std::string_view bytes) {
    while (!bytes.empty()) {
      ERR_clear_error();
      const ssize_t n = ssl_ != nullptr ? SSL_write(ssl_.get(), bytes.data(), static_cast<int>(bytes.size()))
                                        : send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (n > 0) {
        bytes.remove_prefix(static_cast<size_t>(n));
      } else if (!wait_more(n, POLLOUT)) {
        return last_;
      }
    }
    return {};
  }

  // Reads until the server closes the connection.
  Result<std::string> read_all() {
    std::string all;
    char buffer[16 << 10];
    for (;;) {
      ERR_clear_error();
      const ssize_t n =
          ssl_ != nullptr ? SSL_read(ssl_.get(), buffer, sizeof buffer) : recv(fd_, buffer, sizeof buffer, 0);
      if (n > 0) {
        all.append(buffer, static_cast<size_t>(n));
        if (all.size() > kMaxMetricsBytes) return unavailable("the answer is larger than 16 MiB");
        continue;
      }
      if (ssl_ == nullptr ? n == 0 : SSL_get_error(ssl_.get(), static_cast<int>(n)) == SSL_ERROR_ZERO_RETURN)
        return all;
      if (!wait_more(n, POLLIN)) return last_;
    }
  }

 private:
  bool wait(short events) {
    for (;;) {
      const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline_ - Clock::now()).count();
      if (left <= 0) return false;
      pollfd watched{.fd = fd_, .events = events, .revents = 0};
      const int ready = poll(&watched, 1, static_cast<int>(std::min<int64_t>(left, 60'000)));
      if (ready > 0) return true;
      if (ready < 0 && errno != EINTR) return false;
    }
  }
  // Waits after a call that would have blocked: true once it may continue. Else last_ says why not.
  bool wait_more(ssize_t result, short events) {
    if (ssl_ != nullptr) return wait_for_tls(static_cast<int>(result));
    if (errno == EINTR) return true;
    if (errno != EAGAIN) {
      last_ = unavailable(std::strerror(errno));
      return false;
    }
    if (wait(events)) return true;
    last_ = unavailable("timed out");
    return false;
  }
  bool wait_for_tls(int result) {
    const int error = SSL_get_error(ssl_.get(), result);
    if (error != SSL_ERROR_WANT_READ && error != SSL_ERROR_WANT_WRITE) {
      last_ = tls_error();
      return false;
    }
    if (wait(error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT)) return true;
    last_ = unavailable("timed out");
    return false;
  }
  Status tls_error() const {
    if (ssl_ != nullptr) {
      if (const long verdict = SSL_get_verify_result(ssl_.get()); verdict != X509_V_OK) {
        return unavailable(std::string("TLS: ") + X509_verify_cert_error_string(verdict));
      }
    }
    const char* reason = ERR_reason_error_string(ERR_peek_last_error());
    return unavailable(std::string("TLS: ") + (reason != nullptr ? reason : "the connection was closed"));
  }

  const Clock::time_point deadline_;
  int fd_ = -1;
  std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> context_{nullptr, SSL_CTX_free};
  std::unique_ptr<SSL, decltype(&SSL_free)> ssl_{nullptr, SSL_free};
  Status last_{};
};

struct ServerPlace {
  std::string target{};  // host:port
  std::string host{};
  std::string port{};
  bool secure = false;
};

Result<ServerPlace> place_of(const std::string& endpoint, const client::TlsOptions& tls) {
  const auto address = client::parse_address(endpoint);
  if (!address.ok()) return address.status();
  const size_t colon = address->target.rfind(':');
  if (colon == std::string::npos || address->target.starts_with("unix:")) {
    return Status(Code::kUnimplemented, "kvctl reads metrics only over TCP");
  }
  ServerPlace place{
      .target = address->target, .host = address->target.substr(0, colon), .port = address->target.substr(colon + 1)};
  if (place.host.starts_with('[') && place.host.ends_with(']')) {
    place.host = place.host.substr(1, place.host.size() - 2);
  }
  place.secure = address->security == client::Security::kTls ||
                 (address->security == client::Security::kAsOptioned &&
                  (tls.always || tls.insecure_skip_verify || !tls.ca_file.empty() || !tls.cert_file.empty()));
  return place;
}

double wall_clock_s() {
  return std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count();
}

// What follows `name` in its line; `text` has names in small letters or as HTTP writes them.
std::string_view text_after(std::string_view text, std::string_view name, std::string_view end) {
  const size_t at = text.find(name);
  if (at == text.npos) return {};
  text.remove_prefix(at + name.size());
  return text.substr(0, text.find(end));
}

// The Date of an answer: "Tue, 15 Nov 1994 08:12:31 GMT".
std::optional<std::time_t> date_of(std::string_view head) {
  std::string_view text = text_after(head, "\r\ndate: ", "\r\n");
  if (text.empty()) text = text_after(head, "\r\nDate: ", "\r\n");
  std::tm date{};
  if (::strptime(std::string(text).c_str(), "%a, %d %b %Y %H:%M:%S GMT", &date) == nullptr) return std::nullopt;
  return ::timegm(&date);
}

std::string kvd_version_in(std::string_view metrics) {
  return std::string(text_after(metrics, "\nkvd_build_info{version=\"", "\""));
}

// The whole answer, with its head. `asked_s`: when the request was sent.
Result<std::string> http_get(const std::string& endpoint, const std::string& path, const client::TlsOptions& tls,
                             std::chrono::milliseconds limit, double* asked_s) {
  const auto place = place_of(endpoint, tls);
  if (!place.ok()) return place.status();
  Connection connection(Clock::now() + limit);
  if (Status status = connection.connect(place->host, place->port); !status.ok()) return status;
  if (place->secure) {
    if (Status status = connection.secure(place->host, tls); !status.ok()) return status;
  }
  // HTTP/1.0: no chunks, and the end of the connection is the end of the answer.
  const std::string request = "GET " + path + " HTTP/1.0\r\nHost: " + place->target + "\r\nConnection: close\r\n\r\n";
  *asked_s = wall_clock_s();
  if (Status status = connection.write(request); !status.ok()) return status;
  return connection.read_all();
}

}  // namespace

Metrics parse_metrics(std::string_view text) {
  Metrics metrics;
  while (!text.empty()) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(text.size(), line.size() + 1));
    const size_t space = line.find(' ');
    if (line.starts_with('#') || space == line.npos) continue;
    const std::string_view name = line.substr(0, space);
    if (name.find('{') != name.npos && !name.starts_with(kCertificateEnd)) continue;
    const std::string number(line.substr(space + 1));
    char* end = nullptr;
    const double value = std::strtod(number.c_str(), &end);
    if (end != number.c_str()) metrics[std::string(name)] = value;
  }
  return metrics;
}

Result<MetricsPage> read_metrics(const std::string& endpoint, const client::TlsOptions& tls,
                                 std::chrono::milliseconds limit) {
  double asked_s = 0;
  const auto answer = http_get(endpoint, "/metrics", tls, limit, &asked_s);
  if (!answer.ok()) return answer.status();
  const double answered_s = wall_clock_s();
  const std::string_view text = *answer;
  const size_t body = text.find("\r\n\r\n");
  if (!text.starts_with("HTTP/1.") || body == text.npos) return unavailable("the answer is not HTTP");
  const size_t status = text.find(' ');
  if (!text.substr(status).starts_with(" 200")) {
    return unavailable("GET /metrics returned " + std::string(text.substr(status + 1, text.find('\r') - status - 1)));
  }
  MetricsPage page{.metrics = parse_metrics(text.substr(body + 4)), .kvd_version = kvd_version_in(text)};
  // A date stands for a whole second: its middle is the best guess.
  if (const auto date = date_of(text.substr(0, body))) {
    page.clock_ahead_s = static_cast<double>(*date) + 0.5 - (asked_s + answered_s) / 2;
  }
  return page;
}

Result<std::string> read_why_no_leader(const std::string& endpoint, const client::TlsOptions& tls,
                                       std::chrono::milliseconds limit) {
  double asked_s = 0;
  const auto answer = http_get(endpoint, "/health?exclude=NOSPACE&exclude=CORRUPT", tls, limit, &asked_s);
  if (!answer.ok()) return answer;
  const auto body = nlohmann::json::parse(text_after(*answer, "\r\n\r\n", "\n"), nullptr, /*allow_exceptions=*/false);
  const auto detail = body.find("detail");
  return detail != body.end() && detail->is_string() ? detail->get<std::string>() : std::string();
}

std::string read_kvd_version(const std::string& endpoint, const client::TlsOptions& tls,
                             std::chrono::milliseconds limit) {
  double asked_s = 0;
  const auto answer = http_get(endpoint, "/version", tls, limit, &asked_s);
  return answer.ok() ? std::string(text_after(*answer, "\"kvd\":\"", "\"")) : std::string();
}

bool is_free_of_alarms(const std::string& endpoint, const client::TlsOptions& tls, std::chrono::milliseconds limit) {
  double asked_s = 0;
  const auto answer = http_get(endpoint, "/health?serializable=true", tls, limit, &asked_s);
  return answer.ok() && text_after(*answer, " ", " ") == "200";
}

bool refuses_connections(const std::string& endpoint, std::chrono::milliseconds limit) {
  const auto place = place_of(endpoint, {});
  return place.ok() &&
         Connection(Clock::now() + limit).connect(place->host, place->port).text() == std::strerror(ECONNREFUSED);
}

std::optional<std::time_t> certificate_end(const std::string& endpoint, const client::TlsOptions& tls,
                                           std::chrono::milliseconds limit) {
  const auto place = place_of(endpoint, tls);
  if (!place.ok() || !place->secure) return std::nullopt;
  Connection connection(Clock::now() + limit);
  if (!connection.connect(place->host, place->port).ok()) return std::nullopt;
  // Nothing is sent, so the server need not be the right one. It may refuse us after it has shown its certificate.
  (void)connection.secure(place->host, {.insecure_skip_verify = true});
  return connection.certificate_end();
}

std::optional<std::time_t> certificate_end(const std::string& file) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> in(BIO_new_file(file.c_str(), "r"), BIO_free);
  if (in == nullptr) return std::nullopt;
  const std::unique_ptr<X509, decltype(&X509_free)> first(PEM_read_bio_X509(in.get(), nullptr, nullptr, nullptr),
                                                          X509_free);
  return end_of(first.get());
}

std::optional<std::time_t> last_certificate_end(const std::string& file) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> in(BIO_new_file(file.c_str(), "r"), BIO_free);
  std::optional<std::time_t> last;
  while (X509* const next = in ? PEM_read_bio_X509(in.get(), nullptr, nullptr, nullptr) : nullptr) {
    last = std::max(last, end_of(next));
    X509_free(next);
  }
  return last;
}

}  // namespace kv::kvctl
