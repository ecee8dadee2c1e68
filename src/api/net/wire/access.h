// Access rules for plain HTTP: the names under which clients may address this server (--host-whitelist), and the web
// pages that a browser may allow to read the answers (--cors). The rules are those of etcd's server/embed, except that
// pages that may not read may not write either, and that "*" lends no page the credentials of its browser.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "api/net/wire/http.h"

namespace kv::api {

class AccessRules {
 public:
  // "*" in a list, or an empty list of hosts, allows all. `has_own_pages`: see ServerOptions.
  AccessRules(const std::vector<std::string>& cors, const std::vector<std::string>& hosts, bool has_own_pages);

  // The answer to a request that is refused, for one of two reasons.
  // - Its Host header is not an allowed name. A web page could otherwise have its own name resolve to this server's
  //   address, and read and write as if it came from here (DNS rebinding, CVE-2018-5702). Requests over TLS are
  //   accepted, as in etcd: a name that is not the server's has no certificate there, so the browser stops.
  // - It is a POST, PUT or DELETE, or asks for a WebSocket, from a web page whose origin is not allowed. A browser
  // sends many of these without
  //   asking first, and only hides the answer from the page: the write would take effect.
  std::optional<HttpResponse> refuse(const HttpRequest& request) const;
  // The CORS headers of the answer.
  void add_headers(const HttpRequest& request, HttpFields& fields) const;

 private:
  bool serves_name(const HttpRequest& request) const;
  bool serves_page(const HttpRequest& request) const;

  std::set<std::string, std::less<>> origins_;
  std::set<std::string, std::less<>> hosts_;
  bool has_own_pages_;
};

}  // namespace kv::api
