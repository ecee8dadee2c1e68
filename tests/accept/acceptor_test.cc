// The acceptor on real sockets: each 127.0.N.x is a network of its own.
#include "accept/acceptor.h"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <algorithm>
#include <boost/asio/local/stream_protocol.hpp>
#include <fstream>
#include <string>
#include <thread>
#include <vector>

namespace kv {
namespace {

namespace asio = boost::asio;
using asio::ip::tcp;
using std::chrono::milliseconds;

const std::string kProxy = "127.9.0.1";

class AcceptorTest : public ::testing::Test {
 protected:
  // Each admission costs much, and none earns more than one at once.
  void listen(size_t max_waiting, std::function<bool(const Origin&)> is_known = {}) {
    acceptor_.emplace(
        context_,
        Acceptor::Options{.max_waiting = max_waiting,
                          .pace = Pace(milliseconds(1), 1),
                          .is_known = std::move(is_known),
                          .priority_clients = *AddressList::parse(priority_clients_),
                          .hosts_in_handshake =
                              [this](HostClass hosts) { return hosts == HostClass::kKnown ? 0 : hosts_in_handshake_; },
                          .longest_halt = longest_halt_,
                          .proxies = *TrustedProxies::parse({kProxy}),
                          .header_timeout = header_timeout_},
        [this](Accepted accepted) {
          admitted_.push_back(accepted.origin());
          return are_costly_;
        });
    ASSERT_FALSE(acceptor_->listen(tcp::endpoint(asio::ip::make_address("127.0.0.1"), 0)));
    acceptor_->start();
  }
  // The connections are in the system's queue when this returns.
  void connect(const std::string& from, int times = 1) {
    for (int i = 0; i < times; ++i) {
      tcp::socket& client = clients_.emplace_back(context_, tcp::endpoint(asio::ip::make_address(from), 0));
      client.connect({asio::ip::make_address("127.0.0.1"), acceptor_->port()});
    }
    last_ = origin_of_peer_of(clients_.back());
  }
  // How many are admitted before the client that connected last.
  size_t ahead_of_last() {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
    while (std::find(admitted_.begin(), admitted_.end(), last_) == admitted_.end()) {
      if (context_.run_one_until(deadline) == 0) return SIZE_MAX;
    }
    return admitted_.size() - 1;
  }

  // Sends a part of a header on the last connection, whose client is then `client`.
  void name(const std::string& client, size_t from = 0, size_t size = SIZE_MAX) {
    const std::string header = "PROXY TCP4 " + client + " 192.0.2.9 1 2\r\n";
    clients_.back().send(asio::buffer(header.substr(from, size)));
    last_ = IpAddress::of_host(client)->origin();
  }
  bool runs_until_closed(tcp::socket& client) {
    const auto closed = std::make_shared<bool>();
    client.async_wait(tcp::socket::wait_read, [closed](const auto&) { *closed = true; });
    while (!*closed && context_.run_one_for(std::chrono::seconds(30)) > 0) {
    }
    return *closed;
  }

  static Origin origin_of_peer_of(tcp::socket& client) {
    const tcp::endpoint own = client.local_endpoint();
    return origin_of(*own.data());
  }

  std::vector<std::string> priority_clients_;
  bool are_costly_ = true;
  size_t hosts_in_handshake_ = 0;
  milliseconds longest_halt_ = std::chrono::minutes(10);
  milliseconds header_timeout_ = std::chrono::minutes(10);
  asio::io_context context_;
  std::vector<tcp::socket> clients_;
  std::vector<Origin> admitted_;
  Origin last_;
  std::optional<Acceptor> acceptor_;
};

// At least 64 are accepted in each round of the event loop, and at most two are admitted.
constexpr int kFlood = 480;
constexpr size_t kFewAhead = 2 * (kFlood / 64 + 1) + 4;

TEST_F(AcceptorTest, A_burst_of_priority_clients_may_be_longer_than_the_line) {
  priority_clients_ = {"127.7.0.0/24"};
  listen(16);
  connect("127.7.0.1", 60);
  connect("127.7.0.2");
  ASSERT_NE(ahead_of_last(), SIZE_MAX);
  EXPECT_GT(admitted_.size(), 45U);
}

TEST_F(AcceptorTest, A_port_with_priority_clients_is_not_shared_with_a_second_server) {
  priority_clients_ = {"127.7.0.1"};
  listen(16);
  Acceptor second(context_,
                  {.pace = Pace(milliseconds(1), 1), .priority_clients = *AddressList::parse(priority_clients_)},
                  [](Accepted) { return false; });
  EXPECT_EQ(second.listen(tcp::endpoint(asio::ip::make_address("127.0.0.1"), acceptor_->port())),
            asio::error::address_in_use);
}

TEST_F(AcceptorTest, A_list_that_is_too_long_for_the_kernel_still_lets_clients_in) {
  priority_clients_.assign(10'000, "127.7.0.1");
  listen(16);
  connect("127.7.0.1");
  EXPECT_EQ(ahead_of_last(), 0U);
}

TEST_F(AcceptorTest, Catching_up_admits_connections_although_the_context_never_runs) {
  listen(64);
  connect("127.0.1.1", 5);  // it rests between two of them
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (admitted_.size() < 5 && std::chrono::steady_clock::now() < deadline) acceptor_->catch_up();
  EXPECT_EQ(admitted_.size(), 5);
  connect("127.0.2.1");
  EXPECT_EQ(ahead_of_last(), 5) << "and it still waits for further ones";
}

TEST_F(AcceptorTest, A_host_that_keeps_the_queue_of_the_system_full_loses_its_connections) {
  constexpr int kQueue = 4096;
  int allowed = 0;
  std::ifstream("/proc/sys/net/core/somaxconn") >> allowed;
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  files.rlim_cur = files.rlim_max;
  if (allowed < kQueue || files.rlim_max < 2 * kQueue || ::setrlimit(RLIMIT_NOFILE, &files) != 0)
    GTEST_SKIP() << "the system's limits are too low";
  are_costly_ = false;
  listen(1024);
  connect("127.0.2.1", kQueue - 1);
  connect("127.0.2.2");
  acceptor_->catch_up();
  std::this_thread::sleep_for(Shedder::kStanding);
  EXPECT_LT(ahead_of_last(), kQueue - 200);
}

TEST_F(AcceptorTest, A_network_that_floods_delays_only_itself) {
  listen(1024);
  connect("127.0.2.1", kFlood);
  connect("127.0.3.1");
  EXPECT_LE(ahead_of_last(), kFewAhead);
}

TEST_F(AcceptorTest, A_host_that_floods_does_not_delay_its_neighbours_either) {
  listen(1024);
  connect("127.0.2.1", kFlood);
  connect("127.0.2.2");
  EXPECT_LE(ahead_of_last(), kFewAhead);
}

TEST_F(AcceptorTest, A_flood_does_not_push_others_out_of_a_full_line) {
  listen(8);
  connect("127.0.2.1", kFlood / 2);
  connect("127.0.3.1");
  EXPECT_LE(ahead_of_last(), kFewAhead);
  connect("127.0.2.1", kFlood / 2);
  connect("127.0.4.1");
  EXPECT_LE(ahead_of_last(), 2 * kFewAhead);
}

TEST_F(AcceptorTest, Preferred_hosts_pass_a_flood_from_many_networks) {
  const Origin preferred = [] {
    const tcp::endpoint endpoint(asio::ip::make_address("127.0.250.1"), 0);
    return origin_of(*endpoint.data());
  }();
  listen(64, [preferred](const Origin& origin) { return origin == preferred; });
  for (int network = 2; network < 242; ++network) connect("127.0." + std::to_string(network) + ".1", 2);
  connect("127.0.250.1");
  EXPECT_LE(ahead_of_last(), kFewAhead);
}

TEST_F(AcceptorTest, New_connections_wait_for_the_handshakes_that_have_begun) {
  hosts_in_handshake_ = 100;
  listen(8);
  connect("127.0.2.1");
  context_.run_for(milliseconds(50));
  EXPECT_TRUE(admitted_.empty());
  hosts_in_handshake_ = 1;
  EXPECT_EQ(ahead_of_last(), 0U);
}

TEST_F(AcceptorTest, A_backlog_of_handshakes_that_never_ends_slows_them_but_does_not_stop_them) {
  hosts_in_handshake_ = 100;
  longest_halt_ = milliseconds(20);
  listen(1024);
  connect("127.0.2.1", 20);
  connect("127.0.3.1");
  const auto began = std::chrono::steady_clock::now();
  EXPECT_EQ(ahead_of_last(), 1U);
  EXPECT_GE(std::chrono::steady_clock::now() - began, 2 * longest_halt_);
}

TEST_F(AcceptorTest, Those_of_preferred_hosts_do_not_wait) {
  hosts_in_handshake_ = 100;
  listen(8, [](const Origin& origin) { return origin.host == 2; });
  connect("127.0.2.1");
  connect("127.0.2.2");
  EXPECT_EQ(ahead_of_last(), 0U);
}

TEST_F(AcceptorTest, A_flood_behind_a_proxy_delays_only_itself) {
  listen(8);
  for (int i = 0; i < kFlood; ++i) {
    connect(kProxy);
    name("10.0.2.1");
  }
  connect(kProxy);
  name("10.0.3.1");
  EXPECT_LE(ahead_of_last(), kFewAhead);
}

TEST_F(AcceptorTest, A_header_may_come_late_and_in_pieces) {
  listen(8);
  connect(kProxy);
  for (const size_t from : {0, 2, 4}) {
    context_.run_for(milliseconds(20));
    EXPECT_TRUE(admitted_.empty());
    name("10.0.3.1", from, from < 4 ? 2 : SIZE_MAX);
  }
  EXPECT_EQ(ahead_of_last(), 0U);
}

TEST_F(AcceptorTest, Silent_connections_of_a_proxy_give_way) {
  listen(8);
  connect(kProxy, 9);
  EXPECT_TRUE(runs_until_closed(clients_.front()));
  name("10.0.3.1");
  EXPECT_EQ(ahead_of_last(), 0U);
}

TEST_F(AcceptorTest, A_header_that_does_not_end_is_closed_in_time) {
  header_timeout_ = milliseconds(100);
  listen(8);
  connect(kProxy, 2);
  name("10.0.3.1", 0, 10);
  for (tcp::socket& client : clients_) EXPECT_TRUE(runs_until_closed(client));
  EXPECT_TRUE(admitted_.empty());
}

TEST_F(AcceptorTest, A_client_of_a_Unix_socket_can_pass_no_descriptor) {
  asio::local::stream_protocol::socket client(context_, asio::local::stream_protocol());
  // The kernel is asked directly, so that a mistake in refuse_descriptors() fails the test.
  constexpr int kPassRights = 83, kOn = 1;
  if (::setsockopt(client.native_handle(), SOL_SOCKET, kPassRights, &kOn, sizeof kOn) != 0)
    GTEST_SKIP() << "this kernel has no SO_PASSRIGHTS";
  const asio::local::stream_protocol::endpoint name('\0' + ("kvd-acceptor-test-" + std::to_string(::getpid())));
  Acceptor acceptor(context_, {.pace = Pace(milliseconds(1), 1)}, [](Accepted) { return false; });
  ASSERT_FALSE(acceptor.listen(name));
  client.connect(name);

  char byte = 0;
  iovec data{&byte, 1};
  alignas(cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {};  // with descriptor 0
  *reinterpret_cast<cmsghdr*>(control) = {CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS};
  const msghdr message{.msg_iov = &data, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
  EXPECT_EQ(::sendmsg(client.native_handle(), &message, 0), -1);
  EXPECT_EQ(errno, EPERM);
  EXPECT_EQ(client.send(asio::buffer(&byte, 1)), 1U);
}

TEST_F(AcceptorTest, What_waits_is_closed_with_the_acceptor) {
  listen(1024);
  connect("127.0.2.1", 3);
  while (admitted_.empty()) ASSERT_EQ(context_.run_one_for(std::chrono::seconds(30)), 1U);
  acceptor_->close();
  char byte = 0;
  boost::system::error_code error;
  for (tcp::socket& client : clients_) {
    client.read_some(asio::buffer(&byte, 1), error);
    EXPECT_TRUE(error);
  }
}

}  // namespace
}  // namespace kv
