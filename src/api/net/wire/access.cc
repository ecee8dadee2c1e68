#include "api/net/wire/access.h"

#include <strings.h>

namespace kv::api {
namespace {

bool begins_in_any_case(std::string_view text, std::string_view start) {
  return text.size() >= start.size() && strncasecmp(text.data(), start.data(), start.size()) == 0;
}

bool has_basic_password(const HttpRequest& request) {
  return begins_in_any_case(request.header("authorization"), "basic ");
}

// To this server, or to its proxy. Traefik says "wss" for a WebSocket.
bool came_by_tls(const HttpRequest& request) {
  const std::string_view scheme = request.header("x-forwarded-proto");
  return request.secure || begins_in_any_case(scheme, "https") || begins_in_any_case(scheme, "wss");
}

// A browser adds these to the requests of any page: a password that it remembers, and a client certificate.
bool has_ambient_credentials(const HttpRequest& request) {
  return request.has_certificate || has_basic_password(request);
}

// "example.com:2379" -> "example.com", "[::1]:2379" -> "::1"; without a port it stays as it is.
std::string_view without_port(std::string_view host) {
  if (host.starts_with('[') && host.ends_with(']')) return host.substr(1, host.size() - 2);
  const size_t colon = host.rfind(':');
  if (colon == std::string_view::npos) return host;
  const std::string_view name = host.substr(0, colon);
  if (name.starts_with('[') && name.ends_with(']')) return name.substr(1, name.size() - 2);
  return name.find(':') == std::string_view::npos ? name : host;
}

}  // namespace

AccessRules::AccessRules(const std::vector<std::string>& cors, const std::vector<std::string>& hosts,
                         bool has_own_pages)
    : origins_(cors.begin(), cors.end()), hosts_(hosts.begin(), hosts.end()), has_own_pages_(has_own_pages) {}

bool AccessRules::serves_name(const HttpRequest& request) const {
  return request.secure || hosts_.empty() || hosts_.contains("*") ||
         hosts_.contains(without_port(request.header("host")));
}

bool AccessRules::serves_page(const HttpRequest& request) const {
  const std::string_view origin = request.header("origin");
  if (origin.empty() || origins_.contains(origin)) return true;
  if (origins_.contains("*") && !has_ambient_credentials(request)) return true;
  // Browsers let any page open a WebSocket and read from it, so the answer can't be hidden from the page.
  const bool reads = request.method == "GET" || request.method == "HEAD" || request.method == "OPTIONS";
  if (reads && request.header("upgrade").empty()) return true;
  // A page that came from this server, or through the same proxy. Any host on the way can fake one without TLS.
  if (came_by_tls(request) && !origin.starts_with("https://")) return false;
  // A proxy that ends TLS may not say so. The browser does, except for WebSockets.
  if (const std::string_view site = request.header("sec-fetch-site"); !site.empty() && site != "same-origin")
    return false;
  const size_t name = origin.find("://");
  return has_own_pages_ && name != std::string_view::npos && origin.substr(name + 3) == request.header("host");
}

std::optional<HttpResponse> AccessRules::refuse(const HttpRequest& request) const {
  HttpResponse response;
  response.headers.emplace_back("x-content-type-options", "nosniff");
  if (!serves_name(request)) {
    response.status = 421;
    response.body = "The Host header names a host that this server does not answer for: \"" +
                    std::string(without_port(request.header("host"))) +
                    "\".\n"
                    "To allow this name, add it to --host-whitelist, or use https.\n"
                    "(This keeps web pages from reaching the server by DNS rebinding, CVE-2018-5702.)\n";
    return response;
  }
  if (!serves_page(request)) {
    response.status = 403;
    response.body =
        "Web pages from this origin may not write here: \"" + std::string(request.header("origin")) +
        "\".\n"
        "To allow them, add the origin to --cors. With HTTP Basic or a client certificate, * is not enough.\n";
    return response;
  }
  return std::nullopt;
}

void AccessRules::add_headers(const HttpRequest& request, HttpFields& fields) const {
  // Any page can embed a URL, and see whether it loads with the browser's credentials.
  if (has_ambient_credentials(request)) {
    fields.emplace_back("x-frame-options", "DENY");
    fields.emplace_back("cross-origin-resource-policy", "same-origin");
  }
  // A page without the credentials could fetch the answer from the browser's cache.
  if (request.has_certificate || !request.header("authorization").empty())
    fields.emplace_back("cache-control", "no-store");
  std::string_view origin = "*";
  // Browsers send no password where "*" is the answer, but Chromium does show its certificate. A page that passes the
  // preflight can make gRPC calls, as the user of that certificate.
  if (!origins_.contains(origin) || request.has_certificate) {
    origin = request.header("origin");
    if (origin.empty() || !origins_.contains(origin)) return;
  }
  fields.emplace_back("access-control-allow-methods", "POST, GET, OPTIONS, PUT, DELETE");
  fields.emplace_back("access-control-allow-origin", origin);
  fields.emplace_back("access-control-allow-headers", "accept, content-type, authorization");
}

}  // namespace kv::api
