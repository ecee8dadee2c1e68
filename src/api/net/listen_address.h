// Where a server listens, as its URLs say.
#pragma once

#include <boost/asio/generic/stream_protocol.hpp>
#include <string>
#include <vector>

#include "base/status.h"

namespace kv::api {

struct ListenAddress {
  std::string url;  // the first of those that name this address
  // http and https may share an address. Then a client's first byte decides.
  bool plain = false;
  bool secure = false;
  boost::asio::generic::stream_protocol::endpoint endpoint;
};

// InvalidArgument for an invalid URL.
Result<std::vector<ListenAddress>> listen_addresses(const std::vector<std::string>& urls);

}  // namespace kv::api
