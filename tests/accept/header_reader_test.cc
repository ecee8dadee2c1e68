#include "accept/header_reader.h"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>

#include <boost/asio/ip/tcp.hpp>
#include <string>
#include <vector>

namespace kv {
namespace {

namespace asio = boost::asio;
using asio::ip::tcp;

// The event loop never runs here, as if it were busy accepting a burst.
TEST(HeaderReader, A_connection_whose_header_has_come_meanwhile_is_not_closed_for_a_newer_one) {
  asio::io_context context;
  tcp::acceptor listener(context, {asio::ip::make_address("127.0.0.1"), 0});
  std::vector<Origin> named;
  HeaderReader reader(context, 1, std::chrono::minutes(10),
                      [&](Accepted accepted) { named.push_back(accepted.origin()); });
  const auto connect = [&](tcp::socket& client) {
    client.connect(listener.local_endpoint());
    const int socket = ::accept4(listener.native_handle(), nullptr, nullptr, SOCK_NONBLOCK);
    reader.read(Accepted(socket, *client.local_endpoint().data()));
    return socket;
  };
  tcp::socket first(context), second(context);
  pollfd header{.fd = connect(first), .events = POLLIN, .revents = 0};
  first.send(asio::buffer(std::string("PROXY TCP4 10.0.3.1 192.0.2.9 1 2\r\n")));
  ASSERT_EQ(::poll(&header, 1, 30'000), 1);
  connect(second);
  EXPECT_EQ(named, std::vector{IpAddress::of_host("10.0.3.1")->origin()});
}

}  // namespace
}  // namespace kv
