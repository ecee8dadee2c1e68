#include "base/url.h"

#include <arpa/inet.h>
#include <sys/un.h>
#include <algorithm>
#include <charconv>

#include "base/utf8.h"

namespace kv {
namespace {

bool has_control_character(std::string_view text) {
  return std::ranges::any_of(text, [](unsigned char c) { return c < ' ' || c == 0x7f; });
}

// The text between a URL's brackets, as Url::host describes it.
std::string usual_spelling(std::string_view host, bool is_secure) {
  const size_t percent = std::min(host.find('%'), host.size());
  std::string zone(host.substr(percent));
  if (zone.starts_with("%25") && zone != "%25") zone.erase(1, 2);  // RFC 6874
  in6_addr address{};
  if (::inet_pton(AF_INET6, std::string(host.substr(0, percent)).c_str(), &address) != 1) return std::string(host);
  char text[INET6_ADDRSTRLEN];
  constexpr size_t kIpv4At = 12;
  if (IN6_IS_ADDR_V4MAPPED(&address) && !is_secure)
    return ::inet_ntop(AF_INET, &address.s6_addr[kIpv4At], text, sizeof text);
  return ::inet_ntop(AF_INET6, &address, text, sizeof text) + zone;
}

}  // namespace

std::string Url::authority() const {
  const bool v6 = host.find(':') != std::string::npos;
  return (v6 ? "[" + host + "]" : host) + ":" + std::to_string(port);
}

std::optional<std::string> socket_path(std::string_view url) {
  for (const std::string_view scheme : {"unix://", "unixs://"}) {
    if (url.starts_with(scheme) && url.size() > scheme.size()) return std::string(url.substr(scheme.size()));
  }
  return std::nullopt;
}

Result<Url> parse_url(std::string_view text) {
  const std::string shown = "\"" + std::string(text) + "\"";
  if (!is_utf8(text)) return invalid_argument("URL " + valid_utf8(shown) + " is not UTF-8");
  const size_t separator = text.find("://");
  if (separator == std::string_view::npos)
    return invalid_argument("URL " + shown + " has no scheme: write http://HOST:PORT");
  Url url;
  url.scheme = text.substr(0, separator);
  if (url.scheme != "http" && url.scheme != "https")
    return invalid_argument("URL " + shown + ": scheme must be http or https");
  std::string_view rest = text.substr(separator + 3);
  if (!rest.empty() && rest.back() == '/') rest.remove_suffix(1);
  if (rest.find_first_of("/?#@") != std::string_view::npos)
    return invalid_argument("URL " + shown + " must not contain a path, a query or a user");
  if (rest.find_first_of(" \t\r\n") != std::string_view::npos)
    return invalid_argument("URL " + shown + " contains a space");
  if (has_control_character(rest)) return invalid_argument("URL " + shown + " contains a control character");
  size_t colon;
  if (!rest.empty() && rest.front() == '[') {
    const size_t bracket = rest.find(']');
    if (bracket == std::string_view::npos) return invalid_argument("URL " + shown + " has a '[' without ']'");
    url.host = usual_spelling(rest.substr(1, bracket - 1), url.secure());
    colon = bracket + 1;
  } else {
    colon = rest.rfind(':');
    url.host = rest.substr(0, colon);
    if (url.host.find(':') != std::string::npos) {
      return invalid_argument("URL " + shown + ": an IPv6 address needs brackets, as in " + url.scheme +
                              "://[::1]:2379");
    }
  }
  if (colon >= rest.size() || rest[colon] != ':') return invalid_argument("URL " + shown + " has no port");
  if (url.host.empty()) return invalid_argument("URL " + shown + " has no host");
  const std::string_view port = rest.substr(colon + 1);
  unsigned number = 0;
  const auto [end, error] = std::from_chars(port.data(), port.data() + port.size(), number);
  if (port.empty() || error != std::errc() || end != port.data() + port.size() || number > 65535)
    return invalid_argument("URL " + shown + ": port must be a number from 0 to 65535");
  url.port = static_cast<uint16_t>(number);
  return url;
}

Status check_url(std::string_view text) {
  constexpr size_t kMaxPathBytes = sizeof(sockaddr_un::sun_path) - 1;
  const auto path = socket_path(text);
  if (!path || !is_utf8(text)) return parse_url(text).status();
  if (path->size() <= kMaxPathBytes && !has_control_character(*path)) return {};
  return invalid_argument("URL \"" + std::string(text) + "\": the path of a socket has at most " +
                          std::to_string(kMaxPathBytes) + " bytes, and no control character");
}

std::string without_passwords(std::string_view text) {
  std::string shown;
  for (size_t scheme; (scheme = text.find("://")) != text.npos;) {
    shown += text.substr(0, scheme + 3);
    text.remove_prefix(scheme + 3);
    const std::string_view authority = text.substr(0, text.find_first_of("/ \n"));
    const size_t colon = authority.find(':'), at = authority.rfind('@');
    if (at == text.npos || colon > at) continue;
    shown.append(text.substr(0, colon + 1)).append("xxxxx");
    text.remove_prefix(at);
  }
  return shown.append(text);
}

}  // namespace kv
