// GET /metrics of a member: values that only the server itself counts.
#pragma once

#include <chrono>
#include <ctime>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "client/client.h"

namespace kv::kvctl {

// The samples without labels, by name, and those of kCertificateEnd.
using Metrics = std::map<std::string, double, std::less<>>;
inline constexpr std::string_view kCertificateEnd = "kvd_tls_certificate_expiry_timestamp_seconds";

// The samples of a text in Prometheus' format; invalid lines are left out.
Metrics parse_metrics(std::string_view text);

struct MetricsPage {
  Metrics metrics{};
  std::string kvd_version{};  // empty: another server
  // How far the server's clock is ahead of ours. The answer has only whole seconds, so it is right to one second.
  std::optional<double> clock_ahead_s{};
};

// Reads the metrics of an endpoint by HTTP or HTTPS, with the options' TLS files. The error says why that failed.
Result<MetricsPage> read_metrics(const std::string& endpoint, const client::TlsOptions& tls,
                                 std::chrono::milliseconds limit);

// What the endpoint's /health says about its lack of a leader; empty if it has one, or is not kvd. This needs no login,
// which a cluster without a majority can't give.
Result<std::string> read_why_no_leader(const std::string& endpoint, const client::TlsOptions& tls,
                                       std::chrono::milliseconds limit);

// Which kvd the endpoint's /version names. Empty for another server, or without an answer.
std::string read_kvd_version(const std::string& endpoint, const client::TlsOptions& tls,
                             std::chrono::milliseconds limit);

// Whether the endpoint's /health says that no alarm concerns it. False without an answer.
bool is_free_of_alarms(const std::string& endpoint, const client::TlsOptions& tls, std::chrono::milliseconds limit);

// Whether the endpoint's host says that nothing listens on that port.
bool refuses_connections(const std::string& endpoint, std::chrono::milliseconds limit);

// When the certificate of an endpoint expires, also when it is not valid. Nullopt without TLS, or without an answer.
std::optional<std::time_t> certificate_end(const std::string& endpoint, const client::TlsOptions& tls,
                                           std::chrono::milliseconds limit);
// The same for the first certificate in a PEM file.
std::optional<std::time_t> certificate_end(const std::string& file);
// The same for the one in the file that expires last.
std::optional<std::time_t> last_certificate_end(const std::string& file);

}  // namespace kv::kvctl
