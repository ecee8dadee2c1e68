#include "api/net/listen_address.h"

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>

#include "accept/acceptor.h"
#include "base/url.h"

namespace kv::api {
namespace {

namespace asio = boost::asio;
using asio::ip::tcp;

Result<ListenAddress> socket_address(const std::string& text, const std::string& path) {
  if (const Status bad = check_url(text); !bad.ok()) return Status(bad.code(), "listen " + bad.text());
  ListenAddress address{.url = text, .endpoint = asio::local::stream_protocol::endpoint(path)};
  address.secure = text.starts_with("unixs:");
  address.plain = !address.secure;
  return address;
}

Result<ListenAddress> tcp_address(const std::string& text) {
  auto url = parse_url(text);
  if (!url.ok()) return Status(url.status().code(), "listen " + url.status().text());
  if (url->host == "localhost") url->host = "127.0.0.1";
  boost::system::error_code error;
  const auto ip = asio::ip::make_address(url->host, error);
  if (error) return invalid_argument("listen URL \"" + text + "\" needs an IP address to bind to");
  return ListenAddress{
      .url = text, .plain = !url->secure(), .secure = url->secure(), .endpoint = tcp::endpoint(ip, url->port)};
}

}  // namespace

Result<std::vector<ListenAddress>> listen_addresses(const std::vector<std::string>& urls) {
  std::vector<ListenAddress> addresses;
  for (const std::string& url : urls) {
    const auto path = socket_path(url);
    auto address = path ? socket_address(url, *path) : tcp_address(url);
    if (!address.ok()) return address.status();
    // Port 0 is another port each time.
    const bool named = path || port_of(address->endpoint) != 0;
    const auto same = std::find_if(addresses.begin(), addresses.end(), [&](const ListenAddress& other) {
      return named && other.endpoint == address->endpoint;
    });
    if (same == addresses.end()) {
      addresses.push_back(*std::move(address));
    } else {
      same->plain = same->plain || address->plain;
      same->secure = same->secure || address->secure;
    }
  }
  return addresses;
}

}  // namespace kv::api
