// The URLs by which members and clients find each other: a scheme, a host and a port, and nothing else.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv {

struct Url {
  std::string scheme;  // "http" or "https"
  // An IPv6 address has no brackets, its shortest spelling, and its zone after a plain '%'. One that maps an address
  // of IPv4 is that address, except with https: a certificate may name the mapped one.
  std::string host;
  uint16_t port = 0;

  bool secure() const { return scheme == "https"; }
  // "host:port", brackets around an IPv6 host.
  std::string authority() const;
};

// "http://host:port", with nothing after the port but an optional "/". An IPv6 address needs brackets, because without
// them it is not clear where the port begins. InvalidArgument says what is wrong.
Result<Url> parse_url(std::string_view text);

// The path in "unix:///run/kvd.sock" or "unixs://...", which is the same with TLS: everything after "//", as in etcd.
// It may be relative. nullopt for any other URL.
std::optional<std::string> socket_path(std::string_view url);

// Ok for a URL that parse_url() accepts, and for that of a Unix socket whose path the system can take.
Status check_url(std::string_view text);

// `text` with "xxxxx" in the place of each password that a URL in it has, as in "http://user:password@host".
std::string without_passwords(std::string_view text);

}  // namespace kv
