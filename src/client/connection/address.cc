#include "client/connection/address.h"

#include <strings.h>

#include <charconv>

namespace kv::client {
namespace {

Status bad(std::string_view endpoint, std::string_view why) {
  return Status(Code::kInvalidArgument, "endpoint \"" + std::string(endpoint) + "\": " + std::string(why) +
                                            "; write host:port, http://host:port, https://host:port or unix:path");
}

bool valid_port(std::string_view port) {
  unsigned value = 0;
  const auto [end, error] = std::from_chars(port.data(), port.data() + port.size(), value);
  return error == std::errc() && end == port.data() + port.size() && value > 0 && value <= 65535;
}

Result<Address> parse_unix(std::string_view endpoint, std::string_view path, Security security) {
  // unix:///abs is an absolute path, unix://rel and unix:rel a relative one.
  if (path.starts_with("//")) path.remove_prefix(2);
  if (path.empty()) return bad(endpoint, "the socket's path is missing");
  const size_t slash = path.rfind('/');
  // The socket's file name is the server's name, as in etcd; gRPC's own choice would be a percent-encoded path.
  return Address{"unix:" + std::string(path), std::string(path.substr(slash == path.npos ? 0 : slash + 1)), security};
}

}  // namespace

Result<Address> parse_address(std::string_view endpoint) {
  std::string_view rest = endpoint;
  auto take = [&rest](std::string_view prefix) {
    if (rest.size() < prefix.size() || ::strncasecmp(rest.data(), prefix.data(), prefix.size()) != 0) return false;
    rest.remove_prefix(prefix.size());
    return true;
  };
  Security security = Security::kAsOptioned;
  if (const size_t slash = rest.find('/', kRelayScheme.size()); slash != rest.npos && take(kRelayScheme)) {
    return Address{"unix-abstract:" + std::string(rest.substr(0, slash - kRelayScheme.size())),
                   std::string(endpoint.substr(slash + 1)), Security::kPlain};
  }
  if (take("unixs:")) return parse_unix(endpoint, rest, Security::kTls);
  if (take("unix:")) return parse_unix(endpoint, rest, Security::kAsOptioned);
  if (take("http://")) {
    security = Security::kPlain;
  } else if (take("https://")) {
    security = Security::kTls;
  } else if (const size_t scheme = rest.find("://"); scheme != rest.npos) {
    return bad(endpoint, "unknown scheme \"" + std::string(rest.substr(0, scheme)) + "\"");
  }
  rest = rest.substr(0, rest.find('/'));
  if (const size_t user = rest.find('@'); user != rest.npos) rest.remove_prefix(user + 1);  // not used, as in etcdctl

  const size_t colon = rest.rfind(':');
  const bool inside_brackets = colon != rest.npos && rest.find(']', colon) != rest.npos;
  if (colon == rest.npos || inside_brackets) return bad(endpoint, "the port is missing");
  const std::string_view host = rest.substr(0, colon);
  if (host.empty()) return bad(endpoint, "the host is missing");
  if (host.find(':') != host.npos && !(host.front() == '[' && host.back() == ']')) {
    return bad(endpoint, "an IPv6 address needs brackets");
  }
  if (host.find_first_of(" \t\r\n/\"") != host.npos) return bad(endpoint, "the host is not valid");
  if (!valid_port(rest.substr(colon + 1))) return bad(endpoint, "the port is not a number from 1 to 65535");
  return Address{std::string(rest), {}, security};
}

TlsOptions tls_for_endpoints(const ClientOptions& options) {
  TlsOptions tls = options.tls;
  if (options.endpoints.empty()) return tls;
  const auto first = parse_address(options.endpoints.front());
  tls.always |= first.ok() && first->security == Security::kTls;
  return tls;
}

bool uses_tls(const Address& address, const TlsOptions& tls) {
  if (address.security != Security::kAsOptioned) return address.security == Security::kTls;
  return tls.always || !tls.ca_file.empty() || !tls.cert_file.empty() || !tls.key_file.empty() ||
         !tls.server_name.empty() || tls.insecure_skip_verify;
}

Result<std::vector<std::string>> usable_endpoints(const ClientOptions& options, std::vector<std::string> names) {
  if (names.empty()) return Status(Code::kInvalidArgument, "a client needs at least one endpoint");
  const auto is_plain = [tls = tls_for_endpoints(options)](const std::string& name) {
    const auto address = parse_address(name);
    return address.ok() && !uses_tls(*address, tls);
  };
  if (is_plain(options.endpoints.front())) return names;
  const std::string first = names.front();
  std::erase_if(names, is_plain);
  if (!names.empty()) return names;
  return Status(Code::kInvalidArgument, "this client uses TLS, but endpoint \"" + first + "\" does not");
}

}  // namespace kv::client
